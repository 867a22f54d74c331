//! The address and port at which clients reach a port of a container.
//!
//! | the container | address | port |
//! |---|---|---|
//! | is in the host's network | the node's | its own |
//! | is in a network that clients share | its own there | its own |
//! | publishes the port | the node's, or the one that it is published on | the published one |
//!
//! Clients share the configured networks, and the one that contains the node's address: they reach the agent there.

use super::Rules;
use super::container::{Attachment, Binding, Container};
use net::Network;
use std::net::{IpAddr, SocketAddr};

/// The network of Swarm's routing mesh, in which only its load balancer reaches containers.
const INGRESS: &str = "ingress";

/// A port of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub number: u16,
    pub is_udp: bool,
}

impl Port {
    /// Parses `80/tcp` or `53/udp`.
    pub fn parse(text: &str) -> Option<Port> {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let number = number.parse().ok().filter(|number| *number > 0)?;
        matches!(protocol, "tcp" | "udp").then_some(Port { number, is_udp: protocol == "udp" })
    }
}

/// Where clients reach a port in the network namespace of this container; `None` if they cannot.
pub fn endpoint(container: &Container, port: Port, rules: &Rules) -> Option<SocketAddr> {
    if container.host_config.network_mode == "host" {
        return Some(SocketAddr::new(rules.address, port.number));
    }

    if let Some(ip) = shared_address(container, rules) {
        return Some(SocketAddr::new(ip, port.number));
    }

    let protocol = if port.is_udp { "udp" } else { "tcp" };
    let bindings = container.network_settings.ports.get(&format!("{}/{protocol}", port.number))?;
    let published =
        bindings.iter().flatten().filter_map(|binding| published(binding, rules.address));
    // Docker may select another port for each address family.
    published.min_by_key(|(is_other_family, _)| *is_other_family).map(|(_, endpoint)| endpoint)
}

fn shared_address(container: &Container, rules: &Rules) -> Option<IpAddr> {
    let networks = &container.network_settings.networks;
    let configured = rules.networks.iter().flat_map(|pattern| {
        networks
            .iter()
            .filter(move |(name, _)| pattern == *name || pattern == "*" && *name != INGRESS)
    });
    let configured = configured.flat_map(|(_, attachment)| addresses(attachment));

    let others = networks.iter().filter(|(name, _)| *name != INGRESS);
    let with_node =
        others.flat_map(|(_, attachment)| addresses(attachment)).filter(|(ip, prefix)| {
            let subnet = format!("{ip}/{prefix}").parse::<Network>();
            *prefix > 0 && subnet.is_ok_and(|subnet| subnet.contains(rules.address))
        });

    configured.chain(with_node).map(|(ip, _)| ip).next()
}

/// The addresses in a network, each with the length of its prefix.
fn addresses(attachment: &Attachment) -> impl Iterator<Item = (IpAddr, u8)> {
    let Attachment { ipv4, ipv4_prefix, ipv6, ipv6_prefix, .. } = attachment;
    let both = [(ipv4, *ipv4_prefix), (ipv6, *ipv6_prefix)];
    both.into_iter().filter_map(|(ip, prefix)| Some((ip.parse().ok()?, prefix)))
}

/// The endpoint of a binding, and whether the binding is for another address family than the node's address.
fn published(binding: &Binding, node: IpAddr) -> Option<(bool, SocketAddr)> {
    let bound = binding.host_ip.parse().unwrap_or(node);
    // On other nodes a loopback address would lead to another program.
    if bound.is_loopback() && !node.is_loopback() {
        return None;
    }
    // A port on `::` accepts only IPv6. One on `0.0.0.0` accepts both with Podman, and with Docker before 20.10.
    if bound.is_unspecified() && bound.is_ipv6() && node.is_ipv4() {
        return None;
    }
    let ip = if bound.is_unspecified() { node } else { bound };
    Some((
        bound.is_ipv4() != node.is_ipv4(),
        SocketAddr::new(ip, binding.host_port.parse().ok().filter(|port| *port > 0)?),
    ))
}
