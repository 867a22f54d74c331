//! The health of the Raft servers. Each server is asked for its own position in the log, its last
//! contact with the leader and its disk space.

use crate::log::all;
use crate::members::Members;
use crate::network::Kind;
use crate::protocol::operator::{STATE_LIMIT, State, state_request};
use bytes::Bytes;
use rutter_core::{DiskSpace, MembershipError, ServerHealth};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// The servers of the log with their state; an error if no leader is elected in time.
pub(crate) async fn examine(members: &Members) -> Result<Vec<ServerHealth>, MembershipError> {
    let leader = members.leader().await?;
    let status = members.consensus.status();
    let cluster = status.cluster_id.ok_or(MembershipError::NoLeader)?;

    let request = Bytes::from(state_request(cluster));
    let requests = all(&status).map(|server| {
        if server.id == status.node_id {
            return None;
        }

        let call = members.messenger.as_ref()?.call(server.clone(), Kind::Operate, request.clone());
        Some(tokio::spawn(timeout(STATE_LIMIT + members.consensus.heartbeat(), call)))
    });
    // All are sent before the first response is awaited.
    let requests: Vec<_> = requests.collect();

    let mut states = Vec::new();
    for request in requests {
        states.push(match request {
            Some(sent) => {
                // The three errors are a failed task, the timeout and a failed call. All mean no
                // contact.
                let response = sent.await.ok().and_then(Result::ok).and_then(Result::ok);
                response.and_then(|response| State::decode(&response))
            }
            // This server sends no request to itself.
            None => Some(own_state(members)),
        });
    }

    // Only the leader's state says since when the servers have been stable.
    let stable: BTreeMap<_, _> = states.iter().flatten().flat_map(|state| &state.stable).collect();
    let servers = members
        .list_with_leader(&status, Some(leader.id))
        .into_iter()
        .zip(all(&status))
        .zip(&states);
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
    let is_state_request = request == state_request(cluster).as_bytes();

    is_state_request.then(|| own_state(members).encode())
}

fn own_state(members: &Members) -> State {
    let consensus = &members.consensus;
    let status = members.consensus.status();
    let stable = status.is_leader.then(|| members.autopilot.stability().since());

    State {
        last_index: status.last_log_index,
        last_term: status.last_log_term,
        last_contact: consensus.last_contact(),
        disk: consensus.disk_space().map(|(free, reserve)| DiskSpace { free, reserve }),
        stable: stable.unwrap_or_default(),
    }
}
