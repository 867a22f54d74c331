//! Connections for probes: parses the target, resolves its name and connects, all within the
//! timeout.
//!
//! Errors are texts in the format of Go's dialer, because operators search for them.

use net::dial;
use net::secret::UrlText;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// Connects to `host:port` before the deadline.
pub async fn tcp(target: &str, deadline: Instant) -> Result<TcpStream, String> {
    tcp_within(None, target, deadline).await
}

/// The same, but only to addresses in these networks. The resolved addresses count, so a host name cannot lead elsewhere.
pub async fn tcp_within(
    networks: Option<&[net::Network]>,
    target: &str,
    deadline: Instant,
) -> Result<TcpStream, String> {
    let found = timeout_at(deadline, addresses("tcp", target)).await;
    let mut found = found.map_err(|_| format!("dial tcp: lookup {target}: i/o timeout"))??;

    if let Some(networks) = networks {
        found.retain(|address| {
            networks.iter().any(|network| network.contains(address.ip().to_canonical()))
        });
        if found.is_empty() {
            return Err(format!("dial tcp {target}: the address is not in allowed_networks"));
        }
    }

    dial::first_of(&found, Some(deadline)).await.map_err(|error| error.to_string())
}

/// The addresses of `host:port`, IPv4 first; loopback addresses if the host is empty.
pub async fn addresses(network: &str, target: &str) -> Result<Vec<SocketAddr>, String> {
    let lacks_brackets = !target.starts_with('[') && target.matches(':').count() > 1;
    let why = if lacks_brackets { "too many colons" } else { "missing port" };
    let malformed = || format!("dial {network}: address {}: {why} in address", UrlText(target));

    // Users paste connection strings such as `postgres://user:password@host`. No part of one may reach a resolver or
    // the errors below.
    if target.contains(['@', '?', ';']) {
        return Err(malformed());
    }

    let (host, port) = split(target).ok_or_else(malformed)?;
    let port: u16 = port
        .parse()
        .map_err(|_| format!("dial {network}: lookup {network}/{port}: unknown port"))?;
    if host.is_empty() {
        let local: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        return Ok(local.map(|ip| SocketAddr::new(ip, port)).into());
    }
    dial::lookup(network, host, port).await.map_err(|error| error.to_string())
}

/// The host of a target, for which its certificate must be valid.
pub fn host(target: &str) -> &str {
    split(target).map_or(target, |(host, _)| host)
}

/// Splits `host:port` or `[host]:port`.
fn split(target: &str) -> Option<(&str, &str)> {
    let (host, port) = target.rsplit_once(':')?;
    match host.strip_prefix('[') {
        Some(address) => Some((address.strip_suffix(']')?, port)),
        None if host.contains(':') => None,
        None => Some((host, port)),
    }
}
