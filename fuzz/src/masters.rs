//! What a Mesos master sends.

pub mod zookeeper;

use mesos::hosts::Hosts;
use mesos::mesos::cluster::Cluster;
use mesos::mesos::listing::Listing;
use mesos::mesos::loose;
use mesos::mesos::masters::Masters;
use mesos::mesos::records::{Received, Records};
use mesos::mesos::state::{STATE, Snapshot, StateReader};
use rutter_core::Set;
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
    let mut reader = StateReader::new(&STATE, Arc::default());
    for part in parts {
        reader.push(part).ok()?;
    }
    let mut cluster = Cluster::default();
    cluster.replace(reader.state().ok()?, Duration::ZERO);
    Some(set(&mut cluster))
}

/// The set after a stream; `None` if that has an invalid length.
fn events(parts: &[&[u8]]) -> Option<Set> {
    let mut records = Records::default();
    let mut cluster = Cluster::default();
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
