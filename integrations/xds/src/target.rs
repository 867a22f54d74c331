//! What the name of a resource means: a service, or any name of our DNS.

use catalog::{NodeKey, ServiceKey};
use dns::Destination;
use model::{Tenant, Text};
use std::net::IpAddr;

/// The name for all listeners or clusters.
pub const WILDCARD: &str = "*";

/// The most names of one kind in a request, and the most bytes of each.
pub const MAX_NAMES: usize = 20_000;
pub const MAX_NAME: usize = 1024;

/// The endpoints that a name selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub selector: Selector,
    /// `None` for the local datacenter.
    pub datacenter: Option<Text>,
    /// The `:PORT` at the end of the name. It counts only where DNS has no port.
    pub port: Option<u16>,
}

/// What a name stands for within its datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    /// The tag is as in DNS: empty, a tag, or `PORT.port`.
    Service {
        service: ServiceKey,
        tag: String,
    },
    /// A prepared query.
    Query(String),
    Node(NodeKey),
    Address(IpAddr),
    /// A name with a dot that is outside Consul's DNS zone. It means the service of that name while the service has
    /// instances, and is otherwise looked up in the other DNS zones.
    Dotted(ServiceKey),
}

impl Target {
    /// Parses a resource name. A name that DNS does not recognise is taken as the name of a service, which need not
    /// exist.
    pub fn of(name: &str, dns: &dns::Live, own_datacenter: &str) -> Target {
        let (host, port) = match name.rsplit_once(':').map(|(host, port)| (host, port.parse())) {
            Some((host, Ok(port))) => (host, Some(port)),
            _ => (name, None),
        };

        let key = |service: &str| ServiceKey::new(Tenant::DEFAULT, &service.into());
        let (selector, datacenter) = match dns.destination(host) {
            Some(Destination::Service { service, tag, datacenter }) => {
                (Selector::Service { service: key(&service), tag }, datacenter)
            }
            Some(Destination::Query { query, datacenter }) => (Selector::Query(query), datacenter),
            Some(Destination::Node { node, datacenter }) => {
                (Selector::Node(NodeKey::new(Tenant::DEFAULT, &node.as_str().into())), datacenter)
            }
            Some(Destination::Address(ip)) => (Selector::Address(ip), None),
            None if host.contains('.') => (Selector::Dotted(key(host)), None),
            None => (Selector::Service { service: key(host), tag: String::new() }, None),
        };

        let other = datacenter.filter(|it| !it.eq_ignore_ascii_case(own_datacenter));
        Target { selector, datacenter: other.map(Text::from), port }
    }

    /// The service that it names.
    pub fn service(&self) -> Option<&ServiceKey> {
        match &self.selector {
            Selector::Service { service, .. } | Selector::Dotted(service) => Some(service),
            Selector::Query(_) | Selector::Node(_) | Selector::Address(_) => None,
        }
    }
}

/// Why a service must be left out when Envoy requests all clusters, or `None` if it can be included.
///
/// Envoy requests the endpoints of each cluster by name. A single name that is refused or never answered would stop the
/// updates of all other clusters.
pub fn unfit_for_cluster(service: &str, dns: &dns::Live) -> Option<&'static str> {
    // A service called `web:80`, for example, would be parsed as the service `web` with a port.
    let means_itself = || {
        let target = Target::of(service, dns, "");
        target.port.is_none()
            && target.service() == Some(&ServiceKey::new(Tenant::DEFAULT, &service.into()))
    };

    if service.len() > MAX_NAME {
        Some("the name of its service is longer than 1,024 bytes")
    } else if service == WILDCARD
        || service.starts_with("xdstp:")
        || service.contains(char::is_control)
    {
        Some("Envoy cannot use the name of its service for a cluster")
    } else if !means_itself() {
        Some("the name of its service means something else as a target")
    } else {
        None
    }
}
