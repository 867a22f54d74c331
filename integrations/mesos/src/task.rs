//! How a task becomes an instance: the same for each source that lists tasks, so that a task is found under one name
//! and with the same ports, whichever source lists it.
//!
//! | field | value |
//! |---|---|
//! | id | `mesos:TASK`, `marathon:TASK` |
//! | service | the name for discovery as a DNS label: `api.product` → `api-product` |
//! | | for a pod's sidecar, the container's name comes first: `side-api-product` |
//! | tags | the framework's name |
//! | port | the first port that the task announces, else the first one of the agent that it was given |
//! | address | where that port is reached, or its own in a container network; empty if that is the node's address |
//! | ports | all ports at that address, if there are several |
//!
//! A port of a container is reached at the task's own address. Until that is known, the instance has no port, and a
//! critical check says why.

use model::{
    Check, CheckId, Instance, InstanceId, LabelRules, Mesos, MesosTask, NAMED_PORTS_MAX, NO_RESULT,
    NamedPort, Phase, PortPlace, Registration, ServiceName, Status, Text, TextMap,
};
use rutter_core::Listed;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// A task as a source lists it.
#[derive(Debug, Clone, Default)]
pub struct ListedTask {
    /// The instance's id.
    pub id: InstanceId,
    /// The name or address of its agent.
    pub host: Text,
    /// The names, addresses and ports from which its DNS records are made.
    pub task: MesosTask,
    /// Whether it is in a network in which each task has an address.
    pub has_own_address: bool,
    /// Where it is in its life, from staging to being killed.
    pub phase: Phase,
    /// Its labels, which become the instance's metadata.
    pub labels: TextMap,
    /// The results of its health checks.
    pub health: Vec<Health>,
}

/// The result of a health check that the source runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Health {
    /// The name of the check, unique in its task.
    pub name: Text,
    /// Whether the task is healthy; `None` if there is no result yet.
    pub is_healthy: Option<bool>,
    /// More about the result.
    pub output: Text,
}

impl ListedTask {
    /// The task as an instance; `None` if no letter or digit of its name can be part of a service's name.
    pub fn listed(self) -> Option<Listed> {
        let MesosTask { id, name, discovery_name, ports, host_ports, .. } = &self.task;
        if container(id).is_some() && ports.is_empty() && host_ports.is_empty() {
            return self.listed_as_sidecar();
        }

        let service = service(if discovery_name.is_empty() { name } else { discovery_name })?;
        Some(self.instance_of(service))
    }

    /// The task of a pod's container as an instance of a service of its own, `CONTAINER-POD`.
    ///
    /// All containers share the pod's discovery name, but its clients expect the pod's first port, as for an app.
    pub fn listed_as_sidecar(self) -> Option<Listed> {
        let service = service(&format!("{}.{}", self.task.name, self.task.discovery_name))?;
        Some(self.instance_of(service))
    }

    fn instance_of(self, service: ServiceName) -> Listed {
        let ListedTask { id, host, task, has_own_address, phase, labels, health } = self;

        // An instance has one address, so the first port decides between the agent's and the task's own.
        let place = match task.ports.first() {
            Some(port) => task.place(port),
            None if has_own_address && task.host_ports.is_empty() => {
                task.addresses.first().map_or(PortPlace::Unknown, |own| PortPlace::Task(own.ip))
            }
            None => PortPlace::Agent,
        };
        let ports = ports(&task, place);

        let mut instance = Instance {
            service,
            tags: [task.framework.clone()].into(),
            address: address(&task, place, &host),
            port: ports.first().map_or(0, |port| port.number),
            meta: Some(labels).filter(|labels| !labels.is_empty()),
            ..Instance::default()
        };
        if ports.len() > 1 {
            instance.name_ports(ports).expect("the ports have different names and one default");
        }
        if phase != Phase::default() {
            instance.phase = phase;
        }

        let checks = checks(&id, phase, place, health);
        instance.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
        instance.id = id;
        Listed { host, registration: Registration { instance, checks, token: None } }
    }
}

/// The name of the container in the id of a pod's task, or `None` for the task of an app.
///
/// The id has the form `pod.instance-UUID.NAME`. Since Marathon 1.8 a number follows, and the tasks of apps use the
/// same form with the name `_app`.
pub fn container(task: &str) -> Option<&str> {
    let (_, rest) = task.rsplit_once(".instance-")?;
    let name = rest.split('.').nth(1)?;
    (name != "_app").then_some(name)
}

/// The pod to which a container belongs.
#[derive(Debug)]
pub struct PodMember<'r> {
    /// The service of the pod's main container.
    pub service: ServiceName,
    /// The UUID that the containers of one instance of the pod share.
    pub instance: &'r str,
}

impl<'r> PodMember<'r> {
    /// `None` unless the row is a container that the Marathon source lists. Only that source divides a pod's labels.
    pub fn of(row: &'r Instance) -> Option<PodMember<'r>> {
        let task = row.task().filter(|task| task.app.is_none())?;
        let id = row.id.as_str().strip_prefix("marathon:")?;
        container(id)?;

        let (_, rest) = id.rsplit_once(".instance-")?;
        let (instance, _) = rest.split_once('.')?;
        Some(PodMember { service: service(&task.discovery_name)?, instance })
    }
}

/// The name of a task's service: the same label as in its DNS names, without what would be a hyphen at its end.
pub fn service(name: &str) -> Option<ServiceName> {
    let name = name.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
    let label = LabelRules::Rfc1123.label(name);
    (!label.is_empty()).then(|| ServiceName::from(label.as_str()))
}

/// The ports that are reached at `place`; the first is the default. If there are several, each gets a unique name.
fn ports(task: &MesosTask, place: PortPlace) -> Vec<NamedPort> {
    let named = |number: u16, name: &Text, protocol: &Text| NamedPort {
        name: name.clone(),
        number: number.into(),
        is_default: false,
        protocol: protocol.clone(),
    };

    let mut ports: Vec<NamedPort> = if task.ports.is_empty() {
        task.host_ports.iter().map(|number| named(*number, &Text::EMPTY, &Text::EMPTY)).collect()
    } else if place == PortPlace::Unknown {
        Vec::new()
    } else {
        let reachable = task.ports.iter().filter(|port| task.place(port) == place);
        reachable.map(|port| named(port.number, &port.name, &port.protocol)).collect()
    };

    ports.retain(|port| port.number > 0);
    if ports.len() > 1 {
        ports = merged(ports);
    }
    ports.truncate(NAMED_PORTS_MAX);
    if ports.len() > 1 {
        make_names_unique(&mut ports);
    }

    if let Some(first) = ports.first_mut() {
        first.is_default = true;
    }
    ports
}

/// Merges ports with the same number and name. A task announces a port once for each protocol and network.
fn merged(ports: Vec<NamedPort>) -> Vec<NamedPort> {
    let mut merged: Vec<NamedPort> = Vec::with_capacity(ports.len());
    let mut known: BTreeMap<(i64, Text), usize> = BTreeMap::new();
    for port in ports {
        match known.entry((port.number, port.name.clone())) {
            Entry::Vacant(free) => {
                free.insert(merged.len());
                merged.push(port);
            }
            Entry::Occupied(at) => {
                let protocol = &mut merged[*at.get()].protocol;
                // An empty protocol means all protocols.
                if protocol.is_empty() || port.protocol.is_empty() {
                    *protocol = Text::EMPTY;
                } else if !protocol.split(',').any(|known| known == port.protocol.as_str()) {
                    *protocol = Text::from(format!("{protocol},{}", port.protocol));
                }
            }
        }
    }
    merged
}

/// Gives each port a unique name. The first free candidate wins: the port's own name, `NUMBER`, `NUMBER-PROTOCOL`, then
/// `NUMBER-1`, `NUMBER-2` and so on.
fn make_names_unique(ports: &mut [NamedPort]) {
    let mut names = BTreeSet::new();
    for port in ports {
        let NamedPort { name, number, protocol, .. } = &*port;
        let others = [number.to_string(), format!("{number}-{protocol}")].map(Text::from);
        let counted = (1..).map(|count| Text::from(format!("{number}-{count}")));
        let mut candidates = [name.clone()].into_iter().chain(others).chain(counted);

        let is_free = |name: &Text| !name.trim().is_empty() && !names.contains(name);
        port.name = candidates.find(is_free).expect("some count is free");
        names.insert(port.name.clone());
    }
}

/// The address of a task whose first port is at this place; empty if that is the address of its node.
fn address(task: &MesosTask, at: PortPlace, host: &str) -> Text {
    let reached = match at {
        PortPlace::Task(ip) => Some(ip),
        PortPlace::Agent | PortPlace::Unknown => task.host_addresses.first().copied(),
    };
    match reached {
        Some(ip) if host.parse::<IpAddr>() != Ok(ip) => Text::from(ip.to_string()),
        _ => Text::EMPTY,
    }
}

/// One check for each health result. A further check reports a problem that these results do not show, for example that
/// the task is being killed.
fn checks(id: &InstanceId, phase: Phase, place: PortPlace, health: Vec<Health>) -> Vec<Check> {
    let check = |kind: &str, name: Text, status, output| Check {
        id: CheckId::new(format!("{id}:{kind}")),
        name,
        status,
        output,
        ..Check::default()
    };

    let mut checks: Vec<Check> = Vec::with_capacity(health.len() + 1);
    for Health { name, is_healthy, output } in health {
        let (status, output) = match is_healthy {
            Some(true) => (Status::Passing, output),
            Some(false) => (Status::Critical, output),
            None => (Status::Critical, NO_RESULT.into()),
        };
        checks.push(check(&name, name.clone(), status, output));
    }

    let is_critical = checks.iter().any(|check| check.status == Status::Critical);
    let state = match phase {
        Phase::Running | Phase::Draining if place == PortPlace::Unknown => {
            Some((Status::Critical, "the task has no address yet"))
        }
        Phase::Running => None,
        Phase::Unhealthy if is_critical => None,
        Phase::Unhealthy => Some((Status::Critical, "the task is unhealthy")),
        Phase::Draining => Some((Status::Warning, "the agent is being drained")),
        Phase::Staging => Some((Status::Critical, "the task has not started yet")),
        Phase::Unreachable => Some((Status::Critical, "the agent cannot be reached")),
        Phase::Killing => Some((Status::Critical, "the task is being killed")),
    };
    if let Some((status, output)) = state {
        checks.push(check("phase", "Task".into(), status, output.into()));
    }
    checks
}

#[cfg(test)]
mod tests;
