//! The sockets of an agent. They are bound first, so that a second process with the same ports fails before it changes
//! anything.

mod bridge;
pub mod trial;
mod unix;

pub use bridge::{ContainerApi, covers};

use crate::tls::Ports;
use anyhow::Context;
use config::Config;
use net::Handover;
use rutter_core::{FindingKind, Reporter};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use tracing::warn;

/// The bound sockets, without SO_REUSEPORT.
pub struct Sockets {
    /// For HTTP.
    pub http: Vec<TcpListener>,
    /// For HTTP on unix sockets.
    pub unix: Vec<std::os::fd::OwnedFd>,
    /// For the HTTP of containers.
    pub containers: Option<ContainerApi>,
    /// For HTTPS.
    pub https: Vec<TcpListener>,
    /// For DNS over TLS.
    pub dns_tls: Vec<TcpListener>,
    /// For DNS.
    pub dns: dns::Sockets,
    /// For other servers and for agents; `None` on a client agent.
    pub server: Option<TcpListener>,
    /// For gossip; `None` if the port is in use and this server needs no others.
    pub gossip: Option<gossip::Sockets>,
    /// For gossip between datacenters; `None` on a client agent, or if the port is off or in use.
    pub wan: Option<gossip::Sockets>,
}

/// How often a free port is searched for: one that is free for TCP may be in use for UDP.
const TRIES: usize = 32;

impl Sockets {
    /// Binds all addresses of the configuration.
    ///
    /// Only the sockets for clients are handed over. Other nodes must be refused during a restart, so that they fail over.
    pub fn bind(
        config: &Config,
        bridge: Option<integration::Bridge>,
        handover: &mut Handover,
    ) -> anyhow::Result<Sockets> {
        let http = listen(&config.http, config.ports.http, handover)
            .context("HTTP (-http-port, -client)")?;
        let https_addresses = match config.ports.https {
            Some(_) => config.https.clone()?,
            // Invalid addresses must not stop an agent that does not use them.
            None => Vec::new(),
        };
        let https = listen(&https_addresses, config.ports.https, handover)
            .context("HTTPS (-https-port, -client)")?;
        let dns_tls = listen(&config.dns_addresses, config.ports.dns_tls, handover)
            .context("DNS over TLS (ports.dns_tls)")?;

        let bridge = bridge.map(|it| bridge::bind(it, config, handover)).unwrap_or_default();
        let mut dns_addresses = addresses(&config.dns_addresses, config.ports.dns);
        dns_addresses.extend(bridge.dns);
        let mut dns =
            dns::bind(&dns_addresses, &config.dns, handover).context("DNS (-dns-port, -client)")?;
        let public = addresses(&config.dns_public_addresses, config.ports.dns_public);
        dns.bind_public(&public, &config.dns, handover)
            .context("DNS for public zones (ports.dns_public, addresses.dns_public)")?;

        let server = config.server.then(|| {
            let address = SocketAddr::new(config.bind, config.ports.server);
            handover.make_room(address);
            net::listen(address)
        });
        let server = server.transpose().context("servers (-server-port)")?;
        let gossip = for_gossip(config, handover)?;
        let wan = if gossip.is_some() { for_wan(config, handover)? } else { None };

        let unix = config.http_api.sockets.iter().map(|path| {
            unix::listen(path, &config.http_api.socket_access, handover)
                .with_context(|| format!("HTTP (addresses.http): cannot bind {}", path.display()))
        });
        Ok(Sockets {
            unix: unix.collect::<Result<_, _>>()?,
            http,
            containers: bridge.api,
            https,
            dns_tls,
            dns,
            server,
            gossip,
            wan,
        })
    }

    /// The port for gossip between datacenters; 0 on a server without one.
    pub fn wan_port(&self, config: &Config) -> u16 {
        let bound = self.wan.as_ref().and_then(|sockets| sockets.tcp.local_addr().ok());
        bound.map_or(if config.server { 0 } else { config.wan.join.port }, |address| address.port())
    }

    /// The port for gossip; without one, the port that was configured.
    pub fn gossip_port(&self, config: &Config) -> u16 {
        let bound = self.gossip.as_ref().and_then(|sockets| sockets.tcp.local_addr().ok());
        bound.map_or(config.ports.serf_lan, |address| address.port())
    }
}

/// The addresses of these listeners.
pub fn local_addresses(listeners: &[TcpListener]) -> io::Result<Vec<SocketAddr>> {
    listeners.iter().map(TcpListener::local_addr).collect()
}

fn listen(
    ips: &[IpAddr],
    port: Option<u16>,
    handover: &mut Handover,
) -> anyhow::Result<Vec<TcpListener>> {
    addresses(ips, port).into_iter().map(|address| Ok(handover.listen(address)?)).collect()
}

/// The socket addresses for a port; none if the port is disabled.
fn addresses(ips: &[IpAddr], port: Option<u16>) -> Vec<SocketAddr> {
    net::distinct(ips.iter().filter_map(|ip| Some(SocketAddr::new(*ip, port?))))
}

/// Binds the port for gossip. If another process has the default port and no other servers are expected, this one runs
/// without it, because several agents on one machine need not differ in this port.
fn for_gossip(config: &Config, handover: &mut Handover) -> anyhow::Result<Option<gossip::Sockets>> {
    let members = &config.members;
    let address =
        SocketAddr::new(of_family(members.gossip_bind, config.advertise), config.ports.serf_lan);
    handover.make_room(address);

    match bind_both(address) {
        Ok(sockets) => Ok(Some(sockets)),
        Err(error)
            if error.kind() == io::ErrorKind::AddrInUse
                && !members.gossip_port_given
                && !members.expects_others() =>
        {
            warn!(%address, "the port for gossip is in use, so no other server can join this one");
            report_unbound(
                config,
                format!("the port for gossip, {address}, was in use, so no node can join"),
            );
            Ok(None)
        }
        Err(error) => {
            let what = format!("gossip (-serf-lan-port, -serf-lan-bind): cannot bind {address}");
            Err(error).context(what)
        }
    }
}

/// Reports a port for gossip without which this server runs until its next start.
fn report_unbound(config: &Config, detail: String) {
    static UNBOUND: Reporter = Reporter::immediate();

    // Several servers for development share one machine, and no other machine could join them anyway.
    if config.dev || config.advertise.is_loopback() {
        return;
    }

    let remedy =
        "free that port or set another in ports.serf_lan or ports.serf_wan, and restart that node";
    UNBOUND.set([FindingKind::PortUnavailable.finding(detail).with_remedy(remedy)]);
}

/// A socket for both families would need mapped addresses for messages to other members.
fn of_family(bind: IpAddr, advertised: IpAddr) -> IpAddr {
    match bind {
        ip if ip.is_unspecified() && advertised.is_ipv4() => Ipv4Addr::UNSPECIFIED.into(),
        ip if ip.is_unspecified() => Ipv6Addr::UNSPECIFIED.into(),
        ip => ip,
    }
}

/// Binds the port for gossip between datacenters. Unless a server is to join others, it also runs without it.
fn for_wan(config: &Config, handover: &mut Handover) -> anyhow::Result<Option<gossip::Sockets>> {
    if !config.server {
        return Ok(None);
    }
    let Some(port) = config.ports.serf_wan else { return Ok(None) };

    let address = SocketAddr::new(
        of_family(config.wan.bind.unwrap_or(config.bind), config.advertise_wan()),
        port,
    );
    handover.make_room(address);

    match bind_both(address) {
        Err(error) if config.wan.join.is_empty() => {
            warn!(%address, %error, "the port for other datacenters cannot be used, so none can join this server");
            report_unbound(
                config,
                format!(
                    "no other datacenter can join, because {address} could not be bound: {error}"
                ),
            );
            Ok(None)
        }
        bound => bound.map(Some).with_context(|| {
            format!("gossip (-serf-wan-port, -serf-wan-bind): cannot bind {address}")
        }),
    }
}

/// Binds TCP and UDP to the same port; port 0 selects a free one.
fn bind_both(address: SocketAddr) -> io::Result<gossip::Sockets> {
    let once = || -> io::Result<gossip::Sockets> {
        let tcp = TcpListener::bind(address)?;
        let udp = UdpSocket::bind(tcp.local_addr()?)?;
        tcp.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        Ok(gossip::Sockets { udp, tcp })
    };
    let tries = if address.port() == 0 { TRIES } else { 1 };
    for _ in 1..tries {
        match once() {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
    once()
}

/// The address at which this machine reaches a server that listens on all of these; loopback if possible.
pub fn reachable(listening: &[SocketAddr]) -> Option<SocketAddr> {
    let of_machine = |address: &SocketAddr| {
        let ip = match address.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        SocketAddr::new(ip, address.port())
    };
    let all = listening.iter().map(of_machine);
    all.clone().find(|address| address.ip().is_loopback()).or_else(|| all.clone().next())
}

/// Adds the sockets for DNS over TLS to the others, and returns their addresses.
pub fn add_dns_tls(
    dns: &mut dns::Sockets,
    sockets: Vec<TcpListener>,
    tls: &Ports,
) -> io::Result<Vec<SocketAddr>> {
    let addresses = local_addresses(&sockets)?;
    sockets.into_iter().for_each(|socket| dns.add_tls(socket, tls.dns.clone()));
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_has_one_port_for_both_protocols() {
        let sockets = bind_both((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
        let address = sockets.tcp.local_addr().expect("bound");
        assert_eq!(sockets.udp.local_addr().expect("bound"), address);
        let error = bind_both(address).expect_err("it is in use");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
