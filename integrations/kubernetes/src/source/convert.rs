//! Reduces the objects of the Kubernetes API to the fields that the source needs.
//!
//! Source: Kubernetes, "EndpointSlices".

use super::endpoints::Endpoints;
use super::objects::{Endpoint, Key, Kind, Node, Port, Service, Slice, Target};
use crate::{ANNOTATIONS, Readiness, SINK_LABEL};
use algorithms::hash::fnv1;
use k8s_openapi::api::{core::v1 as core, discovery::v1 as discovery};
use kube::ResourceExt;
use model::Text;

fn text(given: &Option<String>) -> Text {
    given.as_deref().unwrap_or_default().into()
}

/// The name of an object.
pub fn key(object: &impl ResourceExt) -> Key {
    Key { namespace: text(&object.meta().namespace), name: text(&object.meta().name) }
}

fn port(name: &Option<String>, number: i32, protocol: &Option<String>) -> Option<Port> {
    let protocol = protocol.as_deref().unwrap_or("tcp").to_ascii_lowercase().into();
    Some(Port {
        name: text(name),
        number: number.try_into().ok().filter(|it| *it > 0)?,
        node_port: 0,
        protocol,
    })
}

/// Collects ports without spare capacity. Most objects have one port, for which `collect` would keep room for four.
fn port_list(ports: impl Iterator<Item = Port>) -> Vec<Port> {
    let mut list = Vec::from_iter(ports);
    list.shrink_to_fit();
    list
}

pub fn service(given: core::Service) -> Service {
    // A sink, ours or consul-k8s, has exported such a Service from a catalog to Kubernetes.
    let is_exported = given.labels().contains_key(SINK_LABEL) || crate::is_of_consul_k8s(&given);
    let annotations = given.annotations().iter();
    let annotations = annotations
        .filter_map(|(key, value)| Some((key.strip_prefix(ANNOTATIONS)?.into(), Text::new(value))));
    let annotations = annotations.collect();
    let created = given.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());

    let spec = given.spec.unwrap_or_default();
    let kind = match spec.type_.as_deref() {
        Some("NodePort") => Kind::NodePort,
        Some("ExternalName") => Kind::ExternalName(text(&spec.external_name)),
        Some("LoadBalancer") => {
            let ingress =
                given.status.and_then(|it| it.load_balancer?.ingress).into_iter().flatten();
            let hosts = ingress.filter_map(|it| it.ip.filter(|ip| !ip.is_empty()).or(it.hostname));
            Kind::LoadBalancer(hosts.map(Text::from).collect())
        }
        _ => Kind::ClusterIp,
    };

    let ports = spec.ports.iter().flatten().filter_map(|it| {
        let node_port = it.node_port.and_then(|it| it.try_into().ok()).unwrap_or_default();
        Some(Port { node_port, ..port(&it.name, it.port, &it.protocol)? })
    });

    Service {
        kind,
        ports: port_list(ports),
        external_ips: spec.external_ips.into_iter().flatten().map(Text::from).collect(),
        prefers_v6: spec.ip_families.iter().flatten().next().is_some_and(|it| it == "IPv6"),
        annotations,
        is_exported,
        created,
    }
}

/// Converts a slice. Returns `None` if it belongs to no Service.
pub fn slice(given: &discovery::EndpointSlice) -> Option<Slice> {
    let endpoints: Endpoints = given.endpoints.iter().filter_map(endpoint).collect();
    let ports =
        given.ports.iter().flatten().filter_map(|it| port(&it.name, it.port?, &it.protocol));

    Some(Slice {
        service: Text::new(given.labels().get("kubernetes.io/service-name")?),
        version: crate::watched::version(given.metadata.resource_version.as_ref()),
        ports: port_list(ports),
        // `endpoint` has dropped the endpoints that have a host name instead of an IP address.
        has_names: endpoints.count() < given.endpoints.len(),
        endpoints,
    })
}

/// Converts an endpoint. Returns `None` if it has no IP address.
fn endpoint(given: &discovery::Endpoint) -> Option<Endpoint> {
    // The API defines that an absent `ready` or `serving` is true, and an absent `terminating` false.
    let conditions = given.conditions.clone().unwrap_or_default();
    let readiness = if conditions.ready.unwrap_or(true) {
        Readiness::Ready
    } else if conditions.serving.unwrap_or(true) && conditions.terminating.unwrap_or(false) {
        Readiness::Draining
    } else {
        Readiness::NotReady
    };

    let target = given.target_ref.as_ref();
    Some(Endpoint {
        address: given.addresses.first()?.parse().ok()?,
        readiness,
        target: target
            .map(|it| Target { kind: text(&it.kind), name: text(&it.name) })
            .unwrap_or_default(),
        // A short hash is enough, because it only tells a Pod from its replacement with the same name.
        uid: target.and_then(|it| it.uid.as_ref()).map_or(0, |uid| fnv1(uid.as_bytes()) as u32),
        node: text(&given.node_name),
        zone: text(&given.zone),
        hostname: given.hostname.as_ref().map(|name| Box::new(Text::new(name))),
    })
}

pub fn node(given: &core::Node) -> Node {
    let of_type = |address_type: &str| {
        let all = given.status.iter().flat_map(|it| it.addresses.iter().flatten());
        all.filter(|it| it.type_ == address_type).filter_map(|it| it.address.parse().ok()).collect()
    };
    Node { external: of_type("ExternalIP"), internal: of_type("InternalIP") }
}
