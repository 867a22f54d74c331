//! Pods, each of whose containers is a task.
//!
//! Source: Marathon, `/v2/pods/::status` (`podStatus.raml`), `TaskGroupBuilder.scala`.

use super::app::{App, Apps, Health, State, Task, addresses};
use super::definition::{Definition, reversed};
use super::ports::{self, Place, Port};
use super::types::{Address, Labels, Network, Part, text};
use model::Text;
use rutter_core::Finding;
use serde::Deserialize;
use std::sync::Arc;

/// The status of a pod.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Pod {
    id: String,
    spec: Spec,
    instances: Option<Vec<Instance>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Spec {
    version: Option<String>,
    labels: Labels,
    networks: Option<Vec<Network>>,
    containers: Option<Vec<Container>>,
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

/// The reason of a condition `healthy` whose check has no result yet.
const UNREPORTED: &str = "health-unreported-by-mesos";

/// Reads the response to `/v2/pods/::status`.
pub fn many(body: &[u8]) -> Result<Apps, serde_json::Error> {
    let pods: Vec<Part<Pod>> = serde_json::from_slice(body)?;
    let mut read = Apps::default();
    for Part(pod) in pods {
        match pod {
            Ok(pod) if !pod.id.is_empty() => read.apps.push(one(&pod)),
            failed => {
                let why = failed.err().unwrap_or_else(|| "it has no id".to_owned());
                read.diagnostics.push(Finding::bad_input("pod cannot be read", why));
                read.unread.insert(Text::EMPTY);
            }
        }
    }
    Ok(read)
}

fn one(pod: &Pod) -> App {
    let mut wrong = Vec::new();
    let mut tasks = Vec::new();
    let containers = pod.spec.containers.as_deref().unwrap_or_default();
    let definitions: Vec<(&str, Arc<Definition>)> = containers
        .iter()
        .map(|container| (&*container.name, Arc::new(definition(pod, container, &mut wrong))))
        .collect();
    for instance in pod.instances.iter().flatten() {
        for status in instance.containers.iter().flatten() {
            let found = definitions.iter().find(|(name, _)| *name == status.name);
            tasks.push(task(instance, status, found.map(|(_, definition)| definition)));
        }
    }
    let diagnostic = |why| {
        Finding::bad_input(
            "part of a pod cannot be read",
            format!("pod {}: {why}", pod.id.escape_debug()),
        )
    };
    let definition = Definition {
        name: reversed(&pod.id),
        since: text(&pod.spec.version),
        ..Definition::default()
    };
    App {
        id: Text::new(&pod.id),
        definition: Arc::new(definition),
        // This is its status, as it would be looked up.
        desired_tasks: 0,
        is_suspended: false,
        tasks,
        is_partial: false,
        diagnostics: wrong.into_iter().map(diagnostic).collect(),
    }
}

/// What the tasks of a container have in common. The container's labels take precedence over the pod's.
fn definition(pod: &Pod, container: &Container, wrong: &mut Vec<String>) -> Definition {
    let of_pod = ports::text_map(&pod.spec.labels, wrong);
    let own = ports::text_map(&container.labels, wrong);
    let networks = pod.spec.networks.as_deref().unwrap_or_default();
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
            place,
        }
    });
    Definition {
        name: reversed(&pod.id),
        since: text(&pod.spec.version),
        ports: endpoints.collect(),
        task_ports: None,
        labels: of_pod.pairs().iter().chain(own.pairs().iter()).cloned().collect(),
        checks: usize::from(container.health_check.is_some()),
        has_readiness: false,
        has_own_address: networks
            .iter()
            .any(|it| it.mode.as_deref().is_none_or(|mode| mode == "container")),
        is_in_docker_network: false,
        app: None,
    }
}

fn task(
    instance: &Instance,
    status: &ContainerStatus,
    definition: Option<&Arc<Definition>>,
) -> Task {
    let id = status.container_id.clone();
    let id = id.unwrap_or_else(|| format!("{}.{}", instance.id, status.name));
    let allocated = status.endpoints.iter().flatten();
    let allocated: Vec<(&str, u16)> = allocated
        .filter_map(|endpoint| Some((&*endpoint.name, endpoint.allocated_host_port?)))
        .collect();
    // The status may have the endpoints in another order than the definition.
    let of_name = |port: &Port| {
        let found = allocated.iter().find(|(name, _)| *name == port.name.as_str());
        matches!(port.place, Place::Host { .. }).then(|| found.map_or(0, |(_, number)| *number))
    };
    let host_ports = match definition {
        Some(definition) => definition.ports.iter().filter_map(of_name).collect(),
        None => allocated.iter().map(|(_, number)| *number).collect(),
    };
    let conditions = status.conditions.iter().flatten();
    let health = conditions
        .filter(|condition| condition.name == "healthy")
        .filter(|condition| condition.reason.as_deref() != Some(UNREPORTED))
        .map(|condition| Some(condition.value == "true"))
        .map(|is_alive| Health { is_alive, cause: Text::EMPTY });
    let own = instance.networks.iter().flatten().flat_map(|network| network.addresses.iter());
    let own = own.flatten().map(|address| Address { ip_address: Some(address.clone()) });
    let version =
        instance.spec_reference.as_deref().and_then(|path| path.rsplit_once("::versions/"));
    Task {
        id: Text::from(id),
        version: version.map_or(Text::EMPTY, |(_, version)| Text::new(version)),
        name: Some(Text::new(&status.name)),
        definition: definition.cloned(),
        host: text(&instance.agent_hostname),
        agent: text(&instance.agent_id),
        state: State::parse(&status.status, true),
        host_ports,
        addresses: addresses(&own.collect::<Vec<_>>()),
        health: health.collect(),
        ..Task::default()
    }
}
