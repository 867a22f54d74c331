//! Selects the services of a view, and converts their instances to endpoints. This module does no IO.
//!
//! The API server refuses a whole `EndpointSlice` if one endpoint is invalid, so invalid endpoints are left out here.

use super::settings::{Config, Type, is_service_name};
use catalog::assessment::{Assessment, Reason, Treatment, policy};
use catalog::{Interest, Offer, ServiceKey, ServiceMark, View};
use imbl::OrdMap;
use model::{Folded, LabelRules, Owner, Tenant, Text};
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The key of an instance's metadata with the first port of its Service.
const PORT_META: &str = "kubernetes_port";

/// The most ports of a slice.
const MAX_PORTS: usize = 100;

/// All Services by their names.
pub type Exports = OrdMap<String, Arc<Export>>;

/// The conditions of an endpoint, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    Ready,
    /// Terminating and serving: kube-proxy uses it while no endpoint is ready.
    LastResort,
    /// Terminating and not serving: it gets no new connections.
    Draining,
    NotReady,
}

impl Readiness {
    fn of(assessment: Assessment) -> Readiness {
        // Like a Pod, an instance stays terminating when it fails its checks.
        let is_terminating = assessment.has(Reason::Killing) || assessment.has(Reason::Drained);

        match policy::KUBERNETES.treat(assessment) {
            Treatment::Serve => Readiness::Ready,
            Treatment::LastResort => Readiness::LastResort,
            Treatment::Drain => Readiness::Draining,
            Treatment::Omit if is_terminating => Readiness::Draining,
            Treatment::Omit => Readiness::NotReady,
        }
    }
}

/// A port of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    /// Empty for the default port, which therefore sorts first.
    pub name: String,
    pub protocol: &'static str,
    pub number: u16,
}

/// The desired content of the Kubernetes Service for one service of the catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Export {
    /// Its name in the catalog.
    pub service: Folded,
    /// False for a service that is exported only because the sink's configuration names it.
    pub has_instances: bool,
    /// Whether the configuration names the service, but the sink's token may not read it. Its objects stay as they are.
    pub is_denied: bool,
    /// The number of its first port, if that is set.
    pub port: Option<u16>,
    /// The name of its first port, if the instances name their default one.
    pub port_name: Option<String>,
    pub endpoints: BTreeMap<Group, BTreeMap<IpAddr, Endpoint>>,
}

/// What the endpoints of a slice have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    pub is_v6: bool,
    /// Sorted.
    pub ports: Vec<Port>,
}

/// An endpoint, without its address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub readiness: Readiness,
    pub zone: Option<Text>,
}

/// The exports of the last view.
#[derive(Default)]
pub struct Selection {
    pub exports: Exports,
    converted: BTreeMap<Folded, Conversion>,
}

/// The last conversion of a service.
struct Conversion {
    /// The indexes of the service at that time. It is converted again only when they change.
    mark: ServiceMark,
    /// What was left out.
    diagnostic: Option<Finding>,
}

/// What a selection depends on besides the view.
pub struct Rules<'r> {
    pub config: &'r Config,
    pub datacenter: &'r str,
    /// The sources that read the sink's own cluster.
    pub skipped: &'r [Owner],
}

impl Rules<'_> {
    /// Whether an instance is exported. It must not come from a skipped source, and must match the filter.
    fn selects(&self, view: &View, offer: Offer<'_>) -> bool {
        let filter = self.config.filter.as_ref();

        !self.skipped.contains(&offer.instance.owner)
            && filter.is_none_or(|filter| filter.matches(view, offer, self.datacenter))
    }
}

impl Selection {
    /// Converts the services that have changed since the last view.
    pub fn update(&mut self, view: &View, rules: &Rules<'_>) {
        let Config { services: named, prefix, .. } = rules.config;
        let services: Vec<&Folded> = match view.service_keys(Tenant::DEFAULT) {
            Ok(all) if named.is_empty() => {
                all.map(|it| &it.service).filter(|it| it.as_str() != "consul").collect()
            }
            Ok(_) => named.iter().collect(),
            Err(_) => return,
        };
        let name = |service: &Folded| format!("{prefix}{service}");

        let gone =
            self.converted.extract_if(.., |service, _| services.binary_search(&service).is_err());
        for (service, _) in gone {
            self.exports.remove(&name(&service));
        }

        for service in services {
            let key = ServiceKey { tenant: Tenant::DEFAULT, service: service.clone() };
            let Ok(mark) = view.service_mark(&key) else { continue };
            if self.converted.get(service).is_some_and(|last| last.mark == mark) {
                continue;
            }

            let name = name(service);
            let (mut export, mut diagnostic) = export(view, &key, rules);
            if export.is_some() && !is_service_name(&name) {
                export = None;
                let rule = "a Service's name has at most 63 letters, digits and `-`, and begins with a letter";
                diagnostic = Some(Finding::bad_input(
                    "service is left out",
                    format!("service {service}: {rule}"),
                ));
            }

            match export {
                // The writer is woken unless the map is the very same one, so an equal export must not be inserted.
                Some(export) if self.exports.get(&name).is_some_and(|it| **it == export) => {}
                Some(export) => drop(self.exports.insert(name, Arc::new(export))),
                None => drop(self.exports.remove(&name)),
            }
            self.converted.insert(service.clone(), Conversion { mark, diagnostic });
        }
    }

    /// What is left out, and why.
    pub fn diagnostics(&self) -> impl Iterator<Item = &Finding> {
        self.converted.values().flat_map(|it| &it.diagnostic)
    }
}

/// The export of a service if it needs a Service, and a diagnostic if instances are left out.
fn export(view: &View, key: &ServiceKey, rules: &Rules<'_>) -> (Option<Export>, Option<Finding>) {
    if let Some(missing) = view.denial_of(&Interest::Service(key.clone())) {
        let export = Export { service: key.service.clone(), is_denied: true, ..Export::default() };
        let finding = sinks::permissions::denied(&missing, "its Service stays as it is");
        return (Some(export), Some(finding));
    }

    let config = rules.config;
    let mut offers = view.service(key).unwrap_or_default();
    offers.retain(|offer| rules.selects(view, *offer));

    let mut export = Export {
        service: key.service.clone(),
        has_instances: !offers.is_empty(),
        ..Export::default()
    };
    let mut left_out = Vec::new();
    if config.kind != Type::ExternalName {
        for offer in &offers {
            if let Err(why) = export.add(view, *offer, config.kind) {
                left_out.push((offer.instance, why));
            }
        }
    }
    export.port = export.port.or(config.port);

    let diagnostic = left_out.first().map(|(row, why)| {
        Finding::bad_input(
            "instances are left out",
            format!(
                "service {}: {} of {}, such as {} on {}: {why}",
                key.service,
                left_out.len(),
                offers.len(),
                row.id,
                row.node
            ),
        )
    });

    // A service that the configuration names keeps its Service, and so its cluster IP, while it has no instances.
    let is_needed = export.has_instances || !config.services.is_empty();
    (is_needed.then_some(export), diagnostic)
}

impl Export {
    /// Adds the endpoints of an instance. The error says why it can have none.
    fn add(
        &mut self,
        view: &View,
        Offer { node, instance }: Offer<'_>,
        kind: Type,
    ) -> Result<(), &'static str> {
        let ports = ports(instance);
        if ports.is_empty() && kind == Type::ClusterIp {
            return Err("it has no port");
        }

        let readiness = Readiness::of(view.assess(Tenant::DEFAULT, instance));
        let endpoint = Endpoint { readiness, zone: instance.availability_zone(node).cloned() };

        for address in addresses(Offer { node, instance })? {
            let group = self
                .endpoints
                .entry(Group { is_v6: address.is_ipv6(), ports: ports.clone() })
                .or_default();

            // Instances with the same address and ports are one endpoint, which has the best readiness among them.
            let known = group.entry(address).or_insert_with(|| endpoint.clone());
            *known = known.clone().min(endpoint.clone());
        }

        // The first instance that states a number or a name for the Service's first port decides it.
        let stated = instance.meta.as_ref().and_then(|it| it.get(PORT_META)?.trim().parse().ok());
        self.port = self.port.or(stated.filter(|it| *it > 0));
        let named =
            instance.ports.iter().find(|it| it.is_default).and_then(|it| port_name(&it.name));
        self.port_name = self.port_name.take().or(named);
        Ok(())
    }
}

fn port_name(name: &str) -> Option<String> {
    Some(LabelRules::Rfc1123.cut(name)).filter(|it| !it.is_empty())
}

/// The ports of an instance, sorted by name. Empty if it has no default port.
fn ports(instance: &model::Instance) -> Vec<Port> {
    let port = |name: String, protocol: &str, number: i64| {
        let protocol = ["UDP", "SCTP"]
            .into_iter()
            .find(|it| it.eq_ignore_ascii_case(protocol))
            .unwrap_or("TCP");
        let number = u16::try_from(number).ok().filter(|it| *it > 0)?;
        Some(Port { name, protocol, number })
    };

    let protocol =
        instance.ports.iter().find(|it| it.is_default).map_or("", |it| it.protocol.as_str());
    let Some(default) = port(String::new(), protocol, instance.port) else { return Vec::new() };

    let others = instance.ports.iter().filter(|it| !it.is_default);
    let others = others.filter_map(|it| port(port_name(&it.name)?, &it.protocol, it.number));
    let mut all = Vec::from_iter(others.chain([default]));
    all.sort();
    all.dedup_by(|one, other| one.name == other.name);
    all.truncate(MAX_PORTS);
    all
}

/// The IP address of an instance and, if it is dual-stack, also its address in the other IP family.
fn addresses(Offer { node, instance }: Offer<'_>) -> Result<Vec<IpAddr>, &'static str> {
    let is_own = !instance.address.is_empty();
    let parse = |text: &Text| text.parse::<IpAddr>().ok().map(|it| it.to_canonical());
    let first = parse(if is_own { &instance.address } else { &node.address });
    let first =
        first.ok_or("its address is a host name; such a service needs the type ExternalName")?;

    // The node's other address counts only for an instance that also uses the node's first one.
    let tag = if first.is_ipv4() { "lan_ipv6" } else { "lan_ipv4" };
    let mut other = instance.tagged_addresses.as_ref().and_then(|it| Some(&it.get(tag)?.address));
    if other.is_none() && !is_own {
        other = node.tagged_addresses.as_ref().and_then(|it| it.get(tag));
    }
    let other = other.and_then(parse);

    let accepted = Vec::from_iter([first].into_iter().chain(other).filter(is_accepted));
    if accepted.is_empty() {
        Err("Kubernetes accepts no loopback, link-local or group address")
    } else {
        Ok(accepted)
    }
}

/// Whether Kubernetes accepts an address for an endpoint.
fn is_accepted(ip: &IpAddr) -> bool {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };

    !(is_link_local || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast())
}

#[cfg(test)]
mod tests;
