//! The objects in the responses of ECS, with only the members that we read, and their conversion to the source's
//! documents.
//!
//! Any member may be missing. The tests in `testing/judges` compare each member with what the official SDK reads.

use crate::documents::{self, Network, Tag, is_kept, last_segment, port, port_range};
use model::Text;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// An object of which one call describes several.
pub trait Object: DeserializeOwned + Default {
    /// The member of the response that lists the objects.
    const LIST: &str;
    /// The member of an object that identifies it.
    const KEY: &str;

    /// The end of its ARN.
    fn id(&self) -> &str;
}

impl Object for documents::Task {
    const LIST: &str = "tasks";
    const KEY: &str = "taskArn";

    fn id(&self) -> &str {
        last_segment(&self.task_arn)
    }
}

impl Object for TaskTags {
    const LIST: &str = "tasks";
    const KEY: &str = "taskArn";

    fn id(&self) -> &str {
        last_segment(&self.task_arn)
    }
}

impl Object for Service {
    const LIST: &str = "services";
    const KEY: &str = "serviceName";

    fn id(&self) -> &str {
        &self.service_name
    }
}

impl Object for ContainerInstance {
    const LIST: &str = "containerInstances";
    const KEY: &str = "containerInstanceArn";

    fn id(&self) -> &str {
        last_segment(&self.container_instance_arn)
    }
}

/// An entry of `failures`: a requested object that ECS has not described.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Unavailable {
    pub arn: Text,
    pub reason: Option<String>,
}

/// All tags of a task, of which a [`documents::Task`] keeps only a few.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TaskTags {
    task_arn: Text,
    tags: Vec<Tag>,
}

impl TaskTags {
    /// Whether the task has this tag. A tag without a value matches the empty text.
    pub fn contains(&self, key: &str, value: &str) -> bool {
        let mut with_key = self.tags.iter().filter(|tag| tag.key == key);
        with_key.any(|tag| tag.value.as_deref().unwrap_or_default() == value)
    }
}

/// A task definition.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TaskDefinition {
    family: Text,
    network_mode: Text,
    container_definitions: Vec<ContainerDefinition>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerDefinition {
    name: Text,
    /// ECS takes a container to be essential unless this is `false`.
    essential: Option<bool>,
    health_check: Option<HealthCheck>,
    docker_labels: BTreeMap<Text, Text>,
    port_mappings: Vec<PortMapping>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HealthCheck {
    command: Vec<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PortMapping {
    name: Text,
    #[serde(deserialize_with = "port")]
    container_port: u16,
    container_port_range: Text,
    protocol: Text,
}

impl From<TaskDefinition> for documents::Definition {
    fn from(definition: TaskDefinition) -> documents::Definition {
        let network = match definition.network_mode.as_str() {
            "awsvpc" => Network::Awsvpc,
            "host" => Network::Host,
            "none" => Network::None,
            _ => Network::Bridge,
        };
        let containers = definition.container_definitions.into_iter().map(Into::into).collect();

        documents::Definition { family: definition.family, network, containers }
    }
}

impl From<ContainerDefinition> for documents::ContainerDefinition {
    fn from(container: ContainerDefinition) -> documents::ContainerDefinition {
        let is_optional = container.essential == Some(false);
        // The command `NONE` turns off a check that the image defines.
        let has_check = container.health_check.is_some_and(|check| check.command != ["NONE"]);

        let mut labels = container.docker_labels;
        labels.retain(|key, _| is_kept(key));

        documents::ContainerDefinition {
            name: container.name,
            is_optional,
            has_health_check: has_check && !is_optional,
            labels,
            ports: container.port_mappings.into_iter().filter_map(PortMapping::usable).collect(),
        }
    }
}

impl PortMapping {
    /// The mapping, unless it names no port. A range is represented by its first port.
    fn usable(self) -> Option<documents::PortMapping> {
        let container_port = match port_range(&self.container_port_range) {
            Some((first, _)) => first,
            None => self.container_port,
        };
        let is_udp = self.protocol == "udp";

        (container_port > 0).then_some(documents::PortMapping {
            name: self.name,
            container_port,
            is_udp,
        })
    }
}

/// An ECS service.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Service {
    service_name: Text,
    status: Text,
    /// A list, although ECS allows only one registry.
    service_registries: Vec<documents::Registry>,
    load_balancers: Vec<LoadBalancer>,
    deployments: Vec<Deployment>,
    task_sets: Vec<TaskSet>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Deployment {
    id: Text,
    status: Text,
    service_connect_configuration: ServiceConnect,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TaskSet {
    id: Text,
    external_id: Text,
    service_registries: Vec<documents::Registry>,
    load_balancers: Vec<LoadBalancer>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LoadBalancer {
    target_group_arn: Text,
    container_name: Text,
    #[serde(deserialize_with = "port")]
    container_port: u16,
    advanced_configuration: BlueGreen,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BlueGreen {
    alternate_target_group_arn: Option<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceConnect {
    enabled: bool,
    namespace: Text,
    services: Vec<ConnectService>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ConnectService {
    port_name: Text,
    discovery_name: Option<Text>,
    client_aliases: Vec<ClientAlias>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClientAlias {
    dns_name: Option<Text>,
}

impl From<Service> for documents::Service {
    fn from(service: Service) -> documents::Service {
        let deployments = service.deployments.into_iter().map(|deployment| documents::Deployment {
            id: deployment.id,
            is_superseded: matches!(deployment.status.as_str(), "ACTIVE" | "INACTIVE"),
            connect: deployment.service_connect_configuration.if_enabled(),
            ..documents::Deployment::default()
        });
        let task_sets = service.task_sets.into_iter().map(|task_set| documents::Deployment {
            id: task_set.id,
            external_id: task_set.external_id,
            is_superseded: false,
            registry: task_set.service_registries.into_iter().next(),
            balancers: balancers(task_set.load_balancers),
            connect: None,
        });

        documents::Service {
            name: service.service_name,
            is_active: !matches!(service.status.as_str(), "DRAINING" | "INACTIVE"),
            registry: service.service_registries.into_iter().next(),
            balancers: balancers(service.load_balancers),
            deployments: deployments.chain(task_sets).collect(),
        }
    }
}

fn balancers(load_balancers: Vec<LoadBalancer>) -> Vec<documents::Balancer> {
    let mut balancers = Vec::new();

    for balancer in load_balancers {
        // In a blue/green deployment, the tasks of every other revision are in the alternate target group.
        let alternate = balancer.advanced_configuration.alternate_target_group_arn;

        for target_group in [balancer.target_group_arn].into_iter().chain(alternate) {
            balancers.push(documents::Balancer {
                target_group,
                container_name: balancer.container_name.clone(),
                container_port: balancer.container_port,
            });
        }
    }

    balancers
}

impl ServiceConnect {
    fn if_enabled(self) -> Option<documents::Connect> {
        if !self.enabled {
            return None;
        }

        let mut connect = documents::Connect { namespace: self.namespace, ..Default::default() };
        for service in self.services {
            for alias in service.client_aliases.into_iter().filter_map(|alias| alias.dns_name) {
                connect.aliases.push((service.port_name.clone(), alias));
            }

            let name = service.discovery_name.unwrap_or_else(|| service.port_name.clone());
            connect.services.push((service.port_name, name));
        }

        Some(connect)
    }
}

/// A machine on which ECS runs tasks.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerInstance {
    container_instance_arn: Text,
    ec2_instance_id: Text,
    status: Text,
    attributes: Vec<documents::Detail>,
}

impl ContainerInstance {
    /// Converts it. `attribute` is the name of the attribute that contains its address.
    pub fn to_host(&self, attribute: &str) -> documents::Host {
        let address = self.attributes.iter().find(|candidate| candidate.name == attribute);

        documents::Host {
            machine_id: self.ec2_instance_id.clone(),
            is_draining: self.status == "DRAINING",
            attribute: address.map(|address| address.value.clone()).unwrap_or_default(),
        }
    }
}

/// A cluster.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Cluster {
    pub service_connect_defaults: ServiceConnectDefaults,
}

/// What a cluster sets for all of its services that use Service Connect.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ServiceConnectDefaults {
    pub namespace: Text,
}
