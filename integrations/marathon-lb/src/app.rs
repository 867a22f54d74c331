//! What is known of an app: a Marathon app, or a Consul service whose tags or metadata have the same labels.

use catalog::InstanceKey;
use mesos::{PortIdentity, matching_port};
use model::{AppCheck, Index, Owner, Text, TextMap};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::Arc;

/// An app with the tasks that may get traffic; there may be none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct App {
    /// The absolute path of a Marathon app such as `/shop/web`, or the name of a service in lower case.
    pub id: Text,
    /// What its tasks have in common.
    pub definition: Arc<Definition>,
    /// The index at which the oldest of its rows was created.
    pub since: Index,
    /// The position of its datacenter among those of the sink. Of two new apps, the nearer one gets a port or host.
    pub distance: usize,
    /// The source of an app of Marathon; `None` for a service, and for an app that was not read from the catalog.
    pub source: Option<Owner>,
    /// Whether the catalog has it with or without tasks, so that its absence means its deletion.
    pub is_defined: bool,
    /// Whether it is scaled to zero tasks. Any other new app gets a port or host before it does.
    pub is_suspended: bool,
    /// Its tasks, in the order of their rows.
    pub tasks: Vec<Task>,
    /// The other labels that tasks which get traffic declare, the oldest first.
    pub variants: Vec<Variant>,
    /// A healthy instance of the same service that is no task, because it has neither a label nor a service port.
    pub unlabelled: Option<InstanceKey>,
    /// Set if this app only stands for a variant of the app with that id.
    pub variant_of: Option<Text>,
}

/// A definition that only some tasks of an app have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variant {
    /// What they declare.
    pub definition: Arc<Definition>,
    /// The rows of those tasks.
    pub instances: Vec<InstanceKey>,
}

impl App {
    /// The id by which users know the app.
    pub fn name(&self) -> &Text {
        self.variant_of.as_ref().unwrap_or(&self.id)
    }

    /// Whether its healthy instances have different labels.
    pub fn has_disagreement(&self) -> bool {
        !self.variants.is_empty() || self.unlabelled.is_some()
    }

    /// The definition that the task with this row declares.
    pub fn definition_of(&self, instance: &InstanceKey) -> &Arc<Definition> {
        let variant = self.variants.iter().find(|variant| variant.instances.contains(instance));

        variant.map_or(&self.definition, |variant| &variant.definition)
    }
}

/// What the tasks of an app have in common.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Definition {
    /// Whether it is a service, or an app.
    pub kind: Kind,
    /// When it changed last; of two apps that want the same port, the older one gets it. Empty for a service.
    pub version: Text,
    /// The labels whose names begin with `HAPROXY_`, with these names in capitals.
    pub labels: TextMap,
    /// Its service ports by index; 0 for one that has none of its own.
    pub service_ports: Vec<u16>,
    /// The names and networks of those ports. Empty if they are unknown, as for an app without tasks.
    pub ports: Vec<PortDetails>,
    /// Its health checks; a service has none, because HAProxy only connects to its instances.
    pub checks: Vec<AppCheck>,
}

/// What is known of a port besides its numbers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PortDetails {
    /// Empty if the port has no name.
    pub name: Text,
    /// How it is reached.
    pub network: Network,
}

/// How a port of a task is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Network {
    /// The task listens at its host's address.
    #[default]
    Host,
    /// The host forwards to a port of the container.
    Mapped {
        /// `None` in the catalog, which does not store it.
        container_port: Option<u16>,
    },
    /// The task listens at an address of its own.
    Container,
}

impl Definition {
    /// What identifies each of its ports in the tasks of other definitions.
    pub fn port_identities(&self) -> Vec<PortIdentity<'_>> {
        let service_ports = self.service_ports.iter().copied().enumerate();

        service_ports
            .map(|(index, service_port)| {
                let name = self.ports.get(index).map_or("", |port| port.name.as_str());
                PortIdentity { name, service_port }
            })
            .collect()
    }

    /// How the port with this index is reached.
    pub fn network(&self, index: usize) -> Network {
        self.ports.get(index).map(|port| port.network).unwrap_or_default()
    }
}

/// What an app is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Kind {
    /// An app of Marathon.
    #[default]
    App,
    /// A service whose instances have the labels.
    Service,
}

/// A task that may get traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// Its row in the catalog.
    pub instance: InstanceKey,
    /// The index at which its row was created.
    pub since: Index,
    /// Its host.
    pub host: Text,
    /// Its ports, in the order of the definition that started it.
    pub endpoints: Vec<Endpoint>,
    /// Its condition.
    pub condition: Condition,
    /// Its share of the requests; `None` unless an operator has set a weight for a task of its app.
    pub weight: Option<u16>,
}

impl Task {
    /// Where the task serves `ports[index]`, a port of the definition with which its app is published.
    pub fn address(&self, ports: &[PortIdentity<'_>], index: usize) -> Option<SocketAddr> {
        let own: Vec<PortIdentity<'_>> = self.endpoints.iter().map(Endpoint::identity).collect();

        self.endpoints[matching_port(ports, &own, index)?].address
    }
}

/// A port of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Endpoint {
    /// `None` if the port cannot be reached.
    pub address: Option<SocketAddr>,
    /// Empty if the port has no name.
    pub name: Text,
    /// 0 if the port has no service port.
    pub service_port: u16,
}

impl Endpoint {
    /// A port that only its position identifies.
    pub fn at(address: Option<SocketAddr>) -> Endpoint {
        Endpoint { address, ..Endpoint::default() }
    }

    fn identity(&self) -> PortIdentity<'_> {
        PortIdentity { name: &self.name, service_port: self.service_port }
    }
}

/// Whether a task gets new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Condition {
    /// Yes.
    #[default]
    Ready,
    /// No: an operator drains it, or another task replaces it. It stays in the configuration, disabled.
    Draining,
    /// No: it is being killed. It is not in the configuration; a running HAProxy finishes its connections.
    Leaving,
    /// No: it is in maintenance. Unlike a leaving task, it does not wait until another task can take over.
    Withdrawn,
}

impl Condition {
    /// Whether the configuration file lists such a task.
    pub fn is_listed(self) -> bool {
        match self {
            Condition::Ready | Condition::Draining => true,
            Condition::Leaving | Condition::Withdrawn => false,
        }
    }
}
