//! Messages between any two servers: about clones, and the keys of roots.

use prost::Message;

/// The facts by which two copies of one server decide which of them keeps running.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Claim {
    /// A random number of the process.
    #[prost(fixed64, tag = "1")]
    pub run: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub address: String,
    #[prost(bool, tag = "4")]
    pub has_yielded: bool,
    #[prost(bool, tag = "5")]
    pub works_with_others: bool,
    #[prost(uint64, tag = "6")]
    pub uptime_ms: u64,
    #[prost(bool, tag = "7")]
    pub has_moved: bool,
}

/// A key to store, or else a request to send one to a server.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct RootKey {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub requested: String,
    #[prost(uint64, tag = "3")]
    pub by: u64,
}

/// The responses, each one byte: the key was stored or sent, the server does not have it, or it failed.
pub(crate) const DONE: u8 = 1;
pub(crate) const MISSING: u8 = 2;
pub(crate) const FAILED: u8 = 3;
