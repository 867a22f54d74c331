//! Requests of a node's user, which are sent over TCP in place of a state.
//!
//! | what | bytes |
//! |---|---|
//! | request | a nonce (16), 8 zeros, 1, datacenter, the user's bytes |
//! | response | 4, the nonce, then 0 and the user's bytes, or 1 and a text |

use super::{Malformed, Nonce, WireReader, put_text};

/// A state has 4 or 6 in the last place, and a request about keys 0.
const MARK: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 1];

const RESPONSE: u8 = 4;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UserRequest {
    pub(crate) nonce: Nonce,
    pub(crate) datacenter: String,
    pub(crate) body: Vec<u8>,
}

impl UserRequest {
    /// Whether these bytes are such a request.
    pub(crate) fn is_one(bytes: &[u8]) -> bool {
        bytes.get(size_of::<Nonce>()..).is_some_and(|rest| rest.starts_with(&MARK))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [self.nonce.as_slice(), &MARK].concat();
        put_text(&mut out, &self.datacenter);
        out.extend(&self.body);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<UserRequest, Malformed> {
        let (nonce, rest) = bytes.split_first_chunk().ok_or(Malformed)?;
        let mut reader = WireReader::new(rest.strip_prefix(&MARK).ok_or(Malformed)?);
        Ok(UserRequest {
            nonce: *nonce,
            datacenter: reader.text()?.to_owned(),
            body: reader.rest().to_vec(),
        })
    }
}

/// The response to the request with this nonce.
pub(crate) fn encode_answer(nonce: &Nonce, answer: &Result<Vec<u8>, String>) -> Vec<u8> {
    let body = answer.as_deref().unwrap_or_else(|why| why.as_bytes());
    [&[RESPONSE], nonce.as_slice(), &[u8::from(answer.is_err())], body].concat()
}

/// Reads the response to the request with this nonce.
pub(crate) fn decode_answer(
    nonce: &Nonce,
    bytes: &[u8],
) -> Result<Result<Vec<u8>, String>, Malformed> {
    let rest = bytes.strip_prefix(&[RESPONSE]).and_then(|rest| rest.strip_prefix(nonce));
    match rest.and_then(<[u8]>::split_first).ok_or(Malformed)? {
        (0, body) => Ok(Ok(body.to_vec())),
        (_, why) => Ok(Err(String::from_utf8_lossy(why).into_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{KeyRequest, State};

    #[test]
    fn a_request_is_read_as_it_was_written_and_is_nothing_else() {
        let request =
            UserRequest { nonce: [4; 16], datacenter: "dc1".into(), body: b"{}".to_vec() };
        let bytes = request.encode();
        assert!(
            UserRequest::is_one(&bytes)
                && !KeyRequest::is_one(&bytes)
                && State::decode(&bytes).is_err()
        );
        assert_eq!(UserRequest::decode(&bytes).ok(), Some(request));
        for answer in [Ok(Vec::new()), Err("refused".to_owned())] {
            let bytes = encode_answer(&[4; 16], &answer);
            assert_eq!(decode_answer(&[4; 16], &bytes).ok(), Some(answer));
            assert!(decode_answer(&[5; 16], &bytes).is_err(), "the response to another request");
        }
    }
}
