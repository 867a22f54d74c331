//! Derives the instance of a task from its metadata, with the attributes that ECS itself would register.

use crate::documents::last_segment;
use client::output::items;
use model::cloud_map::attribute::{IPV4, IPV6, PORT};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The metadata of a task.
pub struct Documents {
    /// The task, with its containers.
    pub task: Value,
    /// The container of this process.
    pub own: Value,
    /// The metadata file of this container; null without one.
    pub file: Value,
    /// The address of the host, if it is needed.
    pub host: Option<IpAddr>,
}

/// What the flags select.
pub struct Requested<'w> {
    pub container: Option<&'w str>,
    pub port: Option<u16>,
    /// Further attributes.
    pub more: &'w [(String, String)],
}

/// A task as an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    pub id: String,
    pub region: String,
    pub attributes: BTreeMap<String, String>,
    pub is_healthy: bool,
    pub is_stopping: bool,
}

impl Documents {
    /// Whether the task is reached at the address of its host.
    pub fn needs_host(&self) -> bool {
        self.network()["NetworkMode"] != "awsvpc"
    }

    fn network(&self) -> &Value {
        let all = std::iter::once(&self.own).chain(items(&self.task["Containers"]));
        all.map(|container| &container["Networks"][0])
            .find(|network| network.is_object())
            .unwrap_or(&Value::Null)
    }

    /// The containers of the application: not this one, and not those that ECS adds.
    fn others(&self) -> impl Iterator<Item = &Value> {
        items(&self.task["Containers"]).iter().filter(|container| {
            container["Name"] != self.own["Name"]
                && container["Type"].as_str().is_none_or(|kind| kind == "NORMAL")
        })
    }
}

/// The instance, or why there is none yet.
pub fn instance(documents: &Documents, requested: &Requested<'_>) -> Result<Instance, String> {
    let task = &documents.task;
    let arn = task["TaskARN"].as_str().ok_or("The metadata has no TaskARN")?;
    let region = arn.split(':').nth(3).unwrap_or_default();
    let serving: Vec<&Value> = documents
        .others()
        .filter(|one| requested.container.is_none_or(|name| one["Name"] == name))
        .collect();
    if let (Some(name), []) = (requested.container, &serving[..]) {
        return Err(format!("The task has no other container {name}; correct -container"));
    }
    let port = port(documents, &serving, requested.port)?.map(|port| port.to_string());
    let network = documents.network();
    let host =
        documents.host.map(|host| (if host.is_ipv4() { IPV4 } else { IPV6 }, host.to_string()));
    let own = [(IPV4, "IPv4Addresses"), (IPV6, "IPv6Addresses")]
        .map(|(key, list)| Some((key, network[list][0].as_str()?.to_owned())));
    let addresses: Vec<(&str, String)> =
        host.map_or(own.into_iter().flatten().collect(), |host| vec![host]);
    if addresses.is_empty() {
        return Err("The task has no address yet".to_owned());
    }
    let known = [
        (PORT, port.as_deref()),
        ("REGION", Some(region)),
        ("AVAILABILITY_ZONE", task["AvailabilityZone"].as_str()),
        ("ECS_CLUSTER_NAME", task["Cluster"].as_str().map(last_segment)),
        ("ECS_SERVICE_NAME", task["ServiceName"].as_str()),
        ("ECS_TASK_DEFINITION_FAMILY", task["Family"].as_str()),
    ];
    let known = known.into_iter().filter_map(|(key, value)| Some((key, value?.to_owned())));
    let attributes = addresses.into_iter().chain(known).map(|(key, value)| (key.to_owned(), value));
    Ok(Instance {
        id: last_segment(arn).to_owned(),
        region: region.to_owned(),
        attributes: attributes.chain(requested.more.iter().cloned()).collect(),
        is_healthy: is_healthy(&serving, requested.port),
        is_stopping: task["DesiredStatus"] == "STOPPED",
    })
}

/// Whether the application works: those of the containers that have the port, or else all.
///
/// The metadata does not say which are essential. If such a one ends, ECS stops the task, so others that have ended do not
/// count. A container with a check has `Health`, but no `status` in it before the first result.
fn is_healthy(containers: &[&Value], port: Option<u16>) -> bool {
    let has_port = |one: &Value| {
        items(&one["Ports"]).iter().any(|it| port.is_none_or(|port| it["ContainerPort"] == port))
    };
    let is_known = containers.iter().any(|one| has_port(one));
    let deciding: Vec<_> = containers
        .iter()
        .filter(|one| (!is_known || has_port(one)) && one["KnownStatus"] != "STOPPED")
        .collect();
    let works = |one: &Value| {
        one["KnownStatus"].as_str().is_none_or(|it| it == "RUNNING")
            && (one["Health"].is_null() || one["Health"]["status"] == "HEALTHY")
    };
    // Without other containers, the application runs beside this process.
    deciding.is_empty() == containers.is_empty() && deciding.iter().all(|one| works(one))
}

/// The port at which clients reach the task; `None` if it has none.
fn port(
    documents: &Documents,
    serving: &[&Value],
    requested: Option<u16>,
) -> Result<Option<u64>, String> {
    let is_bridged = documents.network()["NetworkMode"] == "bridge";
    if requested.is_some() && !is_bridged {
        return Ok(requested.map(u64::from));
    }
    let of_containers = serving.iter().flat_map(|container| items(&container["Ports"]));
    let mappings: Vec<&Value> =
        of_containers.chain(items(&documents.file["PortMappings"])).collect();
    let inner: BTreeSet<u64> =
        mappings.iter().filter_map(|mapping| mapping["ContainerPort"].as_u64()).collect();
    let inner = match (requested, inner.first()) {
        (Some(requested), _) => u64::from(requested),
        (None, None) => return Ok(None),
        (None, Some(only)) if inner.len() == 1 => *only,
        (None, Some(_)) => {
            return Err(format!("The task has the ports {inner:?}; select one with -port"));
        }
    };
    if !is_bridged {
        return Ok(Some(inner));
    }
    let mut mapped: Vec<&Value> =
        mappings.into_iter().filter(|mapping| mapping["ContainerPort"] == inner).collect();
    mapped.sort_by_key(|mapping| mapping["Protocol"] == "udp");
    let outer =
        mapped.iter().find_map(|mapping| mapping["HostPort"].as_u64().filter(|port| *port > 0));
    outer.map(Some).ok_or_else(|| format!("Port {inner} of the task has no port on the host yet"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The instance of a task in this network mode, with an application that has these members.
    fn of(mode: &str, mut application: Value, port: Option<u16>) -> Result<Instance, String> {
        application["Name"] = "app".into();
        let networks = json!([{ "NetworkMode": mode, "IPv4Addresses": ["172.17.0.2"] }]);
        let own =
            json!({ "Name": "sidecar", "Networks": networks, "Ports": [{ "ContainerPort": 9 }] });
        let pause = json!({ "Name": "~internal~ecs~pause", "Type": "CNI_PAUSE", "KnownStatus": "RESOURCES_PROVISIONED" });
        let task = json!({ "TaskARN": "arn:aws:ecs:r:1:task/c/abc", "Containers": [own, pause, application] });
        let host = (mode != "awsvpc").then(|| [10, 0, 0, 1].into());
        instance(
            &Documents { task, own, file: Value::Null, host },
            &Requested { container: None, port, more: &[] },
        )
    }

    #[test]
    fn the_endpoint_depends_on_the_network_mode() {
        let one = json!([{ "ContainerPort": 80, "HostPort": 32768 }]);
        let several = json!([
            { "ContainerPort": 53, "HostPort": 32770, "Protocol": "udp" },
            { "ContainerPort": 53, "HostPort": 32771, "Protocol": "tcp" },
            { "ContainerPort": 80 },
        ]);
        for (mode, ports, port, expected) in [
            ("awsvpc", &one, None, "172.17.0.2:80"),
            ("awsvpc", &Value::Null, None, "172.17.0.2:"),
            ("awsvpc", &Value::Null, Some(81), "172.17.0.2:81"),
            ("host", &one, None, "10.0.0.1:80"),
            ("bridge", &one, None, "10.0.0.1:32768"),
            ("bridge", &several, Some(53), "10.0.0.1:32771"),
            ("bridge", &several, Some(80), "Port 80 of the task has no port on the host yet"),
            ("bridge", &several, None, "The task has the ports {53, 80}; select one with -port"),
        ] {
            let endpoint = |found: Instance| {
                format!(
                    "{}:{}",
                    found.attributes[IPV4],
                    found.attributes.get(PORT).map_or("", String::as_str)
                )
            };
            assert_eq!(
                of(mode, json!({ "Ports": ports }), port).map_or_else(|why| why, endpoint),
                expected
            );
        }
    }

    #[test]
    fn only_the_application_decides() {
        let plain = json!({});
        let with_port = json!({ "Ports": [{ "ContainerPort": 80 }] });
        let killed = json!({ "KnownStatus": "STOPPED", "ExitCode": 137 });
        let failing = json!({ "Health": { "status": "UNHEALTHY" } });
        assert!(
            is_healthy(&[&plain, &killed], None) && is_healthy(&[&with_port, &failing], Some(80))
        );
        assert!(!is_healthy(&[&plain, &failing], Some(80)));
    }

    #[test]
    fn the_task_is_healthy_if_its_application_is() {
        for (application, expected) in [
            (json!({ "KnownStatus": "RUNNING" }), true),
            (json!({ "KnownStatus": "PULLED" }), false),
            (json!({ "KnownStatus": "RUNNING", "Health": { "status": "HEALTHY" } }), true),
            (json!({ "KnownStatus": "RUNNING", "Health": { "status": "UNKNOWN" } }), false),
            (json!({ "KnownStatus": "STOPPED", "ExitCode": 0 }), false),
            (json!({ "KnownStatus": "RUNNING", "Health": {} }), false),
            (json!({ "KnownStatus": "STOPPED", "ExitCode": 137 }), false),
        ] {
            assert_eq!(
                of("awsvpc", application.clone(), None).map(|found| found.is_healthy),
                Ok(expected),
                "{application}"
            );
        }
    }
}
