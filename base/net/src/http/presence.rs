//! Tells whether the client of a request still waits for its response.

use super::socket::{WATCH_DELAY, Watch};
use std::time::Instant;
use tokio_util::sync::CancellationToken;

/// How the end of a client is noticed.
#[derive(Clone)]
pub(super) enum Presence {
    /// The request is one of this process itself.
    Local,
    /// The request has a connection of HTTP/1.1 for itself.
    Connection(Watch),
    /// The request is a stream of HTTP/2. The token is cancelled when that ends.
    Stream(CancellationToken),
}

impl Presence {
    /// Whether the client is known to have gone. In the first second, a client that only closed the sending side of its
    /// connection is still there.
    pub fn has_gone(&self, received_at: Instant) -> bool {
        match self {
            Presence::Local => false,
            Presence::Connection(watch) => received_at.elapsed() >= WATCH_DELAY && watch.has_gone(),
            Presence::Stream(ended) => ended.is_cancelled(),
        }
    }

    /// Waits until the client has gone.
    pub async fn gone(&self) {
        match self {
            Presence::Local => std::future::pending().await,
            Presence::Connection(watch) => {
                watch.delay().await;
                watch.gone().await;
            }
            Presence::Stream(ended) => ended.cancelled().await,
        }
    }
}
