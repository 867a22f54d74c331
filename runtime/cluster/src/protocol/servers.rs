//! Messages between any two servers: about copies of a server (see `clones`), the private keys of root
//! certificates, and the recovery secret.

use prost::{Enumeration, Message};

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

/// Asks a server to compare its recovery secret with the sender's, and to store the sender's if that is newer.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct SecretOffer {
    /// The log ID of the sender.
    #[prost(uint64, tag = "1")]
    pub by: u64,
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The SHA-256 of the sender's secret in hexadecimal; `None` if it has no secret.
    #[prost(string, optional, tag = "3")]
    pub digest: Option<String>,
    /// Sent only after a comparison has shown that the receiver needs it.
    #[prost(string, optional, tag = "4")]
    pub secret: Option<String>,
    /// The digest of the sender's keyring; `None` from 0.3, which has none.
    #[prost(string, optional, tag = "5")]
    pub keyring_digest: Option<String>,
    /// The keyring, which is sent like the secret.
    #[prost(message, optional, tag = "6")]
    pub keyring: Option<super::backups::BackupKeys>,
}

impl SecretOffer {
    pub fn without_secret(self) -> SecretOffer {
        SecretOffer { secret: None, keyring: None, ..self }
    }
}

/// The response to a [`SecretOffer`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SecretStatus {
    #[prost(enumeration = "Comparison", tag = "1")]
    pub comparison: i32,
    /// The generation of the receiver's secret.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The file with another secret that the receiver's scheduled backups use.
    #[prost(string, optional, tag = "3")]
    pub secret_file: Option<String>,
    /// Whether the receiver's keyring differs from the sender's.
    #[prost(bool, tag = "4")]
    pub keyrings_differ: bool,
}

/// What the receiver's recovery secret is, compared with the sender's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(crate) enum Comparison {
    /// The sender is no server in the receiver's log.
    Refused = 0,
    /// Both now have the same secret, or both have none.
    Same = 1,
    /// It is older, or missing.
    Older = 2,
    /// It is newer, but the sender has not stored it.
    Newer = 3,
    /// They differ, and neither was ever replaced.
    Conflicting = 4,
}

/// The blocks of a configuration that concern the whole cluster. This crate does not interpret them.
#[derive(Clone, PartialEq, Eq, Message, serde::Serialize, serde::Deserialize)]
#[prost(skip_debug)]
#[serde(default, rename_all = "PascalCase")]
pub struct ClusterSettings {
    /// The lines of each block, by its header. They can contain secrets.
    #[prost(btree_map = "string, string", tag = "1")]
    pub blocks: std::collections::BTreeMap<String, String>,
    /// The blocks and keys that belong to one machine, in words.
    #[prost(string, repeated, tag = "2")]
    pub left_behind: Vec<String>,
}

impl std::fmt::Debug for ClusterSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.blocks.keys()).finish()
    }
}

/// A server's settings for another server, which answers with one byte if it has accepted them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SettingsOffer {
    /// The sender's ID in the log.
    #[prost(uint64, tag = "1")]
    pub by: u64,
    #[prost(string, tag = "2")]
    pub node: String,
    #[prost(message, required, tag = "3")]
    pub settings: ClusterSettings,
    /// Whether the sender lacks the receiver's settings, as after a restart.
    #[prost(bool, tag = "4")]
    pub wants_yours: bool,
}
