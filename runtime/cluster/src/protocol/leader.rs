//! The messages by which a server requests something from the leader.
//!
//! | request | body | response |
//! |---|---|---|
//! | each | `VERSION`, then the receiver's ID in the log (8 bytes), then its body | a tag, then its fields |
//! | write | the entry, in the catalog's format | 0: index, log time, outcome; otherwise an error |
//! | read | – | 0: index, log time; otherwise an error |
//! | renew | the session's ID (16 bytes) | 0: index, log time, 1 if the session is alive; otherwise an error |
//! | lease | a request of `leases` | 0: zero, log time, the reply; otherwise an error |
//!
//! Numbers are big-endian. The ID prevents that a request reaches another cluster whose server has taken
//! over the address. Fields that a later version appends are ignored.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::ProposeError;
use model::{SessionId, Timestamp};

/// The version of the requests. A receiver refuses other ones, which changes nothing.
const VERSION: u8 = 1;

/// The part of a request before its body.
const HEAD_BYTES: usize = 1 + 8;

/// The part of a response that is always there: a tag and two numbers.
const RESPONSE_HEAD_BYTES: usize = 1 + 2 * 8;

/// The first byte of a response.
mod tag {
    pub const DONE: u8 = 0;
    pub const TOO_LARGE: u8 = 1;
    pub const QUEUE_FULL: u8 = 2;
    pub const DISK_FULL: u8 = 3;
    pub const NO_LEADER: u8 = 4;
    pub const UNKNOWN: u8 = 5;
    pub const STOPPED: u8 = 6;
    pub const UNREADABLE: u8 = 7;
}

/// The leader's response to a request that has succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Done {
    /// For a write, the index of its entry. For a read, the index that the reader must wait for.
    pub index: u64,
    /// The time of the leader's catalog.
    pub time: Timestamp,
    /// The outcome of a write, whether a session is alive, or the reply about leases.
    pub rest: Bytes,
}

/// Why a request to the leader has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeaderFailure {
    /// The log's error; the server that got the request may have lost its role.
    Log(ProposeError),
    /// The receiver does not understand the request. Nothing changed.
    Unreadable(String),
}

/// Adds the head of a request.
pub(crate) fn request(to: u64, body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(HEAD_BYTES + body.len());
    bytes.put_u8(VERSION);
    bytes.put_u64(to);
    bytes.put_slice(body);
    bytes.freeze()
}

/// Returns the body of a request to the server with this ID.
pub(crate) fn body(mut request: Bytes, own: u64) -> Result<Bytes, LeaderFailure> {
    if request.first() != Some(&VERSION) || request.len() < HEAD_BYTES {
        let problem = "the leader runs another version, which does not read this request";
        return Err(LeaderFailure::Unreadable(problem.to_owned()));
    }
    request.advance(1);

    if request.get_u64() != own {
        // This server has taken over the address of the leader that the sender knows.
        return Err(ProposeError::NoLeader.into());
    }
    Ok(request)
}

/// Reads the body of a renewal.
pub(crate) fn session(body: &[u8]) -> Result<SessionId, LeaderFailure> {
    let unreadable = |_| LeaderFailure::Unreadable("a session has an ID of 16 bytes".to_owned());
    body.try_into().map(SessionId::from_bytes).map_err(unreadable)
}

impl From<ProposeError> for LeaderFailure {
    fn from(error: ProposeError) -> LeaderFailure {
        LeaderFailure::Log(error)
    }
}

/// Encodes a response.
pub(crate) fn response(result: &Result<Done, LeaderFailure>) -> Bytes {
    let mut bytes = BytesMut::new();
    let mut put = |tag: u8, fields: [u64; 2]| {
        bytes.put_u8(tag);
        for field in fields {
            bytes.put_u64(field);
        }
    };

    match result {
        Ok(done) => put(tag::DONE, [done.index, done.time.0]),
        Err(LeaderFailure::Log(error)) => match error {
            ProposeError::TooLarge { bytes, limit } => {
                put(tag::TOO_LARGE, [*bytes as u64, *limit as u64])
            }
            ProposeError::QueueFull => put(tag::QUEUE_FULL, [0, 0]),
            ProposeError::DiskFull { free, needed } => put(tag::DISK_FULL, [*free, *needed]),
            ProposeError::NoLeader => put(tag::NO_LEADER, [0, 0]),
            ProposeError::Unknown => put(tag::UNKNOWN, [0, 0]),
            ProposeError::Stopped => put(tag::STOPPED, [0, 0]),
        },
        Err(LeaderFailure::Unreadable(_)) => put(tag::UNREADABLE, [0, 0]),
    }

    match result {
        Ok(done) => bytes.put_slice(&done.rest),
        Err(LeaderFailure::Unreadable(problem)) => bytes.put_slice(problem.as_bytes()),
        Err(LeaderFailure::Log(_)) => {}
    }
    bytes.freeze()
}

/// Decodes a response. One that cannot be read leaves the outcome unknown.
pub(crate) fn result(mut response: Bytes) -> Result<Done, LeaderFailure> {
    if response.len() < RESPONSE_HEAD_BYTES {
        return Err(ProposeError::Unknown.into());
    }

    let tag = response.get_u8();
    let first = response.get_u64();
    let second = response.get_u64();

    let size = |field| usize::try_from(field).unwrap_or(usize::MAX);
    let error = match tag {
        tag::DONE => return Ok(Done { index: first, time: Timestamp(second), rest: response }),
        tag::UNREADABLE => {
            return Err(LeaderFailure::Unreadable(String::from_utf8_lossy(&response).into_owned()));
        }
        tag::TOO_LARGE => ProposeError::TooLarge { bytes: size(first), limit: size(second) },
        tag::QUEUE_FULL => ProposeError::QueueFull,
        tag::DISK_FULL => ProposeError::DiskFull { free: first, needed: second },
        tag::NO_LEADER => ProposeError::NoLeader,
        tag::STOPPED => ProposeError::Stopped,
        // `tag::UNKNOWN`, or a tag of a newer version.
        _ => ProposeError::Unknown,
    };
    Err(LeaderFailure::Log(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn every_response_is_read_as_it_was_sent() {
        let log = |error| Err(LeaderFailure::Log(error));
        for sent in [
            Ok(Done { index: 7, time: Timestamp(9), rest: Bytes::from_static(b"outcome") }),
            log(ProposeError::TooLarge { bytes: 5, limit: 4 }),
            log(ProposeError::QueueFull),
            log(ProposeError::DiskFull { free: 1, needed: 2 }),
            log(ProposeError::NoLeader),
            log(ProposeError::Unknown),
            log(ProposeError::Stopped),
            Err(LeaderFailure::Unreadable("too new".to_owned())),
        ] {
            assert_eq!(result(response(&sent)), sent);
        }
    }

    #[test]
    fn a_response_that_cannot_be_read_leaves_the_outcome_unknown() {
        let unknown = Err(LeaderFailure::Log(ProposeError::Unknown));
        for bytes in [&b""[..], b"\0\0", &[99; 17]] {
            assert_eq!(result(Bytes::copy_from_slice(bytes)), unknown, "{bytes:?}");
        }
    }

    #[test]
    fn a_request_is_read_by_its_receiver_only() {
        let sent = request(7, b"body");
        assert_eq!(body(sent.clone(), 7), Ok(Bytes::from_static(b"body")));
        assert_eq!(body(sent.clone(), 8), Err(LeaderFailure::Log(ProposeError::NoLeader)));
        let mut newer = sent.to_vec();
        newer[0] = VERSION + 1;
        for request in [newer, vec![VERSION], Vec::new()] {
            assert_matches!(body(request.into(), 7), Err(LeaderFailure::Unreadable(_)));
        }
    }

    #[test]
    fn a_session_has_sixteen_bytes() {
        let id = SessionId::from_u128(7);
        assert_eq!(session(id.as_bytes()), Ok(id));
        assert_matches!(session(b"short"), Err(LeaderFailure::Unreadable(_)));
    }
}
