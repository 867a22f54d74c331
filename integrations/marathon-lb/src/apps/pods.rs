//! Publishes the containers of a pod as one app.
//!
//! Each container is a service in the catalog, but a rollout can rename it or move its port to another container. So the
//! pod owns the ports and hosts. One instance of the pod defines them, and each instance serves them from whichever
//! container has them in its version.

use super::{Candidate, definition_of};
use crate::app::{Definition, Endpoint, Kind, PortDetails, Task};
use crate::diagnostic::EdgeDiagnostic;
use mesos::PodMember;
use model::{HAPROXY_PREFIX, Instance, Text, TextMap};
use std::collections::BTreeMap;

/// The only label whose value is the index of a port.
const CHECK_PORT_INDEX: &str = "BACKEND_HEALTHCHECK_PORT_INDEX";

struct Container<'c> {
    candidate: &'c Candidate<'c>,
    definition: Definition,
    diagnostics: Vec<EdgeDiagnostic>,
}

/// A port of a container.
#[derive(Clone, Copy)]
struct Port<'c> {
    container: &'c Container<'c>,
    index: usize,
}

/// Why ports of two instances have the same purpose, from the weakest reason to the strongest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Name,
    Host,
    PublicPort,
}

/// The app of a sidecar's pod. A sidecar to which an operator has given a service port remains a separate app.
pub(super) fn app_of_sidecar(row: &Instance) -> Option<Text> {
    let pod = PodMember::of(row)?;
    let is_included = pod.service != row.service && row.steered.service_port.is_none();

    is_included.then(|| pod.service.fold().text().clone())
}

/// Returns the definition of a pod, and gives its tasks the ports of that definition. `None` if no row is a sidecar.
pub(super) fn combine(
    app: &Text,
    candidates: &[Candidate<'_>],
    tasks: &mut [Task],
    diagnostics: &mut Vec<EdgeDiagnostic>,
) -> Option<Definition> {
    if candidates.iter().all(|candidate| app_of_sidecar(candidate.row).is_none()) {
        return None;
    }

    let instances = instances(app, candidates);
    let defining = instances.iter().max_by_key(|containers| {
        let serving = containers.iter().filter(|it| it.candidate.gets_traffic).count();
        let created = containers.iter().map(|it| it.candidate.row.created).max();
        (serving == containers.len(), serving > 0, created)
    })?;
    diagnostics.extend(defining.iter().flat_map(|container| &container.diagnostics).cloned());

    let wanted: Vec<Port<'_>> = defining.iter().flat_map(Container::ports).collect();
    for containers in &instances {
        align(containers, &wanted, tasks);
    }

    Some(Definition {
        kind: Kind::Service,
        labels: labels(defining, wanted.len()),
        service_ports: wanted.iter().map(|port| port.service_port()).collect(),
        ports: wanted.iter().map(|port| port.details()).collect(),
        ..Definition::default()
    })
}

/// Whether two tasks of a combined pod serve the same port.
pub(super) fn share_a_port(one: &Task, other: &Task) -> bool {
    let mut pairs = one.endpoints.iter().zip(&other.endpoints);
    pairs.any(|(one, other)| one.address.is_some() && other.address.is_some())
}

/// The containers of each instance of the pod. Any other row of the pod's service is an instance by itself.
fn instances<'c>(app: &Text, candidates: &'c [Candidate<'c>]) -> Vec<Vec<Container<'c>>> {
    let mut instances: BTreeMap<_, Vec<Container<'c>>> = BTreeMap::new();
    for candidate in candidates {
        let row = candidate.row;
        let id = PodMember::of(row).map_or(row.id.as_str(), |pod| pod.instance);
        let mut diagnostics = Vec::new();
        let definition = definition_of(app, row, &mut diagnostics);

        let container = Container { candidate, definition, diagnostics };
        instances.entry((id, row.node.as_str())).or_default().push(container);
    }

    // A last good definition may match ports by position, so a private container must not displace a public container.
    for containers in instances.values_mut() {
        containers.sort_by_cached_key(|container| {
            let is_public = container.ports().any(Port::is_public);
            (!is_public, app_of_sidecar(container.candidate.row).is_some())
        });
    }
    instances.into_values().collect()
}

/// Gives each task of one instance all `wanted` ports, with an address only for the ports that its container serves.
fn align(containers: &[Container<'_>], wanted: &[Port<'_>], tasks: &mut [Task]) {
    let serving: Vec<_> = wanted.iter().map(|port| port.counterpart(containers)).collect();

    for at in containers.iter().filter_map(|container| container.candidate.task) {
        let own = std::mem::take(&mut tasks[at].endpoints);
        for (port, serving) in wanted.iter().zip(&serving) {
            let serving = serving.filter(|port| port.container.candidate.task == Some(at));
            tasks[at].endpoints.push(Endpoint {
                address: serving.and_then(|port| own.get(port.index)?.address),
                name: port.details().name,
                service_port: port.service_port(),
            });
        }
    }
}

/// The labels of all containers, renumbered for the `total` ports of the pod.
fn labels(containers: &[Container<'_>], total: usize) -> TextMap {
    let mut labels: BTreeMap<Text, Text> = BTreeMap::new();
    let mut ports = 0..0;

    for Container { definition, .. } in containers {
        ports = ports.end..ports.end + definition.service_ports.len();
        // A port that the container lacks must not become a port of the next container.
        let renumbered = |index: usize| ports.clone().nth(index).unwrap_or(index.max(total));

        for (name, value) in definition.labels.iter() {
            if name.as_str() == "HAPROXY_GROUP" {
                for index in ports.clone() {
                    labels.entry(label_name(index, "GROUP")).or_insert_with(|| value.clone());
                }
            } else if let Some((index, setting)) = name[HAPROXY_PREFIX.len()..].split_once('_')
                && let Ok(index) = index.parse::<usize>()
            {
                let value = match value.trim().parse::<usize>() {
                    Ok(other) if setting == CHECK_PORT_INDEX => {
                        renumbered(other).to_string().into()
                    }
                    _ => value.clone(),
                };
                labels.insert(label_name(renumbered(index), setting), value);
            } else {
                labels.insert(name.clone(), value.clone());
            }
        }
    }
    labels.into_iter().collect()
}

fn label_name(index: usize, setting: &str) -> Text {
    format!("{HAPROXY_PREFIX}{index}_{setting}").into()
}

impl Container<'_> {
    fn ports(&self) -> impl Iterator<Item = Port<'_>> {
        (0..self.definition.service_ports.len()).map(move |index| Port { container: self, index })
    }
}

impl<'c> Port<'c> {
    fn label(self, setting: &str) -> Option<&'c Text> {
        self.container.definition.labels.get(label_name(self.index, setting).as_str())
    }

    fn details(self) -> PortDetails {
        self.container.definition.ports.get(self.index).cloned().unwrap_or_default()
    }

    fn service_port(self) -> u16 {
        self.container.definition.service_ports[self.index]
    }

    fn public_port(self) -> u16 {
        self.label("PORT").and_then(|port| port.trim().parse().ok()).unwrap_or(self.service_port())
    }

    fn is_public(self) -> bool {
        self.public_port() > 0 || self.label("VHOST").is_some()
    }

    /// The port with the same purpose among the containers of an instance.
    fn counterpart<'o>(self, containers: &'o [Container<'o>]) -> Option<Port<'o>> {
        let ports = containers.iter().flat_map(Container::ports);
        let matches = ports.filter(|other| self.evidence(*other).is_some());

        // Two ports can have the same public port in different groups. Then the name decides.
        matches.max_by_key(|other| (self.evidence(*other), self.has_name_of(*other)))
    }

    fn has_name_of(self, other: Port<'_>) -> bool {
        let name = self.details().name;
        name == other.details().name && (!name.is_empty() || self.index == other.index)
    }

    fn evidence(self, other: Port<'_>) -> Option<Evidence> {
        if self.public_port() > 0 && self.public_port() == other.public_port() {
            Some(Evidence::PublicPort)
        } else if self.label("VHOST").is_some()
            && self.label("VHOST") == other.label("VHOST")
            && self.label("PATH") == other.label("PATH")
        {
            Some(Evidence::Host)
        } else {
            self.has_name_of(other).then_some(Evidence::Name)
        }
    }
}
