//! Pods, each of whose containers is a task.
//!
//! The container with the pod's first endpoint stands for the pod, as the first port does for an app. The others are
//! *sidecars*, which become services of their own.
//!
//! Source: Marathon, `/v2/pods/::status` (`podStatus.raml`), `TaskGroupBuilder.scala`.

mod labels;

use super::app::{App, Apps, State, Task, VersionMatch};
use super::definition::{Definition, reversed};
use super::health::Health;
use super::ports::{self, Place, Port};
use super::types::{Entry, Labels, Network, text};
use model::Text;
use rutter_core::Finding;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The status of a pod.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Pod {
    id: String,
    spec: Spec,
    instances: Option<Vec<Entry<Instance>>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Spec {
    id: String,
    scaling: Option<Scaling>,
    version: Option<String>,
    labels: Labels,
    networks: Option<Vec<Network>>,
    containers: Option<Vec<Container>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Scaling {
    instances: Option<usize>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Container {
    name: String,
    labels: Labels,
    endpoints: Option<Vec<Endpoint>>,
    health_check: Option<serde::de::IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Endpoint {
    name: String,
    container_port: Option<u16>,
    host_port: Option<u16>,
    protocol: Option<Vec<String>>,
    labels: Labels,
    network_names: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Instance {
    id: String,
    agent_hostname: Option<String>,
    agent_id: Option<String>,
    /// Such as `/v2/pods/web::versions/2024-01-05T08:00:00.001Z`.
    spec_reference: Option<String>,
    networks: Option<Vec<NetworkStatus>>,
    containers: Option<Vec<ContainerStatus>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct NetworkStatus {
    addresses: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ContainerStatus {
    name: String,
    status: String,
    /// The id of the task.
    container_id: Option<String>,
    endpoints: Option<Vec<EndpointStatus>>,
    conditions: Option<Vec<Condition>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct EndpointStatus {
    name: String,
    allocated_host_port: Option<u16>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Condition {
    name: String,
    value: String,
    reason: Option<String>,
}

/// The condition with the result of a container's health check.
const HEALTHY: &str = "healthy";

/// The reason of a condition `healthy` whose check has no result yet.
const UNREPORTED: &str = "health-unreported-by-mesos";

/// The definitions of a pod's containers, by their names.
pub type Containers = BTreeMap<Text, Arc<Definition>>;

/// Reads the response to `/v2/pods/::status`.
pub fn many(body: &[u8]) -> Result<Apps, serde_json::Error> {
    let pods: Vec<Entry<Pod>> = serde_json::from_slice(body)?;
    let mut read = Apps::default();

    for Entry(pod) in pods {
        let (id, detail) = match pod {
            Ok(pod) if !pod.id.is_empty() => {
                read.apps.push(one(&pod));
                continue;
            }
            Ok(_) => (Text::EMPTY, "a pod has no id".to_owned()),
            Err(unreadable) => (unreadable.id.clone(), unreadable.describe("pod")),
        };
        read.diagnostics.push(Finding::bad_input("pod cannot be read", detail));
        read.unread.insert(id);
    }
    Ok(read)
}

/// Reads the response to `/v2/pods/ID::versions/V`; `None` if it is not that pod.
pub fn version(id: &str, body: &[u8]) -> Result<Option<Containers>, serde_json::Error> {
    let spec: Spec = serde_json::from_slice(body)?;
    Ok((spec.id == id).then(|| containers(id, &spec, &mut Vec::new())))
}

fn one(pod: &Pod) -> App {
    let mut wrong = Vec::new();
    let containers = containers(&pod.id, &pod.spec, &mut wrong);
    let listed = pod.instances.as_deref().unwrap_or_default();
    let instances = pod.spec.scaling.as_ref().and_then(|scaling| scaling.instances).unwrap_or(1);
    let version = text(&pod.spec.version);
    let definition =
        Definition { name: reversed(&pod.id), since: version.clone(), ..Definition::default() };

    let mut read = App {
        id: Text::new(&pod.id),
        definition: Arc::new(definition),
        version,
        instances,
        is_steady: listed.len() <= instances,
        // This is its status, as it would be looked up.
        desired_tasks: 0,
        ..App::default()
    };

    for Entry(instance) in listed {
        match instance {
            Ok(instance) => add_tasks(&mut read, instance, &containers),
            Err(unreadable) => {
                wrong.push(unreadable.describe("pod instance"));
                read.unread.push(unreadable.id.clone());
            }
        }
    }

    for why in wrong {
        let detail = format!("pod {}: {why}", pod.id.escape_debug());
        read.diagnostics.push(Finding::bad_input("part of a pod cannot be read", detail));
    }
    read
}

fn add_tasks(pod: &mut App, instance: &Instance, containers: &Containers) {
    let statuses = instance.containers.as_deref().unwrap_or_default();
    let main = statuses.iter().find(|status| status.endpoints.iter().flatten().next().is_some());

    for status in statuses {
        let mut task = task(instance, status);
        task.version_match = VersionMatch::of(&task.version, &pod.definition, &pod.version);

        let defined = containers.get(status.name.as_str()).filter(|definition| {
            let mut names = task.port_names.iter();
            names.all(|name| definition.ports.iter().any(|port| port.name == *name))
        });
        task.definition = Some(match defined {
            Some(definition) => Arc::clone(definition),
            // An earlier version had other names. Until it is looked up, the status has to do.
            None => Arc::new(Definition {
                ports: task.port_names.iter().enumerate().map(named_port).collect(),
                checks: status.conditions.iter().flatten().filter(|it| it.name == HEALTHY).count(),
                is_sidecar: main.is_none_or(|main| main.name != status.name),
                ..Definition::clone(&pod.definition)
            }),
        });
        pod.tasks.push(task);
    }
}

fn named_port((position, name): (usize, &Text)) -> Port {
    let place = Place::Host { position, is_mapped: false };
    Port { name: name.clone(), protocol: "tcp".into(), place, ..Port::default() }
}

fn containers(id: &str, spec: &Spec, wrong: &mut Vec<String>) -> Containers {
    let pod_labels = ports::text_map(&spec.labels, wrong);
    let networks = spec.networks.as_deref().unwrap_or_default();
    let given = spec.containers.as_deref().unwrap_or_default();
    let total = given.iter().flat_map(|container| container.endpoints.iter().flatten()).count();

    let mut containers = Containers::new();
    let mut positions = 0..0;
    for container in given {
        let ports = endpoints(container, networks, wrong);
        let own_labels = ports::text_map(&container.labels, wrong);
        positions = positions.end..positions.end + ports.len();

        let definition = Definition {
            name: reversed(id),
            since: text(&spec.version),
            ports,
            labels: labels::of_container(&pod_labels, &own_labels, &positions, total),
            is_sidecar: !positions.contains(&0),
            checks: usize::from(container.health_check.is_some()),
            has_own_address: networks
                .iter()
                .any(|network| network.mode.as_deref().is_none_or(|mode| mode == "container")),
            ..Definition::default()
        };
        containers.insert(Text::new(&container.name), Arc::new(definition));
    }
    containers
}

fn endpoints(container: &Container, networks: &[Network], wrong: &mut Vec<String>) -> Vec<Port> {
    let is_mapped = networks.iter().any(|network| network.mode.as_deref() != Some("host"));
    let all = || networks.iter().filter_map(|network| network.name.as_deref()).map(Text::new);
    let mut on_host = 0;
    let endpoints = container.endpoints.iter().flatten().map(|endpoint| {
        let place = match (endpoint.host_port, endpoint.container_port) {
            (None, Some(number)) if is_mapped => {
                let own = endpoint.network_names.iter().flatten().map(Text::new);
                let own: Vec<Text> = own.collect();
                let networks = if own.is_empty() { all().collect() } else { own };
                Place::Container { number, networks }
            }
            _ => {
                on_host += 1;
                Place::Host { position: on_host - 1, is_mapped }
            }
        };
        let protocols = endpoint.protocol.clone().unwrap_or_default().join(",");
        Port {
            name: Text::new(&endpoint.name),
            protocol: if protocols.is_empty() { "tcp".into() } else { protocols.into() },
            labels: ports::text_map(&endpoint.labels, wrong),
            service_port: 0,
            container_port: endpoint.container_port.unwrap_or_default(),
            place,
        }
    });
    endpoints.collect()
}

fn task(instance: &Instance, status: &ContainerStatus) -> Task {
    let id = status.container_id.clone();
    let id = id.unwrap_or_else(|| format!("{}.{}", instance.id, status.name));
    let endpoints = status.endpoints.iter().flatten();
    let (port_names, host_ports) = endpoints
        .filter_map(|endpoint| Some((Text::new(&endpoint.name), endpoint.allocated_host_port?)))
        .unzip();

    let conditions = status.conditions.iter().flatten();
    let health = conditions
        .filter(|condition| condition.name == HEALTHY)
        .filter(|condition| condition.reason.as_deref() != Some(UNREPORTED))
        .map(|condition| Some(condition.value == "true"))
        .map(|is_alive| Health { is_alive, cause: Text::EMPTY });
    let own = instance.networks.iter().flatten().flat_map(|network| network.addresses.iter());

    let version =
        instance.spec_reference.as_deref().and_then(|path| path.rsplit_once("::versions/"));

    Task {
        id: Text::from(id),
        version: version.map_or(Text::EMPTY, |(_, version)| Text::new(version)),
        name: Some(Text::new(&status.name)),
        host: text(&instance.agent_hostname),
        agent: text(&instance.agent_id),
        state: State::parse(&status.status, true),
        host_ports,
        port_names,
        addresses: own.flatten().filter_map(|address| address.parse().ok()).collect(),
        health: health.collect(),
        ..Task::default()
    }
}
