//! Requests about keys, which are sent over TCP in place of a state.
//!
//! | what | bytes |
//! |---|---|
//! | request | a nonce (16), 9 zeros, datacenter, the key of this exchange, its kind (1), a keyring |
//! | response | 3, the nonce, then 0 and a keyring, or 1 and a text |
//! | keyring | version (8), the keys, each after its length (2) |
//!
//! A state has 4 or 6 in place of the last zero.

use super::{Malformed, WireReader, put_block, put_text};
use crate::keyring::{KeyChange, Keyring};
use crate::options::Key;

const MARK: [u8; 9] = [0; 9];

/// The first byte of a response; those to a state are lower.
const RESPONSE: u8 = 3;

/// Random bytes of a request, so that a recorded response cannot be repeated.
pub(crate) type Nonce = [u8; 16];

/// What a node requests. The response has the other node's keys afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyOperation {
    List,
    /// A change and its version.
    Change(KeyChange, u64),
    /// Take over these keys if their version is higher.
    Compare(Keyring),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeyRequest {
    pub(crate) nonce: Nonce,
    pub(crate) datacenter: String,
    /// The key of the request, and so that of the response: the sender may lack the receiver's primary key.
    pub(crate) key: Key,
    pub(crate) operation: KeyOperation,
}

impl KeyRequest {
    /// Whether these bytes are a request and no state.
    pub(crate) fn is_one(bytes: &[u8]) -> bool {
        bytes.get(size_of::<Nonce>()..).is_some_and(|rest| rest.starts_with(&MARK))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let one = |key: &Key, version: &u64| Keyring { keys: vec![key.clone()], version: *version };
        let (kind, keyring) = match &self.operation {
            KeyOperation::List => (0, Keyring::default()),
            KeyOperation::Change(KeyChange::Install(key), version) => (1, one(key, version)),
            KeyOperation::Change(KeyChange::Use(key), version) => (2, one(key, version)),
            KeyOperation::Change(KeyChange::Remove(key), version) => (3, one(key, version)),
            KeyOperation::Compare(keyring) => (4, keyring.clone()),
        };
        let mut out = [self.nonce.as_slice(), &MARK].concat();
        put_text(&mut out, &self.datacenter);
        put_block(&mut out, self.key.bytes());
        out.push(kind);
        put_keyring(&mut out, &keyring);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<KeyRequest, Malformed> {
        let (nonce, rest) = bytes.split_first_chunk().ok_or(Malformed)?;
        let mut reader = WireReader::new(rest.strip_prefix(&MARK).ok_or(Malformed)?);
        let datacenter = reader.text()?.to_owned();
        let key = Key::new(reader.block()?).ok_or(Malformed)?;
        let kind = reader.u8()?;
        let keyring = read_keyring(&mut reader)?;
        let change = |change| KeyOperation::Change(change, keyring.version);
        let operation = match (kind, keyring.keys.first().cloned()) {
            (0, _) => KeyOperation::List,
            (1, Some(key)) => change(KeyChange::Install(key)),
            (2, Some(key)) => change(KeyChange::Use(key)),
            (3, Some(key)) => change(KeyChange::Remove(key)),
            (4, Some(_)) => KeyOperation::Compare(keyring),
            _ => return Err(Malformed),
        };
        Ok(KeyRequest { nonce: *nonce, datacenter, key, operation })
    }
}

/// The response to the request with this nonce.
pub(crate) fn encode_keys(nonce: &Nonce, result: &Result<Keyring, String>) -> Vec<u8> {
    let mut out = [&[RESPONSE], nonce.as_slice(), &[u8::from(result.is_err())]].concat();
    match result {
        Ok(keyring) => put_keyring(&mut out, keyring),
        Err(why) => out.extend(why.as_bytes()),
    }
    out
}

/// Reads the response to the request with this nonce.
pub(crate) fn decode_keys(
    nonce: &Nonce,
    bytes: &[u8],
) -> Result<Result<Keyring, String>, Malformed> {
    let rest = bytes.strip_prefix(&[RESPONSE]).and_then(|rest| rest.strip_prefix(nonce));
    let mut reader = WireReader::new(rest.ok_or(Malformed)?);
    if reader.u8()? != 0 {
        return Ok(Err(String::from_utf8_lossy(reader.rest()).into_owned()));
    }
    let keyring = read_keyring(&mut reader)?;
    if keyring.keys.is_empty() { Err(Malformed) } else { Ok(Ok(keyring)) }
}

fn put_keyring(out: &mut Vec<u8>, keyring: &Keyring) {
    out.extend(keyring.version.to_be_bytes());
    keyring.keys.iter().for_each(|key| put_block(out, key.bytes()));
}

fn read_keyring(reader: &mut WireReader<'_>) -> Result<Keyring, Malformed> {
    let mut keyring = Keyring { version: reader.u64()?, keys: Vec::new() };
    while !reader.is_empty() {
        keyring.keys.push(Key::new(reader.block()?).ok_or(Malformed)?);
    }
    Ok(keyring)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::State;

    #[test]
    fn requests_are_read_as_they_were_written_and_are_no_states() {
        let key = |length| Key::new(&vec![7; length]).unwrap();
        let keyring = Keyring { keys: vec![key(32), key(16)], version: 9 };
        for operation in [
            KeyOperation::List,
            KeyOperation::Change(KeyChange::Install(key(16)), 1),
            KeyOperation::Change(KeyChange::Use(key(24)), 2),
            KeyOperation::Change(KeyChange::Remove(key(32)), 3),
            KeyOperation::Compare(keyring.clone()),
        ] {
            let request =
                KeyRequest { nonce: [4; 16], datacenter: "dc1".into(), key: key(16), operation };
            let bytes = request.encode();
            assert!(KeyRequest::is_one(&bytes) && State::decode(&bytes).is_err());
            assert!(KeyRequest::decode(&bytes[..bytes.len() - 1]).is_err());
            assert_eq!(KeyRequest::decode(&bytes).ok(), Some(request));
        }
        for result in [Ok(keyring), Err("refused".to_owned())] {
            let bytes = encode_keys(&[4; 16], &result);
            assert_eq!(decode_keys(&[4; 16], &bytes).ok(), Some(result));
            assert!(decode_keys(&[5; 16], &bytes).is_err(), "the response to another request");
        }
    }
}
