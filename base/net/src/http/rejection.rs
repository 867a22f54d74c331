//! Rejects connections above the limits with a response, without reading the request.
//!
//! A response needs a file descriptor and a task for a moment, so their number is limited. Further connections
//! are closed without a response.

use super::{Body, Response};
use crate::connections::ConnectionLimit;
use http::{HeaderValue, StatusCode, header};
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

fn status_and_text(limit: ConnectionLimit) -> (StatusCode, &'static str) {
    match limit {
        ConnectionLimit::Client => (StatusCode::TOO_MANY_REQUESTS, TOO_MANY_OF_CLIENT),
        ConnectionLimit::All => (StatusCode::SERVICE_UNAVAILABLE, TOO_MANY),
    }
}

/// The same rejection, for a request that has been read.
pub(super) fn response(limit: ConnectionLimit) -> Response {
    let (status, text) = status_and_text(limit);
    let mut response = Response::new(Body::whole(text));
    *response.status_mut() = status;

    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

/// The connection is closed before the permit is released.
async fn reject(_permit: OwnedSemaphorePermit, mut stream: TcpStream, limit: ConnectionLimit) {
    let (status, text) = status_and_text(limit);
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
