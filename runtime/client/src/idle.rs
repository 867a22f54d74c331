//! Open connections that wait for the next request.

use super::credentials::Credentials;
use super::transport::Transport;
use algorithms::sync::lock;
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::Full;
use hyper::client::conn::http1::SendRequest;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio_util::task::AbortOnDropHandle;

/// The most connections that are kept; further ones are closed.
const MAX_IDLE: usize = 32;

/// How long a connection is reused. Servers close theirs later, so a request does not meet a closing one.
const IDLE_FOR: Duration = Duration::from_secs(1);

/// How long a lasting connection may be idle. An agent closes it after two minutes.
const LASTING_IDLE_FOR: Duration = Duration::from_secs(60);

/// How long a lasting connection is used. The next handshake judges the current certificates of both sides.
const MAX_AGE: Duration = Duration::from_secs(600);

/// A connection, which is closed when it is dropped.
pub struct Connection {
    /// Where it leads.
    pub to: Transport,
    /// The saved credentials of the cluster to which the other end has proved to belong.
    pub credentials: Option<Arc<Credentials>>,
    /// The saved address of the server at the other end, on a laptop.
    pub server: Option<String>,
    /// When it was opened.
    pub opened: Instant,
    /// Sends requests.
    pub sender: SendRequest<Full<Bytes>>,
    /// Drives it.
    pub task: AbortOnDropHandle<hyper::Result<()>>,
}

/// How a client reuses its connections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reuse {
    /// For requests in quick succession.
    Briefly,
    /// One connection, for as long as the agent has room for it.
    Lastingly,
}

/// The connections of a client, and of the clients that are derived from it.
pub struct Idle {
    pub reuse: Reuse,
    kept: Mutex<Vec<Kept>>,
}

struct Kept {
    connection: Connection,
    expires: Instant,
}

impl Idle {
    pub fn new(reuse: Reuse) -> Idle {
        Idle { reuse, kept: Mutex::default() }
    }

    /// Keeps a connection whose response, with these headers, was read to its end.
    pub fn keep(&self, connection: Connection, headers: &HeaderMap) {
        let now = Instant::now();
        let (most, expires) = match self.reuse {
            Reuse::Briefly => (MAX_IDLE, now + IDLE_FOR),
            Reuse::Lastingly if headers.contains_key(net::http::KEEP_ALIVE) => {
                (1, (now + LASTING_IDLE_FOR).min(connection.opened + MAX_AGE))
            }
            // The agent is crowded. Idle connections could then lock out all its other clients.
            Reuse::Lastingly => return,
        };

        let mut all = lock(&self.kept);
        if all.len() < most {
            all.push(Kept { connection, expires });
        }
    }

    /// Takes a connection that is ready for a request.
    pub async fn take(&self, to: &Transport) -> Option<Connection> {
        let mut connection = {
            let mut all = lock(&self.kept);
            let now = Instant::now();
            all.retain(|kept| !kept.connection.sender.is_closed() && now < kept.expires);

            let at = all.iter().position(|kept| kept.connection.to == *to)?;
            all.swap_remove(at).connection
        };

        // Directly after a response, the connection's task may not have run yet.
        connection.sender.ready().await.ok()?;
        Some(connection)
    }
}
