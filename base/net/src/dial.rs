//! Dialling: resolves names, tries IPv4 first, and divides the time among the addresses.
//!
//! Errors have the texts of Go's dialer, which operators search for.

use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout_at};

/// Why no connection was made, in Go's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The lookup failed, or found no address.
    #[error("dial {network}: lookup {host}: no such host")]
    NoSuchHost {
        /// `tcp` or `udp`.
        network: String,
        /// The name that was looked up.
        host: String,
    },
    /// There was no address to try.
    #[error("dial tcp: missing address")]
    MissingAddress,
    /// No address accepted the connection. The text is about the first address.
    #[error("{0}")]
    NotConnected(String),
}

/// Resolves a host name, IPv4 addresses first. `network` is Go's name for it in errors, `tcp` or `udp`.
pub async fn lookup(network: &str, host: &str, port: u16) -> Result<Vec<SocketAddr>, DialError> {
    let missing = || DialError::NoSuchHost { network: network.to_owned(), host: host.to_owned() };
    let found = lookup_host((host, port)).await.map_err(|_| missing())?;
    let mut found: Vec<SocketAddr> = found.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    if found.is_empty() { Err(missing()) } else { Ok(found) }
}

/// Connects to the first address that accepts, before the deadline if there is one. If none does, returns the
/// error of the first.
pub async fn first_of(
    addresses: &[SocketAddr],
    deadline: Option<Instant>,
) -> Result<TcpStream, DialError> {
    let mut first = None;
    for (tried, address) in addresses.iter().enumerate() {
        let why = match one(*address, deadline, addresses.len() - tried).await {
            Ok(stream) => return Ok(stream),
            Err(why) => why,
        };
        first.get_or_insert(why);
    }
    Err(first.map_or(DialError::MissingAddress, DialError::NotConnected))
}

async fn one(
    address: SocketAddr,
    deadline: Option<Instant>,
    left: usize,
) -> Result<TcpStream, String> {
    let connecting = TcpStream::connect(address);
    let connected = match deadline.map(|deadline| share(deadline, left)) {
        None => connecting.await,
        Some(until) => match timeout_at(until, connecting).await {
            Ok(connected) => connected,
            Err(_) => return Err(format!("dial tcp {address}: i/o timeout")),
        },
    };
    connected.map_err(|error| format!("dial tcp {address}: {}", call_text("connect", &error)))
}

/// The deadline for the next address, if `left` addresses share the remaining time.
fn share(deadline: Instant, left: usize) -> Instant {
    let now = Instant::now();
    now + deadline.saturating_duration_since(now) / u32::try_from(left).unwrap_or(u32::MAX)
}

/// Go's text for a failed system call, such as `connect: connection refused`.
pub fn call_text(call: &str, error: &io::Error) -> String {
    use io::ErrorKind as Kind;
    let why = match error.kind() {
        Kind::TimedOut => return "i/o timeout".to_owned(),
        Kind::UnexpectedEof => return "EOF".to_owned(),
        Kind::ConnectionRefused => "connection refused",
        Kind::ConnectionReset => "connection reset by peer",
        Kind::BrokenPipe => "broken pipe",
        Kind::HostUnreachable => "no route to host",
        Kind::NetworkUnreachable => "network is unreachable",
        Kind::PermissionDenied => "permission denied",
        Kind::NotFound => "no such file or directory",
        _ => return error.to_string(),
    };
    format!("{call}: {why}")
}
