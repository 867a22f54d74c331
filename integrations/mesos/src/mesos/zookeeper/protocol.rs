//! The part of ZooKeeper's protocol that lists and reads nodes: pure.
//!
//! Numbers are big-endian. A string or buffer is its length and its bytes, a list its length and its elements. Each
//! message has its own length in front.
//!
//! | message | body |
//! |---|---|
//! | connect | version 0, last transaction 0, timeout in ms, session 0, password, read-only |
//! | connected | version, timeout in ms, session, password |
//! | login | number -4, operation, type 0, scheme, `user:password` |
//! | request | number, operation, path, whether to watch |
//! | response | number, transaction, error, result |
//!
//! Source: Apache ZooKeeper, `zookeeper-jute/src/main/resources/zookeeper.jute` and `ZooDefs.java`.

use std::time::Duration;

/// The number of a ping and of its response.
const PING: i32 = -2;
/// The number of a message about a change.
pub const CHANGED: i32 = -1;

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Returns the data of a node.
    Data = 4,
    /// Lists the children of a node.
    Children = 8,
}

/// Why a message cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// It ends too early or has impossible lengths.
    #[error("the server sent an invalid message")]
    Invalid,
    /// The server has ended the session, or is not part of a quorum.
    #[error("the server does not open a session")]
    NoSession,
    /// There is no such node.
    #[error("the path does not exist")]
    NoNode,
    /// The session lacks the right to read the node.
    #[error("the server denies access; write the directory as zk://USER:PASSWORD@HOST/PATH")]
    Denied,
    /// The server responded with this error.
    #[error("the server responded with error {0}")]
    Refused(i32),
}

/// Begins a session without resuming an earlier one.
pub fn connect(timeout: Duration) -> Vec<u8> {
    let timeout = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    let mut body = Vec::new();
    body.extend(0_i32.to_be_bytes());
    body.extend(0_i64.to_be_bytes());
    body.extend(timeout.to_be_bytes());
    body.extend(0_i64.to_be_bytes());
    put(&mut body, &[0; 16]);
    body.push(0);
    message(&body)
}

/// The timeout of a session that was opened.
pub fn connected(body: &[u8]) -> Result<Duration, ProtocolError> {
    let mut body = Body(body);
    body.number()?;
    let timeout = body.number()?;
    // A session that cannot be opened has the timeout 0.
    match u64::try_from(timeout) {
        Ok(timeout) if timeout > 0 => Ok(Duration::from_millis(timeout)),
        _ => Err(ProtocolError::NoSession),
    }
}

/// Reads a node and watches it for changes.
pub fn request(number: i32, operation: Operation, path: &str, is_watched: bool) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend(number.to_be_bytes());
    body.extend((operation as i32).to_be_bytes());
    put(&mut body, path.as_bytes());
    body.push(is_watched.into());
    message(&body)
}

/// Adds the permissions of a user to the session.
pub fn login(credentials: &str) -> Vec<u8> {
    const NUMBER: i32 = -4;
    const OPERATION: i32 = 100;
    let mut body = [NUMBER, OPERATION, 0].map(i32::to_be_bytes).concat();
    put(&mut body, b"digest");
    put(&mut body, credentials.as_bytes());
    message(&body)
}

/// Keeps the session open.
pub fn ping() -> Vec<u8> {
    const OPERATION: i32 = 11;
    message(&[PING.to_be_bytes(), OPERATION.to_be_bytes()].concat())
}

/// The number of a response and its result.
pub fn response(body: &[u8]) -> Result<(i32, Result<Body<'_>, ProtocolError>), ProtocolError> {
    const NO_NODE: i32 = -101;
    const NO_AUTH: i32 = -102;
    const SESSION_EXPIRED: i32 = -112;
    let mut body = Body(body);
    let number = body.number()?;
    body.take(8)?;
    let result = match body.number()? {
        0 => Ok(body),
        NO_NODE => Err(ProtocolError::NoNode),
        NO_AUTH => Err(ProtocolError::Denied),
        SESSION_EXPIRED => Err(ProtocolError::NoSession),
        error => Err(ProtocolError::Refused(error)),
    };
    Ok((number, result))
}

/// What is left of a message.
#[derive(Debug, Clone, Copy)]
pub struct Body<'b>(pub &'b [u8]);

impl<'b> Body<'b> {
    /// The names in a list of children.
    pub fn names(mut self) -> Result<Vec<String>, ProtocolError> {
        let mut names = Vec::new();
        for _ in 0..self.number()? {
            names.push(String::from_utf8_lossy(self.buffer()?).into_owned());
        }
        Ok(names)
    }

    /// A buffer; one without a value is empty.
    pub fn buffer(&mut self) -> Result<&'b [u8], ProtocolError> {
        match self.number()? {
            -1 => Ok(&[]),
            length => self.take(usize::try_from(length).map_err(|_| ProtocolError::Invalid)?),
        }
    }

    fn number(&mut self) -> Result<i32, ProtocolError> {
        let bytes = self.take(4)?.try_into().map_err(|_| ProtocolError::Invalid)?;
        Ok(i32::from_be_bytes(bytes))
    }

    fn take(&mut self, length: usize) -> Result<&'b [u8], ProtocolError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(ProtocolError::Invalid)?;
        self.0 = rest;
        Ok(taken)
    }
}

fn put(body: &mut Vec<u8>, bytes: &[u8]) {
    body.extend(length(bytes));
    body.extend(bytes);
}

fn message(body: &[u8]) -> Vec<u8> {
    [&length(body)[..], body].concat()
}

fn length(bytes: &[u8]) -> [u8; 4] {
    let length = i32::try_from(bytes.len()).expect("paths from the configuration are short");
    length.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_their_length_in_front() {
        let request = request(1, Operation::Children, "/mesos", true);
        let expected = b"\0\0\0\x13\0\0\0\x01\0\0\0\x08\0\0\0\x06/mesos\x01";
        assert_eq!(request, expected);
        assert_eq!(ping(), b"\0\0\0\x08\xff\xff\xff\xfe\0\0\0\x0b");
        assert_eq!(connect(Duration::from_secs(10)).len(), 4 + 45);
    }

    #[test]
    fn a_session_has_the_timeout_that_the_server_grants() {
        let connected_with = |timeout: i32| {
            connected(&[&0_i32.to_be_bytes()[..], &timeout.to_be_bytes(), &[0; 28]].concat())
        };
        assert_eq!(connected_with(4000), Ok(Duration::from_secs(4)));
        assert_eq!(connected_with(0), Err(ProtocolError::NoSession));
        assert_eq!(connected(b"\0\0\0\0"), Err(ProtocolError::Invalid));
    }

    #[test]
    fn a_response_has_a_result_or_an_error() {
        let response_with = |error: i32, result: &[u8]| {
            [&7_i32.to_be_bytes()[..], &[0; 8], &error.to_be_bytes(), result].concat()
        };
        let body = response_with(0, b"\0\0\0\x02\0\0\0\x01a\0\0\0\x02bc");
        let (number, result) = response(&body).expect("a whole message");
        assert_eq!((number, result.and_then(Body::names)), (7, Ok(vec!["a".into(), "bc".into()])));
        for (error, result, expected) in [
            (-101, &b""[..], ProtocolError::NoNode),
            (-112, b"", ProtocolError::NoSession),
            (-102, b"", ProtocolError::Denied),
            (0, b"\0\0\0\x01\0\0\0\x09a", ProtocolError::Invalid),
            (0, b"\x7f\xff\xff\xff", ProtocolError::Invalid),
            (0, b"\0\0\0\x01\xff\xff\xff\0", ProtocolError::Invalid),
        ] {
            let body = response_with(error, result);
            let (_, result) = response(&body).expect("a whole message");
            assert_eq!(result.and_then(Body::names), Err(expected));
        }
    }
}
