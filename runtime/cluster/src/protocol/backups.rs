//! The keys of backups. These messages are also stored, in archives and in a server's keyring.

use prost::Message;
use std::fmt;

/// A key that is derived from a secret, and opens the archives that one cluster has saved with that secret.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub(crate) struct BackupKey {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The salt and the iterations of PBKDF2.
    #[prost(bytes = "vec", tag = "2")]
    pub salt: Vec<u8>,
    #[prost(uint32, tag = "3")]
    pub iterations: u32,
    /// Whether the secret is or was a recovery secret, rather than one that came with a request.
    #[prost(bool, tag = "4")]
    pub is_recovery: bool,
    /// In milliseconds since 1970.
    #[prost(uint64, tag = "5")]
    pub first_used_ms: u64,
}

/// Keys for a server to store.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct BackupKeys {
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<BackupKey>,
}

impl fmt::Debug for BackupKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.keys.len())
    }
}

/// The encrypted key of an archive, with what is needed to derive the [`BackupKey`] that opens it.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Envelope {
    #[prost(bytes = "vec", tag = "1")]
    pub salt: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub iterations: u32,
    #[prost(bytes = "vec", tag = "3")]
    pub nonce: Vec<u8>,
    /// An [`EnvelopeContent`], encrypted with AES-256-GCM.
    #[prost(bytes = "vec", tag = "4")]
    pub content: Vec<u8>,
}

/// What an [`Envelope`] protects.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct EnvelopeContent {
    #[prost(bytes = "vec", tag = "1")]
    pub file_key: Vec<u8>,
    /// The keys with which a cluster that is rebuilt from this archive opens it, and the earlier ones.
    #[prost(message, repeated, tag = "2")]
    pub keys: Vec<BackupKey>,
}

/// Which backup is about to be restored.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BackupOrigin {
    /// The ID of the cluster that wrote it.
    #[prost(bytes = "vec", tag = "1")]
    pub cluster: Vec<u8>,
    /// Its index in that cluster.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}
