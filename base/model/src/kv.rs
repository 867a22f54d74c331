//! A key and its value.

use crate::SessionId;
use std::fmt;
use std::sync::Arc;

/// A key: any bytes, in byte order. Consul accepts invalid UTF-8 and returns it as U+FFFD.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct KvKey(Arc<[u8]>);

impl KvKey {
    /// A key of these bytes.
    pub fn new(key: &[u8]) -> KvKey {
        KvKey(Arc::from(key))
    }

    /// The bytes of the key.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether the key begins with these bytes.
    pub fn starts_with(&self, prefix: &[u8]) -> bool {
        self.0.starts_with(prefix)
    }
}

impl fmt::Display for KvKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

/// A value with its flags and its lock.
///
/// Source: Consul, "KV store HTTP API".
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KvEntry {
    /// The value; it may be empty.
    pub value: Arc<[u8]>,
    /// A number that the client chose.
    pub flags: u64,
    /// How often the lock was acquired.
    pub lock_index: u64,
    /// The session that holds the lock.
    pub session: Option<SessionId>,
}
