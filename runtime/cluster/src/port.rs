//! The port for other servers, which may be opened later.
//!
//! While it is closed, connections are accepted and ended at once, so that others do not wait for a timeout.

use crate::addresses::Addresses;
use crate::invitations::Reception;
use crate::network::{AgentHandler, Handler, Kind};
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::View;
use consensus::Consensus;
use model::Tenant;
use net::connections::Connections;
use net::peers::{Answer, Identity, NotAdmitted, Peer, Secrets, Server};
use net::tls::{Connection, Role};
use rutter_core::{BoxFuture, CatalogReader};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::task::JoinHandle;
use tracing::warn;
use uuid::Uuid;

/// How long to wait after a connection could not be accepted.
const PAUSE: Duration = Duration::from_millis(100);

/// The port of this server.
#[derive(Default)]
pub(crate) struct Port(Mutex<State>);

#[derive(Default)]
#[expect(clippy::large_enum_variant, reason = "a server has only one")]
enum State {
    /// There is no port, or it was shut down.
    #[default]
    None,
    Closed {
        listener: TcpListener,
        secrets: Secrets,
        connections: Connections,
        answers: Answers,
        refusing: JoinHandle<()>,
    },
    Open(Server),
}

impl Port {
    /// Takes the listener; connections are refused until [`Port::open`] is called.
    pub fn set(
        &self,
        listener: TcpListener,
        secrets: Secrets,
        connections: Connections,
        answers: Answers,
    ) -> io::Result<()> {
        let refusing = tokio::spawn(refuse(listener.try_clone()?));
        *self.lock() = State::Closed { listener, secrets, connections, answers, refusing };
        Ok(())
    }

    /// Handles the requests of other servers from now on.
    pub fn open(&self) -> io::Result<()> {
        let mut state = self.lock();
        match std::mem::take(&mut *state) {
            State::Closed { listener, secrets, connections, answers, refusing } => {
                refusing.abort();
                let server = net::peers::serve(listener, secrets, connections, Arc::new(answers))?;
                *state = State::Open(server);
            }
            other => *state = other,
        }
        Ok(())
    }

    /// Whether connections are refused.
    pub fn is_closed(&self) -> bool {
        matches!(*self.lock(), State::Closed { .. })
    }

    /// Ends all connections.
    pub async fn shutdown(&self) {
        let state = std::mem::take(&mut *self.lock());
        match state {
            State::None => {}
            State::Closed { refusing, .. } => refusing.abort(),
            State::Open(server) => server.shutdown().await,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

/// Whether an operator has removed the machine at the other end. Its name may belong to another machine by now.
pub(crate) fn is_removed(view: &View, peer: &Peer) -> bool {
    let id = peer.identity.as_ref().map(|identity| Uuid::from_u128(identity.node));

    id.is_some_and(|id| view.acl(Tenant::DEFAULT).is_barred(id))
}

/// Accepts connections and closes them at once.
async fn refuse(listener: TcpListener) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return warn!(%error, "server port"),
    };

    loop {
        if listener.accept().await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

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
