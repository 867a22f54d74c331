//! Requests between servers, by kind.
//!
//! A [`Messenger`] sends them: [`Direct`] in the program, and the simulation's network in tests.

pub(crate) use crate::protocol::Kind;

use arc_swap::ArcSwap;
use bytes::Bytes;
use consensus::{Server, Transport};
use net::peers::{Identity, Peer, Peers, Secrets, Target};
use rutter_core::BoxFuture;
use std::fmt;
use std::io;
use std::sync::Arc;

// The largest log entry must fit into a message.
const _: () = assert!(consensus::MAX_MESSAGE_BYTES <= net::peers::MAX_MESSAGE_BYTES);

/// Sends requests to other servers.
///
/// It may lose and reorder them, but must not repeat one: the rejection of a write means that nothing changed.
/// The caller limits the time by dropping the future.
pub(crate) trait Messenger: fmt::Debug + Send + Sync {
    /// Sends a request and returns the response. After an error, the request may or may not have been handled.
    fn call(&self, to: Server, kind: Kind, request: Bytes)
    -> BoxFuture<'static, io::Result<Bytes>>;

    /// Sends a message of the log that needs no response, and that may be lost.
    fn notify_log(&self, to: Server, request: Bytes);
}

/// What this node states at the beginning of each connection.
pub(crate) type OwnIdentity = Arc<ArcSwap<Identity>>;

/// Sends requests to a server at the given address, if it has the given ID and is in no other cluster.
#[derive(Debug)]
pub(crate) struct Direct {
    pub peers: Peers,
    pub identity: OwnIdentity,
}

impl Direct {
    fn target(&self, server: Server) -> Target {
        let cluster = self.identity.load().cluster;
        Target { address: server.address, cluster, node: None, log: Some(server.id) }
    }
}

impl Messenger for Direct {
    fn call(
        &self,
        to: Server,
        kind: Kind,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        self.peers.call(self.target(to), kind as u8, request)
    }

    fn notify_log(&self, to: Server, request: Bytes) {
        self.peers.notify(&self.target(to), Kind::Log as u8, request);
    }
}

/// Sends the messages of consensus.
#[derive(Debug)]
pub(crate) struct LogTransport(pub Arc<dyn Messenger>);

impl Transport for LogTransport {
    fn call(&self, to: Server, request: Bytes) -> BoxFuture<'static, io::Result<Bytes>> {
        self.0.call(to, Kind::Log, request)
    }

    fn notify(&self, to: Server, request: Bytes) {
        self.0.notify_log(to, request);
    }
}

/// Handles requests of other servers.
pub(crate) trait Handler: Send + Sync {
    /// Handles a request and returns the response. The future is dropped if the sender no longer waits.
    fn answer(&self, kind: Kind, request: Bytes) -> BoxFuture<'static, Bytes>;
}

/// Handles requests of client agents, for which it matters who sends them.
pub(crate) trait AgentHandler: Send + Sync {
    /// As [`Handler::answer`].
    fn answer(self: Arc<Self>, peer: Arc<Peer>, request: Bytes) -> BoxFuture<'static, Bytes>;
}

/// The secrets of connections between servers: the current keys of gossip, the TLS settings, and this node's identity.
pub(crate) fn secrets(keys: &gossip::Keys, tls: &net::tls::Tls, identity: &OwnIdentity) -> Secrets {
    let keys = keys.clone();
    let identity = Arc::clone(identity);

    let current_keys = move || {
        let mut all = crate::protocol::key_bytes(keys.keyring());
        // An empty key stands for no encryption, and the first key is the primary one.
        match keys.plain() {
            gossip::Plain::Sent => all.insert(0, Vec::new()),
            gossip::Plain::Accepted => all.push(Vec::new()),
            gossip::Plain::Refused => {}
        }
        all
    };

    Secrets::changing(current_keys)
        .with_tls(tls.clone())
        .with_identity(move || Identity::clone(&identity.load()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_found_by_its_number() {
        for kind in Kind::ALL {
            assert_eq!(Kind::from_number(kind as u8), Some(kind));
        }
        assert_eq!(Kind::from_number(0), None);
        assert_eq!(Kind::from_number(7), None);
    }
}
