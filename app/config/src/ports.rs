//! The configured ports, and the check that no two listeners have the same one.

use crate::addresses::{addresses, client_addresses, public_dns_addresses};
use crate::members::GOSSIP_PORT;
use crate::raw::Raw;
use anyhow::{Context, bail, ensure};
use integration::KeyError;
use std::net::{IpAddr, SocketAddr};

/// The ports; `None` disables one, 0 selects any free port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// HTTP.
    pub http: Option<u16>,
    /// HTTPS.
    pub https: Option<u16>,
    /// DNS over TLS.
    pub dns_tls: Option<u16>,
    /// DNS over UDP and TCP.
    pub dns: Option<u16>,
    /// DNS for the public zones alone.
    pub dns_public: Option<u16>,
    /// Connections from other servers.
    pub server: u16,
    /// Gossip in the datacenter, over UDP and TCP.
    pub serf_lan: u16,
    /// Gossip between datacenters, over UDP and TCP.
    pub serf_wan: Option<u16>,
    /// Whether a port for proxies (`grpc` or `grpc_tls`) is configured: shown in `agent/self`, but not bound.
    pub xds: bool,
}

pub(super) fn ports(raw: &Raw) -> anyhow::Result<Ports> {
    if let Some(multiplier) = raw.performance.raft_multiplier {
        ensure!(
            (1..=10).contains(&multiplier),
            KeyError::that("performance.raft_multiplier", "must be 1 to 10")
        );
    }
    let typed = &raw.ports;
    // A server that may use any port for other servers may use any for gossip too. So several on one machine that differ
    // in the other ports do not compete for this one.
    let gossip = if typed.server == Some(0) { 0 } else { GOSSIP_PORT };
    let needed = |name, given, usual| -> anyhow::Result<u16> {
        port(name, given, usual)?
            .with_context(|| KeyError::that(&format!("ports.{name}"), "cannot be off"))
    };
    Ok(Ports {
        http: port("http", typed.http, 8500)?,
        https: typed.https.and_then(|port| port.try_into().ok()),
        dns_tls: port("dns_tls", typed.dns_tls.or(Some(-1)), 0)?,
        dns: port("dns", typed.dns, 8600)?,
        dns_public: port("dns_public", typed.dns_public.or(Some(-1)), 0)?,
        server: needed(
            "server",
            typed.server.filter(|port| *port >= 0 || raw.server == Some(true)),
            8300,
        )?,
        serf_lan: needed("serf_lan", typed.serf_lan, gossip)?,
        serf_wan: port(
            "serf_wan",
            typed.serf_wan,
            if gossip == 0 { 0 } else { crate::wan::WAN_PORT },
        )?,
        // Defaults of a Consul server: disabled, and 8503.
        xds: typed.grpc.unwrap_or(-1) > 0 || typed.grpc_tls.unwrap_or(8503) > 0,
    })
}

fn port(name: &str, given: Option<i64>, usual: u16) -> anyhow::Result<Option<u16>> {
    match given {
        None => Ok(Some(usual)),
        Some(..0) => Ok(None),
        Some(port) => match u16::try_from(port) {
            Ok(port) => Ok(Some(port)),
            Err(_) => {
                let text = format!("ports.{name}={port}: a port is 0 to 65535, or -1 for none");
                bail!(KeyError::new(format!("ports.{name}"), text))
            }
        },
    }
}

/// Reports two listeners with the same address and port, except for port 0. Invalid addresses and ports are
/// reported elsewhere.
pub(super) fn check_ports(raw: &Raw) -> anyhow::Result<()> {
    let (Ok(ports), Ok((http, dns)), Ok(own)) = (ports(raw), client_addresses(raw), addresses(raw))
    else {
        return Ok(());
    };
    // Without a configured port for gossip, the server runs alone if the default is taken.
    let gossip = raw.ports.serf_lan.map(|_| ports.serf_lan);
    let faces = [
        ("ports.http", ports.http, http),
        (
            "ports.dns_public",
            ports.dns_public,
            public_dns_addresses(raw, own.advertise).unwrap_or_default(),
        ),
        ("ports.dns", ports.dns, dns),
        ("ports.server", Some(ports.server), vec![own.bind]),
        ("ports.serf_lan", gossip, vec![own.bind]),
    ];
    for (n, (key, port, ips)) in faces.iter().enumerate() {
        let Some(port) = port.filter(|port| *port != 0) else { continue };
        let meets = |others: &[IpAddr]| {
            ips.iter().any(|ip| others.iter().any(|other| overlap(*ip, *other)))
        };
        let mut later = faces[n + 1..].iter();
        if let Some((other, ..)) = later.find(|(_, is, at)| *is == Some(port) && meets(at)) {
            let text =
                format!("{key}={port}: the address and port are already configured for {other}");
            bail!(KeyError::new(*key, text).related_to(other));
        }
    }
    Ok(())
}

/// Whether two lists have an address in common. Port 0 is any free one.
pub(super) fn meet(some: &[SocketAddr], others: &[SocketAddr]) -> bool {
    let same = |a: &SocketAddr, b: &SocketAddr| {
        a.port() == b.port() && a.port() != 0 && overlap(a.ip(), b.ip())
    };
    some.iter().any(|a| others.iter().any(|b| same(a, b)))
}

fn overlap(a: IpAddr, b: IpAddr) -> bool {
    a == b || (a.is_ipv4() == b.is_ipv4() && (a.is_unspecified() || b.is_unspecified()))
}
