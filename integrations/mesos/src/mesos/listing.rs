//! From a cluster to the set that is published.
//!
//! Only what changed is made anew: a cluster has thousands of tasks, and an event changes one.

use super::cluster::Cluster;
use super::ids;
use super::masters::Masters;
use super::members::{Agent, Framework};
use super::pods::Sidecars;
use super::task::{State, Task};
use crate::hosts::Hosts;
use crate::task::{Health, ListedTask};
use model::{
    Check, CheckId, Instance, InstanceId, Mesos, MesosAgent, MesosFramework, MesosTask,
    Registration, Status, Text,
};
use rutter_core::{Finding, Item, Listed, Part, Set, Unread};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The most agents, tasks and hosts that diagnostics name.
const MAX_NAMED: usize = 20;

/// The key of the item with the agents, frameworks and masters, after those of all tasks.
const MEMBERS: &str = "\u{10ffff}";

/// The tasks as they were last published.
#[derive(Debug, Default)]
pub struct Listing {
    places: BTreeMap<Text, Place>,
    /// The names of the frameworks by id.
    frameworks: BTreeMap<Text, Text>,
    /// The agent of each task whose agent or framework is not listed.
    waiting: BTreeMap<Text, Text>,
    sidecars: Sidecars,
    masters: Masters,
    /// The addresses that agents and frameworks had before the start, until the first set.
    earlier_addresses: BTreeMap<InstanceId, Vec<IpAddr>>,
    set: Set,
}

/// What a task takes over from its agent.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    host: Text,
    addresses: Vec<IpAddr>,
    is_draining: bool,
}

impl Listing {
    /// Notes the addresses of an instance from before the start. They count while its host's name cannot be resolved.
    pub fn resume(&mut self, row: &Instance, hosts: &mut Hosts) {
        match row.mesos.as_deref() {
            Some(
                Mesos::Agent(MesosAgent { addresses, .. })
                | Mesos::Framework(MesosFramework { addresses, .. }),
            ) => {
                self.earlier_addresses.insert(row.id.clone(), addresses.clone());
            }
            Some(Mesos::Master(master)) => {
                if let Some(host) = ids::host_of_master(&row.id) {
                    hosts.assume(&Text::new(host), &master.addresses);
                }
            }
            Some(Mesos::Task(_)) | None => {}
        }
    }

    /// Gives the names of agents and frameworks their earlier addresses, now that the master has said which names they have.
    fn assume_earlier(&mut self, cluster: &Cluster, hosts: &mut Hosts) {
        let earlier = std::mem::take(&mut self.earlier_addresses);
        if earlier.is_empty() {
            return;
        }

        let agents =
            cluster.agents.values().map(|agent| (ids::of_agent(&agent.id), &agent.reached_at));
        let frameworks =
            cluster.frameworks.values().map(|it| (ids::of_framework(&it.id), framework_host(it)));

        for (id, host) in agents.chain(frameworks) {
            if let Some(addresses) = earlier.get(&id) {
                hosts.assume(host, addresses);
            }
        }
    }

    /// The set of a cluster. `now` is the time since the start.
    pub fn set(
        &mut self,
        cluster: &mut Cluster,
        masters: &Masters,
        hosts: &mut Hosts,
        now: Duration,
    ) -> Set {
        self.set.ended.expire(now);
        self.set.ended.extend(cluster.ended.drain(..));
        self.set.given_up.expire(now);
        self.set.given_up.extend(cluster.given_up.drain(..));
        self.assume_earlier(cluster, hosts);
        if std::mem::take(&mut cluster.is_more_changed) || self.masters != *masters {
            self.masters = masters.clone();
            self.place(cluster, hosts);
            self.list_members(cluster, hosts);
        }

        self.sidecars.update(&cluster.tasks, &mut cluster.changed);
        for id in std::mem::take(&mut cluster.changed) {
            let item = self.item(cluster, &id);
            self.set.put(&id, item);
        }
        let mut waiting: BTreeMap<&Text, (usize, &Text)> = BTreeMap::new();
        self.waiting
            .iter()
            .for_each(|(task, agent)| waiting.entry(agent).or_insert((0, task)).0 += 1);
        let waiting = waiting.into_iter().take(MAX_NAMED).map(|(agent, (count, first))| {
            Finding::bad_input(
                "agent or framework is not listed",
                format!("{agent}: {count} of its tasks wait for it, such as {first}"),
            )
        });
        self.set.notes = waiting.collect();
        self.set.clone()
    }

    fn list_members(&mut self, cluster: &Cluster, hosts: &mut Hosts) {
        let mut instances = Vec::new();
        let mut diagnostics = Vec::new();
        // A node has the address of the first instance on it: that of its agent, if it has one.
        let agents = cluster.agents.values().filter(|agent| !agent.is_gone);
        instances.extend(agents.map(|is| agent(is, hosts.addresses(&is.reached_at))));
        let frameworks = cluster.frameworks.values();
        instances.extend(frameworks.map(|is| framework(is, hosts.addresses(framework_host(is)))));
        instances.extend(self.masters.list(hosts).into_iter().map(|(at, is)| master(&at.host, is)));
        diagnostics.extend(unresolved(cluster, hosts));
        diagnostics.extend(
            cluster
                .unreadable
                .iter()
                .map(|what| Finding::bad_input("object cannot be read", what.clone())),
        );
        hosts.forget_unused();
        self.set.put(&MEMBERS.into(), Item { instances, diagnostics, ..Item::default() });
        let may_return = |returned: &BTreeSet<Text>, row: &Instance| {
            row.task().is_none_or(|task| {
                !returned.contains(&task.agent) || !returned.contains(&task.framework)
            })
        };
        let part = cluster.is_recovering.then(|| Part {
            error: None,
            unread: Some(Unread::new(cluster.returned.clone(), may_return)),
        });
        self.set.parts =
            part.map(|part| ("agents that have not returned".into(), part)).into_iter().collect();
    }

    /// Finds out where the tasks of each agent run, and which tasks have another place or framework now.
    fn place(&mut self, cluster: &mut Cluster, hosts: &mut Hosts) {
        let place = |(id, agent): (&Text, &Arc<Agent>)| {
            let addresses = hosts.addresses(&agent.reached_at);
            (
                id.clone(),
                Place { host: agent.host.clone(), addresses, is_draining: agent.is_draining },
            )
        };
        let places =
            std::mem::replace(&mut self.places, cluster.agents.iter().map(place).collect());
        let names =
            cluster.frameworks.iter().map(|(id, it)| (id.clone(), it.name.clone())).collect();
        let names = std::mem::replace(&mut self.frameworks, names);
        if places != self.places || names != self.frameworks {
            let moved = cluster.tasks.iter().filter(|it| {
                places.get(&it.agent) != self.places.get(&it.agent)
                    || names.get(&it.framework) != self.frameworks.get(&it.framework)
            });
            cluster.changed.extend(moved.map(|task| task.id.clone()));
        }
    }

    /// The tasks with an id whose agent and framework are known.
    fn item(&mut self, cluster: &Cluster, id: &Text) -> Item {
        let mut item = Item::default();
        let mut is_second = false;
        self.waiting.remove(id);
        for task in cluster.tasks.with_id(id) {
            let Some((place, framework)) =
                self.places.get(&task.agent).zip(self.frameworks.get(&task.framework))
            else {
                // An unreachable task of an agent that left before the start has no known host.
                if task.state != State::Unreachable {
                    self.waiting.insert(id.clone(), task.agent.clone());
                }
                continue;
            };

            let found = listed(task, place, framework, is_second);
            is_second = true;

            let found =
                if self.sidecars.contains(id) { found.listed_as_sidecar() } else { found.listed() };
            match found {
                Some(listed) => item.instances.push(listed),
                None => item.diagnostics.push(Finding::bad_input(
                    "task has no usable name",
                    format!("{:?} of {id}: it needs a letter or digit", task.known_as()),
                )),
            }
            item.diagnostics.extend(task.wrong_ports.iter().take(MAX_NAMED).map(|why| {
                Finding::bad_input(
                    "port cannot be read",
                    format!("task {}: {why}", id.escape_debug()),
                )
            }));
        }
        item.instances.shrink_to_fit();
        item
    }
}

/// What a task's instance is made of. With `is_second`, another framework has its id too.
fn listed(task: &Task, place: &Place, framework: &Text, is_second: bool) -> ListedTask {
    let [first, second] = ids::of_task(task);
    let health = task.is_checked().then(|| Health {
        name: "health".into(),
        is_healthy: task.running.healthy,
        output: Text::EMPTY,
    });
    let facts = MesosTask {
        id: task.id.clone(),
        name: task.name.clone(),
        discovery_name: task.discovery_name.clone(),
        framework: framework.clone(),
        agent: task.agent.clone(),
        host_addresses: place.addresses.clone(),
        addresses: task.running.addresses.clone(),
        host_ports: task.host_ports.clone(),
        ports: task.ports.clone(),
        app: None,
    };
    ListedTask {
        id: if is_second { second } else { first },
        host: place.host.clone(),
        task: facts,
        has_own_address: task.has_own_address,
        phase: task.phase(place.is_draining),
        labels: task.labels.clone(),
        health: health.into_iter().collect(),
    }
}

/// The hosts without an address, each with a task that has none because of it.
fn unresolved(cluster: &Cluster, hosts: &Hosts) -> Vec<Finding> {
    let task_on = |name: &Text| {
        let agent = cluster.agents.values().find(|agent| agent.reached_at == *name)?;
        cluster.tasks.iter().find(|task| task.agent == agent.id)
    };
    let diagnostic = |(name, error): (&Text, &str)| {
        let without = match task_on(name) {
            Some(task) => format!("its tasks, such as {}, have no addresses", task.id),
            None => "it has no addresses".to_owned(),
        };
        let detail = format!("{name}: {error}; {without}");
        Finding::bad_input("host name cannot be resolved", detail)
    };
    hosts.unresolved().take(MAX_NAMED).map(diagnostic).collect()
}

/// The host at which the scheduler of a framework is reached.
fn framework_host(framework: &Framework) -> &Text {
    framework.pid.as_ref().map_or(&framework.host, |pid| &pid.host)
}

fn framework(is: &Framework, addresses: Vec<IpAddr>) -> Listed {
    let id = ids::of_framework(&is.id);
    let port = is.pid.as_ref().map_or(0, |pid| pid.port);
    let inactive = (!is.is_active).then(|| Check {
        id: CheckId::new(format!("{id}:active")),
        name: "Framework".into(),
        status: Status::Critical,
        output: "the framework is not active".into(),
        ..Check::default()
    });
    let tags = [is.name.clone()];
    let host = framework_host(is);
    let facts = MesosFramework { name: is.name.clone(), addresses, port, is_active: is.is_active };
    let mut listed = member(id, "mesos-framework", host, port, Mesos::Framework(facts));
    listed.registration.instance.tags = tags.into();
    listed.registration.checks.extend(inactive);
    listed
}

fn agent(is: &Agent, addresses: Vec<IpAddr>) -> Listed {
    let id = ids::of_agent(&is.id);
    let facts = MesosAgent { addresses, port: is.port };
    member(id, "mesos-agent", &is.host, is.port, Mesos::Agent(facts))
}

fn master(host: &Text, is: model::MesosMaster) -> Listed {
    let id = ids::of_master(host, is.port);
    let port = is.port;
    let is_leader = is.is_leader;
    let mut listed = member(id, "mesos-master", host, port, Mesos::Master(is));
    if is_leader {
        listed.registration.instance.tags = ["leader".into()].into();
    }
    listed
}

/// An instance that is a part of the cluster itself.
fn member(id: InstanceId, service: &str, host: &Text, port: u16, facts: Mesos) -> Listed {
    let mut instance =
        Instance { id, service: service.into(), port: port.into(), ..Instance::default() };
    instance.mesos = Some(Arc::new(facts));
    Listed {
        host: host.clone(),
        registration: Registration { instance, checks: Vec::new(), token: None },
    }
}

#[cfg(test)]
mod tests;
