//! Explains DNS responses.
//!
//! The DNS face implements this with the code that answers queries, so that an explanation cannot
//! differ from the response.

use crate::{Absence, BoxFuture, CatalogReader, EntryPoints};
use catalog::why::{Causes, Preference};
use catalog::{InstanceKey, NotCached, Offer, View};
use model::{InstanceId, NodeName};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// Explains DNS responses.
pub trait Names: Send + Sync {
    /// The same for the views and the names of another datacenter; `None` if DNS has no such names.
    fn of_datacenter(&self, _name: &str) -> Option<Arc<dyn Names>> {
        None
    }

    /// The datacenter whose catalog answers a name of a service, node or prepared query; `None` for other names and for
    /// unknown datacenters.
    fn datacenter_of(&self, _name: &str) -> Option<String> {
        None
    }

    /// If the name is a prepared query that fails over, fetches the rows of other datacenters that [`Names::explain`] needs.
    /// `home` is the catalog that has the query.
    fn fetch_failover<'a>(
        &'a self,
        _home: &'a dyn CatalogReader,
        _name: &'a str,
    ) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Whether responses with this host name also have its addresses: it is in one of the zones, or has a recursor.
    fn resolves(&self, _host: &str) -> bool {
        true
    }

    /// Whether a response that lacks records has the TC bit, so that clients repeat their query over TCP.
    fn marks_truncation(&self) -> bool {
        false
    }

    /// Whether DNS is on port 53, where programs use it as their name server, and refuses the names outside its zones.
    fn refuses_names_on_port_53(&self) -> bool {
        false
    }

    /// The address at which a resolver on this machine reaches DNS; `None` if DNS has no socket.
    fn local_address(&self) -> Option<SocketAddr> {
        None
    }

    /// The zones that a client sees, in lower case and without the final dot. The first is the agent's domain.
    fn zones_for(&self, _client: IpAddr) -> Vec<String> {
        Vec::new()
    }

    /// Waits until an agent that has just started has asked its servers for their zones, for a few seconds at most.
    fn zones_settled(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The full domain name of a service, optionally with a tag; `None` if it has no valid domain name.
    fn of_service(&self, service: &str, tag: Option<&str>) -> Option<String>;

    /// Adds the names that these instances have in all zones, whatever their health.
    fn add_entry_points(&self, _view: &View, _offers: &[Offer<'_>], _found: &mut EntryPoints) {}

    /// The full domain name of a node; `None` if it has no valid domain name.
    fn of_node(&self, node: &str) -> Option<String>;

    /// What a name means in a query of this type; `None` if it is in none of the zones and is not a
    /// reverse name.
    fn meaning(&self, name: &str, qtype: u16) -> Option<Meaning>;

    /// The response to a query and the reasons for it; `None` if the name is not a domain name. If
    /// rows would have to be fetched first, the result has [`Absence::Unreachable`].
    fn explain(&self, view: &View, question: &NameQuestion<'_>) -> Option<NameAnswer>;

    /// All records of a zone, sorted by name; `None` if there is no such zone, or if it cannot be
    /// listed. Names that DNS cannot carry are listed, too, if the zone has any.
    fn records(&self, view: &View, zone: &str) -> Option<Vec<ZoneRecord>>;

    /// Whether responses contain an instance now, and how long clients may keep one that did.
    fn presence(&self, view: &View, instance: &InstanceKey) -> Presence;

    /// The addresses and SRV records that a name has now, whatever their number. Empty if it has none,
    /// or if it is in none of the zones.
    fn records_of(&self, name: &str) -> Vec<ZoneRecord>;

    /// The response to a query about a hosted zone; `None` if DNS does not have the zone, or if the name is not a
    /// domain name. Recursors are queried for the targets of aliases, but not for the name itself.
    fn resolve<'a>(&'a self, question: HostedQuestion<'a>) -> BoxFuture<'a, Option<HostedAnswer>>;
}

/// A query about a hosted zone.
#[derive(Debug, Clone, Copy)]
pub struct HostedQuestion<'q> {
    /// The id of the zone's namespace.
    pub namespace: &'q str,
    /// The full domain name.
    pub name: &'q str,
    /// The number of the record type.
    pub qtype: u16,
    /// The client. If it is in no VPC, or not known, the query comes from the zone's first VPC.
    pub client: Option<IpAddr>,
}

/// The response to a [`HostedQuestion`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostedAnswer {
    /// The name of the response code.
    pub code: &'static str,
    /// The data of the records in the answer section, as a zone file has them.
    pub data: Vec<String>,
    /// Whether the response is too large for UDP.
    pub needs_tcp: bool,
}

/// The settings for the NS and SOA records of hosted zones. What is not set has a name in each zone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameServers {
    /// The targets of the NS records; `ns1.ZONE` by default.
    pub names: Vec<String>,
    /// The primary server in the SOA record; the first of `names` by default.
    pub primary: Option<String>,
    /// The mailbox in the SOA record, as a domain name; `hostmaster.ZONE` by default.
    pub mailbox: Option<String>,
}

/// The names in the NS and SOA records of one zone, without the last dot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    /// The targets of the NS records; at least one.
    pub all: Vec<String>,
    /// The primary server.
    pub primary: String,
    /// The mailbox.
    pub mailbox: String,
}

impl NameServers {
    /// The TTL of the NS records, as on Route 53.
    pub const TTL: u32 = 172_800;

    /// Refresh, retry and expire in the SOA record, as on Route 53.
    pub const SOA_TIMES: [u32; 3] = [7200, 900, 1_209_600];

    /// The TTL of the SOA record and of negative responses, unless the namespace has one. With Route 53's 900 s, a
    /// client that queries a service before its first instance starts would not find it for 15 minutes.
    pub const NEGATIVE_TTL: u32 = 5;

    /// The names for a zone, which is given without the last dot.
    pub fn of(&self, zone: &str) -> Authority {
        // A zone whose name leaves no room for a label stands for the names below it.
        let below = |label: &str| match label.len() + 1 + zone.len() {
            ..=253 => format!("{label}.{zone}"),
            _ => zone.to_owned(),
        };
        let all = if self.names.is_empty() { vec![below("ns1")] } else { self.names.clone() };
        let primary = self.primary.clone().unwrap_or_else(|| all[0].clone());
        let mailbox = self.mailbox.clone().unwrap_or_else(|| below("hostmaster"));
        Authority { all, primary, mailbox }
    }
}

/// An instance in the DNS zones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Presence {
    /// Whether responses contain it.
    pub is_served: bool,
    /// The longest time for which clients may keep a response that contained it.
    pub ttl: Duration,
}

/// A record of a zone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ZoneRecord {
    /// The absolute name, with the last dot.
    pub name: String,
    /// The data.
    pub data: RecordData,
    /// The instance that has the record; `None` for records of the zone itself. Several instances may
    /// have the same record, which is listed for each.
    pub instance: Option<InstanceKey>,
}

/// The data of a record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordData {
    /// A or AAAA.
    Address(IpAddr),
    /// SRV.
    Service {
        /// The priority; clients try lower values first.
        priority: u16,
        /// The relative weight among records of the same priority.
        weight: u16,
        /// The port.
        port: u16,
        /// The absolute name of the host, with the last dot.
        target: String,
    },
}

/// The parts of a query that affect the response.
#[derive(Debug, Clone, Copy)]
pub struct NameQuestion<'q> {
    /// The full domain name.
    pub name: &'q str,
    /// The number of the record type.
    pub qtype: u16,
    /// The UDP payload size in the EDNS option; `None` without EDNS.
    pub edns: Option<u16>,
    /// Whether the query uses TCP.
    pub tcp: bool,
    /// Whether only instances with passing checks are served, whatever the configuration.
    pub passing: bool,
    /// Explain only the instances on this node. The response is the same.
    pub on: Option<&'q str>,
    /// The client's address; `None` for a client that sees all private zones.
    pub client: Option<IpAddr>,
}

/// What a name in a zone means. Names are lower-case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Meaning {
    /// Instances of a service.
    Service {
        /// Its name.
        service: String,
        /// The tag that instances must have; empty if any.
        tag: String,
        /// The datacenter in the name; `None` if it has none.
        datacenter: Option<String>,
    },
    /// A node.
    Node {
        /// Its name.
        node: String,
        /// The datacenter in the name; `None` if it has none.
        datacenter: Option<String>,
    },
    /// A prepared query, with its name or id.
    Query(String),
    /// A reverse name, below `in-addr.arpa` or `ip6.arpa`.
    Reverse,
    /// Anything else: an address, a name of another scheme than Consul's, or an unknown name.
    Other,
}

/// A DNS response and the reasons for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameAnswer {
    /// The name of the response code; empty if another server decides it.
    pub code: &'static str,
    /// The number of records in the answer section.
    pub records: usize,
    /// Why records are missing, as in the extended error; `None` if the response is complete.
    pub reason: Option<String>,
    /// Why there are no records, unless the instances are the reason.
    pub absence: Option<Absence>,
    /// The instances of the service or node, each with the reasons why it is withheld; without any
    /// if it is served.
    pub instances: Vec<(NodeName, InstanceId, Causes)>,
    /// How the response prefers the agent's availability zone, if it does.
    pub preference: Option<Preference>,
    /// The rows that a client agent would have fetched for a real query. An explanation fetches none.
    pub not_cached: Option<NotCached>,
}

/// A domain name or a label as Route 53 prints it: in lower case, and with an octal escape such as `\057` for each
/// byte other than a letter, a digit, `-`, `_` and `.`.
pub fn escaped_name(name: &[u8]) -> String {
    let mut text = String::with_capacity(name.len());
    for byte in name.iter().map(u8::to_ascii_lowercase) {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' => text.push(char::from(byte)),
            _ => text.push_str(&format!("\\{byte:03o}")),
        }
    }
    text
}
