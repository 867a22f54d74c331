//! The set that is published, from what is known.

use super::{Known, KnownTask};
use crate::hosts::Hosts;
use crate::marathon::app::{State, Task};
use crate::marathon::definition::Definition;
use crate::marathon::ports;
use crate::task::{Health, ListedTask};
use model::{AddressSource, InstanceId, MesosTask, TaskAddress, Text};
use seams::{Complaint, Listed, Set};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

impl Known {
    /// The instances of all tasks, with what is wrong with the others.
    pub fn set(&mut self) -> Set {
        let mut complaints: Vec<Complaint> = self.complaints.values().flatten().cloned().collect();
        let mut instances = Vec::new();
        complaints.extend(self.apps.values().flat_map(|app| &app.complaints).cloned());
        complaints.extend(self.shared_service_ports());
        let Known { apps, hosts, framework, .. } = self;
        for known in apps.values_mut().flat_map(|app| app.tasks.values_mut()) {
            let KnownTask { task, definition, listed } = known;
            let make = || list(task, definition, framework, hosts);
            instances.extend(listed.get_or_insert_with(make).clone());
        }
        let ended = self.ended.keys().map(|id| instance_id(id)).collect();
        complaints.extend(self.unknown_hosts());
        Set { instances, complaints, ended, ..Set::default() }
    }

    /// The hosts whose names cannot be resolved, with their apps.
    fn unknown_hosts(&self) -> Vec<Complaint> {
        let unknown: BTreeMap<&Text, &str> = self.hosts.unresolved().collect();
        if unknown.is_empty() {
            return Vec::new();
        }
        let mut complaints = Vec::new();
        for (id, app) in &self.apps {
            let hosts: BTreeSet<&Text> = app.tasks.values().map(|known| &known.task.host).collect();
            for host in hosts {
                let Some(why) = unknown.get(host) else { continue };
                let (id, host) = (id.escape_debug(), host.escape_debug());
                let detail = format!("app {id}: host {host}: {why}");
                complaints.push(Complaint { cause: "host name cannot be resolved", detail });
            }
        }
        complaints
    }

    /// The host names that are to be looked up now.
    pub fn hosts_due(&mut self, now: Duration) -> Vec<Text> {
        self.hosts.due(now)
    }

    /// Whether there are host names that have never been looked up.
    pub fn is_resolving(&self) -> bool {
        self.hosts.is_pending()
    }

    /// Takes over the result of a lookup; returns whether it changes the set.
    pub fn set_host(
        &mut self,
        name: &Text,
        found: Result<Vec<IpAddr>, String>,
        now: Duration,
    ) -> bool {
        let is_new = self.hosts.found(name, found, now);
        if is_new {
            let tasks = self.apps.values_mut().flat_map(|app| app.tasks.values_mut());
            tasks.filter(|known| known.task.host == *name).for_each(|known| known.listed = None);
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

/// A task as an instance; `None` for one without a host, which belongs to no node yet.
fn list(
    task: &Task,
    definition: &Definition,
    framework: &Text,
    hosts: &mut Hosts,
) -> Option<Listed> {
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
        ports: ports::of_task(&definition.ports, &task.host_ports),
        app: definition.app.clone(),
    };
    let listed = ListedTask {
        id: instance_id(&task.id),
        host: task.host.clone(),
        task: mesos,
        phase: task.phase(definition.checks),
        labels: definition.labels.clone(),
        health: health(task, definition),
    };
    listed.listed()
}

fn instance_id(task: &str) -> InstanceId {
    InstanceId::new(format!("marathon:{task}"))
}

/// The addresses of a task, as its status in Mesos has them: Docker's executor adds a label with the first one.
fn own_addresses(task: &Task, definition: &Definition) -> Vec<TaskAddress> {
    let of = |from| move |ip: &IpAddr| TaskAddress { ip: *ip, from };
    let network = task.addresses.iter().map(of(AddressSource::NetworkInfo));
    let label = task.addresses.iter().filter(|_| definition.is_in_docker_network).take(1);
    network.chain(label.map(of(AddressSource::DockerLabel))).collect()
}

/// A result for each health check, and one for a failed readiness check.
fn health(task: &Task, definition: &Definition) -> Vec<Health> {
    let result = |position: usize| {
        let name = if position == 0 { "health".into() } else { format!("health-{}", position + 1) };
        let result = task.health.get(position);
        let is_healthy = result.and_then(|result| result.is_alive);
        // Marathon keeps the cause of an earlier failure, which says nothing about a task that is healthy.
        let cause = result
            .filter(|result| result.is_alive == Some(false))
            .map(|result| result.cause.clone());
        Health { name: name.into(), is_healthy, output: cause.unwrap_or_default() }
    };
    let count = definition.checks.max(task.health.len());
    let mut health: Vec<Health> = (0..count).map(result).collect();
    if task.is_not_ready && task.state == State::Running {
        let output = Text::from("the readiness check has not succeeded yet");
        health.push(Health { name: "readiness".into(), is_healthy: Some(false), output });
    }
    health
}
