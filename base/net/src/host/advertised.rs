//! Chooses the address that a node advertises if none is configured. Pure, apart from the [`Routes`] that it is given.
//!
//! Clients and firewalls know a node by its address. So the address of the last start comes first, then the choice by
//! range, and routes only decide where that choice is ambiguous or cannot work.

use super::ranges;
use super::routes::Routes;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// How the interfaces begin that container runtimes and hypervisors create for their guests.
const BRIDGE_PREFIXES: [&str; 11] = [
    "docker", "podman", "cni", "nerdctl", "nomad", "flannel", "cilium_", "virbr", "lxcbr", "lxdbr",
    "incusbr",
];

/// Docker names the bridge of a user's network `br-` and this many digits of its id.
const DOCKER_NETWORK_DIGITS: usize = 12;

/// An address for documentation (RFC 5737), to which only a default route leads. Nothing is sent to it.
const FAR_AWAY_V4: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 254);

/// The counterpart of [`FAR_AWAY_V4`] for IPv6 (RFC 3849).
const FAR_AWAY_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1);

/// What the configuration and the data directory say about a node.
#[derive(Debug, Clone, Copy)]
pub struct Node {
    /// The address that it binds: `0.0.0.0` or `::`.
    pub bind: IpAddr,
    /// Whether it is of no use without other members.
    pub has_peers: bool,
    /// Whether it is configured to join other nodes, even if their addresses are not known yet.
    pub joins_others: bool,
    /// The address of its last start.
    pub last_address: Option<IpAddr>,
}

/// One address of one interface.
#[derive(Debug, Clone)]
pub(super) struct Interface {
    pub name: String,
    pub address: IpAddr,
    /// Whether the interface is up, and is not the loopback interface.
    pub is_active: bool,
}

/// Why no address can be advertised.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoAddress {
    #[error(transparent)]
    Ambiguous(ranges::Ambiguous),
    #[error(
        "this node last advertised {0}, but the machine now has no address that other machines can reach; start the \
         agent again when the network is up, or set advertise_addr"
    )]
    NetworkDown(IpAddr),
}

/// The way to one peer.
#[derive(Debug, Clone, Copy)]
struct Route {
    peer: SocketAddr,
    source: IpAddr,
}

impl Interface {
    fn is_container_bridge(&self) -> bool {
        if let Some(id) = self.name.strip_prefix("br-") {
            return id.len() == DOCKER_NETWORK_DIGITS
                && id.bytes().all(|digit| digit.is_ascii_hexdigit());
        }

        BRIDGE_PREFIXES.iter().any(|prefix| self.name.starts_with(prefix))
    }

    /// Whether other hosts can be expected to reach this address.
    pub(super) fn leads_to_other_hosts(&self) -> bool {
        let is_link_local = match self.address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };

        !is_link_local && !self.address.is_loopback() && !self.is_container_bridge()
    }
}

/// Chooses the address of a node that may have run before, also with a version that did not store its address.
pub(super) fn choose(
    interfaces: &[Interface],
    node: &Node,
    peers: &dyn Fn() -> Vec<SocketAddr>,
    routes: &dyn Routes,
) -> Result<IpAddr, NoAddress> {
    let usable: Vec<IpAddr> = interfaces
        .iter()
        .filter(|interface| {
            interface.leads_to_other_hosts() && listens_on(node.bind, interface.address)
        })
        .map(|interface| interface.address)
        .collect();

    match node.last_address {
        Some(last) if usable.contains(&last) => return Ok(last),
        // The node would advertise a useless address until somebody restarts it.
        Some(last) if usable.is_empty() && node.has_peers => {
            return Err(NoAddress::NetworkDown(last));
        }
        _ => {}
    }

    let without_bridges = by_range(&drop_bridges(interfaces), node.bind, node.has_peers);
    let candidate =
        by_range(interfaces, node.bind, node.has_peers).or_else(|_| without_bridges.clone());
    if candidate.as_ref().is_ok_and(|candidate| usable == [*candidate]) {
        return candidate;
    }

    let route = route_to_peers(&peers(), node.bind, routes);
    let chosen = match (candidate, route) {
        (Ok(candidate), Some(route)) if is_reachable(candidate, route, interfaces, routes) => {
            Ok(candidate)
        }
        (_, Some(route)) => Ok(route.source),
        (Ok(_), None) if node.joins_others && !usable.is_empty() => without_bridges,
        (candidate, None) => candidate,
    };

    chosen.or_else(|ambiguous| default_source(node.bind, routes).ok_or(ambiguous))
}

/// Chooses the address of a node that has never run, so that no earlier choice must be kept.
pub(super) fn choose_for_new_node(
    interfaces: &[Interface],
    servers: &[SocketAddr],
    routes: &dyn Routes,
) -> Result<IpAddr, NoAddress> {
    if let Some(source) = servers.iter().find_map(|server| routes.source(*server)) {
        return Ok(source);
    }

    let mut interfaces = interfaces.to_vec();
    interfaces.retain(Interface::leads_to_other_hosts);
    let bind = if interfaces.iter().any(|interface| interface.address.is_ipv4()) {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED)
    } else {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED)
    };

    by_range(&interfaces, bind, true)
        .or_else(|ambiguous| default_source(bind, routes).ok_or(ambiguous))
}

/// A socket on `::` accepts both families.
fn listens_on(bind: IpAddr, address: IpAddr) -> bool {
    bind.is_ipv6() || address.is_ipv4()
}

fn drop_bridges(interfaces: &[Interface]) -> Vec<Interface> {
    interfaces.iter().filter(|interface| !interface.is_container_bridge()).cloned().collect()
}

fn by_range(interfaces: &[Interface], bind: IpAddr, has_peers: bool) -> Result<IpAddr, NoAddress> {
    let all: Vec<IpAddr> = interfaces.iter().map(|interface| interface.address).collect();
    let active: Vec<IpAddr> = interfaces
        .iter()
        .filter(|interface| interface.is_active)
        .map(|interface| interface.address)
        .collect();

    ranges::choose(&active, &all, bind, has_peers).map_err(NoAddress::Ambiguous)
}

fn route_to_peers(peers: &[SocketAddr], bind: IpAddr, routes: &dyn Routes) -> Option<Route> {
    let found = peers
        .iter()
        .filter_map(|&peer| Some(Route { peer, source: routes.source(peer)? }))
        .filter(|route| !route.source.is_loopback() && listens_on(bind, route.source));

    // A server's list usually names that server too. Another host is the better witness, because an address of this
    // host may be a floating one.
    found.min_by_key(|route| route.peer.ip() == route.source)
}

/// Whether a peer reaches `candidate`. In doubt it does, because the node may have worked with it.
fn is_reachable(
    candidate: IpAddr,
    route: Route,
    interfaces: &[Interface],
    routes: &dyn Routes,
) -> bool {
    if candidate == route.source {
        return true;
    }

    // A probe from a container bridge proves nothing: the host masquerades it, so it is answered.
    let is_bridge = interfaces
        .iter()
        .any(|interface| interface.address == candidate && interface.is_container_bridge());
    if is_bridge || candidate.is_loopback() {
        return false;
    }

    let can_be_probed = candidate.is_ipv4() == route.peer.is_ipv4();

    !can_be_probed
        || routes.answers(route.peer, candidate)
        || !routes.answers(route.peer, route.source)
}

/// The source address of the default route.
fn default_source(bind: IpAddr, routes: &dyn Routes) -> Option<IpAddr> {
    [IpAddr::V4(FAR_AWAY_V4), IpAddr::V6(FAR_AWAY_V6)]
        .into_iter()
        .filter(|far_away| listens_on(bind, *far_away))
        .find_map(|far_away| routes.source(SocketAddr::new(far_away, 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: &str = "192.0.2.77:8301";

    /// A host, with its addresses as `INTERFACE=ADDRESS`. An empty text means that there is no such thing.
    #[derive(Debug, Clone, Copy, Default)]
    struct Host {
        addresses: &'static str,
        source_to_server: &'static str,
        default_source: &'static str,
        answered_sources: &'static str,
        last_address: &'static str,
    }

    impl Routes for Host {
        fn source(&self, peer: SocketAddr) -> Option<IpAddr> {
            let source = if peer.to_string() == SERVER {
                self.source_to_server
            } else {
                self.default_source
            };
            source.parse().ok()
        }

        fn answers(&self, _peer: SocketAddr, source: IpAddr) -> bool {
            self.answered_sources.split(' ').any(|answered| answered == source.to_string())
        }
    }

    impl Host {
        fn with(addresses: &'static str) -> Host {
            Host { addresses, ..Host::default() }
        }

        fn interfaces(&self) -> Vec<Interface> {
            let pairs = self.addresses.split(' ').filter_map(|pair| pair.split_once('='));

            pairs
                .map(|(name, address)| Interface {
                    name: name.to_owned(),
                    address: address.parse().unwrap(),
                    is_active: true,
                })
                .collect()
        }

        fn agent(&self) -> Result<IpAddr, NoAddress> {
            let node = Node {
                bind: Ipv4Addr::UNSPECIFIED.into(),
                has_peers: true,
                joins_others: true,
                last_address: self.last_address.parse().ok(),
            };

            choose(&self.interfaces(), &node, &|| vec![SERVER.parse().unwrap()], self)
        }

        fn new_node(&self) -> Result<IpAddr, NoAddress> {
            choose_for_new_node(&self.interfaces(), &[SERVER.parse().unwrap()], self)
        }
    }

    #[track_caller]
    fn check(chosen: Result<IpAddr, NoAddress>, expected: &str) {
        assert_eq!(chosen.unwrap().to_string(), expected);
    }

    #[test]
    fn a_container_bridge_is_advertised_only_if_it_leads_to_the_servers() {
        check(
            Host::with("eth0=10.0.0.2 docker0=172.17.0.1 br-0123456789ab=172.18.0.1").agent(),
            "10.0.0.2",
        );
        check(Host::with("br-lan=10.0.0.2 virbr0=192.168.122.1").agent(), "10.0.0.2");

        let public = Host::with("eth0=203.0.113.2 docker0=172.17.0.1");
        check(public.agent(), "203.0.113.2");
        check(
            Host { source_to_server: "203.0.113.2", answered_sources: "172.17.0.1", ..public }
                .agent(),
            "203.0.113.2",
        );
        check(Host { source_to_server: "172.17.0.1", ..public }.agent(), "172.17.0.1");
    }

    #[test]
    fn routes_decide_between_addresses_of_one_range() {
        let host = Host::with("eth0=10.0.2.15 eth1=192.168.56.2");
        let error = host.agent().unwrap_err().to_string();
        assert!(error.starts_with("Multiple private IPv4 addresses found."), "{error}");
        assert!(error.ends_with("-bind=10.0.2.15 or -bind=192.168.56.2"), "{error}");

        let host = Host { default_source: "10.0.2.15", ..host };
        check(host.agent(), "10.0.2.15");
        check(Host { source_to_server: "192.168.56.2", ..host }.agent(), "192.168.56.2");
    }

    #[test]
    fn the_choice_by_range_stays_unless_it_is_shown_not_to_work() {
        let host =
            Host { source_to_server: "100.64.0.2", ..Host::with("eth0=10.0.0.2 vpn0=100.64.0.2") };

        check(host.agent(), "10.0.0.2");
        check(Host { answered_sources: "10.0.0.2 100.64.0.2", ..host }.agent(), "10.0.0.2");
        check(Host { answered_sources: "100.64.0.2", ..host }.agent(), "100.64.0.2");
    }

    #[test]
    fn the_last_address_stays_while_the_host_has_it() {
        let host =
            Host { last_address: "10.0.0.2", source_to_server: "10.8.0.2", ..Host::default() };
        check(Host { addresses: "eth0=10.0.0.2 wg0=10.8.0.2", ..host }.agent(), "10.0.0.2");
        check(Host { addresses: "eth0=10.0.0.3", ..host }.agent(), "10.0.0.3");

        let booting = Host { addresses: "docker0=172.17.0.1 eth0=fe80::1", ..host };
        assert_eq!(booting.agent(), Err(NoAddress::NetworkDown("10.0.0.2".parse().unwrap())));
    }

    #[test]
    fn a_new_node_takes_the_route_to_the_servers() {
        let host = Host::with("eth0=10.0.0.2 vpn0=100.64.0.2 docker0=172.17.0.1");

        check(Host { source_to_server: "100.64.0.2", ..host }.new_node(), "100.64.0.2");
        check(host.new_node(), "10.0.0.2");
        check(Host::with("eth0=203.0.113.2 docker0=172.17.0.1").new_node(), "203.0.113.2");
        check(Host::with("eth0=fd00::2 docker0=172.17.0.1").new_node(), "fd00::2");
        check(Host::with("docker0=172.17.0.1").new_node(), "127.0.0.1");
    }
}
