//! The port for other servers, which may be opened later.
//!
//! While it is closed, connections are accepted and ended at once, so that others do not wait for a timeout.

use algorithms::sync::lock;
use catalog::View;
use model::Tenant;
use net::connections::Connections;
use net::peers::{Answer, Peer, Secrets, Server};
use std::io;
use std::net::TcpListener;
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
enum State {
    /// There is no port, or it was shut down.
    #[default]
    None,
    Closed {
        listener: TcpListener,
        secrets: Secrets,
        connections: Connections,
        answers: Arc<dyn Answer>,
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
        answers: Arc<dyn Answer>,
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
                let server = net::peers::serve(listener, secrets, connections, answers)?;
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
