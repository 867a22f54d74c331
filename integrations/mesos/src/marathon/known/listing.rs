//! The set that is published, from what is known.

use super::{Known, KnownTask, Scope};
use crate::hosts::Hosts;
use crate::marathon::app::{State, Task};
use crate::marathon::definition::{Definition, reversed};
use crate::marathon::ports;
use crate::marathon::readiness::Readiness;
use crate::task::{Health, ListedTask};
use model::{AddressSource, Instance, InstanceId, MesosTask, TaskAddress, Text};
use rutter_core::{Finding, Item, Listed, Part, Set, Unread};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// The outputs of the check `readiness`. The next reader restores the task's readiness from them.
pub(super) const UNREAD: &str = "its definition has not been read yet";
pub(super) const ABANDONED: &str = "its deployment ended before the readiness check succeeded";
const WAITING: &str = "the readiness check has not succeeded yet";

impl Known {
    /// The instances of all tasks, with what is wrong with the others.
    pub fn set(&mut self) -> Set {
        for id in std::mem::take(&mut self.outdated) {
            let item = self.item(&id);
            let name = Text::from(format!("app {}", id.escape_debug()));
            self.set.put(&id, item);
            self.set.parts.remove(&name);
            self.set.parts.extend(self.part(&id).map(|part| (name, part)));
        }
        let shared = self.shared_ports.take().unwrap_or_else(|| self.shared_service_ports());
        self.set.notes = self.diagnostics.values().flatten().chain(&shared).cloned().collect();
        self.shared_ports = Some(shared);
        self.set.clone()
    }

    /// The instances of an app, with its hosts whose names cannot be resolved.
    fn item(&mut self, id: &Text) -> Item {
        let mut item = Item { app: self.defined_app(id), ..Item::default() };
        let Some(app) = self.apps.get_mut(id) else { return item };

        item.diagnostics.clone_from(&app.diagnostics);
        for known in app.tasks.values_mut() {
            if known.listed.is_none() {
                known.listed = Some(list(known, &self.framework, &mut self.hosts));
            }
            item.instances.extend(known.listed.clone().flatten());
            item.diagnostics.extend(known.finding(id));

            let task = &known.task;
            item.diagnostics.extend(self.hosts.error(&task.host).map(|why| {
                let detail =
                    format!("app {}: host {}: {why}", id.escape_debug(), task.host.escape_debug());
                Finding::bad_input("host name cannot be resolved", detail)
            }));
        }
        item
    }

    /// The state of an app that cannot be read completely. An empty id stands for any app or pod.
    fn part(&self, id: &Text) -> Option<Part> {
        let app = self.apps.get(id);
        let is_unread = |scope: Scope| self.unread[scope.lane()].contains(id);
        let is_of = |apps: &BTreeSet<Text>, row: &Instance| {
            row.app().is_some_and(|app| apps.contains(&app.id))
        };
        let unread = match (is_unread(Scope::All), is_unread(Scope::Pods)) {
            (true, _) if id.is_empty() => Some(Unread::any()),
            (_, true) if id.is_empty() => Some(Unread::new([], |_, row| row.app().is_none())),
            (_, true) => Some(containers_of(id)),
            _ if app.is_some_and(|app| app.is_partial && app.is_pod) => Some(containers_of(id)),
            _ if app.is_some_and(|app| app.is_partial) => Some(Unread::new([id.clone()], is_of)),
            (true, _) => app.is_none().then(|| Unread::new([id.clone()], is_of)),
            (false, false) => return None,
        };
        Some(Part {
            error: Some("Marathon returns it in a form that cannot be read".to_owned()),
            unread,
        })
    }

    /// Takes over the result of a lookup; returns whether it changes the set.
    pub fn set_host(
        &mut self,
        name: &Text,
        found: Result<Vec<IpAddr>, String>,
        now: Duration,
    ) -> bool {
        let is_new = self.hosts.found(name, found, now);
        for (id, app) in self.apps.iter_mut().take_while(|_| is_new) {
            for known in app.tasks.values_mut().filter(|known| known.task.host == *name) {
                known.listed = None;
                self.outdated.insert(id.clone());
            }
        }
        is_new
    }

    /// Forgets the names of hosts without a task.
    pub fn forget_hosts(&mut self) {
        let tasks = self.apps.values().flat_map(|app| app.tasks.values());
        for known in tasks {
            self.hosts.addresses(&known.task.host);
        }
        self.hosts.forget_unused();
    }
}

impl KnownTask {
    /// Why the task gets less traffic than Marathon's own pages suggest, if it does.
    pub fn finding(&self, app: &str) -> Option<Finding> {
        let (cause, why) = if self.definition.has_unknown_ports {
            (
                "ports of a task are unknown",
                "its version cannot be read and had other ports, so no service port or virtual IP leads to it",
            )
        } else if matches!(self.task.readiness, Readiness::Abandoned(_)) {
            ("task never became ready", ABANDONED)
        } else {
            return None;
        };

        let detail =
            format!("app {}: task {}: {why}", app.escape_debug(), self.task.id.escape_debug());
        Some(Finding::bad_input(cause, detail).with_remedy("kill the task, or restart its app"))
    }
}

/// The rows of one pod.
fn containers_of(pod: &str) -> Unread {
    Unread::new([reversed(pod)], |names, row| {
        row.task().is_some_and(|task| task.app.is_none() && names.contains(&task.discovery_name))
    })
}

/// A task as an instance; `None` for one without a host, which belongs to no node yet.
fn list(known: &KnownTask, framework: &Text, hosts: &mut Hosts) -> Option<Listed> {
    let KnownTask { task, definition, .. } = known;
    if task.host.is_empty() {
        return None;
    }
    let mut host_ports: Vec<u16> =
        task.host_ports.iter().copied().filter(|port| *port > 0).collect();
    host_ports.sort_unstable();
    let mesos = MesosTask {
        id: task.id.clone(),
        name: task.name.clone().unwrap_or_else(|| definition.name.clone()),
        discovery_name: definition.name.clone(),
        framework: framework.clone(),
        agent: task.agent.clone(),
        host_addresses: hosts.addresses(&task.host),
        addresses: own_addresses(task, definition),
        host_ports,
        ports: definition
            .task_ports
            .clone()
            .unwrap_or_else(|| ports::of_task(&definition.ports, &task.host_ports)),
        app: definition.app.clone(),
    };
    let listed = ListedTask {
        id: instance_id(&task.id),
        host: task.host.clone(),
        task: mesos,
        has_own_address: definition.has_own_address,
        phase: known.phase(),
        labels: definition.labels.clone(),
        health: health(task, definition),
    };

    if definition.is_sidecar { listed.listed_as_sidecar() } else { listed.listed() }
}

pub(super) fn instance_id(task: &str) -> InstanceId {
    InstanceId::new(format!("marathon:{task}"))
}

/// The addresses of a task, as its status in Mesos has them: Docker's executor adds a label with the first one.
fn own_addresses(task: &Task, definition: &Definition) -> Vec<TaskAddress> {
    let of = |from| move |ip: &IpAddr| TaskAddress { ip: *ip, from };
    let network = task.addresses.iter().map(of(AddressSource::NetworkInfo));
    let label = if definition.is_in_docker_network { task.addresses.first() } else { None };
    network.chain(label.map(of(AddressSource::DockerLabel))).collect()
}

/// The name of the health check at this position, which is also the end of its id.
pub(super) fn health_name(position: usize) -> String {
    if position == 0 { "health".to_owned() } else { format!("health-{}", position + 1) }
}

/// A result for each health check, and one for a failed readiness check.
fn health(task: &Task, definition: &Definition) -> Vec<Health> {
    let result = |position: usize| {
        let result = task.health.get(position);
        let is_healthy = result.and_then(|result| result.is_alive);
        // Marathon keeps the cause of an earlier failure, which says nothing about a task that is healthy.
        let cause = result
            .filter(|result| result.is_alive == Some(false))
            .map(|result| result.cause.clone());
        Health { name: health_name(position).into(), is_healthy, output: cause.unwrap_or_default() }
    };
    let count = definition.checks.max(task.health.len());
    let mut health: Vec<Health> = (0..count).map(result).collect();
    if !task.readiness.is_ready() && matches!(task.state, State::Running | State::Unreachable) {
        let output = Text::from(match task.readiness {
            Readiness::Unread => UNREAD,
            Readiness::Abandoned(_) => ABANDONED,
            _ => WAITING,
        });
        health.push(Health { name: "readiness".into(), is_healthy: Some(false), output });
    }
    health
}
