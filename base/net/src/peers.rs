//! Messages between servers: requests and responses over one TCP connection for each pair and direction.
//!
//! [`Peers`] connects to other servers and sends requests, [`serve`] answers them. Many requests share a
//! connection. Long messages are sent in chunks, between which short ones pass, so that a heartbeat never waits
//! behind a large log entry (`frames`). If keys are set, both ends first prove that they know one (`handshake`),
//! within TLS if they have that. Then both state who they are (`identity`).
//!
//! Absent: the meaning of requests. A message may be lost, and a caller that repeats a request
//! may have it handled twice.

mod client;
mod dial;
#[doc(hidden)] // For the fuzzer.
pub mod frames;
mod greetings;
mod handlers;
mod handshake;
mod identity;
mod link;
mod server;
#[cfg(test)]
mod tests;

use crate::tls::{Connection, NodeCertificate, Role, Tls};
use bytes::Bytes;
use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

pub use client::{Obstacle, Peers};
pub use frames::MAX_MESSAGE_BYTES;
pub use identity::{Identity, Target};
pub use link::REST;
pub use server::{Server, serve};

/// A boxed future that can move between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The first bytes, within TLS, of a machine that brings an invitation instead of a key and a certificate. The greeting
/// of a node begins with another letter.
pub const INVITED_GREETING: &[u8; 8] = b"invited1";

/// The most bytes of the requests of a connection that are not answered yet, half of it for short ones. Further
/// requests wait. Each counts for its length and [`REQUEST_COST`], which also limits their number.
const BUDGET: usize = 64 << 20;
const REQUEST_COST: usize = 1 << 10;

/// What a request counts for in the budget.
fn cost(length: usize) -> usize {
    length + REQUEST_COST
}

/// The node that has made a connection.
#[derive(Debug, Clone)]
pub struct Peer {
    /// What its certificate allows it to request; everything if certificates are not verified.
    pub role: Role,
    /// Where the connection comes from.
    pub address: IpAddr,
    /// What it has stated; `None` for a client within this process, which makes no connection.
    pub identity: Option<Identity>,
    /// Its certificate, unless it has none or that of a server of this datacenter.
    pub certificate: Option<NodeCertificate>,
}

/// Why a node may not be connected. A server sends the text to the client that it refuses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotAdmitted(pub String);

/// Handles the requests of other nodes.
pub trait Answer: Send + Sync {
    /// Handles a request and returns the response. `None` if this server does not handle requests of this kind;
    /// the caller then gets an error of the kind `Unsupported`.
    ///
    /// The future is dropped if the caller no longer waits.
    fn answer(
        &self,
        peer: Arc<Peer>,
        kind: u8,
        request: Bytes,
    ) -> BoxFuture<'static, Option<Bytes>>;

    /// Whether requests of this kind can be sent with [`Peers::notify`]. The connection's task polls the handler of a
    /// notice only once, so the handler must take effect before it waits, and must compute little.
    fn accepts_notices(&self, _kind: u8) -> bool {
        false
    }

    /// Talks to a client that seems to begin with [`INVITED_GREETING`], of which nothing has been read yet.
    ///
    /// The client has proven nothing. So its connection counts against the limits for greetings, the future is dropped
    /// when the time for a greeting is over, and the connection never carries requests.
    fn receive_invited(&self, _stream: Connection, _from: IpAddr) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Whether this node may be connected; the error says why not. Called again while it is.
    fn admit(&self, _client: &Identity) -> Result<(), NotAdmitted> {
        Ok(())
    }

    /// Whether this is a server of the own log, and connects from its known address. Only such a server is accepted with
    /// a certificate that has ended.
    fn is_server_of_log(&self, _client: &Identity, _from: IpAddr) -> bool {
        false
    }
}

/// The keys of which both ends of a connection must know one, their TLS, and this end's identity. Without keys, nothing is
/// proven; an empty key among others stands for none.
#[derive(Clone)]
pub struct Secrets {
    keys: Arc<dyn Fn() -> Vec<Secret> + Send + Sync>,
    tls: Tls,
    identity: Arc<dyn Fn() -> Identity + Send + Sync>,
    /// The servers that are dialled, if they are in another datacenter.
    distant: Option<Distant>,
}

/// Another datacenter.
#[derive(Clone)]
struct Distant {
    datacenter: String,
    /// The name in the certificates of its servers.
    server_name: String,
}

/// One key.
type Secret = Vec<u8>;

impl Secrets {
    /// The first key is used for own connections; all are accepted.
    pub fn new(keys: impl IntoIterator<Item = Vec<u8>>) -> Secrets {
        let keys: Vec<Secret> = keys.into_iter().collect();
        Secrets::changing(move || keys.clone())
    }

    /// Keys that may change. Own connections are made again with a new first key, and those of others end soon after
    /// their key is gone.
    pub fn changing(now: impl Fn() -> Vec<Vec<u8>> + Send + Sync + 'static) -> Secrets {
        let identity = Arc::new(Identity::default);
        Secrets { keys: Arc::new(now), tls: Tls::default(), identity, distant: None }
    }

    /// The same with what this node states about itself at the beginning of each connection.
    pub fn with_identity(self, now: impl Fn() -> Identity + Send + Sync + 'static) -> Secrets {
        Secrets { identity: Arc::new(now), ..self }
    }

    /// The same with TLS, whose changes have the same effect.
    pub fn with_tls(self, tls: Tls) -> Secrets {
        Secrets { tls, ..self }
    }

    /// The same for connections to the servers of another datacenter, which have this name, and more time.
    pub fn to_distant(self, datacenter: String, server_name: String) -> Secrets {
        Secrets { distant: Some(Distant { datacenter, server_name }), ..self }
    }

    /// The key for own connections.
    fn primary(&self) -> Option<Secret> {
        self.now().into_iter().next().filter(|key| !key.is_empty())
    }

    /// Whether another node may have proven this key, or none.
    fn accepts(&self, proven: Option<&Secret>) -> bool {
        let keys = self.now();
        proven.map_or(keys.is_empty() || keys.iter().any(Vec::is_empty), |key| keys.contains(key))
    }

    fn now(&self) -> Vec<Secret> {
        (self.keys)()
    }
}

impl Default for Secrets {
    fn default() -> Secrets {
        Secrets::new([])
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} keys", self.now().len())
    }
}
