//! The port for other servers, which may be opened later.
//!
//! While it is closed, connections are accepted and ended at once, so that others do not wait for a timeout.

use crate::network::Answers;
use net::connections::Connections;
use net::peers::{Secrets, Server};
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;
use tracing::warn;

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
                *state = State::Open(net::peers::serve(
                    listener,
                    secrets,
                    connections,
                    Arc::new(answers),
                )?);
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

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
