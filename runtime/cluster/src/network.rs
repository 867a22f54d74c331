//! Requests between servers, by kind.
//!
//! A [`Messenger`] sends them: [`Direct`] in the program, and the simulation's network in tests. [`Answers`]
//! passes each received request to the part that handles its kind.

use crate::addresses::Addresses;

use arc_swap::ArcSwap;
use bytes::Bytes;
use consensus::{Consensus, Server, Transport};
use net::peers::{Answer, Identity, Peer, Peers, Target};
use net::tls::Role;
use seams::BoxFuture;
use std::fmt;
use std::io;
use std::sync::Arc;

// The largest log entry must fit into a message.
const _: () = assert!(consensus::LARGEST_MESSAGE_BYTES <= net::peers::LARGEST_MESSAGE_BYTES);

/// The kinds of requests. Their numbers are part of the protocol between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A message of consensus.
    Log = 1,
    /// A write for the leader.
    Write = 2,
    /// A request for the index that a consistent read must wait for.
    Read = 3,
    /// The renewal of a session.
    Renew = 4,
    /// A change of the cluster's servers.
    Operate = 5,
    /// A request of a client agent.
    Agent = 6,
    /// The key of a root of the certificate authority, or a request to send it.
    RootKey = 12,
    /// A request for the time.
    Clock = 13,
    /// The claim of a server that has the receiver's identity.
    Claim = 14,
    /// A request for the faults that the receiver sees.
    Conditions = 15,
}

impl Kind {
    const ALL: [Kind; 10] = [
        Kind::Clock,
        Kind::Claim,
        Kind::Conditions,
        Kind::RootKey,
        Kind::Log,
        Kind::Write,
        Kind::Read,
        Kind::Renew,
        Kind::Operate,
        Kind::Agent,
    ];

    fn from_number(number: u8) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| *kind as u8 == number)
    }
}

/// Sends requests to other servers.
///
/// It may lose and reorder them, but must not repeat one: the rejection of a write means that nothing changed.
/// The caller limits the time by dropping the future.
pub(crate) trait Messenger: fmt::Debug + Send + Sync {
    /// Sends a request and returns the response. After an error, the request may or may not have been handled.
    fn call(&self, to: Server, kind: Kind, request: Bytes)
    -> BoxFuture<'static, io::Result<Bytes>>;
}

/// What this node states at the beginning of each connection.
pub(crate) type OwnIdentity = Arc<ArcSwap<Identity>>;

/// Sends requests to a server at the given address, if it has the given ID and is in no other cluster.
#[derive(Debug)]
pub(crate) struct Direct(pub Peers, pub OwnIdentity);

impl Messenger for Direct {
    fn call(
        &self,
        to: Server,
        kind: Kind,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        let (cluster, log) = (self.1.load().cluster, Some(to.id));
        self.0.call(Target { address: to.address, cluster, node: None, log }, kind as u8, request)
    }
}

/// Sends the messages of consensus.
#[derive(Debug)]
pub(crate) struct LogTransport(pub Arc<dyn Messenger>);

impl Transport for LogTransport {
    fn call(&self, to: Server, request: Bytes) -> BoxFuture<'static, io::Result<Bytes>> {
        self.0.call(to, Kind::Log, request)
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

/// Passes each request to the part that handles its kind.
#[derive(Clone)]
pub(crate) struct Answers {
    /// For [`Kind::Log`].
    pub consensus: Consensus,
    /// For [`Kind::Write`], [`Kind::Read`] and [`Kind::Renew`].
    pub forward: Arc<dyn Handler>,
    /// For [`Kind::Operate`] and [`Kind::Conditions`].
    pub servers: Arc<dyn Handler>,
    /// For [`Kind::Agent`].
    pub agents: Arc<dyn AgentHandler>,
    /// For [`Kind::RootKey`].
    pub root_keys: Arc<dyn Handler>,
    /// For [`Kind::Clock`].
    pub clock: Arc<dyn Handler>,
    /// For [`Kind::Claim`].
    pub clones: Arc<dyn Handler>,
    /// Where the servers live.
    pub addresses: Arc<Addresses>,
}

impl Answer for Answers {
    fn answer(
        &self,
        peer: Arc<Peer>,
        kind: u8,
        request: Bytes,
    ) -> BoxFuture<'static, Option<Bytes>> {
        let kind = Kind::from_number(kind)
            .filter(|kind| *kind == Kind::Agent || peer.role == Role::Server);
        let Some(kind) = kind else { return Box::pin(async { None }) };
        let response = match kind {
            Kind::Log => {
                let consensus = self.consensus.clone();
                Box::pin(async move { consensus.answer(request).await })
            }
            Kind::Write | Kind::Read | Kind::Renew => self.forward.answer(kind, request),
            Kind::Operate | Kind::Conditions => self.servers.answer(kind, request),
            Kind::Clock => self.clock.answer(kind, request),
            Kind::Claim => self.clones.answer(kind, request),
            Kind::RootKey => self.root_keys.answer(kind, request),
            Kind::Agent => Arc::clone(&self.agents).answer(peer, request),
        };
        Box::pin(async move { Some(response.await) })
    }

    /// Of two servers with one ID, only the member is accepted, also if they do not reach each other. A clone of this
    /// server itself must get through with its claim.
    fn admit(&self, client: &Identity) -> Result<(), String> {
        let member = client.log.and_then(|id| self.addresses.living(id));
        match member.filter(|address| *address != client.address) {
            Some(address) if client.log != Some(self.consensus.status().node_id) => Err(format!(
                "the server at {} has the identity of the one at {address}, which has not failed yet",
                client.address
            )),
            _ => Ok(()),
        }
    }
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
