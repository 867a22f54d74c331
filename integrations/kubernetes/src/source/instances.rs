//! Converts a Service with its slices to instances. This module does no I/O.
//!
//! | Service, first match | an instance for each | port |
//! |---|---|---|
//! | has `externalIPs` | external IP address | the Service's |
//! | LoadBalancer | address of the load balancer | the Service's |
//! | ExternalName | host name (there is only one) | the Service's, or 0 |
//! | NodePort | endpoint, at its Node's address | `nodePort` |
//! | ClusterIP, also headless | endpoint | the slice's |

use super::annotations::{self, Annotated, Annotations, DefaultPort};
use super::claims::Claim;
use super::endpoints::EndpointRef;
use super::objects::{Key, Kind, Node, Port, Service, Slice};
use super::settings::{Config, NodeAddress};
use crate::{ANNOTATIONS, Readiness};
use model::{
    Check, Folded, Instance, Locality, NamedPort, Phase, Registration, ServiceAddress, ServiceName,
    Status, Text,
};
use rutter_core::{Finding, Item, Listed};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::LazyLock;

/// The placeholder address of the catalog node, as in consul-k8s. Each instance has its own address.
const NODE_ADDRESS: &str = "127.0.0.1";

/// Texts that every instance carries. They are static so that all instances share one copy.
static CHECK_NAME: LazyLock<Text> = LazyLock::new(|| "Kubernetes Readiness Check".into());
static META_KEYS: LazyLock<MetaKeys> = LazyLock::new(|| MetaKeys {
    namespace: "external-k8s-ns".into(),
    target_kind: "external-k8s-ref-kind".into(),
    target_name: "external-k8s-ref-name".into(),
    node: "external-k8s-node-name".into(),
    zone: "external-k8s-topology-zone".into(),
});

/// The keys of the metadata that consul-k8s gives an instance.
struct MetaKeys {
    namespace: Text,
    target_kind: Text,
    target_name: Text,
    node: Text,
    zone: Text,
}

/// The state of an instance's readiness check.
#[derive(Clone)]
pub struct CheckResult {
    pub status: Status,
    pub output: &'static str,
}

impl CheckResult {
    const READY: CheckResult = CheckResult { status: Status::Passing, output: "ready" };

    pub fn critical(output: &'static str) -> CheckResult {
        CheckResult { status: Status::Critical, output }
    }
}

/// A Service with what its instances depend on.
pub struct Input<'i> {
    pub key: &'i Key,
    pub service: &'i Service,
    pub slices: Vec<&'i Slice>,
    /// The cluster's Nodes by name, or `None` if they have not been read.
    pub nodes: Option<&'i BTreeMap<Text, Node>>,
    /// The name that its instances have now. They keep it while the annotation is invalid.
    pub last_name: Option<ServiceName>,
    /// The other namespace that has its name, if there is one.
    pub rival: Option<&'i Text>,
}

/// The instances of a Service.
#[derive(Debug, Default)]
pub struct Converted {
    pub item: Item,
    /// Whether the name in the catalog is derived from the Service's name, rather than set by an annotation.
    pub is_derived: bool,
    /// Whether the instances use the addresses of Nodes. If so, there are no instances until the Nodes have been read.
    pub uses_nodes: bool,
}

/// A slice has one address family, so the Pod of a dual-stack Service appears in two slices.
#[derive(Default)]
struct Copies<'i> {
    v4: Option<InSlice<'i>>,
    v6: Option<InSlice<'i>>,
}

/// An endpoint with its slice, which has the ports.
#[derive(Clone, Copy)]
struct InSlice<'i> {
    endpoint: EndpointRef<'i>,
    slice: &'i Slice,
    /// Tells that slice from the other slices of the Service.
    slice_index: usize,
}

/// Makes the instances of one Service.
struct Builder<'i> {
    input: &'i Input<'i>,
    config: &'i Config,
    annotations: &'i Annotations<'i>,
    /// The fields that all instances of the Service have in common.
    template: Instance,
    instances: Vec<Listed>,
    /// The reasons for which endpoints were left out.
    skipped: BTreeSet<&'static str>,
}

/// Whether the settings leave a Service out, whatever its annotations say.
fn is_ignored(key: &Key, service: &Service, config: &Config) -> bool {
    let is_denied = config.denied.iter().any(|it| it == key.namespace.as_str());
    let is_internal = service.kind == Kind::ClusterIp && service.external_ips.is_empty();

    service.is_exported || is_denied || (is_internal && !config.syncs_cluster_ip)
}

/// The name that a Service asks for. It asks for `last_name` again while its annotation is invalid.
pub fn claim(
    key: &Key,
    service: &Service,
    config: &Config,
    last_name: Option<&Folded>,
) -> Option<Claim> {
    let annotations = annotations::read(service, config);
    if is_ignored(key, service, config) || !annotations.is_synced {
        return None;
    }

    let name = match requested_name(key, config, &annotations) {
        Some(name) => name.fold(),
        None => last_name?.clone(),
    };
    let is_derived = annotations.name == Annotated::Absent;
    let may_share = config.shares_name(is_derived);
    Some(Claim { name, is_derived, may_share, created: service.created })
}

/// The instances of a Service, with diagnostics for what is left out.
pub fn convert(input: &Input<'_>, config: &Config) -> Converted {
    let Input { key, service, .. } = input;
    if is_ignored(key, service, config) {
        return Converted::default();
    }

    let annotations = annotations::read(service, config);
    let diagnostic =
        |cause, what: &str| Finding::bad_input(cause, format!("Service {key}: {what}"));
    let mut converted =
        Converted { is_derived: annotations.name == Annotated::Absent, ..Converted::default() };
    for error in &annotations.errors {
        let what = format!("{ANNOTATIONS}{error}");
        converted.item.diagnostics.push(diagnostic("annotation is invalid", &what));
    }

    if !annotations.is_synced {
        return converted;
    }

    let name = requested_name(key, config, &annotations).or_else(|| input.last_name.clone());
    let Some(name) = name else { return converted };

    if let Some(why) = refusal(input, config, &name, converted.is_derived) {
        converted.item.diagnostics.push(diagnostic("name is not allowed", &why));
        return converted;
    }

    let mut builder = Builder {
        input,
        config,
        annotations: &annotations,
        template: template(input, config, &annotations, name),
        instances: Vec::new(),
        skipped: BTreeSet::new(),
    };

    match &service.kind {
        _ if !service.external_ips.is_empty() => builder.add_hosts(&service.external_ips),
        Kind::LoadBalancer(hosts) if !config.uses_balanced_endpoints => builder.add_hosts(hosts),
        Kind::ExternalName(host) => builder.add_hosts(std::slice::from_ref(host)),
        Kind::NodePort => {
            converted.uses_nodes = true;
            if let Some(nodes) = input.nodes {
                builder.add_endpoints(Some(nodes));
            }
        }
        Kind::ClusterIp | Kind::LoadBalancer(_) => builder.add_endpoints(None),
    }

    for why in builder.skipped {
        converted.item.diagnostics.push(diagnostic("endpoints are left out", why));
    }
    converted.item.instances = builder.instances;
    converted.item.instances.shrink_to_fit();
    converted
}

/// Why a Service may not have this name, if that is so.
fn refusal(
    input: &Input<'_>,
    config: &Config,
    name: &ServiceName,
    is_derived: bool,
) -> Option<String> {
    if let Some(rival) = input.rival {
        return Some(format!(
            "the namespace {rival} serves the name {name}, so it is left out; choose another name \
             with the annotation service-name, or give the name to both namespaces in service_names"
        ));
    }

    // `service_names` does not restrict the names that end with the Service's own namespace.
    let has_own_namespace = is_derived && config.adds_namespace;
    if has_own_namespace || config.allows_name(&input.key.namespace, name.as_str()) {
        return None;
    }
    Some(format!("service_names does not give the name {name} to its namespace, so it is left out"))
}

/// The name in the catalog that a Service asks for. `None` if its annotation is invalid.
fn requested_name(
    key: &Key,
    config: &Config,
    annotations: &Annotations<'_>,
) -> Option<ServiceName> {
    let Key { namespace, name } = key;
    let prefix = &config.prefix;

    match annotations.name {
        Annotated::Valid(annotated) => Some(ServiceName::from(annotated)),
        Annotated::Invalid => None,
        Annotated::Absent if config.adds_namespace => {
            Some(ServiceName::new(format!("{prefix}{name}-{namespace}")))
        }
        Annotated::Absent => Some(ServiceName::new(format!("{prefix}{name}"))),
    }
}

/// An instance with the fields that all instances of a Service have in common.
fn template(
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
        (META_KEYS.namespace.clone(), input.key.namespace.clone()),
    ];
    let tag = Some(&config.tag).filter(|it| !it.is_empty());

    let mut template = Instance {
        node: config.node.clone(),
        service,
        tags: tag.into_iter().chain(&annotations.tags).cloned().collect(),
        meta: Some(ports.chain(annotations.meta.iter().cloned()).chain(own).collect()),
        ..Instance::default()
    };
    if let Some(weight) = annotations.weight {
        template.weights.passing = weight;
    }
    template
}

impl<'i> Builder<'i> {
    /// Adds an instance for each distinct address or host name, with the Service's own ports.
    fn add_hosts(&mut self, hosts: &[Text]) {
        let health = self.health_behind_hosts();

        for host in hosts.iter().filter(|it| !it.is_empty()).collect::<BTreeSet<_>>() {
            let mut instance = self.instance(&self.template, host, host.clone());
            self.set_ports(&mut instance, &self.input.service.ports);
            self.instances.push(listed(instance, health.clone()));
        }
    }

    /// The check of an address that leads to all Pods. kube-proxy rejects connections to it while none of them is ready.
    fn health_behind_hosts(&self) -> Option<CheckResult> {
        let leads_to_pods = match self.input.service.kind {
            Kind::LoadBalancer(_) => true,
            Kind::ExternalName(_) => false,
            // Without a selector there are no slices, and `externalIPs` may name machines outside of the cluster.
            Kind::ClusterIp | Kind::NodePort => !self.input.slices.is_empty(),
        };
        if !leads_to_pods {
            return None;
        }

        let mut endpoints = self.input.slices.iter().flat_map(|slice| slice.endpoints.iter());
        if endpoints.any(|endpoint| endpoint.readiness == Readiness::Ready) {
            Some(CheckResult::READY)
        } else {
            Some(CheckResult::critical("no Pod of the Service is ready"))
        }
    }

    /// Adds an instance for each endpoint. With `nodes`, it has its Node's address and the node ports.
    fn add_endpoints(&mut self, nodes: Option<&BTreeMap<Text, Node>>) {
        let service = self.input.service;
        let node_ports = service.ports.iter().map(|it| Port { number: it.node_port, ..it.clone() });
        let node_ports: Vec<_> = node_ports.filter(|it| it.number > 0).collect();

        let endpoints = self.endpoints();
        self.instances.reserve_exact(endpoints.len());

        // The endpoints of one slice and zone have the same ports and locality, which are built once and shared.
        let mut templates = BTreeMap::new();

        for (name, Copies { v4, v6 }) in endpoints {
            let copies = if service.prefers_v6 { [v6, v4] } else { [v4, v6] };
            let Some(&InSlice { endpoint, slice, slice_index }) = copies.iter().flatten().next()
            else {
                continue;
            };

            // The slice of the other family may list a different Pod with the same name, while that Pod is replaced.
            let of_same_pod = copies.iter().flatten().filter(|it| it.endpoint.uid == endpoint.uid);
            let addresses = match nodes {
                Some(nodes) => self.addresses_of(nodes.get(&endpoint.location.node)),
                None => of_same_pod.map(|it| it.endpoint.address).collect(),
            };
            let Some(address) = addresses.first() else {
                self.skipped
                    .insert("their Node is unknown, or has no address that fits node_port_address");
                continue;
            };

            let zone = &endpoint.location.zone;
            let ports = if nodes.is_some() { &node_ports } else { &slice.ports };
            let template = templates
                .entry((slice_index, zone))
                .or_insert_with(|| self.endpoint_template(ports, zone));
            let Some(template) = template else {
                self.skipped
                    .insert("their Pods lack the default port; see the Service's targetPort");
                continue;
            };

            let mut instance = self.instance(template, &name, address.to_string().into());
            let target_name = if endpoint.is_pod() { name } else { endpoint.target_name() };
            describe(&mut instance, &endpoint, &target_name, &addresses);

            let check = match endpoint.readiness {
                Readiness::Ready => CheckResult::READY,
                Readiness::Draining => CheckResult::critical("terminating"),
                Readiness::NotReady => CheckResult::critical("not ready"),
            };
            self.instances.push(listed(instance, Some(check)));
        }
    }

    /// The Service's template with these ports and this zone. `None` if the default port is missing.
    fn endpoint_template(&self, ports: &[Port], zone: &Text) -> Option<Instance> {
        let mut template = self.template.clone();
        if !self.set_ports(&mut template, ports) {
            return None;
        }

        if !zone.is_empty() {
            let locality = Locality { availability_zone: zone.clone(), ..Locality::default() };
            template.locality = Some(Box::new(locality));
        }
        Some(template)
    }

    /// The endpoints of all slices, by [`endpoint_name`]. If several slices of one family list an endpoint, the newest wins.
    fn endpoints(&mut self) -> BTreeMap<Text, Copies<'i>> {
        let mut slices = self.input.slices.clone();
        slices.sort_by_key(|it| it.version);

        let mut all = BTreeMap::<_, Copies<'_>>::new();
        for (slice_index, slice) in slices.into_iter().enumerate() {
            if slice.has_names {
                self.skipped.insert("a slice has host names, which Kubernetes gives no meaning");
            }
            for endpoint in slice.endpoints.iter() {
                let copies = all.entry(endpoint_name(&endpoint, slice)).or_default();
                let copy = Some(InSlice { endpoint, slice, slice_index });
                match endpoint.address {
                    IpAddr::V4(_) => copies.v4 = copy,
                    IpAddr::V6(_) => copies.v6 = copy,
                }
            }
        }
        all
    }

    /// One address of a Node for each family in which the Service has endpoints. The preferred family comes first.
    fn addresses_of(&self, node: Option<&Node>) -> Vec<IpAddr> {
        let Some(node) = node else { return Vec::new() };

        let all = match self.config.node_address {
            NodeAddress::ExternalFirst if node.external.is_empty() => &node.internal,
            NodeAddress::ExternalFirst | NodeAddress::ExternalOnly => &node.external,
            NodeAddress::InternalOnly => &node.internal,
        };

        let prefers_v6 = self.input.service.prefers_v6;
        let is_served = |is_v6: &bool| {
            self.input.slices.iter().any(|it| {
                it.endpoints.iter().next().is_some_and(|it| it.address.is_ipv6() == *is_v6)
            })
        };
        let families = [prefers_v6, !prefers_v6].into_iter().filter(is_served);
        families.filter_map(|is_v6| all.iter().find(|it| it.is_ipv6() == is_v6).copied()).collect()
    }

    /// Copies the template, and gives the copy its address and the id `SOURCE:NAMESPACE:SERVICE:NAME`.
    fn instance(&self, template: &Instance, name: &str, address: Text) -> Instance {
        let Key { namespace, name: service } = self.input.key;
        let id = [self.config.name.as_str(), namespace.as_str(), service.as_str(), name].join(":");
        Instance { id: id.as_str().into(), address, ..template.clone() }
    }

    /// Gives an instance these ports, in the Service's order. Returns `false` if the default port is missing, because its
    /// clients must not be sent to another port.
    fn set_ports(&self, instance: &mut Instance, ports: &[Port]) -> bool {
        let declared = &self.input.service.ports;
        let declared_position = |port: &Port| declared.iter().position(|it| it.name == port.name);

        // One place stays free for the port that the annotation may add.
        let mut ports: Vec<_> = ports.iter().take(model::NAMED_PORTS_MAX - 1).collect();
        ports.sort_by_key(|it| declared_position(it).unwrap_or(usize::MAX));

        let named = |name: &str| ports.iter().position(|it| it.name.as_str() == name);
        let mut default = match self.annotations.port {
            Some(DefaultPort::Number(number)) => ports.iter().position(|it| it.number == number),
            Some(DefaultPort::Named(name)) => named(name),
            None => declared.first().and_then(|it| named(&it.name)),
        };

        // The annotation may state a number that none of the ports has.
        let annotated_port;
        if let (None, Some(DefaultPort::Number(number))) = (default, self.annotations.port) {
            annotated_port = Port { name: "service-port".into(), number, ..Port::default() };
            default = Some(ports.len());
            ports.push(&annotated_port);
        }

        // A slice that was written by hand may have other names than its Service. The first such port is the default then.
        let Some(default) =
            default.or_else(|| ports.iter().position(|it| declared_position(it).is_none()))
        else {
            // A Service that declares no ports needs no default port.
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
            // A generated name such as `port1` collides with a declared one, so only the default port is set.
            instance.port = ports[default].number.into();
        }
        true
    }
}

/// The end of an instance's id: the name of its Pod, or else its address and lowest port.
fn endpoint_name(endpoint: &EndpointRef<'_>, slice: &Slice) -> Text {
    if endpoint.is_pod() {
        return endpoint.target_name();
    }

    let port = slice.ports.iter().map(|it| it.number).min().unwrap_or(0);
    format!("{}:{port}", endpoint.address).into()
}

/// Adds what an endpoint says about its Pod.
fn describe(
    instance: &mut Instance,
    endpoint: &EndpointRef<'_>,
    target_name: &Text,
    addresses: &[IpAddr],
) {
    let keys = &*META_KEYS;
    let facts = [
        (&keys.target_kind, endpoint.target_kind()),
        (&keys.target_name, target_name),
        (&keys.node, &endpoint.location.node),
        (&keys.zone, &endpoint.location.zone),
    ];

    let common = instance.meta.take().unwrap_or_default();
    let mut meta = Vec::with_capacity(common.len() + facts.len());
    meta.extend_from_slice(common.pairs());
    for (key, value) in facts {
        if !value.is_empty() {
            meta.push((key.clone(), value.clone()));
        }
    }
    instance.meta = Some(meta.into_iter().collect());

    // As a tag, the host name gives the Pod a name in DNS, such as `db-0.db-shop.service.consul`.
    if let Some(hostname) = endpoint.hostname() {
        instance.tags = instance.tags.iter().chain([hostname]).cloned().collect();
    }

    // A dual-stack instance publishes the address of each family as a tagged address.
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
pub fn listed(instance: Instance, result: Option<CheckResult>) -> Listed {
    let check = |CheckResult { status, output }| {
        let namespace = Key::in_id(instance.id.as_str()).unwrap_or_default().namespace;
        let id = [namespace.as_str(), instance.id.as_str()].join("/");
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
