//! How a node finds or creates its cluster.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// What a server with an empty data directory does. Otherwise, this is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Expect {
    /// It creates a cluster of itself: `-bootstrap`, `-bootstrap-expect=1` or `-dev`.
    #[default]
    Alone,
    /// It waits until it knows this many servers, at least 2, and then creates a cluster of them, unless another
    /// server adds it to its own cluster before.
    Servers(u32),
    /// It waits until another server adds it: neither `-bootstrap` nor `-bootstrap-expect`.
    Unknown,
}

/// The nodes that a server joins after its start.
#[derive(Debug, Clone)]
pub struct Join {
    /// Ways to learn further addresses, which are used at each attempt.
    pub lookups: Vec<Lookup>,
    /// Each as `host`, `host:port`, `[ipv6]` or `[ipv6]:port`; a host is an address or a DNS name, of which all
    /// addresses are joined. The default port is [`Join::port`].
    pub addresses: Vec<String>,
    /// The port of addresses without one.
    pub port: u16,
    /// The time between two attempts, until one of the nodes was joined.
    pub interval: Duration,
    /// The number of attempts after which the agent ends; 0 for no limit.
    pub max_attempts: u32,
}

impl Default for Join {
    fn default() -> Join {
        let interval = Duration::from_secs(30);
        Join { addresses: Vec::new(), lookups: Vec::new(), port: 8301, interval, max_attempts: 0 }
    }
}

impl Join {
    /// Whether nothing is configured.
    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.lookups.is_empty()
    }
}

/// Queries a cloud or a program for the nodes to join.
#[derive(Clone)]
pub struct Lookup {
    /// Its name in messages, without secrets.
    pub name: String,
    /// Queries once.
    pub find: Arc<dyn Fn() -> PendingLookup + Send + Sync>,
}

/// Addresses like [`Join::addresses`], or why there are none.
pub type PendingLookup = crate::BoxFuture<'static, Result<Vec<String>, LookupError>>;

/// Why a [`Lookup`] has failed. The text is logged, so it must not contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LookupError(pub String);

impl fmt::Debug for Lookup {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.name)
    }
}
