//! The leader's long poll for the client agents that report to another server (`Kind::Followers`).

use prost::Message;

/// Waits until the roster differs from the one that the leader has.
#[derive(Message)]
pub(crate) struct RosterRequest {
    /// The version that the leader has, or 0. It is always encoded, because 0.3 does not wait after an empty request.
    #[prost(fixed64, required, tag = "1")]
    pub known: u64,
}

/// The agents that report to one server.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RosterList {
    #[prost(fixed64, required, tag = "2")]
    pub version: u64,
    #[prost(message, repeated, tag = "3")]
    pub agents: Vec<RosterEntry>,
    /// The [`node_key`] of the server itself.
    #[prost(fixed64, optional, tag = "4")]
    pub server: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RosterEntry {
    /// The agent's [`node_key`].
    #[prost(fixed64, tag = "1")]
    pub key: u64,
    /// See `Follow::vouched`.
    #[prost(uint64, optional, tag = "2")]
    pub vouched: Option<u64>,
}

/// The hash by which a roster names the node with this ID.
pub(crate) fn node_key(id: u128) -> u64 {
    algorithms::hash::fnv1a(algorithms::hash::FNV_START, &id.to_be_bytes())
}
