//! Tries the addresses of the next start, so that a restart does not end an agent for a port that it cannot open.

use super::{addresses, of_family};
use crate::extensions::Extensions;
use anyhow::Context;
use config::{Config, Loaded};
use std::net::{IpAddr, SocketAddr, UdpSocket};

/// An address without which an agent does not start.
#[derive(Debug, Clone)]
pub struct Needed {
    address: SocketAddr,
    /// What listens there, with its keys.
    purpose: String,
    has_udp: bool,
}

/// All such addresses of a configuration.
pub fn needed(config: &Config, extensions: &Extensions) -> Vec<Needed> {
    let ports = &config.ports;
    let gossip = [of_family(config.members.gossip_bind, config.advertise)];
    let https = config.https.clone().unwrap_or_default();

    let mut all = Vec::new();
    let mut add = |purpose: &str, ips: &[IpAddr], port: Option<u16>, has_udp: bool| {
        let needed = |address| Needed { address, purpose: purpose.to_owned(), has_udp };
        all.extend(addresses(ips, port).into_iter().map(needed));
    };

    add("HTTP (ports.http)", &config.http, ports.http, false);
    add("HTTPS (ports.https)", &https, ports.https, false);
    add("DNS (ports.dns)", &config.dns_addresses, ports.dns, true);
    add("DNS over TLS (ports.dns_tls)", &config.dns_addresses, ports.dns_tls, false);
    add(
        "DNS for public zones (ports.dns_public)",
        &config.dns_public_addresses,
        ports.dns_public,
        true,
    );
    add("servers (ports.server)", &[config.bind], config.server.then_some(ports.server), false);
    add("gossip (ports.serf_lan)", &gossip, Some(ports.serf_lan), true);

    for port in extensions.ports() {
        for address in &port.addresses {
            add(
                &format!("{} ({})", port.block, port.keys.join(", ")),
                &[address.ip()],
                Some(address.port()),
                false,
            );
        }
    }
    all
}

/// Opens and closes each of the `next` addresses that this process does not have `now`.
pub fn try_new(now: &[Needed], next: &[Needed]) -> anyhow::Result<()> {
    check_distinct(next)?;

    for needed @ Needed { address, .. } in next {
        if now.iter().any(|own| own.address == *address) {
            continue;
        }

        // This process may itself be in the way, as when a port moves from loopback to all addresses.
        let is_in_own_way = now.iter().any(|own| own.overlaps(needed));
        needed.try_out(is_in_own_way)?;
    }
    Ok(())
}

/// Checks that the ports of a configuration differ. With the `own_ports` of its running agent, it also tries them.
pub fn check_ports(loaded: &Loaded, own_ports: Option<&[u16]>) -> anyhow::Result<()> {
    let extensions = Extensions::new(loaded.own.setup(&loaded.config));
    let all = needed(&loaded.config, &extensions);
    check_distinct(&all)?;

    let Some(own_ports) = own_ports else { return Ok(()) };
    all.iter().try_for_each(|it| it.try_out(own_ports.contains(&it.address.port())))
}

fn check_distinct(all: &[Needed]) -> anyhow::Result<()> {
    for (at, one) in all.iter().enumerate() {
        if let Some(other) =
            all[..at].iter().find(|other| other.purpose != one.purpose && other.overlaps(one))
        {
            anyhow::bail!(
                "{} and {} both need the port {}",
                other.purpose,
                one.purpose,
                one.address.port()
            );
        }
    }
    Ok(())
}

impl Needed {
    /// Whether both cannot be open at once. The kernel chooses a free port for 0.
    fn overlaps(&self, other: &Needed) -> bool {
        let ips = [self.address.ip(), other.address.ip()];
        let shares_ip = ips[0] == ips[1] || ips.iter().any(IpAddr::is_unspecified);

        shares_ip && self.address.port() == other.address.port() && self.address.port() != 0
    }

    /// If the agent itself has the port, only the IP is tried.
    fn try_out(&self, is_own_port: bool) -> anyhow::Result<()> {
        let Needed { address, purpose, has_udp } = self;
        let tried = if is_own_port { SocketAddr::new(address.ip(), 0) } else { *address };

        net::listen(tried).with_context(|| purpose.clone())?;
        if *has_udp {
            UdpSocket::bind(tried).with_context(|| format!("{purpose}: cannot bind {address}"))?;
        }
        Ok(())
    }
}
