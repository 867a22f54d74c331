//! How far each server of the log has come. Each reports it itself: `CLUSTER state` is answered by
//! `INDEX TERM MILLISECONDS`, with the last entry and the time since the last contact with the leader. Further words
//! are optional: `disk=FREE:RESERVE` in bytes, and from the leader `stable=ID:MILLISECONDS` since 1970 for each healthy server.

use crate::membership::{Members, all};
use crate::network::Kind;
use bytes::Bytes;
use seams::{DiskSpace, MembershipError, ServerHealth};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// How long a server may take to report its state, besides the round trip. One that takes longer is shown without contact.
const LIMIT: Duration = Duration::from_secs(1);

/// What a server reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct State {
    last_index: u64,
    last_term: u64,
    last_contact: Duration,
    disk: Option<DiskSpace>,
    stable: BTreeMap<u64, SystemTime>,
}

/// The servers of the log with their state; an error if there is no leader.
pub(crate) async fn examine(members: &Members) -> Result<Vec<ServerHealth>, MembershipError> {
    let status = members.consensus.status();
    let has_leader = members.consensus.leadership().borrow().leader.is_some();
    let Some(cluster) = status.cluster_id.filter(|_| has_leader) else {
        return Err(MembershipError::NoLeader);
    };
    let request = Bytes::from(format!("{cluster:032x} state"));
    let requests = all(&status).map(|server| {
        let other = members.messenger.as_ref().filter(|_| server.id != status.node_id);
        let call = other.map(|other| other.call(server.clone(), Kind::Operate, request.clone()));
        call.map(|call| tokio::spawn(timeout(LIMIT + members.consensus.heartbeat(), call)))
    });
    // All are sent before the first response is awaited.
    let requests: Vec<_> = requests.collect();
    let mut states = Vec::new();
    for request in requests {
        states.push(match request {
            Some(sent) => {
                let response = sent.await.ok().and_then(Result::ok).and_then(Result::ok);
                response.and_then(|response| State::decode(&response))
            }
            None => Some(State::of(members)),
        });
    }
    let stable: BTreeMap<_, _> = states.iter().flatten().flat_map(|state| &state.stable).collect();
    let servers = members.list(&status).into_iter().zip(all(&status)).zip(&states);
    let health = servers.map(|((server, in_log), state)| {
        let state = state.as_ref();
        let contact = state.map(|state| state.last_contact);
        ServerHealth {
            last_index: state.map_or(0, |state| state.last_index),
            last_term: state.map_or(0, |state| state.last_term),
            last_contact: contact.map(|time| if server.is_leader { Duration::ZERO } else { time }),
            stable_since: stable.get(&in_log.id).map(|since| **since),
            disk: state.and_then(|state| state.disk),
            server,
        }
    });
    Ok(health.collect())
}

/// The response to a request for this server's state; `None` if it is another request.
pub(crate) fn answer(members: &Members, request: &[u8]) -> Option<Bytes> {
    let cluster = members.consensus.status().cluster_id?;
    let is_it = request == format!("{cluster:032x} state").as_bytes();
    is_it.then(|| State::of(members).encode())
}

impl State {
    fn of(members: &Members) -> State {
        let (consensus, status) = (&members.consensus, members.consensus.status());
        let stable = status.is_leader.then(|| members.autopilot.stability().since());
        State {
            last_index: status.last_log_index,
            last_term: status.last_log_term,
            last_contact: consensus.last_contact(),
            disk: consensus.disk_space().map(|(free, reserve)| DiskSpace { free, reserve }),
            stable: stable.unwrap_or_default(),
        }
    }

    fn encode(&self) -> Bytes {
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

    fn decode(response: &[u8]) -> Option<State> {
        let mut words = std::str::from_utf8(response).ok()?.split(' ');
        let mut next = || words.next()?.parse().ok();
        let (last_index, last_term, last_contact) =
            (next()?, next()?, Duration::from_millis(next()?));
        let mut state = State { last_index, last_term, last_contact, ..State::default() };
        for (name, one, other) in words.filter_map(pair) {
            match name {
                "disk" => state.disk = Some(DiskSpace { free: one, reserve: other }),
                "stable" => state.stable.extend(after_epoch(other).map(|since| (one, since))),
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

/// The time so many milliseconds after 1970 began.
pub(crate) fn after_epoch(milliseconds: u64) -> Option<SystemTime> {
    UNIX_EPOCH.checked_add(Duration::from_millis(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
