//! The ports of the instances on this machine. Pure: the caller has the clock.
//!
//! A registered instance has its ports whether or not it runs. Many programs deregister when they stop, so a port is also
//! retained for a while afterwards. Otherwise a proxy would take it in each restart.

use catalog::{IfCached, NodeKey, View};
use model::{Folded, Instance, NodeName, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

/// How long a port stays closed to proxies after its instance has deregistered.
pub(super) const RETENTION: Duration = Duration::from_secs(120);

/// The most ports that are retained. A further port is free at once.
const MAX_RETAINED: usize = 10_000;

/// The metadata key of a registration that describes the proxy itself, and so must not displace it.
pub(super) const PROXY_KEY: &str = "rutter_proxy";

/// The address of an instance on this machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LocalPort {
    pub address: SocketAddr,
    pub service: Folded,
}

impl LocalPort {
    /// Its line in the saved file.
    pub fn line(&self) -> String {
        format!("{} {}\n", self.address, self.service.as_str().replace('\n', " "))
    }

    /// Reads a line of the saved file; `None` if it is damaged.
    pub fn parse(line: &str) -> Option<LocalPort> {
        let (address, service) = line.split_once(' ')?;

        Some(LocalPort { address: address.parse().ok()?, service: Folded::new(service) })
    }
}

/// The machine on which a proxy runs.
#[derive(Debug, Clone, Default)]
pub(super) struct Machine {
    pub node: NodeName,
    pub addresses: BTreeSet<IpAddr>,
    /// The task of Mesos as which this agent runs. It lists the service ports as its own, so that Mesos keeps them free.
    pub own_task: Option<String>,
    /// The Marathon app of that task.
    pub own_app: Option<String>,
}

impl Machine {
    /// The TCP ports of the instances here. Sources and servers can list them on other nodes than the agent's own.
    pub fn ports(&self, view: &View) -> IfCached<BTreeSet<LocalPort>> {
        let mut nodes = BTreeSet::from([&self.node]);
        let mut ports = BTreeSet::new();

        // Every machine has the loopback addresses, so they do not show where an instance runs.
        for ip in self.addresses.iter().filter(|ip| !ip.is_loopback()) {
            let (nodes_here, offers) = view.at_address(Tenant::DEFAULT, *ip)?;
            nodes.extend(nodes_here.into_iter().map(|node| &node.name));
            for offer in offers {
                self.add(offer.instance, *ip, &mut ports);
            }
        }

        for name in nodes {
            let key = NodeKey::new(Tenant::DEFAULT, name);
            let Some(node) = view.node_row(&key)? else { continue };

            for instance in view.instances_on(&key)? {
                let host =
                    if instance.address.is_empty() { &node.address } else { &instance.address };
                if let Some(ip) = self.own_address(host, name) {
                    self.add(instance, ip, &mut ports);
                }
            }
        }

        Ok(ports)
    }

    /// The address for which a host stands, if that is on this machine. The node's name can stand for any of them.
    fn own_address(&self, host: &str, node: &NodeName) -> Option<IpAddr> {
        match host.parse::<IpAddr>() {
            Ok(ip) => (ip.is_loopback() || ip.is_unspecified() || self.addresses.contains(&ip))
                .then_some(ip),
            Err(_) if Folded::same(host, "localhost") => Some(Ipv4Addr::LOCALHOST.into()),
            Err(_) => Folded::same(first_label(host), first_label(node.as_str()))
                .then_some(Ipv4Addr::UNSPECIFIED.into()),
        }
    }

    fn add(&self, instance: &Instance, ip: IpAddr, ports: &mut BTreeSet<LocalPort>) {
        if self.is_the_proxy(instance) {
            return;
        }

        let named = instance.ports.iter().filter(|port| port.protocol.as_str() != "udp");
        let unnamed = instance.ports.is_empty().then_some(instance.port);
        for number in named.map(|port| port.number).chain(unnamed) {
            if let Ok(port @ 1..) = u16::try_from(number) {
                ports.insert(LocalPort {
                    address: SocketAddr::new(ip, port),
                    service: instance.service.fold(),
                });
            }
        }
    }

    fn is_the_proxy(&self, instance: &Instance) -> bool {
        let declared = instance.meta.as_ref().and_then(|meta| meta.get(PROXY_KEY));

        declared.is_some_and(|value| value.as_str() == "true")
            || instance
                .task()
                .is_some_and(|task| self.own_task.as_deref() == Some(task.id.as_str()))
            || instance.app().is_some_and(|app| self.own_app.as_deref() == Some(app.id.as_str()))
    }
}

fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// The ports that instances on this machine have, or had a moment ago.
#[derive(Debug, Default)]
pub(super) struct LocalPorts {
    registered: BTreeSet<LocalPort>,
    /// The ports of deregistered instances, each with the time of its release.
    retained: BTreeMap<LocalPort, Instant>,
}

impl LocalPorts {
    /// Continues after a restart. Programs could not register meanwhile, so the retention of each port begins again.
    pub fn restore(saved: impl Iterator<Item = LocalPort>) -> LocalPorts {
        LocalPorts { registered: saved.collect(), retained: BTreeMap::new() }
    }

    /// Takes the ports that are registered now. Returns whether anything has changed.
    pub fn follow(&mut self, registered: BTreeSet<LocalPort>, now: Instant) -> bool {
        let count = self.retained.len();
        self.retained.retain(|port, release| *release > now && !registered.contains(port));
        let has_changed = self.retained.len() != count || registered != self.registered;

        let gone = self.registered.difference(&registered).take(MAX_RETAINED - self.retained.len());
        self.retained.extend(gone.map(|port| (port.clone(), now + RETENTION)));
        self.registered = registered;

        has_changed
    }

    /// The registered ports, and then the retained ports.
    pub fn all(&self) -> impl Iterator<Item = &LocalPort> {
        self.registered.iter().chain(self.retained.keys())
    }

    pub fn is_retained(&self, port: &LocalPort) -> bool {
        self.retained.contains_key(port)
    }

    pub fn next_release(&self) -> Option<Instant> {
        self.retained.values().copied().min()
    }
}
