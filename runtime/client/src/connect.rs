//! Connections to an agent, with the error messages of Go's HTTP client.

use super::tls;
use super::transport::Transport;
use http::StatusCode;
use net::client::connection;
use net::dial;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinSet;

/// The idle time before the first TCP keepalive probe, and the interval between probes.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The number of unanswered keepalive probes after which the connection counts as lost.
const KEEPALIVE_PROBES: u32 = 3;

/// A TCP, TLS or Unix connection.
pub type Stream = net::tls::Connection;

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The agent has answered the handshake with this status.
    #[error("the agent has too many connections")]
    Overloaded(StatusCode),
    /// The agent has accepted the connection, and closed it before the handshake.
    #[error("{0}")]
    Closed(String),
    /// Nothing has accepted the connection.
    #[error("{0}")]
    NotConnected(String),
    /// Any other cause, worded as in Go.
    #[error("{0}")]
    Failed(String),
}

impl From<String> for SendError {
    fn from(cause: String) -> SendError {
        SendError::Failed(cause)
    }
}

/// Opens a connection.
pub async fn open(transport: &Transport, tls: Option<&tls::Config>) -> Result<Stream, SendError> {
    if let Transport::Unix(path) = transport {
        let stream = UnixStream::connect(path).await;
        let stream = stream.map_err(|error| SendError::NotConnected(failed(transport, &error)))?;
        return Ok(Box::new(stream));
    }

    let (host, _) = transport.host_and_port();
    let stream = open_tcp(transport).await.map_err(SendError::NotConnected)?;

    Ok(match tls {
        Some(tls) => Box::new(tls.open(stream, host).await?),
        None => Box::new(stream),
    })
}

/// Opens the TCP connection alone, even if the address asks for TLS.
pub async fn open_tcp(transport: &Transport) -> Result<TcpStream, String> {
    let (host, port) = transport.host_and_port();
    let stream = connection::open_tcp(host, port, None).await.map_err(|error| error.to_string())?;
    keep_alive(&stream);

    Ok(stream)
}

/// Opens a TCP connection to whichever address of a name answers first, so that a dead host costs no timeout.
pub async fn open_fastest(transport: &Transport) -> Result<TcpStream, String> {
    let (host, port) = transport.host_and_port();
    let addresses = dial::lookup("tcp", host, port).await.map_err(|error| error.to_string())?;

    let mut attempts = JoinSet::new();
    for address in addresses {
        attempts.spawn(async move { dial::first_of(&[address], None).await });
    }

    let mut failure = dial::DialError::MissingAddress;
    while let Some(Ok(attempt)) = attempts.join_next().await {
        match attempt {
            Ok(stream) => {
                // A request is a single write, so Nagle's algorithm would only delay it.
                let _ = stream.set_nodelay(true);
                keep_alive(&stream);
                return Ok(stream);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure.to_string())
}

/// Enables TCP keepalive, which detects a lost host while a response is awaited. If that fails, the response's own
/// timeout still applies.
fn keep_alive(stream: &TcpStream) {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive.with_retries(KEEPALIVE_PROBES));
}

fn failed(transport: &Transport, error: &io::Error) -> String {
    format!("{}: {}", transport.dial_text(), dial::call_text("connect", error))
}

/// Go's message for a connection that ended without a response.
pub fn go_message(error: &hyper::Error) -> String {
    if error.is_incomplete_message() || error.is_canceled() || error.is_closed() {
        return "EOF".to_owned();
    }
    if error.is_parse() {
        return format!("net/http: HTTP/1.x transport connection broken: {error}");
    }
    connection::cause(error, |_| None)
}
