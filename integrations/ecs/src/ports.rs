//! Chooses the port of a task by its stated purpose, because the order of containers has no meaning in ECS.
//!
//! The first of these decides: the service registry, a label, a load balancer, the container with labels for HAProxy or a
//! virtual IP, and an essential container. TCP ports come before UDP ports. A registry or label that names only a container
//! limits the choice to that container.

use super::documents::{Balancer, Network, Registry};
use super::labels::{Labels, Publication};
use super::task::Described;
use model::Text;
use model::cloud_map::RecordType;

/// The port of a task in a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Port {
    None,
    /// This one, at the task's address.
    Fixed(u16),
    /// The one that leads to this port of a container; of any container if the name is empty.
    OfContainer(Text, u16),
}

impl Port {
    /// The number at the task's address; `None` if it has none, or none yet.
    pub fn number(&self, of: Described<'_>) -> Option<u16> {
        match self {
            Port::None => None,
            Port::Fixed(port) => Some(*port),
            Port::OfContainer(container, port) => of.port(container, *port),
        }
    }
}

/// The port that was chosen for a task.
#[derive(Debug, Clone)]
pub struct Choice {
    pub port: Port,
    /// Whether several ports of the definition are equally suitable, and this is the first.
    pub is_guess: bool,
}

impl Choice {
    /// The records of a service that is created for this task.
    pub fn record_types(&self, network: Network) -> Vec<RecordType> {
        match network {
            _ if self.port == Port::None => vec![RecordType::A],
            Network::Awsvpc if self.is_guess => vec![RecordType::A],
            // The address of a host is useless without a port, so even a guess is published.
            _ if self.is_guess => vec![RecordType::Srv],
            _ => vec![RecordType::A, RecordType::Srv],
        }
    }
}

/// What the ECS service of a task says about ports.
#[derive(Default)]
pub struct Stated<'s> {
    pub registry: Option<&'s Registry>,
    pub balancers: &'s [Balancer],
    /// Whether these settings are newer than the task, and may name a port that it does not have.
    pub is_newer: bool,
}

/// Chooses the port. An invalid label is skipped.
pub fn choose(of: Described<'_>, stated: &Stated<'_>, labels: &Labels<'_>) -> Choice {
    if let Some(port) = from_registry(of, stated).or_else(|| from_label(of, labels)) {
        return Choice { port, is_guess: false };
    }

    let in_registry = stated.registry.map(|registry| &registry.container_name);
    let mut named = in_registry.into_iter().chain(labels.container());
    let container = named.find(|name| of.definition.ports().any(|(owner, _)| owner.name == **name));
    from_definition(of, container, stated.balancers)
}

fn from_registry(of: Described<'_>, stated: &Stated<'_>) -> Option<Port> {
    let Registry { port, container_name, container_port, .. } = stated.registry?;
    if *port > 0 {
        return Some(Port::Fixed(*port));
    }

    if *container_port == 0 || stated.is_newer && !is_mapped(of, container_name, *container_port) {
        return None;
    }
    Some(Port::OfContainer(container_name.clone(), *container_port))
}

fn from_label(of: Described<'_>, labels: &Labels<'_>) -> Option<Port> {
    let number = labels.port().ok()??;

    // The labels of one container may name the port of another, such as a proxy in front of it.
    let is_explicit = labels.get("discovery.container").is_some();
    let container = labels.container().filter(|name| is_explicit || is_mapped(of, name, number));
    Some(Port::OfContainer(container.cloned().unwrap_or_default(), number))
}

/// Whether a container has a mapping for this port; any container if the name is empty.
fn is_mapped(of: Described<'_>, container: &str, number: u16) -> bool {
    let mut mappings = of.definition.ports().filter(|(_, port)| port.container_port == number);
    mappings.any(|(owner, _)| container.is_empty() || owner.name == container)
}

fn from_definition(of: Described<'_>, container: Option<&Text>, balancers: &[Balancer]) -> Choice {
    let mut candidates: Vec<_> = of.definition.ports().collect();
    if let Some(name) = container {
        candidates.retain(|(owner, _)| owner.name == *name);
    }

    // A sidecar may have a target group too, for example for its metrics.
    let balanced = balancers.iter().flat_map(|balancer| {
        candidates.iter().filter(|(owner, port)| {
            owner.name == balancer.container_name && port.container_port == balancer.container_port
        })
    });
    if let Some((owner, port)) =
        balanced.min_by_key(|(owner, port)| (owner.is_optional, port.is_udp))
    {
        let port = Port::OfContainer(owner.name.clone(), port.container_port);
        return Choice { port, is_guess: false };
    }

    let publication = candidates.iter().map(|(owner, _)| Publication::of(owner)).max();
    candidates.retain(|(owner, _)| Some(Publication::of(owner)) == publication);

    let is_selected = container.is_some() || publication > Some(Publication::Unlabelled);
    if !is_selected || candidates.iter().any(|(owner, _)| !owner.is_optional) {
        candidates.retain(|(owner, _)| !owner.is_optional);
    }
    if candidates.iter().any(|(_, port)| !port.is_udp) {
        candidates.retain(|(_, port)| !port.is_udp);
    }
    let Some((owner, first)) = candidates.first() else {
        return Choice { port: Port::None, is_guess: false };
    };

    let is_guess = candidates.iter().any(|(_, port)| port.container_port != first.container_port);
    Choice { port: Port::OfContainer(owner.name.clone(), first.container_port), is_guess }
}
