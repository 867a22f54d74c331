//! Requests about the servers of the log, as words that begin with the ID of the cluster.
//!
//! `CLUSTER state` is answered by
//! `INDEX TERM MILLISECONDS`, with the last entry and the time since the last contact with the leader. Further words
//! are optional: `disk=FREE:RESERVE` in bytes, and from the leader `stable=ID:MILLISECONDS` since 1970 for each healthy server.

use super::values::after_epoch;
use bytes::Bytes;
use rutter_core::{DiskSpace, MembershipError};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A request to another server, mostly the leader. IDs are those in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    /// An operator removes this server.
    Remove(u64),
    /// This server leaves, and asks for its own removal.
    Leave(u64),
    /// Transfers leadership to this server, or to any other voter.
    Transfer(Option<u64>),
    /// The receiver was removed by an operator.
    Removed,
}

impl Request {
    pub fn encode(self, cluster: u128) -> Bytes {
        let text = match self {
            Request::Remove(id) => format!("{cluster:032x} remove {id:016x}"),
            Request::Leave(id) => format!("{cluster:032x} leave {id:016x}"),
            Request::Transfer(Some(id)) => format!("{cluster:032x} transfer {id:016x}"),
            Request::Transfer(None) => format!("{cluster:032x} transfer"),
            Request::Removed => format!("{cluster:032x} removed"),
        };
        text.into()
    }

    /// The ID of the cluster and the request; `None` if this version does not know the request.
    pub fn decode(bytes: &[u8]) -> Option<(u128, Request)> {
        let mut words = std::str::from_utf8(bytes).ok()?.split(' ');
        let cluster = u128::from_str_radix(words.next()?, 16).ok()?;
        let verb = words.next()?;
        let id = words.next();
        let id = id.map(|id| u64::from_str_radix(id, 16)).transpose().ok()?;

        let request = match (verb, id) {
            ("remove", Some(id)) => Request::Remove(id),
            ("leave", Some(id)) => Request::Leave(id),
            ("transfer", to) => Request::Transfer(to),
            ("removed", None) => Request::Removed,
            _ => return None,
        };
        words.next().is_none().then_some((cluster, request))
    }
}

/// A result as `ok`, or as the kind of the error and its text.
pub(crate) fn encode(result: Result<(), MembershipError>) -> Bytes {
    let text = match result {
        Ok(()) => "ok".to_owned(),
        Err(MembershipError::NoLeader) => "no-leader".to_owned(),
        Err(MembershipError::NotFound(what)) => format!("not-found {what}"),
        Err(MembershipError::Refused(why)) => format!("refused {why}"),
        Err(MembershipError::Unknown(why)) => format!("unknown {why}"),
    };
    text.into()
}

/// The inverse of [`encode`]. An unreadable response leaves the outcome unknown.
pub(crate) fn decode(response: &[u8]) -> Result<(), MembershipError> {
    let text = String::from_utf8_lossy(response);
    let (kind, detail) = text.split_once(' ').unwrap_or((&text, ""));
    Err(match kind {
        "ok" => return Ok(()),
        "no-leader" => MembershipError::NoLeader,
        "not-found" => MembershipError::NotFound(detail.to_owned()),
        "refused" => MembershipError::Refused(detail.to_owned()),
        "unknown" => MembershipError::Unknown(detail.to_owned()),
        _ => MembershipError::Unknown(text.into_owned()),
    })
}

/// How long a server may take to report its state, besides the round trip. One that takes longer is shown without contact.
pub(crate) const STATE_LIMIT: Duration = Duration::from_secs(1);

/// The request for a server's [`State`].
pub(crate) fn state_request(cluster: u128) -> String {
    format!("{cluster:032x} state")
}

/// A server's response to the request `state`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub last_index: u64,
    pub last_term: u64,
    pub last_contact: Duration,
    pub disk: Option<DiskSpace>,
    /// From the leader: since when each healthy server has been so, by its ID.
    pub stable: BTreeMap<u64, SystemTime>,
}

impl State {
    pub fn encode(&self) -> Bytes {
        let contact = self.last_contact.as_millis();
        let mut text = format!("{} {} {contact}", self.last_index, self.last_term);

        // Writing to a string does not fail.
        if let Some(DiskSpace { free, reserve }) = self.disk {
            let _ = write!(text, " disk={free}:{reserve}");
        }
        for (id, since) in &self.stable {
            let since = since.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            let _ = write!(text, " stable={id}:{since}");
        }
        text.into()
    }

    pub fn decode(response: &[u8]) -> Option<State> {
        let mut words = std::str::from_utf8(response).ok()?.split(' ');
        let mut next = || words.next()?.parse().ok();
        let last_index = next()?;
        let last_term = next()?;
        let last_contact = Duration::from_millis(next()?);

        let mut state = State { last_index, last_term, last_contact, ..State::default() };
        for word in words.filter_map(pair) {
            match word {
                ("disk", free, reserve) => state.disk = Some(DiskSpace { free, reserve }),
                ("stable", id, since_ms) => {
                    state.stable.extend(after_epoch(since_ms).map(|since| (id, since)));
                }
                _ => {}
            }
        }
        Some(state)
    }
}

/// Reads `NAME=NUMBER:NUMBER`.
fn pair(word: &str) -> Option<(&str, u64, u64)> {
    let (name, numbers) = word.split_once('=')?;
    let (one, other) = numbers.split_once(':')?;
    Some((name, one.parse().ok()?, other.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_state_is_read_as_it_was_written() {
        let last_contact = Duration::from_millis(120);
        let mut state = State { last_index: 7, last_term: 2, last_contact, ..State::default() };
        assert_eq!(State::decode(b"7 2 120 later=x").as_ref(), Some(&state), "of other versions");
        state.disk = Some(DiskSpace { free: 9, reserve: 4 });
        state.stable = [(3, UNIX_EPOCH + last_contact), (4, UNIX_EPOCH)].into();
        assert_eq!(State::decode(&state.encode()), Some(state));
        for other in ["", "7 2", "7 2 x", "refused the server does not know this request"] {
            assert_eq!(State::decode(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn requests_and_results_are_read_as_they_were_written() {
        for request in [
            Request::Remove(7),
            Request::Leave(u64::MAX),
            Request::Transfer(None),
            Request::Transfer(Some(1)),
            Request::Removed,
        ] {
            assert_eq!(Request::decode(&request.encode(5)), Some((5, request)));
        }
        for wrong in ["", "5", "5 remove", "5 remove x", "5 removed 1", "5 leave 1 2", "x removed"]
        {
            assert_eq!(Request::decode(wrong.as_bytes()), None, "{wrong}");
        }
        for result in [
            Ok(()),
            Err(MembershipError::NoLeader),
            Err(MembershipError::NotFound("a server".into())),
            Err(MembershipError::Refused("no majority".into())),
            Err(MembershipError::Unknown("lost".into())),
        ] {
            assert_eq!(decode(&encode(result.clone())), result);
        }
        assert_matches!(decode(b"unknown lost"), Err(MembershipError::Unknown(_)));
    }
}
