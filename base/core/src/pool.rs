//! What a node has from gossip besides the members: events, keys, its coordinate, and figures about itself.

use crate::{BoxFuture, Member};
use model::Coordinate;

/// An event of another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolEvent {
    /// Its Lamport time.
    pub time: u64,
    /// What was given to [`GossipPool::fire`].
    pub content: Vec<u8>,
}

/// Figures of this node's gossip, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PoolStats {
    /// The Lamport time of the next event.
    pub event_time: u64,
    /// Events that are still to be repeated to others.
    pub unsent_events: usize,
    /// 0 is best. The higher it is, the more time others get for a response.
    pub health_score: u32,
    /// How often the coordinate became invalid and began again.
    pub coordinate_resets: u64,
    /// Whether the node has a key now; it may have got one since its start.
    pub has_key: bool,
}

/// What an operator does with the keys of all members. A key has 16, 24 or 32 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAction {
    /// They also decrypt with the key.
    Install,
    /// They encrypt with the key.
    Use,
    /// They no longer accept the key.
    Remove,
}

/// The bytes of each key of a member.
type Keys = Vec<Vec<u8>>;

/// Why a member did not answer a request, or its own words for refusing it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MemberError(pub String);

/// What the members that are alive have answered about their keys.
#[derive(Clone)]
pub struct KeyReport {
    /// Each with its keys, of which the first encrypts, or with the reason of its failure.
    pub members: Vec<(Member, Result<Keys, MemberError>)>,
    /// Whether a change was sent to them. If not, nothing has changed.
    pub is_sent: bool,
}

/// The nodes of this datacenter that gossip with each other, servers and client agents alike.
pub trait GossipPool: Send + Sync {
    /// Sends an event to all other nodes, and returns its Lamport time; `None` if it is too long and was not sent.
    fn fire(&self, content: Vec<u8>) -> Option<u64>;

    /// Waits for events of other nodes, and returns them in the order of their arrival. Each is returned once, so there
    /// must be only one caller.
    fn events(&self) -> BoxFuture<'_, Vec<PoolEvent>>;

    /// Lists the keys of all members. With a change, makes it at each, unless one would refuse it. `None` if its key has
    /// a wrong length.
    fn keys(&self, change: Option<(KeyAction, &[u8])>) -> Option<BoxFuture<'_, KeyReport>>;

    /// By how many milliseconds the clock of each member that is alive is at least ahead of this node's, or why that is
    /// not known.
    fn clocks(&self) -> BoxFuture<'_, Vec<(String, Result<i64, MemberError>)>>;

    /// The network coordinate of this node; the origin before it has measured anything.
    fn coordinate(&self) -> Coordinate;

    /// The figures at this moment.
    fn stats(&self) -> PoolStats;
}
