//! Open connections that wait for the next request.

use super::credentials::Credentials;
use super::transport::Transport;
use algorithms::sync::lock;
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::SendRequest;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio_util::task::AbortOnDropHandle;

/// The most connections that are kept; further ones are closed.
const MAX_IDLE: usize = 32;

/// How long a connection is reused. Servers close theirs later, so a request does not meet a closing one.
const IDLE_FOR: Duration = Duration::from_secs(1);

/// A connection, which is closed when it is dropped.
pub struct Connection {
    /// Where it leads.
    pub to: Transport,
    /// The saved credentials of the cluster to which the other end has proved to belong.
    pub credentials: Option<Arc<Credentials>>,
    /// The saved address of the server at the other end, on a laptop.
    pub server: Option<String>,
    /// Sends requests.
    pub sender: SendRequest<Full<Bytes>>,
    /// Drives it.
    pub task: AbortOnDropHandle<hyper::Result<()>>,
}

/// Connections, each with the end of its last response.
#[derive(Default)]
pub struct Idle(Mutex<Vec<(Connection, Instant)>>);

impl Idle {
    /// Keeps a connection whose response was read to its end.
    pub fn keep(&self, connection: Connection) {
        let mut all = lock(&self.0);
        if all.len() < MAX_IDLE {
            all.push((connection, Instant::now()));
        }
    }

    /// Takes a connection that is ready for a request.
    pub fn take(&self, to: &Transport) -> Option<Connection> {
        let mut all = lock(&self.0);
        all.retain(|(one, since)| !one.sender.is_closed() && since.elapsed() < IDLE_FOR);
        let at = all.iter().position(|(one, _)| one.to == *to && one.sender.is_ready())?;
        Some(all.swap_remove(at).0)
    }
}
