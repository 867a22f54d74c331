//! Messages between any two servers: about copies of a server (see `clones`), and the private keys of root
//! certificates.

use prost::Message;

/// The facts by which two copies of one server decide which of them keeps running.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Claim {
    /// A random number that identifies the process, and breaks a tie.
    #[prost(fixed64, tag = "1")]
    pub run: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub address: String,
    /// Whether this copy has already lost to another copy, and is stopping.
    #[prost(bool, tag = "4")]
    pub has_yielded: bool,
    /// Whether it knows a leader in a cluster of several voters.
    #[prost(bool, tag = "5")]
    pub works_with_others: bool,
    #[prost(uint64, tag = "6")]
    pub uptime_ms: u64,
    /// Whether it runs at a different address than its log had recorded.
    #[prost(bool, tag = "7")]
    pub has_moved: bool,
}

/// A key to store, or else a request to send one to a server.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct RootKey {
    /// The private key to store, as PEM; empty in a request for a key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The name of the requested key.
    #[prost(string, tag = "2")]
    pub requested: String,
    /// The log ID of the server that requests the key.
    #[prost(uint64, tag = "3")]
    pub by: u64,
}

/// The responses, each one byte: the key was stored or sent, the server does not have it, or it failed.
pub(crate) const DONE: u8 = 1;
pub(crate) const MISSING: u8 = 2;
pub(crate) const FAILED: u8 = 3;
