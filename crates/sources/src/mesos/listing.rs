//! From a cluster to the set that is published.
//!
//! Only what changed is made anew: a cluster has thousands of tasks, and an event changes one.

use super::cluster::Cluster;
use super::ids;
use super::masters::Masters;
use super::members::{Agent, Framework};
use super::task::{State, Task};
use super::tasks::key;
use crate::hosts::Hosts;
use crate::task::{Health, ListedTask};
use model::{
    Check, CheckId, Instance, InstanceId, Mesos, MesosAgent, MesosFramework, MesosTask,
    Registration, Status, Text,
};
use seams::{Complaint, Listed, Set};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The most agents, tasks and hosts that complaints name.
const MOST_NAMED: usize = 20;

/// The tasks as they were last published.
#[derive(Debug, Default)]
pub struct Listing {
    places: BTreeMap<Text, Arc<Place>>,
    tasks: Vec<Known>,
}

/// What a task takes over from its agent.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    host: Text,
    addresses: Vec<IpAddr>,
    is_draining: bool,
}

/// A task and what was made of it.
#[derive(Debug)]
struct Known {
    task: Arc<Task>,
    place: Arc<Place>,
    framework: Text,
    /// Whether another framework has a task with the same id before it.
    is_second: bool,
    /// `None` if it cannot have a service's name.
    listed: Option<Listed>,
}

impl Listing {
    /// The set of a cluster. `now` is the time since the start.
    pub fn set(
        &mut self,
        cluster: &mut Cluster,
        masters: &Masters,
        hosts: &mut Hosts,
        now: Duration,
    ) -> Set {
        self.place(cluster, hosts);
        let mut complaints = self.list(cluster);
        let mut instances: Vec<Listed> =
            self.tasks.iter().filter_map(|known| known.listed.clone()).collect();
        // A node has the address of the first instance on it: that of its agent, if it has one.
        let agents = cluster.agents.values().filter(|agent| !agent.is_gone);
        instances.extend(agents.map(|is| agent(is, hosts.addresses(&is.reached_at))));
        let frameworks = cluster.frameworks.values();
        instances.extend(frameworks.map(|is| framework(is, framework_addresses(is, hosts))));
        instances.extend(masters.list(hosts).into_iter().map(|(at, is)| master(&at.host, is)));
        complaints.extend(unresolved(cluster, hosts));
        complaints.extend(
            cluster
                .unreadable
                .iter()
                .map(|what| Complaint { cause: "object cannot be read", detail: what.clone() }),
        );
        hosts.forget_unused();
        let (is_partial, ended) = (cluster.is_recovering, cluster.ended(now));
        Set { instances, complaints, is_partial, ended, ..Set::default() }
    }

    /// Finds out where the tasks of each agent run.
    fn place(&mut self, cluster: &Cluster, hosts: &mut Hosts) {
        let mut former = std::mem::take(&mut self.places);
        let place = |(id, agent): (&Text, &Arc<Agent>)| {
            let addresses = hosts.addresses(&agent.reached_at);
            let is_draining = agent.is_draining;
            let place = Place { host: agent.host.clone(), addresses, is_draining };
            let known = former.remove(id).filter(|known| **known == place);
            (id.clone(), known.unwrap_or_else(|| Arc::new(place)))
        };
        self.places = cluster.agents.iter().map(place).collect();
    }

    /// Lists the tasks whose agent and framework are known; the complaints are about the others.
    fn list(&mut self, cluster: &Cluster) -> Vec<Complaint> {
        let mut former = std::mem::take(&mut self.tasks).into_iter().peekable();
        let mut last: Option<&Text> = None;
        let mut waiting: BTreeMap<&Text, (usize, &Text)> = BTreeMap::new();
        let mut complaints = Vec::new();
        self.tasks.reserve(cluster.tasks.len());
        for task in cluster.tasks.iter() {
            let framework = cluster.frameworks.get(&task.framework);
            let (Some(place), Some(framework)) = (self.places.get(&task.agent), framework) else {
                // An unreachable task of an agent that left before the start has no known host.
                if task.state != State::Unreachable {
                    waiting.entry(&task.agent).or_insert((0, &task.id)).0 += 1;
                }
                continue;
            };
            let is_second = last.replace(&task.id) == Some(&task.id);
            while former.next_if(|known| key(&known.task) < key(task)).is_some() {}
            let known = former.next_if(|known| key(&known.task) == key(task));
            let known = known.filter(|known| {
                Arc::ptr_eq(&known.task, task)
                    && Arc::ptr_eq(&known.place, place)
                    && known.framework == framework.name
                    && known.is_second == is_second
            });
            let known =
                known.unwrap_or_else(|| Known::new(task, place, &framework.name, is_second));
            if known.listed.is_none() {
                complaints.push(Complaint {
                    cause: "task has no usable name",
                    detail: format!(
                        "{:?} of {}: it needs a letter or digit",
                        task.known_as(),
                        task.id
                    ),
                });
            }
            let room = MOST_NAMED.saturating_sub(complaints.len());
            complaints.extend(task.wrong_ports.iter().take(room).map(|why| Complaint {
                cause: "port cannot be read",
                detail: format!("task {}: {why}", task.id.escape_debug()),
            }));
            self.tasks.push(known);
        }
        complaints.truncate(MOST_NAMED);
        let waiting = waiting.into_iter().take(MOST_NAMED);
        complaints.extend(waiting.map(|(agent, (count, first))| Complaint {
            cause: "agent or framework is not listed",
            detail: format!("{agent}: {count} of its tasks wait for it, such as {first}"),
        }));
        complaints
    }
}

impl Known {
    fn new(task: &Arc<Task>, place: &Arc<Place>, framework: &Text, is_second: bool) -> Known {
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
        let listed = ListedTask {
            id: if is_second { second } else { first },
            host: place.host.clone(),
            task: facts,
            phase: task.phase(place.is_draining),
            labels: task.labels.clone(),
            health: health.into_iter().collect(),
        };
        Known {
            task: Arc::clone(task),
            place: Arc::clone(place),
            framework: framework.clone(),
            is_second,
            listed: listed.listed(),
        }
    }
}

/// The hosts without an address, each with a task that has none because of it.
fn unresolved(cluster: &Cluster, hosts: &Hosts) -> Vec<Complaint> {
    let task_on = |name: &Text| {
        let agent = cluster.agents.values().find(|agent| agent.reached_at == *name)?;
        cluster.tasks.iter().find(|task| task.agent == agent.id)
    };
    let complaint = |(name, error): (&Text, &str)| {
        let without = match task_on(name) {
            Some(task) => format!("its tasks, such as {}, have no addresses", task.id),
            None => "it has no addresses".to_owned(),
        };
        let detail = format!("{name}: {error}; {without}");
        Complaint { cause: "host name cannot be resolved", detail }
    };
    hosts.unresolved().take(MOST_NAMED).map(complaint).collect()
}

fn framework_addresses(framework: &Framework, hosts: &mut Hosts) -> Vec<IpAddr> {
    hosts.addresses(framework.pid.as_ref().map_or(&framework.host, |pid| &pid.host))
}

fn framework(is: &Framework, addresses: Vec<IpAddr>) -> Listed {
    let [id] = ids::of_framework(&is.id);
    let port = is.pid.as_ref().map_or(0, |pid| pid.port);
    let inactive = (!is.is_active).then(|| Check {
        id: CheckId::new(format!("{id}:active")),
        name: "Framework".into(),
        status: Status::Critical,
        output: "the framework is not active".into(),
        ..Check::default()
    });
    let tags = [is.name.clone()];
    let host = is.pid.as_ref().map_or(&is.host, |pid| &pid.host);
    let facts = MesosFramework { name: is.name.clone(), addresses, port, is_active: is.is_active };
    let mut listed = member(id, "mesos-framework", host, port, Mesos::Framework(facts));
    listed.registration.instance.tags = tags.into();
    listed.registration.checks.extend(inactive);
    listed
}

fn agent(is: &Agent, addresses: Vec<IpAddr>) -> Listed {
    let [id] = ids::of_agent(&is.id);
    let facts = MesosAgent { addresses, port: is.port };
    member(id, "mesos-agent", &is.host, is.port, Mesos::Agent(facts))
}

fn master(host: &Text, is: model::MesosMaster) -> Listed {
    let id = InstanceId::new(format!("mesos-master:{host}:{}", is.port));
    let (port, is_leader) = (is.port, is.is_leader);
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
#[path = "listing/tests.rs"]
mod tests;
