//! What a Mesos master sends, by the sources of `mesos`: what it links besides is not built for the fuzzer.
#![allow(dead_code, reason = "what the source does between reads is not called here")]

#[path = "../../integrations/mesos/src/mesos/cluster.rs"]
mod cluster;
#[path = "../../integrations/mesos/src/mesos/ids.rs"]
mod ids;
#[path = "../../integrations/mesos/src/mesos/listing.rs"]
mod listing;
#[path = "../../integrations/mesos/src/mesos/loose.rs"]
mod loose;
#[path = "../../integrations/mesos/src/mesos/masters.rs"]
#[allow(clippy::module_inception, reason = "it has this name in `mesos`")]
mod masters;
#[path = "../../integrations/mesos/src/mesos/members.rs"]
mod members;
#[path = "../../integrations/mesos/src/mesos/objects.rs"]
mod objects;
#[path = "../../integrations/mesos/src/mesos/records.rs"]
mod records;
#[path = "../../integrations/mesos/src/mesos/split.rs"]
mod split;
#[path = "../../integrations/mesos/src/mesos/state.rs"]
mod state;
#[path = "../../integrations/mesos/src/mesos/task.rs"]
mod task;
#[path = "../../integrations/mesos/src/mesos/tasks.rs"]
mod tasks;
pub mod zookeeper;

use crate::hosts::Hosts;
use cluster::Cluster;
use listing::Listing;
use masters::Masters;
use records::{Received, Records};
use seams::Set;
use state::{Reader, STATE, Snapshot};
use std::sync::Arc;
use std::time::Duration;

/// A state; bytes that begin with a digit are a stream of events.
pub fn mesos(bytes: &[u8]) {
    let read = if bytes.first().is_some_and(u8::is_ascii_digit) { events } else { state };
    let whole = read(&[bytes]);
    let (one, other) = bytes.split_at(bytes.len() / 3);
    assert_eq!(whole, read(&[one, other]), "it is read differently when it is cut");
}

/// The set of a state; `None` if it cannot be read.
fn state(parts: &[&[u8]]) -> Option<Set> {
    let mut reader = Reader::new(&STATE, Arc::default());
    for part in parts {
        reader.push(part).ok()?;
    }
    let mut cluster = Cluster::default();
    cluster.replace(reader.state().ok()?, Duration::ZERO);
    Some(set(&mut cluster))
}

/// The set after a stream; `None` if that has an invalid length.
fn events(parts: &[&[u8]]) -> Option<Set> {
    let (mut records, mut cluster) = (Records::default(), Cluster::default());
    for part in parts {
        for received in records.push(part).ok()? {
            apply(&mut cluster, received);
        }
    }
    Some(set(&mut cluster))
}

fn apply(cluster: &mut Cluster, received: Received) {
    match received {
        Received::Snapshot(snapshot) => {
            let snapshot: Snapshot = *snapshot;
            cluster.replace(snapshot, Duration::ZERO);
        }
        Received::Event(event) => {
            let text = String::from_utf8_lossy(&event);
            let record = loose::parse(&text).expect("it was parsed before");
            cluster.apply(&record);
        }
        Received::Unreadable(error) => assert!(!error.to_string().is_empty()),
    }
}

fn set(cluster: &mut Cluster) -> Set {
    let masters = Masters { leader: cluster.leader.clone(), ..Masters::default() };
    Listing::default().set(cluster, &masters, &mut Hosts::default(), Duration::ZERO)
}
