//! Decides whether the address of an instance means the same at a proxy as where it was registered. Pure.

use catalog::{InstanceKey, View};
use model::{Folded, Owner, Tenant};
use rutter_core::LoadBalancer;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The machine on which a proxy runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reach {
    pub(super) node: Folded,
    pub(super) addresses: BTreeSet<IpAddr>,
    /// Whether the agent advertises a loopback address, so that all nodes of its cluster are on this machine.
    pub(super) is_whole_cluster: bool,
    pub(super) listeners: Vec<SocketAddr>,
    pub(super) load_balancers: Vec<LoadBalancer>,
}

impl Reach {
    /// Whether a connection to an address would arrive at a socket of this machine that is bound to `bound`.
    pub fn arrives_at(&self, address: SocketAddr, bound: SocketAddr) -> bool {
        // Every server of every backend is compared after each change, and nearly all differ by their ports.
        if address.port() != bound.port() {
            return false;
        }

        let ip = destination(address);
        let is_here = ip.is_loopback() || self.addresses.contains(&ip);
        is_here && (bound.ip().is_unspecified() || bound.ip() == ip)
    }

    /// Whether an address is a port of this machine's agent.
    pub fn is_agent(&self, address: SocketAddr) -> bool {
        self.listeners.iter().any(|listener| self.arrives_at(address, *listener))
    }

    /// The load balancer of the datacenter whose port for host names has this address.
    pub fn load_balancer_at(&self, address: SocketAddr) -> Option<&LoadBalancer> {
        let address = SocketAddr::new(destination(address), address.port());

        self.load_balancers.iter().find(|it| it.addresses.contains(&address))
    }

    /// Whether an address is a loopback address of another machine. `view` has the rows of this datacenter.
    pub fn is_foreign_loopback(
        &self,
        address: SocketAddr,
        instance: &InstanceKey,
        view: &View,
    ) -> bool {
        if self.is_whole_cluster || !destination(address).is_loopback() {
            return false;
        }

        let Ok(Some(row)) = view.instance(instance) else { return true };
        let writer = writing_node(&row.owner, view);
        instance.node != self.node && !writer.is_some_and(|node| self.runs(&node, view))
    }

    /// Whether the agent of a node runs on this machine. Several agents can share one.
    fn runs(&self, node: &Folded, view: &View) -> bool {
        let key = catalog::NodeKey { tenant: Tenant::DEFAULT, node: node.clone() };
        let row = view.node_row(&key).ok().flatten();
        let address = row.and_then(|row| row.address.parse::<IpAddr>().ok());

        *node == self.node
            || address.is_some_and(|ip| !ip.is_loopback() && self.addresses.contains(&ip))
    }
}

/// The node whose agent or source writes the rows of an owner; `None` for clients of the HTTP API.
fn writing_node(owner: &Owner, view: &View) -> Option<Folded> {
    let of_lease = || Some(view.lease(Tenant::DEFAULT, owner)?.holder.as_ref()?.fold());

    owner.as_agent().or_else(|| owner.as_source()?.node).or_else(of_lease)
}

/// Where the kernel sends a connection. It takes the unspecified address for loopback.
fn destination(address: SocketAddr) -> IpAddr {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) if ip.is_unspecified() => std::net::Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => std::net::Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command, Entry, NodeKey};
    use model::{Index, Instance, Node, Timestamp};

    #[test]
    fn a_loopback_address_counts_only_if_its_writer_runs_on_this_machine() {
        let addresses = BTreeSet::from(["10.0.0.5".parse().unwrap()]);
        let reach = Reach {
            load_balancers: Vec::new(),
            node: Folded::new("lb"),
            addresses,
            is_whole_cluster: false,
            listeners: Vec::new(),
        };
        let agent = |node| Owner::agent(&Folded::new(node));

        for (owner, node, node_address, address, is_foreign) in [
            (agent("lb"), "lb", "10.0.0.5", "127.0.0.1:80", false),
            (agent("twin"), "twin", "10.0.0.5", "[::1]:80", false),
            (
                Owner::source_on("docker", "d", &Folded::new("lb")),
                "other",
                "10.0.0.6",
                "127.0.0.1:80",
                false,
            ),
            (agent("app"), "app", "10.0.0.3", "10.0.0.3:80", false),
            (agent("app"), "app", "10.0.0.3", "127.0.0.2:80", true),
            (agent("app"), "app", "10.0.0.3", "0.0.0.0:80", true),
            (agent("app"), "app", "10.0.0.3", "[::ffff:127.0.0.1]:80", true),
            (Owner::http(), "invented", "10.0.0.5", "127.0.0.1:80", true),
        ] {
            let instance = Instance {
                node: node.into(),
                id: "web".into(),
                service: "web".into(),
                ..Instance::default()
            };
            let commands = vec![
                Command::PutNode(Node {
                    name: node.into(),
                    address: node_address.into(),
                    ..Node::default()
                }),
                Command::PutInstance(Box::new(instance)),
            ];
            let entry = Entry { owner, ..Entry::new(Timestamp(1), commands) };
            let view = catalog::apply(&View::new(Acl::Off), [(Index(1), entry)]).view;

            let key = NodeKey::new(Tenant::DEFAULT, &node.into()).instance(&"web".into());
            assert_eq!(
                reach.is_foreign_loopback(address.parse().unwrap(), &key, &view),
                is_foreign,
                "{node} {address}"
            );
        }
    }
}
