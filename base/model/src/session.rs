//! Consul's sessions, which hold locks.

use crate::{CheckId, Nanos, NodeName, Text};
use uuid::Uuid;

/// The id of a session.
pub type SessionId = Uuid;

/// A session. It holds the locks acquired with it until it ends.
///
/// Source: Consul, "Session HTTP API".
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Session {
    /// The id.
    pub id: SessionId,
    /// A name for people.
    pub name: Text,
    /// The node to which it is bound; removing the node ends the session.
    pub node: NodeName,
    /// How long no session can acquire its locks after it ended.
    pub lock_delay: Nanos,
    /// What happens to its keys when it ends.
    pub behavior: Behavior,
    /// Its time to live, as sent by the client; empty for none.
    pub ttl: Text,
    /// `ttl` in nanoseconds; 0 for none.
    pub ttl_nanos: Nanos,
    /// Checks of the node. The session ends when one becomes critical or is removed.
    pub node_checks: Vec<CheckId>,
    /// Checks of services on the node, with the same effect; `None` if not set.
    pub service_checks: Option<Vec<ServiceCheck>>,
}

/// A check of a service that a session depends on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceCheck {
    /// The check's id.
    pub id: CheckId,
    /// Returned as it was sent; community Consul has no namespaces.
    pub namespace: Text,
}

/// What happens to the keys that a session holds when it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Behavior {
    /// They are released.
    #[default]
    Release,
    /// They are deleted.
    Delete,
}
