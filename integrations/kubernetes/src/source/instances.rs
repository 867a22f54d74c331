//! Converts a Service with its slices to instances: pure.
//!
//! | Service, first match | an instance for each | port |
//! |---|---|---|
//! | has `externalIPs` | of those | the Service's |
//! | LoadBalancer | of its addresses | the Service's |
//! | ExternalName | its host name | the Service's, or 0 |
//! | NodePort | endpoint, at its Node's address | `nodePort` |
//! | ClusterIP, also headless | endpoint | the slice's |

use super::annotations::{self, Annotations, DefaultPort};
use super::objects::{Endpoint, Key, Kind, Node, Port, Service, Slice};
use super::settings::{Config, NodeAddress};
use crate::{ANNOTATIONS, Readiness};
use model::{
    Check, Instance, Locality, NamedPort, Phase, Registration, ServiceAddress, ServiceName, Status,
    Text,
};
use rutter_core::{Diagnostic, Item, Listed};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::LazyLock;

/// The address of the node, as in consul-k8s. Each instance has one of its own.
const NODE_ADDRESS: &str = "127.0.0.1";

/// Texts of all instances, which share their memory.
static CHECK_NAME: LazyLock<Text> = LazyLock::new(|| "Kubernetes Readiness Check".into());
static META: LazyLock<[Text; 5]> = LazyLock::new(|| {
    ["ns", "ref-kind", "ref-name", "node-name", "topology-zone"]
        .map(|it| format!("external-k8s-{it}").into())
});

/// A Service with what its instances depend on.
pub struct Input<'i> {
    pub key: &'i Key,
    pub service: &'i Service,
    pub slices: Vec<&'i Slice>,
    /// `None` if they are not read.
    pub nodes: Option<&'i BTreeMap<Text, Node>>,
    /// The name that its instances have now. They keep it while the annotation is invalid.
    pub last_name: Option<ServiceName>,
}

/// The instances of a Service.
#[derive(Debug, Default)]
pub struct Converted {
    pub item: Item,
    /// Whether their name comes from that of the Service.
    pub is_derived: bool,
    /// Whether they are at the addresses of Nodes. If those are not read, there are none.
    pub uses_nodes: bool,
}

/// The copies of an endpoint for IPv4 and IPv6, each with its slice.
type Copies<'i> = [Option<(&'i Endpoint, &'i Slice)>; 2];

/// Makes the instances of one Service.
struct Maker<'i> {
    input: &'i Input<'i>,
    config: &'i Config,
    annotations: &'i Annotations<'i>,
    /// What all its instances have.
    model: Instance,
    instances: Vec<Listed>,
    skipped: BTreeSet<&'static str>,
}

/// Converts a Service.
pub fn convert(input: &Input<'_>, config: &Config) -> Converted {
    let Input { key, service, .. } = input;
    let is_denied = config.denied.iter().any(|it| it == key.namespace.as_str());
    let is_internal = service.kind == Kind::ClusterIp && service.external_ips.is_empty();
    if service.is_exported || is_denied || is_internal && !config.syncs_cluster_ip {
        return Converted::default();
    }
    let annotations = annotations::read(service, config);
    let complaint =
        |cause, what: &str| Diagnostic { cause, detail: format!("Service {key}: {what}") };
    let wrong = annotations
        .wrong
        .iter()
        .map(|it| complaint("annotation is invalid", &format!("{ANNOTATIONS}{it}")));
    let mut converted =
        Converted { is_derived: annotations.name.is_none(), ..Converted::default() };
    converted.item.complaints.extend(wrong);
    let name = match annotations.name {
        Some(name) => name.map(ServiceName::from).or_else(|| input.last_name.clone()),
        None if config.adds_namespace => {
            Some(ServiceName::new(format!("{}{}-{}", config.prefix, key.name, key.namespace)))
        }
        None => Some(ServiceName::new(format!("{}{}", config.prefix, key.name))),
    };
    let Some(name) = name else { return converted };
    if !annotations.is_synced {
        return converted;
    }

    let has_own_namespace = converted.is_derived && config.adds_namespace;
    if !has_own_namespace && !config.allows_name(&key.namespace, name.as_str()) {
        let why = format!(
            "service_names does not give the name {name} to its namespace, so it is left out"
        );
        converted.item.complaints.push(complaint("name is not allowed", &why));
        return converted;
    }

    let model = model(input, config, &annotations, name);
    let mut maker = Maker {
        input,
        config,
        annotations: &annotations,
        model,
        instances: Vec::new(),
        skipped: BTreeSet::new(),
    };
    match &service.kind {
        _ if !service.external_ips.is_empty() => maker.add_hosts(&service.external_ips),
        Kind::LoadBalancer(hosts) if !config.uses_balanced_endpoints => maker.add_hosts(hosts),
        Kind::ExternalName(host) => maker.add_hosts(std::slice::from_ref(host)),
        Kind::NodePort => {
            converted.uses_nodes = true;
            input.nodes.into_iter().for_each(|nodes| maker.add_endpoints(Some(nodes)));
        }
        Kind::ClusterIp | Kind::LoadBalancer(_) => maker.add_endpoints(None),
    }
    converted
        .item
        .complaints
        .extend(maker.skipped.iter().map(|why| complaint("endpoints are left out", why)));
    converted.item.instances = maker.instances;
    converted.item.instances.shrink_to_fit();
    converted
}

fn model(
    input: &Input<'_>,
    config: &Config,
    annotations: &Annotations<'_>,
    service: ServiceName,
) -> Instance {
    let ports = input
        .service
        .ports
        .iter()
        .map(|it| (format!("port-{}", it.name).into(), it.number.to_string().into()));
    let own = [
        ("external-source".into(), "kubernetes".into()),
        (META[0].clone(), input.key.namespace.clone()),
    ];
    let tag = Some(&config.tag).filter(|it| !it.is_empty());
    let mut model = Instance {
        node: config.node.clone(),
        service,
        tags: tag.into_iter().chain(&annotations.tags).cloned().collect(),
        meta: Some(ports.chain(annotations.meta.iter().cloned()).chain(own).collect()),
        ..Instance::default()
    };
    if let Some(weight) = annotations.weight {
        model.weights.passing = weight;
    }
    model
}

impl<'i> Maker<'i> {
    fn add_hosts(&mut self, hosts: &[Text]) {
        let health = self.health_behind_hosts();

        for host in hosts.iter().filter(|it| !it.is_empty()).collect::<BTreeSet<_>>() {
            let mut instance = self.instance(host, host.clone());
            self.set_ports(&mut instance, &self.input.service.ports);
            self.instances.push(listed(instance, health.clone()));
        }
    }

    /// The check of an address that leads to all Pods. kube-proxy rejects connections to it while none of them is ready.
    fn health_behind_hosts(&self) -> Option<(Status, &'static str)> {
        let leads_to_pods = match self.input.service.kind {
            Kind::LoadBalancer(_) => true,
            Kind::ExternalName(_) => false,
            // Without a selector there are no slices, and `externalIPs` may name machines outside of the cluster.
            Kind::ClusterIp | Kind::NodePort => !self.input.slices.is_empty(),
        };
        if !leads_to_pods {
            return None;
        }

        let mut endpoints = self.input.slices.iter().flat_map(|slice| &slice.endpoints);
        if endpoints.any(|endpoint| endpoint.readiness == Readiness::Ready) {
            Some((Status::Passing, "ready"))
        } else {
            Some((Status::Critical, "no Pod of the Service is ready"))
        }
    }

    /// With `nodes`, the instances are at the addresses of these.
    fn add_endpoints(&mut self, nodes: Option<&BTreeMap<Text, Node>>) {
        let service = self.input.service;
        let node_ports = service.ports.iter().map(|it| Port { number: it.node_port, ..it.clone() });
        let node_ports: Vec<_> = node_ports.filter(|it| it.number > 0).collect();
        for (name, mut copies) in self.endpoints() {
            if service.prefers_v6 {
                copies.reverse();
            }
            let Some((endpoint, slice)) = copies[0].or(copies[1]) else { continue };
            let same = copies.iter().flatten().filter(|(it, _)| it.uid == endpoint.uid);
            let addresses = match nodes {
                Some(nodes) => self.addresses_of(nodes.get(&endpoint.node)),
                None => same.map(|(it, _)| it.address).collect(),
            };
            let Some(address) = addresses.first() else {
                self.skipped
                    .insert("their Node is unknown, or has no address that fits node_port_address");
                continue;
            };
            let mut instance = self.instance(&name, address.to_string().into());
            if !self
                .set_ports(&mut instance, if nodes.is_some() { &node_ports } else { &slice.ports })
            {
                self.skipped
                    .insert("their Pods lack the default port; see the Service's targetPort");
                continue;
            }
            describe(&mut instance, endpoint, &addresses);
            // Endpoints of one zone mostly have the same details.
            self.instances
                .iter()
                .take(8)
                .for_each(|it| instance.details.share(&it.registration.instance.details));
            let check = match endpoint.readiness {
                Readiness::Ready => (Status::Passing, "ready"),
                Readiness::Draining => (Status::Critical, "terminating"),
                Readiness::NotReady => (Status::Critical, "not ready"),
            };
            self.instances.push(listed(instance, Some(check)));
        }
    }

    /// The union of the slices, by the end of the instance's id. Of several copies the last one counts.
    fn endpoints(&mut self) -> BTreeMap<Text, Copies<'i>> {
        let (mut slices, mut all) = (self.input.slices.clone(), BTreeMap::<_, Copies<'_>>::new());
        slices.sort_by_key(|it| it.version);
        for slice in slices {
            if slice.has_names {
                self.skipped.insert("a slice has host names, which Kubernetes gives no meaning");
            }
            for endpoint in &slice.endpoints {
                let name = match &endpoint.target {
                    [kind, name] if kind.as_str() == "Pod" && !name.is_empty() => name.clone(),
                    _ => format!(
                        "{}:{}",
                        endpoint.address,
                        slice.ports.iter().map(|it| it.number).min().unwrap_or(0)
                    )
                    .into(),
                };
                all.entry(name).or_default()[usize::from(endpoint.address.is_ipv6())] =
                    Some((endpoint, slice));
            }
        }
        all
    }

    /// The first address of each family that the Service has endpoints for, that of its first family first.
    fn addresses_of(&self, node: Option<&Node>) -> Vec<IpAddr> {
        let Some(node) = node else { return Vec::new() };
        let all = match self.config.node_address {
            NodeAddress::ExternalFirst if node.external.is_empty() => &node.internal,
            NodeAddress::ExternalFirst | NodeAddress::ExternalOnly => &node.external,
            NodeAddress::InternalOnly => &node.internal,
        };
        let prefers_v6 = self.input.service.prefers_v6;
        let is_served = |is_v6: &bool| {
            self.input
                .slices
                .iter()
                .any(|it| it.endpoints.first().is_some_and(|it| it.address.is_ipv6() == *is_v6))
        };
        let families = [prefers_v6, !prefers_v6].into_iter().filter(is_served);
        families.filter_map(|is_v6| all.iter().find(|it| it.is_ipv6() == is_v6).copied()).collect()
    }

    fn instance(&self, name: &str, address: Text) -> Instance {
        let Key { namespace, name: service } = self.input.key;
        let id = format!("{}:{namespace}:{service}:{name}", self.config.name);
        Instance { id: id.as_str().into(), address, ..self.model.clone() }
    }

    /// Names these ports in the Service's order. Returns false if the default one is missing: a client of it must not get
    /// another. A slice that was written by hand may have other names than its Service.
    fn set_ports(&self, instance: &mut Instance, ports: &[Port]) -> bool {
        let declared = &self.input.service.ports;
        let place = |port: &Port| declared.iter().position(|it| it.name == port.name);
        let mut ports: Vec<_> = ports.iter().take(model::NAMED_PORTS_MAX - 1).collect();
        ports.sort_by_key(|it| place(it).unwrap_or(usize::MAX));
        let named = |name: &str| ports.iter().position(|it| it.name.as_str() == name);
        let mut default = match self.annotations.port {
            Some(DefaultPort::Number(number)) => ports.iter().position(|it| it.number == number),
            Some(DefaultPort::Named(name)) => named(name),
            None => declared.first().and_then(|it| named(&it.name)),
        };
        let given;
        if let (None, Some(DefaultPort::Number(number))) = (default, self.annotations.port) {
            given = Port { name: "service-port".into(), number, ..Port::default() };
            default = Some(ports.len());
            ports.push(&given);
        }
        let Some(default) = default.or_else(|| ports.iter().position(|it| place(it).is_none()))
        else {
            return declared.is_empty();
        };
        let all = ports.iter().enumerate().map(|(at, port)| NamedPort {
            name: if port.name.is_empty() {
                format!("port{}", at + 1).into()
            } else {
                port.name.clone()
            },
            number: port.number.into(),
            is_default: at == default,
            protocol: port.protocol.clone(),
        });
        if instance.name_ports(all.collect()).is_err() {
            // A name that was made here is also one of the Service's.
            instance.port = ports[default].number.into();
        }
        true
    }
}

/// Adds what an endpoint says about its Pod.
fn describe(instance: &mut Instance, endpoint: &Endpoint, addresses: &[IpAddr]) {
    let [kind, name] = &endpoint.target;
    let facts = META[1..]
        .iter()
        .zip([kind, name, &endpoint.node, &endpoint.zone])
        .filter(|(_, it)| !it.is_empty());
    let meta = instance.meta.iter().flatten().chain(facts);
    instance.meta = Some(meta.map(|(key, value)| (key.clone(), value.clone())).collect());

    // As a tag, the host name gives the Pod a name in DNS, such as `db-0.db-shop.service.consul`.
    if let Some(hostname) = endpoint.hostname.as_deref() {
        instance.tags = instance.tags.iter().chain([hostname]).cloned().collect();
    }

    if !endpoint.zone.is_empty() {
        instance.locality = Some(Box::new(Locality {
            availability_zone: endpoint.zone.clone(),
            ..Locality::default()
        }));
    }
    if addresses.len() > 1 {
        let port = instance.port;
        let tagged = addresses.iter().map(|ip| {
            let tag = if ip.is_ipv4() { "lan_ipv4" } else { "lan_ipv6" };
            (tag.into(), ServiceAddress { address: ip.to_string().into(), port })
        });
        instance.tagged_addresses = Some(tagged.collect());
    }
    if endpoint.readiness == Readiness::Draining {
        instance.phase = Phase::Killing;
    }
}

/// An instance with the status and the output of its check, if it has one.
pub fn listed(instance: Instance, result: Option<(Status, &str)>) -> Listed {
    let check = |(status, output): (Status, &str)| {
        let namespace = Key::in_id(instance.id.as_str()).unwrap_or_default().namespace;
        let id = format!("{namespace}/{}", instance.id);
        vec![Check {
            id: id.as_str().into(),
            name: CHECK_NAME.clone(),
            status,
            output: output.into(),
            ..Check::default()
        }]
    };
    let checks = result.map(check).unwrap_or_default();
    Listed {
        host: NODE_ADDRESS.into(),
        registration: Registration { instance, checks, token: None },
    }
}
