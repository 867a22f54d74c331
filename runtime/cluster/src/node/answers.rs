//! Dispatches the requests that arrive at a server's port, and decides who may connect to it.

use crate::addresses::Addresses;
use crate::invitations::Reception;
use crate::network::{AgentHandler, Handler, Kind};
use crate::port::is_removed;
use bytes::Bytes;
use consensus::Consensus;
use net::peers::{Answer, Identity, NotAdmitted, Peer};
use net::tls::{Connection, Role};
use rutter_core::{BoxFuture, CatalogReader};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Passes each request to the part that handles its kind.
#[derive(Clone)]
pub(crate) struct Answers {
    /// For [`Kind::Log`].
    pub consensus: Consensus,
    /// For [`Kind::Write`], [`Kind::Read`], [`Kind::Renew`] and [`Kind::Lease`].
    pub forward: Arc<dyn Handler>,
    /// For [`Kind::Operate`], [`Kind::Findings`] and [`Kind::Followers`].
    pub servers: Arc<dyn Handler>,
    /// For [`Kind::Agent`].
    pub agents: Arc<dyn AgentHandler>,
    /// For [`Kind::RootKey`].
    pub root_keys: Arc<dyn Handler>,
    /// For [`Kind::RecoverySecret`].
    pub recovery_secret: Arc<dyn Handler>,
    /// For [`Kind::Settings`].
    pub settings: Arc<dyn Handler>,
    /// For [`Kind::Clock`].
    pub clock: Arc<dyn Handler>,
    /// For [`Kind::Claim`].
    pub clones: Arc<dyn Handler>,
    /// For invited machines; `None` in simulations.
    pub reception: Option<Arc<Reception>>,
    /// The catalog, which lists the machines that an operator has removed; `None` in simulations.
    pub reader: Option<Arc<dyn CatalogReader>>,
    /// The addresses at which gossip currently sees the servers.
    pub addresses: Arc<Addresses>,
}

impl Answers {
    /// A removed server still has a server's certificate. It would forward writes that its stale tokens allow.
    fn is_server(&self, peer: &Peer) -> bool {
        peer.role == Role::Server
            && !self.reader.as_ref().is_some_and(|reader| is_removed(&reader.view(), peer))
    }
}

impl Answer for Answers {
    fn answer(
        &self,
        peer: Arc<Peer>,
        kind: u8,
        request: Bytes,
    ) -> BoxFuture<'static, Option<Bytes>> {
        let kind = match Kind::from_number(kind) {
            Some(Kind::Agent) => Kind::Agent,
            // All other kinds are reserved for servers.
            Some(kind) if self.is_server(&peer) => kind,
            _ => return Box::pin(async { None }),
        };

        let response = match kind {
            Kind::Log => {
                let consensus = self.consensus.clone();
                Box::pin(async move { consensus.answer(request).await })
            }
            Kind::Write | Kind::Read | Kind::Renew | Kind::Lease => {
                self.forward.answer(kind, request)
            }
            Kind::Operate | Kind::Findings | Kind::Followers => self.servers.answer(kind, request),
            Kind::Clock => self.clock.answer(kind, request),
            Kind::Claim => self.clones.answer(kind, request),
            Kind::RootKey => self.root_keys.answer(kind, request),
            Kind::RecoverySecret => self.recovery_secret.answer(kind, request),
            Kind::Settings => self.settings.answer(kind, request),
            Kind::Agent => Arc::clone(&self.agents).answer(peer, request),
        };

        Box::pin(async move { Some(response.await) })
    }

    fn accepts_notices(&self, kind: u8) -> bool {
        kind == Kind::Log as u8
    }

    fn receive_invited(&self, stream: Connection, from: IpAddr) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(reception) = &self.reception {
                reception.receive(stream, from).await;
            }
        })
    }

    /// Rejects a server if gossip knows a living server with the same log ID at another address. This keeps a clone out
    /// even if it cannot reach its original. A clone of this server itself is admitted, because the two must talk to
    /// decide which of them stops.
    fn admit(&self, client: &Identity) -> Result<(), NotAdmitted> {
        let known_address = client.log.and_then(|id| self.addresses.living(id));
        match known_address.filter(|address| *address != client.address) {
            Some(address) if client.log != Some(self.consensus.status().node_id) => {
                Err(NotAdmitted(format!(
                    "the server at {} has the identity of the one at {address}, which has not failed yet",
                    client.address
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether the client is a server of the log, and connects from the IP address that gossip or the log lists for it.
    fn is_server_of_log(&self, client: &Identity, from: IpAddr) -> bool {
        let status = self.consensus.status();
        let Some(server) = crate::log::all(&status).find(|it| Some(it.id) == client.log) else {
            return false;
        };

        let published = self.addresses.living(server.id);
        let mut addresses = published.iter().chain([&server.address]);

        addresses.any(|address| address.parse().is_ok_and(|it: SocketAddr| it.ip() == from))
    }
}
