//! The handshake with one of our HTTP servers.
//!
//! An overloaded server spends no handshake on a connection that it turns away. It answers in plain text, or closes the
//! connection. A TLS library would report the former as a port without TLS, so the first bytes are looked at here.

use super::{HandshakeError, explain, server_name};
use crate::dial::call_text;
use http::StatusCode;
use rustls::ClientConfig;
use std::io;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The length of `HTTP/1.1 429`.
const STATUS_LENGTH: usize = 12;

/// Why [`open_https`] failed. No request was sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HttpsError {
    /// The server has too many connections, and has answered with this status.
    #[error("too many connections ({0})")]
    Overloaded(StatusCode),
    /// The server has closed the connection without sending anything, as it does when it stops or is badly overloaded.
    #[error("{0}")]
    Closed(String),
    /// The handshake itself has failed.
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
}

/// Performs a TLS handshake with the HTTP server `name`.
pub async fn open_https(
    config: Arc<ClientConfig>,
    stream: TcpStream,
    name: &str,
) -> Result<TlsStream<TcpStream>, HttpsError> {
    let mut hello = Vec::new();
    let mut handshake =
        TlsConnector::from(config).connect_with(server_name(name)?, stream, |tls| {
            tls.write_tls(&mut hello).expect("a vector accepts all bytes");
        });

    // There is no stream if the library has refused its settings. The handshake then reports that.
    if let Some(stream) = handshake.get_mut() {
        greet(stream, &hello).await?;
    }

    Ok(handshake.await.map_err(|error| explain(&error, name))?)
}

/// Sends the first message of the handshake, and waits for an answer without consuming it.
async fn greet(stream: &mut TcpStream, hello: &[u8]) -> Result<(), HttpsError> {
    let closed = |call, error: io::Error| HttpsError::Closed(call_text(call, &error));
    stream.write_all(hello).await.map_err(|error| closed("write", error))?;

    let mut start = [0; STATUS_LENGTH];
    let length = stream.peek(&mut start).await.map_err(|error| closed("read", error))?;

    match &start[..length] {
        b"" => Err(HttpsError::Closed("EOF".to_owned())),
        b"HTTP/1.1 429" => Err(HttpsError::Overloaded(StatusCode::TOO_MANY_REQUESTS)),
        b"HTTP/1.1 503" => Err(HttpsError::Overloaded(StatusCode::SERVICE_UNAVAILABLE)),
        _ => Ok(()),
    }
}
