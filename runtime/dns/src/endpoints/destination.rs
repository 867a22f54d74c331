//! What a name in Consul's zone stands for. That depends only on the configuration.

use crate::encoded::CONSUL;
use crate::listing::parse;
use crate::live::Live;
use crate::naming::Lookup;
use crate::zone::ZoneMatch;
use dnswire::rtype;
use std::net::IpAddr;

/// What a name stands for. Names are lower-cased, and the datacenter is `None` if the name has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// Instances of a service.
    Service {
        /// Its name.
        service: String,
        /// Empty, a tag, or `PORT.port`.
        tag: String,
        /// Its datacenter.
        datacenter: Option<String>,
    },
    /// The result of a prepared query.
    Query {
        /// Its name or id.
        query: String,
        /// Its datacenter.
        datacenter: Option<String>,
    },
    /// A node.
    Node {
        /// Its name.
        node: String,
        /// Its datacenter.
        datacenter: Option<String>,
    },
    /// The address that the name spells.
    Address(IpAddr),
}

impl Live {
    /// What a name stands for; `None` if it has no such meaning in Consul's zone.
    pub fn destination(&self, name: &str) -> Option<Destination> {
        let name = parse(name)?;
        let encoded = self.table.load();
        let ZoneMatch::Inside(zone, before) = encoded.zones.find(&name) else { return None };
        if zone.number != CONSUL || before == 0 {
            return None;
        }

        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase();
        match zone.look_up(&name, before, rtype::SRV) {
            Lookup::Rows { key, tag, datacenter } => Some(Destination::Service {
                service: text(key),
                tag: text(tag),
                datacenter: datacenter.map(text),
            }),
            Lookup::Query { query, datacenter } => {
                Some(Destination::Query { query: text(query), datacenter: datacenter.map(text) })
            }
            Lookup::Node { node, datacenter } => {
                Some(Destination::Node { node: text(node), datacenter: datacenter.map(text) })
            }
            Lookup::Address(ip) => Some(Destination::Address(ip)),
            _ => None,
        }
    }
}
