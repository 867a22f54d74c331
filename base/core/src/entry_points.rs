//! The names and ports under which clients reach a service. DNS, proxies and other protocols each add their own.

use std::collections::{BTreeMap, BTreeSet};

/// The most entry points of one kind that are kept. The zones of Mesos have several names for each task.
const MAX_OF_A_KIND: usize = 200;

/// The most ports that are kept for one entry point.
const MAX_PORTS: usize = 20;

/// How a client uses an entry point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryKind {
    /// A DNS name.
    Dns,
    /// A port that proxies open for the service.
    ServicePort,
    /// A virtual IP or its name, with the port.
    VirtualIp,
    /// A host name and path by which a load balancer routes HTTP requests.
    VirtualHost,
    /// A target for gRPC's xDS resolver.
    Xds,
}

/// One way to reach a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryPoint {
    /// How a client uses it.
    pub kind: EntryKind,
    /// What a client is configured with, such as `web.service.consul` or `11.0.0.1:80`.
    pub address: String,
    /// What else a client must know, such as `SRV only`. It may be empty.
    pub note: String,
}

/// A bounded set of entry points, each with the ports that DNS announces for it.
///
/// Within a kind, shorter addresses come first and displace longer ones, because the name of a whole service is shorter than
/// the names of its tags and tasks.
#[derive(Debug, Default)]
pub struct EntryPoints {
    kinds: BTreeMap<EntryKind, BTreeMap<ByLength, BTreeSet<u16>>>,
    is_truncated: bool,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ByLength {
    length: usize,
    entry: EntryPoint,
}

impl EntryPoints {
    /// Adds an entry point, unless the set has it already.
    pub fn add(&mut self, kind: EntryKind, address: String, note: &str) {
        self.add_with_port(EntryPoint { kind, address, note: note.to_owned() }, None);
    }

    /// Adds an entry point, and a port to those that it has.
    pub fn add_with_port(&mut self, entry: EntryPoint, port: Option<u16>) {
        let of_kind = self.kinds.entry(entry.kind).or_default();
        let ports = of_kind.entry(ByLength { length: entry.address.len(), entry }).or_default();
        ports.extend(port);

        if ports.len() > MAX_PORTS {
            ports.pop_last();
            self.is_truncated = true;
        }
        if of_kind.len() > MAX_OF_A_KIND {
            of_kind.pop_last();
            self.is_truncated = true;
        }
    }

    /// Whether entry points or ports were left out because of the limits.
    pub fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// The entry points with their ports, sorted by kind.
    pub fn iter(&self) -> impl Iterator<Item = (&EntryPoint, &BTreeSet<u16>)> {
        self.kinds.values().flatten().map(|(key, ports)| (&key.entry, ports))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_many_tasks_displace_neither_the_name_of_their_service_nor_other_kinds() {
        let mut found = EntryPoints::default();
        for task in 0..MAX_OF_A_KIND {
            found.add(EntryKind::Dns, format!("web-{task}.mesos"), "");
        }
        assert!(!found.is_truncated());

        found.add(EntryKind::Dns, "web.mesos".to_owned(), "");
        found.add(EntryKind::VirtualHost, "www.shop.example.com".to_owned(), "");

        let addresses = Vec::from_iter(found.iter().map(|(entry, _)| entry.address.as_str()));
        assert!(found.is_truncated());
        assert_eq!(addresses[0], "web.mesos");
        assert_eq!(addresses[MAX_OF_A_KIND..], ["www.shop.example.com"]);
    }
}
