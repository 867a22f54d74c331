//! Builds the Kubernetes Service and the slices of an exported service, starting from the existing objects. This module
//! does no IO.

use super::exports::{Endpoint, Export, Group, Port, Readiness};
use super::ownership::Marks;
use super::settings::Type;
use super::slices::distribute;
use crate::ANNOTATIONS;
use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::api::discovery::v1::{
    self as discovery, EndpointConditions, EndpointPort, EndpointSlice,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{Resource, ResourceExt};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The label of a slice with the name of its Service.
pub const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The first port of a Service that has never had an instance.
const USUAL_PORT: u16 = 80;

/// The name of that port, which shows that the port of the first instance may replace it.
const PLACEHOLDER_PORT: &str = "unknown";

/// The label of a slice with the program that writes it, and our value for it.
pub const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
pub const MANAGER: &str = "rutter";

/// The annotation with the ports that the sink has chosen, such as `http:80/TCP`. It lets any writer revert an edit.
const PORTS: &str = "rutter/ports";

/// The settings from which all objects of a sink are built.
pub struct Template {
    pub marks: Marks,
    pub kind: Type,
    /// The domain of our DNS.
    pub domain: String,
}

/// What must become of the slices of a Service.
pub struct SlicePlan {
    /// The slices to create or update. A new slice has no name yet, because the API server generates it.
    pub desired: Vec<EndpointSlice>,
    pub unneeded: Vec<EndpointSlice>,
}

impl Template {
    /// Whether a Service can get the configured type in place. A cluster IP, or `None` for it, cannot be changed.
    pub fn can_convert(&self, service: &Service) -> bool {
        match service.spec.as_ref().and_then(|spec| spec.cluster_ip.as_deref()) {
            None | Some("") => true,
            Some("None") => self.kind == Type::Headless,
            Some(_) => self.kind == Type::ClusterIp,
        }
    }

    /// The Service of an export. What others have added to the existing one stays.
    pub fn service(&self, name: &str, export: &Export, existing: Option<Service>) -> Service {
        let mut service = existing.unwrap_or_default();
        service.metadata.name = Some(name.to_owned());
        self.marks.put_on(&mut service);
        // This keeps a sync from Kubernetes from copying the Service back into the catalog.
        service.annotations_mut().insert(format!("{ANNOTATIONS}service-sync"), "false".to_owned());

        let ports = ports(export, &written_ports(&service), self.kind);
        service.annotations_mut().insert(PORTS.to_owned(), record_of(&ports));

        let spec = service.spec.get_or_insert_default();
        spec.selector = None;
        if self.kind == Type::ExternalName {
            spec.type_ = Some("ExternalName".to_owned());
            spec.external_name = Some(format!("{}.service.{}", export.service, self.domain));
            return service;
        }

        // The API server itself drops the fields that only a NodePort or a LoadBalancer has.
        spec.type_ = Some("ClusterIP".to_owned());
        spec.external_name = None;
        spec.ip_family_policy.get_or_insert_with(|| "PreferDualStack".to_owned());
        if self.kind == Type::Headless {
            spec.cluster_ip = Some("None".to_owned());
        }
        spec.ports = Some(ports).filter(|ports| !ports.is_empty());

        service
    }

    /// Distributes the endpoints of an export over slices. Existing slices with the same IP family and ports are
    /// reused, and slices that are left without endpoints are marked for deletion.
    pub fn slices(
        &self,
        service: &Service,
        export: &Export,
        mut existing: Vec<EndpointSlice>,
    ) -> SlicePlan {
        let first_port = service.spec.as_ref().and_then(|spec| spec.ports.as_ref()?.first());
        let default_name = first_port.and_then(|port| port.name.as_deref()).unwrap_or_default();
        let mut desired = Vec::new();
        let mut unneeded = Vec::new();

        for (group, endpoints) in &export.endpoints {
            let empty = self.empty_slice(service, group, default_name);
            let is_alike = |it: &mut EndpointSlice| {
                it.address_type == empty.address_type
                    && it.ports.iter().flatten().eq(empty.ports.iter().flatten())
            };
            let alike: Vec<_> = existing.extract_if(.., is_alike).collect();

            let addresses = |it: &EndpointSlice| {
                it.endpoints.iter().filter_map(|it| it.addresses.first()?.parse().ok()).collect()
            };
            let distributed = distribute(endpoints, &Vec::from_iter(alike.iter().map(addresses)));

            let existing_then_new = alike.into_iter().chain(std::iter::repeat(empty.clone()));
            for (addresses, mut slice) in distributed.into_iter().zip(existing_then_new) {
                slice.endpoints =
                    addresses.iter().map(|it| endpoint(*it, &endpoints[it])).collect();
                slice.labels_mut().extend(empty.labels().clone());
                slice.metadata.owner_references = service.owner_ref(&()).map(|it| vec![it]);
                if addresses.is_empty() { unneeded.push(slice) } else { desired.push(slice) }
            }
        }

        // The remaining slices have a family or ports that no endpoint has any more.
        unneeded.extend(existing);
        SlicePlan { desired, unneeded }
    }

    /// A slice for a group, without endpoints. `default_name` is the name of the Service's first port.
    fn empty_slice(&self, service: &Service, group: &Group, default_name: &str) -> EndpointSlice {
        // Kubernetes matches ports by name. So the default port takes that name, and no other port may have it.
        let ports = group.ports.iter().filter(|it| it.name.is_empty() || it.name != default_name);
        let ports = ports.map(|Port { name, protocol, number }| EndpointPort {
            name: Some(if name.is_empty() { default_name } else { name }.to_owned()),
            protocol: Some((*protocol).to_owned()),
            port: Some((*number).into()),
            ..EndpointPort::default()
        });

        let address_type = if group.is_v6 { "IPv6" } else { "IPv4" }.to_owned();
        let mut slice = EndpointSlice {
            address_type,
            ports: Some(ports.collect()),
            ..EndpointSlice::default()
        };

        slice.metadata.generate_name = Some(format!("{}-", service.name_any()));
        let labels = slice.labels_mut();
        labels.insert(SERVICE_LABEL.to_owned(), service.name_any());
        labels.insert(MANAGER_LABEL.to_owned(), MANAGER.to_owned());
        labels.extend(self.marks.labels());
        slice
    }
}

/// The ports of a Service as the sink wrote them last, with the fields that others may add.
fn written_ports(service: &Service) -> Vec<ServicePort> {
    let present = service.spec.as_ref().and_then(|spec| spec.ports.as_deref()).unwrap_or_default();

    let parse = |entry: &str| {
        let (name, rest) = entry.split_once(':')?;
        let (number, protocol) = rest.split_once('/')?;
        let same = present.iter().find(|port| port.name.as_deref() == Some(name));
        Some(port(name, number.parse().ok()?, protocol, same))
    };
    let recorded =
        service.annotations().get(PORTS).and_then(|list| list.split(',').map(parse).collect());

    // Older versions kept no record.
    recorded.unwrap_or_else(|| present.to_vec())
}

/// The value of the annotation [`PORTS`].
fn record_of(ports: &[ServicePort]) -> String {
    let entries = ports.iter().map(|port| {
        let name = port.name.as_deref().unwrap_or_default();
        format!("{name}:{}/{}", port.port, port.protocol.as_deref().unwrap_or("TCP"))
    });

    Vec::from_iter(entries).join(",")
}

/// The ports that a Service should have. Clients rely on their names and numbers, so an existing port keeps both even
/// if the instances move to other ports.
fn ports(export: &Export, existing: &[ServicePort], kind: Type) -> Vec<ServicePort> {
    let usual_ports = most_common_ports(export);
    if usual_ports.is_empty() {
        // The API server refuses a Service that has a cluster IP and no port.
        if existing.is_empty() && kind == Type::ClusterIp {
            let number = export.port.unwrap_or(USUAL_PORT);
            return vec![port(PLACEHOLDER_PORT, number.into(), "TCP", None)];
        }
        return existing.to_vec();
    }

    let mut all: Vec<ServicePort> = Vec::new();
    for usual in usual_ports {
        let new = service_port(usual, export, existing);
        let collides = |it: &ServicePort| {
            it.name == new.name || (it.port == new.port && it.protocol == new.protocol)
        };
        if !all.iter().any(collides) {
            all.push(new);
        }
    }
    all
}

/// For each name, the port that most endpoints have. In a tie, the lowest number wins.
fn most_common_ports(export: &Export) -> Vec<&Port> {
    let mut by_name = BTreeMap::<&str, BTreeMap<&Port, usize>>::new();
    for (group, endpoints) in &export.endpoints {
        for port in &group.ports {
            let counts = by_name.entry(&port.name).or_default();
            *counts.entry(port).or_default() += endpoints.len();
        }
    }

    let winners = by_name.into_values().filter_map(|counts| {
        counts.into_iter().min_by_key(|(port, count)| (Reverse(*count), port.number, port.protocol))
    });
    winners.map(|(port, _)| port).collect()
}

/// The Service's port for a port of its endpoints.
fn service_port(usual: &Port, export: &Export, existing: &[ServicePort]) -> ServicePort {
    if !usual.name.is_empty() {
        let old = existing.iter().find(|it| it.name.as_ref() == Some(&usual.name));
        let number = old.map_or(usual.number.into(), |it| it.port);
        return port(&usual.name, number, usual.protocol, old);
    }

    // The default port is the Service's first one, and only its number can be configured.
    let old = existing.first().filter(|it| it.name.as_deref() != Some(PLACEHOLDER_PORT));
    let name = old.and_then(|it| it.name.as_deref()).or(export.port_name.as_deref());
    let number = export.port.map(i32::from).or(old.map(|it| it.port));
    port(name.unwrap_or("default"), number.unwrap_or(usual.number.into()), usual.protocol, old)
}

/// A port of a Service, which keeps the fields that others have added to the `old` one.
fn port(name: &str, number: i32, protocol: &str, old: Option<&ServicePort>) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number,
        protocol: Some(protocol.to_owned()),
        // The API server would fill in this default. Setting it here lets an unchanged Service compare as equal.
        target_port: Some(IntOrString::Int(number)),
        node_port: None,
        ..old.cloned().unwrap_or_default()
    }
}

fn endpoint(address: IpAddr, Endpoint { readiness, zone }: &Endpoint) -> discovery::Endpoint {
    let conditions = EndpointConditions {
        ready: Some(*readiness == Readiness::Ready),
        serving: Some(matches!(readiness, Readiness::Ready | Readiness::LastResort)),
        terminating: Some(matches!(readiness, Readiness::LastResort | Readiness::Draining)),
    };
    discovery::Endpoint {
        addresses: vec![address.to_string()],
        conditions: Some(conditions),
        zone: zone.as_ref().map(|it| it.to_string()),
        ..discovery::Endpoint::default()
    }
}
