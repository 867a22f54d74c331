//! What is known of a cluster: pure, from whole reads and from the events between them.
//!
//! A whole read replaces everything, except that a master which still waits for its agents after a change of the
//! leader keeps the tasks of those agents, which run on. An event changes one object. A missing task has ended if the
//! master lists it as completed.

use super::election::Election;
use super::ids;
use super::members::{Agent, Framework, HostPort};
use super::objects::{Record, Update};
use super::state::{Marks, Snapshot, StateOnly};
use super::task::{State, Task};
use super::tasks::{Key, Tasks, key};
use model::{Instance, InstanceId, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// What is known of a cluster.
#[derive(Debug, Default)]
pub struct Cluster {
    /// The tasks, including those that are not listed yet because their agent is unknown.
    pub tasks: Tasks,
    /// The agents by id.
    pub agents: BTreeMap<Text, Arc<Agent>>,
    /// The frameworks by id.
    pub frameworks: BTreeMap<Text, Arc<Framework>>,
    /// The leading master as the last read of the state has it.
    pub leader: Option<HostPort>,
    /// Whether the master still waits for agents that it knew before it became the leader.
    pub is_recovering: bool,
    /// Meanwhile, the ids of the agents and the names of the frameworks that it has.
    pub returned: Vec<Text>,
    /// What could not be read.
    pub unreadable: Vec<String>,
    /// The instances that ended, and the ids of the tasks that changed, since the last set.
    pub ended: Vec<InstanceId>,
    pub changed: BTreeSet<Text>,
    /// Those of the ended instances whose agent was removed. Nobody knows whether they still run.
    pub given_up: Vec<InstanceId>,
    /// Whether anything else may have changed since then.
    pub is_more_changed: bool,
    /// The instances from before the start, each with the id of its task.
    pub earlier: Vec<(InstanceId, Text)>,
    /// When a read last found a new task that waits for its start or its health; `None` if none waits.
    pub waits_since: Option<Duration>,
    election: Election,
    /// The tasks of the last read by their text, with which the next one saves parsing.
    pub marks: Arc<Marks>,
}

/// What an event means for the one who follows the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Effect {
    /// Whether anything changed.
    pub is_changed: bool,
    /// Whether the event is about something that only a whole read can explain.
    pub needs_read: bool,
}

impl Effect {
    const NONE: Effect = Effect { is_changed: false, needs_read: false };
    const CHANGED: Effect = Effect { is_changed: true, needs_read: false };
    pub(super) const UNEXPLAINED: Effect = Effect { is_changed: false, needs_read: true };
}

impl Cluster {
    /// Notes an instance from before the start.
    pub fn resume(&mut self, row: &Instance) {
        let Some(task) = row.task() else { return };
        self.earlier.push((row.id.clone(), task.id.clone()));

        // The master does not list the agent of an unreachable task, so only the row says where that task is.
        self.agents.entry(task.agent.clone()).or_insert_with(|| {
            let host = row.node.text().clone();
            let reached_at =
                task.host_addresses.first().map_or(host.clone(), |ip| ip.to_string().into());
            Arc::new(Agent {
                id: task.agent.clone(),
                host,
                reached_at,
                is_gone: true,
                ..Agent::default()
            })
        });
    }

    /// Takes over a whole read. `now` is the time since the start. One that lacks tasks without a reason is to be
    /// confirmed by another read.
    pub fn replace(&mut self, mut snapshot: Snapshot, now: Duration) -> Effect {
        self.election.note(&snapshot, now);
        let awaits_registry = self.election.awaits_registry(now);
        snapshot.is_recovering |= awaits_registry;
        self.keep_newer_results(&mut snapshot.tasks);

        let (listed, over): (Vec<_>, Vec<_>) =
            snapshot.tasks.into_iter().partition(|task| task.state.is_listed());
        let mut tasks = Tasks::new(listed);
        let (changed, mut missing) = tasks.share(&self.tasks);
        self.changed.extend(changed.iter().chain(&missing).map(|task| task.id.clone()));
        let mut is_changed = !changed.is_empty();
        is_changed |= self.end_completed(
            &mut missing,
            snapshot.completed.iter().chain(over.iter().map(|task| &task.id)),
        );

        let waits_since =
            changed.iter().any(|task| task.is_waiting()).then_some(now).or(self.waits_since);
        let still_waits = waits_since.is_some() && tasks.iter().any(|task| task.is_waiting());
        self.waits_since = if still_waits { waits_since } else { None };

        let frameworks = snapshot.frameworks.into_iter().map(|framework| self.complete(framework));
        let mut frameworks: BTreeMap<Text, Arc<Framework>> =
            frameworks.map(|framework| (framework.id.clone(), Arc::new(framework))).collect();
        let agents = snapshot.agents.into_iter();
        let mut agents: BTreeMap<Text, Arc<Agent>> =
            agents.map(|agent| (agent.id.clone(), Arc::new(agent))).collect();
        if snapshot.is_recovering {
            let may_return = |task: &mut Arc<Task>| {
                !agents.contains_key(&task.agent) || !frameworks.contains_key(&task.framework)
            };
            tasks.add(missing.extract_if(.., may_return).collect());
            self.returned =
                agents.keys().chain(frameworks.values().map(|it| &it.name)).cloned().collect();
            add_missing(&mut frameworks, &self.frameworks);
            self.keep_former(&mut agents, &tasks);
            add_missing(&mut agents, &self.agents);
        } else {
            self.keep_former(&mut agents, &tasks);
        }

        let is_less = !missing.is_empty();
        self.is_more_changed = true;
        is_changed |= is_less
            || snapshot.is_recovering
            || agents != self.agents
            || frameworks != self.frameworks
            || snapshot.is_recovering != self.is_recovering
            || snapshot.unreadable != self.unreadable;

        self.tasks = tasks;
        self.agents = agents;
        self.frameworks = frameworks;
        self.is_recovering = snapshot.is_recovering;
        self.unreadable = snapshot.unreadable;
        if let Some(StateOnly { leader, marks, .. }) = snapshot.state {
            let leader = HostPort::of_pid(&leader);
            is_changed |= self.leader != leader;
            self.leader = leader;
            self.marks = Arc::new(marks);
        }
        Effect { is_changed, needs_read: is_less || awaits_registry }
    }

    /// Keeps the health results that the master has replaced by an older status.
    ///
    /// An agent sends a status again until the framework acknowledges it. After a failover, that can be the status from
    /// before the first health check, and the master stores whichever status arrives last.
    fn keep_newer_results(&self, tasks: &mut [Arc<Task>]) {
        for task in tasks.iter_mut().filter(|it| it.state == State::Running && it.is_waiting()) {
            if let Some(known) = self.tasks.get(key(task))
                && known.running.timestamp > task.running.timestamp
                && task.running.timestamp > 0.0
            {
                Arc::make_mut(task).running = known.running.clone();
            }
        }
    }

    /// Ends the missing and the earlier tasks that have one of these ids. Returns whether there are any.
    fn end_completed<'i>(
        &mut self,
        missing: &mut Vec<Arc<Task>>,
        ids: impl Iterator<Item = &'i Text>,
    ) -> bool {
        if missing.is_empty() && self.earlier.is_empty() {
            return false;
        }
        let completed: BTreeSet<&Text> = ids.collect();
        let before = self.ended.len();
        self.ended.extend(
            missing
                .extract_if(.., |task| completed.contains(&task.id))
                .flat_map(|task| ids::of_task(&task)),
        );
        self.ended.extend(
            std::mem::take(&mut self.earlier)
                .into_iter()
                .filter(|(_, task)| completed.contains(task))
                .map(|(id, _)| id),
        );
        self.ended.len() > before
    }

    /// Keeps the agents that the master no longer lists, but that have unreachable tasks: those stay on their node.
    fn keep_former(&self, agents: &mut BTreeMap<Text, Arc<Agent>>, tasks: &Tasks) {
        for task in tasks.iter().filter(|task| task.state == State::Unreachable) {
            if !agents.contains_key(&task.agent)
                && let Some(known) = self.agents.get(&task.agent)
            {
                let former = Agent { is_gone: true, ..Agent::clone(known) };
                agents.insert(task.agent.clone(), Arc::new(former));
            }
        }
    }

    /// Takes over an event.
    pub fn apply(&mut self, record: &Record<'_>) -> Effect {
        self.is_more_changed |=
            record.kind.0.starts_with("AGENT_") || record.kind.0.starts_with("FRAMEWORK_");
        match &*record.kind.0 {
            "TASK_ADDED" => {
                let Some(task) = &record.task_added.0 else { return Effect::NONE };
                self.put_task(Arc::new(Task::new(task)))
            }
            "TASK_UPDATED" => self.update_task(&record.task_updated),
            "AGENT_ADDED" => {
                let Some(agent) = record.agent_added.0.as_ref().map(Agent::new) else {
                    return Effect::NONE;
                };
                self.add_agent(agent)
            }
            "AGENT_REMOVED" => {
                let id = Text::new(&record.agent_removed.agent.0);
                self.agents.remove(&id);
                self.ended.push(ids::of_agent(&id));
                let tasks = self.tasks.iter().filter(|task| task.agent == id);
                self.given_up.extend(tasks.flat_map(|task| ids::of_task(task)));
                self.end_tasks(|task| task.agent == id);
                Effect::CHANGED
            }
            "FRAMEWORK_ADDED" | "FRAMEWORK_UPDATED" => {
                let Some(framework) = record.framework_added.0.as_ref().map(Framework::new) else {
                    return Effect::NONE;
                };
                let framework = self.complete(framework);
                // Only the state has the address of its scheduler.
                let needs_read = !self.frameworks.contains_key(&framework.id);
                self.frameworks.insert(framework.id.clone(), Arc::new(framework));
                Effect { is_changed: true, needs_read }
            }
            "FRAMEWORK_REMOVED" => {
                let id = Framework::new(&record.framework_removed).id;
                self.frameworks.remove(&id);
                self.ended.push(ids::of_framework(&id));
                self.end_tasks(|task| task.framework == id);
                Effect::CHANGED
            }
            _ => Effect::NONE,
        }
    }

    fn add_agent(&mut self, agent: Agent) -> Effect {
        // The master has just added the tasks that a returning agent still runs. It drops the others without an event.
        self.end_tasks(|task| task.agent == agent.id && task.state == State::Unreachable);
        self.agents.insert(agent.id.clone(), Arc::new(agent));

        // After a failover, only a read shows which of the retained tasks have ended meanwhile.
        Effect { is_changed: true, needs_read: self.is_recovering }
    }

    /// Withdraws the agent of a task. The master sends no event for an agent that is unreachable or marked as gone.
    fn lose_agent_of(&mut self, task: Key<'_>) {
        let agent = self.tasks.get(task).and_then(|task| self.agents.get_mut(&task.agent));

        if let Some(agent) = agent.filter(|agent| !agent.is_gone) {
            Arc::make_mut(agent).is_gone = true;
            self.ended.push(ids::of_agent(&agent.id));
            self.is_more_changed = true;
        }
    }

    fn put_task(&mut self, task: Arc<Task>) -> Effect {
        self.changed.insert(task.id.clone());
        if task.state.is_listed() {
            self.tasks.insert(task);
        } else {
            self.tasks.remove(key(&task));
            self.ended.extend(ids::of_task(&task));
        }
        Effect::CHANGED
    }

    fn update_task(&mut self, update: &Update<'_>) -> Effect {
        let id = Text::new(&update.status.task.0);
        let framework = Text::new(&update.framework.0);
        self.changed.insert(id.clone());
        let named = if update.state.0.is_empty() { &update.status.state } else { &update.state };
        let state = match State::parse(&named.0) {
            // The master lists such a task as unreachable until its agent returns.
            State::Lost if AGENT_LOST.contains(&&*update.status.reason.0) => State::Unreachable,
            state => state,
        };
        if state == State::Unreachable || named.0 == "TASK_GONE_BY_OPERATOR" {
            self.lose_agent_of((&id, &framework));
        }

        if !state.is_listed() {
            let is_changed = self.tasks.remove((&id, &framework));
            self.ended.extend(ids::of_task(&Task { id, framework, ..Task::default() }));
            return Effect { is_changed, needs_read: false };
        }
        let Some(task) = self.tasks.get_mut((&id, &framework)) else { return Effect::UNEXPLAINED };
        let task = Arc::make_mut(task);
        task.state = state;
        task.note(&update.status);
        Effect::CHANGED
    }

    /// Adds the address of a framework's scheduler if it is known and the framework lacks it.
    fn complete(&self, mut framework: Framework) -> Framework {
        let known = self.frameworks.get(&framework.id);
        if let Some(known) = known.filter(|known| known.host == framework.host) {
            framework.pid = framework.pid.or_else(|| known.pid.clone());
        }
        framework
    }

    fn end_tasks(&mut self, ends: impl Fn(&Task) -> bool) {
        let ended = self.tasks.extract(ends);
        self.changed.extend(ended.iter().map(|task| task.id.clone()));
        self.ended.extend(ended.iter().flat_map(|task| ids::of_task(task)));
    }
}

/// The reasons for which a task is lost with its agent.
const AGENT_LOST: [&str; 2] = ["REASON_AGENT_REMOVED", "REASON_SLAVE_REMOVED"];

fn add_missing<K: Ord + Clone, V>(to: &mut BTreeMap<K, Arc<V>>, from: &BTreeMap<K, Arc<V>>) {
    for (key, value) in from {
        to.entry(key.clone()).or_insert_with(|| Arc::clone(value));
    }
}

#[cfg(test)]
mod tests;
