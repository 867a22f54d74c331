//! What the clients of keys and locks did, and what they were told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Span;
use crate::cast::Node;

/// The TTL of the sessions that have one. It is the shortest that the servers accept by default.
pub const SESSION_TTL: Duration = Duration::from_secs(10);

/// The record of the key-value store.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Store {
    pub writes: Vec<Write>,
    pub listings: Vec<Listing>,
    pub tenures: Vec<Tenure>,
    /// When each Raft term was first seen at a server.
    pub terms: BTreeMap<u64, Duration>,
}

/// The only write of a key. No client deletes it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Write {
    pub node: Node,
    pub key: u32,
    pub span: Span,
    /// `None` if the write was acknowledged. A write that has failed may still take effect.
    pub error: Option<String>,
}

/// A successful read of all keys and locks, with the default consistency.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Listing {
    pub node: Node,
    pub span: Span,
    pub keys: BTreeSet<u32>,
    /// The session that holds each lock, by the lock's key.
    pub holders: BTreeMap<String, String>,
}

impl Listing {
    pub fn shows(&self, tenure: &Tenure) -> bool {
        self.holders.get(&tenure.lock.key()) == Some(&tenure.session)
    }
}

/// A lock, named after the way in which its clients use it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lock {
    /// Clients on several machines take turns.
    Contended,
    /// Its holder crashes, so the TTL of its session must free it.
    Abandoned,
    /// Its holder keeps it all day. The session has no TTL, and ends only with the node's `serfHealth`.
    OfMachine(Node),
}

impl Lock {
    pub fn key(self) -> String {
        match self {
            Lock::Contended => "day/locks/contended".to_owned(),
            Lock::Abandoned => "day/locks/abandoned".to_owned(),
            Lock::OfMachine(node) => format!("day/locks/{node}"),
        }
    }
}

/// One acquisition of a lock. Each has a session of its own.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Tenure {
    pub lock: Lock,
    pub node: Node,
    pub session: String,
    /// When the successful request for the lock was sent.
    pub requested: Duration,
    /// When that request was acknowledged.
    pub acquired: Duration,
    /// When the last successful renewal was sent. The lock was certainly held from `acquired` until then.
    pub renewed: Option<Duration>,
}
