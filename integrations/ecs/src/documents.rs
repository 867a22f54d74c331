//! The objects of ECS, with the members that the source uses.
//!
//! A task is parsed from JSON here, because both events and responses contain tasks. Any member may be missing, and is
//! then empty or zero.

use model::{Text, is_sink_label};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Tags and labels with this prefix are kept, besides the labels for HAProxy and virtual IPs.
const LABEL_PREFIX: &str = "discovery.";

/// A task, from `DescribeTasks` or from an event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Task {
    pub task_arn: Text,
    pub cluster_arn: Text,
    /// `service:NAME`, `family:NAME`, or any text that a user has chosen.
    pub group: Text,
    /// For a service's task, the id of its deployment or task set.
    pub started_by: Text,
    pub last_status: Text,
    pub desired_status: Text,
    pub health_status: Text,
    pub connectivity: Text,
    pub availability_zone: Text,
    pub container_instance_arn: Text,
    pub task_definition_arn: Text,
    /// Increases with each change; 0 if unknown.
    pub version: i64,
    pub attachments: Vec<Attachment>,
    pub containers: Vec<Container>,
    pub stop_code: Text,
    /// Only the tags that the source uses. Events contain none.
    #[serde(deserialize_with = "kept_tags")]
    pub tags: BTreeMap<Text, Text>,
}

/// A tag of a task.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Tag {
    pub key: Text,
    pub value: Option<Text>,
}

/// A resource of a task, such as its network interface.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Attachment {
    #[serde(rename = "type")]
    pub kind: Text,
    pub details: Vec<Detail>,
}

/// A property of an attachment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Detail {
    pub name: Text,
    pub value: Text,
}

/// A container of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    pub name: Text,
    pub health_status: Text,
    pub network_interfaces: Vec<Interface>,
    pub network_bindings: Vec<Binding>,
}

/// A network interface of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Interface {
    pub private_ipv4_address: Text,
    pub ipv6_address: Text,
}

/// A port of a container and the port of the host that leads to it, or two ranges such as `8000-8010`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Binding {
    #[serde(rename = "bindIP")]
    pub bind_ip: Text,
    #[serde(deserialize_with = "port")]
    pub container_port: u16,
    #[serde(deserialize_with = "port")]
    pub host_port: u16,
    pub protocol: Text,
    pub container_port_range: Text,
    pub host_port_range: Text,
}

/// A task definition. It never changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Definition {
    pub family: Text,
    pub network: Network,
    pub containers: Vec<ContainerDefinition>,
}

/// The network mode of a task definition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Network {
    /// The task has an address of its own.
    Awsvpc,
    /// Ports of the host are forwarded to the containers.
    #[default]
    Bridge,
    /// The containers listen on the host.
    Host,
    /// The task cannot be reached.
    None,
}

/// A container in a task definition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerDefinition {
    pub name: Text,
    /// Whether the task goes on without it.
    pub is_optional: bool,
    /// Whether it has a check that counts for the task: only those of essential containers do.
    pub has_health_check: bool,
    pub labels: BTreeMap<Text, Text>,
    pub ports: Vec<PortMapping>,
}

/// A port that a container publishes; of a range, the first one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortMapping {
    pub name: Text,
    pub container_port: u16,
    pub is_udp: bool,
}

/// An ECS service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    pub name: Text,
    /// False while it is being deleted, and afterwards.
    pub is_active: bool,
    pub registry: Option<Registry>,
    pub balancers: Vec<Balancer>,
    /// Its deployments and task sets, the newest first.
    pub deployments: Vec<Deployment>,
}

/// A deployment or a task set, which have settings of their own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deployment {
    pub id: Text,
    /// The id that an external controller has given to a task set.
    pub external_id: Text,
    /// Whether a newer deployment replaces its tasks. The settings of the service are those of the newer one.
    pub is_superseded: bool,
    pub registry: Option<Registry>,
    pub balancers: Vec<Balancer>,
    pub connect: Option<Connect>,
}

/// An entry of `serviceRegistries`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Registry {
    /// The ARN of a service of Cloud Map.
    #[serde(rename = "registryArn")]
    pub arn: Text,
    #[serde(deserialize_with = "port")]
    pub port: u16,
    pub container_name: Text,
    #[serde(deserialize_with = "port")]
    pub container_port: u16,
}

/// An entry of `loadBalancers`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Balancer {
    /// Empty for a Classic Load Balancer.
    pub target_group: Text,
    pub container_name: Text,
    pub container_port: u16,
}

/// The configuration of Service Connect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Connect {
    /// A name or an ARN; empty for the cluster's default.
    pub namespace: Text,
    /// The name of each port mapping, with the name under which it is found.
    pub services: Vec<(Text, Text)>,
    /// The name of each port mapping with a further name that clients use, its `dnsName`.
    pub aliases: Vec<(Text, Text)>,
}

/// A container instance: the machine of tasks that do not run on Fargate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// `i-…` on EC2, `mi-…` or empty elsewhere.
    pub machine_id: Text,
    pub is_draining: bool,
    /// The value of the attribute that the setting `host_attribute` names.
    pub attribute: Text,
}

/// The addresses of a task or a host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Addresses {
    pub v4: Option<Ipv4Addr>,
    pub v6: Option<Ipv6Addr>,
}

/// A target that its load balancer does not use: an address or the id of an EC2 instance, and a port.
pub type Target = (Text, u16);

/// What ECS has returned when it was asked to describe several objects.
#[derive(Debug, Clone, Default)]
pub struct Descriptions<T> {
    pub found: Vec<T>,
    /// The ARNs that ECS does not know.
    pub missing: Vec<Text>,
    /// Why each of the other objects cannot be read, by its id or name. They may well exist.
    pub unreadable: BTreeMap<Text, String>,
}

impl<T> Descriptions<T> {
    /// Adds the results of another call.
    pub fn append(&mut self, other: Descriptions<T>) {
        self.found.extend(other.found);
        self.missing.extend(other.missing);
        self.unreadable.extend(other.unreadable);
    }

    /// Converts the objects that were found.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Descriptions<U> {
        let Descriptions { found, missing, unreadable } = self;
        Descriptions { found: found.into_iter().map(convert).collect(), missing, unreadable }
    }
}

impl Task {
    /// The addresses of its own network interface.
    pub fn own_addresses(&self) -> Addresses {
        // The API and events have different names for the type.
        let attachments = self.attachments.iter();
        let attached = attachments
            .filter(|one| matches!(one.kind.as_str(), "ElasticNetworkInterface" | "eni"))
            .flat_map(|one| &one.details)
            .filter(|detail| matches!(detail.name.as_str(), "privateIPv4Address" | "ipv6Address"))
            .map(|detail| detail.value.as_str());
        let interfaces = self.containers.iter().flat_map(|one| &one.network_interfaces);
        let others = interfaces.flat_map(|one| [&one.private_ipv4_address, &one.ipv6_address]);
        Addresses::among(attached.chain(others.map(|text| text.as_str())))
    }

    /// The id, which is also that of its instances.
    pub fn id(&self) -> &str {
        last_segment(&self.task_arn)
    }

    /// The name of the ECS service that it belongs to.
    pub fn service(&self) -> Option<&str> {
        self.group.strip_prefix("service:").filter(|name| !name.is_empty())
    }
}

impl Definition {
    /// All port mappings, each with its container.
    pub fn ports(&self) -> impl Iterator<Item = (&ContainerDefinition, &PortMapping)> {
        self.containers.iter().flat_map(|of| of.ports.iter().map(move |port| (of, port)))
    }
}

impl Service {
    /// The deployment or task set that has started a task.
    pub fn deployment_of(&self, task: &Task) -> Option<&Deployment> {
        if task.started_by.is_empty() {
            return None;
        }

        let is_its = |one: &&Deployment| [&one.id, &one.external_id].contains(&&task.started_by);
        self.deployments.iter().find(is_its)
    }

    /// Whether the deployment that started a task is missing here. It is then over, or newer than this description.
    pub fn lacks_deployment_of(&self, task: &Task) -> bool {
        task.started_by.starts_with("ecs-svc/")
            && !self.deployments.is_empty()
            && self.deployment_of(task).is_none()
    }

    /// Whether a task may have been started with other settings than the service has now.
    pub fn has_superseded(&self, task: &Task) -> bool {
        self.deployment_of(task)
            .map_or_else(|| self.lacks_deployment_of(task), |its| its.is_superseded)
    }

    /// The entry of `serviceRegistries` for a task.
    pub fn registry_of(&self, task: &Task) -> Option<&Registry> {
        self.deployment_of(task).and_then(|its| its.registry.as_ref()).or(self.registry.as_ref())
    }

    /// The load balancers of a task.
    pub fn balancers_of(&self, task: &Task) -> &[Balancer] {
        match self.deployment_of(task) {
            Some(its) if !its.balancers.is_empty() => &its.balancers,
            _ => &self.balancers,
        }
    }

    /// The configuration of Service Connect for a task.
    pub fn connect_of(&self, task: &Task) -> Option<&Connect> {
        self.deployment_of(task).or(self.deployments.first())?.connect.as_ref()
    }
}

impl Host {
    /// The id of its EC2 instance, if it is one.
    pub fn ec2_id(&self) -> Option<&Text> {
        Some(&self.machine_id).filter(|id| id.starts_with("i-"))
    }
}

impl Addresses {
    /// The first address of each family among these texts; other texts are skipped.
    pub fn among<'t>(texts: impl IntoIterator<Item = &'t str>) -> Addresses {
        texts.into_iter().filter_map(|text| text.parse().ok()).collect()
    }

    /// Whether there is no address.
    pub fn is_empty(&self) -> bool {
        self.v4.is_none() && self.v6.is_none()
    }
}

impl FromIterator<IpAddr> for Addresses {
    fn from_iter<I: IntoIterator<Item = IpAddr>>(all: I) -> Addresses {
        let mut found = Addresses::default();
        for ip in all.into_iter().filter(|ip| !ip.is_unspecified()) {
            match ip {
                IpAddr::V4(ip) => found.v4 = found.v4.or(Some(ip)),
                IpAddr::V6(ip) => found.v6 = found.v6.or(Some(ip)),
            }
        }
        found
    }
}

/// Removes the members that are `null`, which AWS uses like missing ones. The parser of JSON has limited the depth.
pub fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null());
            members.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => {
            items.retain(|item| !item.is_null());
            items.iter_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

/// Whether the source uses a tag or a label with this key.
pub fn is_kept(key: &str) -> bool {
    key.starts_with(LABEL_PREFIX) || is_sink_label(key)
}

fn kept_tags<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<Text, Text>, D::Error> {
    let tags = Vec::<Tag>::deserialize(deserializer)?;

    let kept = tags.into_iter().filter(|tag| is_kept(&tag.key));
    Ok(kept.filter_map(|tag| Some((tag.key, tag.value?))).collect())
}

/// Parses a port. A number that is no port counts as a missing port, so that it does not cost the whole response.
pub fn port<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u16, D::Error> {
    let number = i64::deserialize(deserializer)?;
    Ok(number.try_into().unwrap_or(0))
}

/// The name or id at the end of an ARN; a text without a slash is returned as it is.
pub fn last_segment(arn: &str) -> &str {
    arn.rsplit('/').next().unwrap_or(arn)
}

/// The first and the last port of a range such as `8000-8010`.
pub fn port_range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}
