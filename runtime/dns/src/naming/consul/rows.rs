//! Consul's naming scheme: the key of an instance is its service, and tags and named ports select among a
//! service's rows.

use super::address_label;
use crate::config::Config;
use crate::encoded::node::by_family;
use crate::encoded::{Addresses, NodeFacts, RecordKinds, Target, labels};
use crate::naming::{Entry, Lookup, RowInput, Rows, Scheme, Served, Subject, Ttl};
use crate::zone::{Apex, BadDomain};
use catalog::{Health, IfCached, Offer, ServiceKey, View};
use dnswire::Name;
use model::{Folded, Instance, Node, NodeName, Tenant, Text};
use std::net::IpAddr;

/// Consul's naming scheme for one datacenter.
#[derive(Debug)]
pub(crate) struct Consul {
    config: Config,
    /// The labels `addr.DC`.
    addr: Box<[u8]>,
    /// The availability zone whose instances are near.
    preferred_zone: Option<Text>,
}

/// The domain and, if configured, its second name.
pub(crate) fn apexes(config: &Config) -> Result<Vec<Apex>, BadDomain> {
    // `HEX.addr.DC` is the longest name that does not depend on registrations. If it fits, so does the SOA's
    // data.
    let longest = 33 + 5 + 1 + config.datacenter.len();
    let apex = |domain: &str| {
        let mut apex = Apex::with_room(domain, config.soa, longest)?;
        apex.names_nodes = true;
        Ok(apex)
    };
    let other = config.alt_domain.as_deref().filter(|other| !other.is_empty());
    std::iter::once(config.domain.as_str()).chain(other).map(apex).collect()
}

/// The length in wire form of the longer of the zone's two names.
pub(crate) fn longest_domain(config: &Config) -> usize {
    let wire = |domain: &str| domain.trim_end_matches('.').len() + 2;
    wire(&config.domain).max(config.alt_domain.as_deref().map_or(0, wire))
}

impl Consul {
    pub fn new(config: &Config, datacenter: &str) -> Consul {
        let addr = labels(&["addr", datacenter], longest_domain(config));
        let preferred_zone = config.preferred_zone(datacenter).cloned();
        Consul { config: config.clone(), addr, preferred_zone }
    }
}

impl Scheme for Consul {
    fn zones(&self, _: &View) -> Vec<Apex> {
        // The server does not start with an invalid domain.
        apexes(&self.config).unwrap_or_default()
    }

    fn look_up<'n>(&self, name: &'n Name, before: usize, qtype: u16) -> Lookup<'n> {
        super::parse(name, before, qtype)
    }

    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        // Nodes are found without rows.
        if let Subject::Instance(node, instance) = of {
            rows.put(instance.service.fold(), |input| self.entry(input, node, instance));
        }
    }

    fn has_same_rows_as(&self, previous: &dyn Scheme) -> bool {
        previous.downcast::<Consul>().is_some_and(|previous| {
            previous.config.domain == self.config.domain
                && previous.config.service_ttl == self.config.service_ttl
                && previous.preferred_zone == self.preferred_zone
        })
    }

    fn ttl(&self, _: &View, key: &Folded) -> Ttl {
        self.config.service_ttl(key.as_str()).into()
    }

    fn offers<'v>(
        &self,
        view: &'v View,
        key: &Folded,
        on: Option<&str>,
    ) -> Option<IfCached<Vec<Offer<'v>>>> {
        let key = ServiceKey { tenant: Tenant::DEFAULT, service: key.clone() };
        Some(match on {
            Some(node) => view.service_on(&key, &NodeName::new(node)),
            None => view.service(&key),
        })
    }

    /// `a.b.service` is the service `b` with the tag `a`, so keys are not names.
    fn keys_are_names(&self) -> bool {
        false
    }
}

impl Consul {
    fn entry<'e>(&self, input: &RowInput<'_>, node: &Node, instance: &'e Instance) -> Entry<'e> {
        let (own, is_given) = self.own_addresses(instance);
        let is_own = own.any.is_some();
        let addresses = if is_given { own } else { own.or(&input.node.addresses) };
        let target = target(input.node, &addresses, is_own);
        let weight = match input.health() {
            Health::Passing => instance.served_weights().passing,
            _ => instance.served_weights().warning,
        };
        // A number that is no port counts as none. Consul returns its low 16 bits, which may be another service's port.
        let port = u16::try_from(instance.port).unwrap_or(0);
        let srv = self.srv_data(input.node, target, &addresses, weight, port);
        let tags = &instance.tags;
        let ports = &instance.ports;
        let kinds = RecordKinds::All;
        let served = Served::Healthy;
        let preferred = self.preferred_zone.as_ref();
        let is_near = preferred.is_some() && preferred == instance.availability_zone(node);
        Entry { addresses, kinds, target, srv, tags, ports, served, is_near, missing: None }
    }

    /// An instance's own addresses, and whether it has a usable one. If not, the node's address is used: also
    /// if the instance's address is its own service's name, or neither an IP address nor a host name.
    fn own_addresses(&self, instance: &Instance) -> (Addresses, bool) {
        let tagged = |tag: &str| {
            let tagged = instance.tagged_addresses.as_ref()?.get(tag)?;
            Some(tagged.address.as_str())
        };
        let [v4, v6] = by_family(self.config.is_translated, tagged);
        if instance.address.is_empty() {
            return (Addresses::new("", v4, v6), false);
        }
        let domain = self.config.domain.trim_end_matches('.');
        let itself = format!("{}.service.{domain}", instance.service);
        let address = instance.address.as_str();
        let own = Addresses::new(address, v4, v6);
        let is_itself = address.trim_end_matches('.').eq_ignore_ascii_case(&itself);
        let is_usable = own.host.is_some() || address.parse::<IpAddr>().is_ok();
        if is_itself || !is_usable {
            return (Addresses::new("", v4, v6), false);
        }
        (own, true)
    }

    fn srv_data(
        &self,
        node: &NodeFacts,
        target: Target,
        addresses: &Addresses,
        weight: i64,
        port: u16,
    ) -> Vec<u8> {
        let weight = weight.clamp(0, i64::from(u16::MAX)) as u16;
        let mut data = vec![0, 1];
        data.extend_from_slice(&weight.to_be_bytes());
        data.extend_from_slice(&port.to_be_bytes());
        match target {
            Target::Node => data.extend_from_slice(&node.target),
            Target::Address => {
                let Some(ip) = addresses.any else { return data };
                let mut label = [0; 33];
                data.extend_from_slice(address_label(ip, &mut label));
                data.extend_from_slice(&self.addr);
            }
            Target::Host => data.extend_from_slice(addresses.host.as_deref().unwrap_or_default()),
            Target::Labels | Target::Alias | Target::Nothing => {}
        }
        data
    }
}

fn target(node: &NodeFacts, addresses: &Addresses, is_own: bool) -> Target {
    match (&addresses.host, addresses.any) {
        (Some(_), None) => Target::Host,
        (_, Some(_)) if !is_own && node.is_target => Target::Node,
        (_, Some(_)) => Target::Address,
        (None, None) => Target::Nothing,
    }
}
