//! Rejects connections above the limits with a response, without reading the request.
//!
//! A response needs a file descriptor and a task for a moment, so their number is limited. Further connections
//! are closed without a response.

use crate::connections::ConnectionLimit;
use std::io::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits the number of connections that are being rejected.
pub(super) struct Rejections(Arc<Semaphore>);

/// The most time for one response.
const TIME_LIMIT: Duration = Duration::from_millis(500);

/// The most bytes that are read from a client after the response.
const MAX_UNREAD: usize = 64 << 10;

/// The text is Consul's.
pub(super) const TOO_MANY_OF_CLIENT: &str =
    "Your IP is issuing too many concurrent connections, please rate limit your calls\n";
pub(super) const TOO_MANY: &str = "too many connections, try again later\n";

impl Rejections {
    /// Rejects at most `most` connections at a time with a response.
    pub fn new(most: usize) -> Rejections {
        Rejections(Arc::new(Semaphore::new(most)))
    }

    /// The future that sends the response; `None` if too many are being sent.
    pub fn reject(
        &self,
        stream: TcpStream,
        limit: ConnectionLimit,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let permit = Arc::clone(&self.0).try_acquire_owned().ok()?;
        Some(reject(permit, stream, limit))
    }
}

/// The connection is closed before the permit is released.
async fn reject(_permit: OwnedSemaphorePermit, mut stream: TcpStream, limit: ConnectionLimit) {
    let (status, text) = match limit {
        ConnectionLimit::Client => ("429 Too Many Requests", TOO_MANY_OF_CLIENT),
        ConnectionLimit::All => ("503 Service Unavailable", TOO_MANY),
    };
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
         Retry-After: 1\r\nConnection: close\r\n\r\n{text}",
        text.len()
    );
    let responding = async {
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing a socket with unread bytes resets the connection, and the client might not get the response.
        let mut sink = [0; 4096];
        let mut left = MAX_UNREAD;
        while left > 0 {
            match stream.read(&mut sink).await? {
                0 => break,
                read => left = left.saturating_sub(read),
            }
        }
        Ok::<(), Error>(())
    };
    let _ = tokio::time::timeout(TIME_LIMIT, responding).await;
}
