//! What is known of Marathon's apps and tasks, from events and reads. Pure: it has no socket and no clock.
//!
//! An event changes at once what it proves. A read replaces everything that it covers, except what events changed
//! while it was under way, because the response may be older than they are.
//!
//! A task that a read no longer lists is gone for a reason if its state was terminal, if its app was removed, or if its
//! app has as many tasks as it should have. The loss guard does not hold those. Their ids are remembered for a while,
//! also because Marathon may still list a task that has just ended.

mod absent;
mod earlier;
mod listing;
mod service_ports;
mod task;

use super::app::{App, Apps, Health, Readiness, State, Task, one};
use super::definition::{Definition, reversed};
use super::events::{Action, Status};
use crate::hosts::Hosts;
use crate::task::container;
use absent::{Absent, Lacking};
use earlier::Resumed;
use listing::instance_id;
use model::Text;
use rutter_core::{Diagnostic, Set};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use task::KnownTask;
use tokio::time::Instant;

/// The state of a task whose agent is gone. It ends unless the agent returns.
const LOST: &str = "TASK_LOST";

/// How long the id of a task that ended is remembered.
const MEMORY: Duration = Duration::from_secs(300);

/// The most ids that are remembered.
const MAX_ENDED: usize = 100_000;

/// How long Marathon may still list a task that has ended.
const LAG: Duration = Duration::from_secs(5);
/// The number of reads that are independent of each other; see [`Scope::lane`].
pub const LANES: usize = 3;

/// All apps, pods and tasks.
#[derive(Debug, Default)]
pub struct Known {
    framework: Text,
    apps: BTreeMap<Text, KnownApp>,
    ended: BTreeMap<Text, Ended>,
    hosts: Hosts,
    /// What the last read of all apps, and that of all pods, could not read.
    complaints: BTreeMap<Scope, Vec<Diagnostic>>,
    changed: Changed,
    /// The tasks from before the start by app, until that is read.
    earlier: BTreeMap<Text, BTreeSet<Text>>,
    /// The rows of the tasks from before the start, until Marathon names each task.
    resumed: BTreeMap<Text, Resumed>,
    absent: BTreeMap<Text, Absent>,
    /// The apps whose instances are made again for the next set.
    outdated: BTreeSet<Text>,
    /// The apps with a service port of another; `None` if they must be found again.
    shared_ports: Option<Vec<Diagnostic>>,
    /// The apps and pods that the last list had in a form that cannot be read, by its lane.
    unread: [BTreeSet<Text>; LANES],
    set: Set,
}

/// The apps and tasks that events changed since the read of each lane began.
#[derive(Debug, Default)]
struct Changed {
    by_lane: [Option<BTreeSet<Text>>; LANES],
    /// Those for the read that is being applied.
    applied: BTreeSet<Text>,
}

impl Changed {
    fn insert(&mut self, id: Text) {
        self.by_lane.iter_mut().flatten().for_each(|ids| _ = ids.insert(id.clone()));
    }

    fn contains(&self, id: &Text) -> bool {
        self.applied.contains(id)
    }
}

#[derive(Debug, Default)]
struct KnownApp {
    definition: Arc<Definition>,
    is_pod: bool,
    is_suspended: bool,
    /// Whether it has tasks that cannot be read.
    is_partial: bool,
    tasks: BTreeMap<Text, KnownTask>,
    complaints: Vec<Diagnostic>,
}

#[derive(Debug)]
struct Ended {
    at: Instant,
    /// Whether its state was terminal, so that it cannot come back.
    is_final: bool,
    /// When it had started, if that is known.
    started: Text,
}

impl Ended {
    /// Whether a task that is listed under its id runs: it has come back, or was started again.
    fn admits(&self, task: &Task, now: Instant) -> bool {
        let is_other = if self.started.is_empty() {
            self.at + LAG <= now
        } else {
            self.started != task.started
        };
        !self.is_final || is_other && !task.started.is_empty()
    }
}

/// What a read covers, in the order in which several are requested.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The framework's name.
    Info,
    /// One app.
    App(Text),
    /// The apps below this path.
    Group(Text),
    /// All apps.
    All,
    /// All pods.
    Pods,
}

impl Scope {
    /// Which reads it must not overtake: those of apps, of pods, or of the name.
    pub fn lane(&self) -> usize {
        match self {
            Scope::Info => 0,
            Scope::Pods => 1,
            _ => 2,
        }
    }

    /// Whether it covers only some apps.
    pub fn is_single(&self) -> bool {
        matches!(self, Scope::App(_) | Scope::Group(_))
    }

    fn covers(&self, id: &str, app: &KnownApp) -> bool {
        match self {
            Scope::Info => false,
            Scope::All => !app.is_pod,
            Scope::Group(group) => !app.is_pod && is_below(id, group),
            Scope::App(read) => !app.is_pod && id == read.as_str(),
            Scope::Pods => app.is_pod,
        }
    }
}

/// Whether an app belongs to a group or one of its groups.
pub fn is_below(id: &str, group: &str) -> bool {
    id.strip_prefix(group.trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'))
}

impl Known {
    /// Sets the name of the framework, which is part of the tasks' names.
    pub fn set_framework(&mut self, name: &str) {
        if self.framework.as_str() != name {
            self.framework = Text::new(name);
            self.apps.values_mut().for_each(KnownApp::list_again);
            self.outdated.extend(self.apps.keys().cloned());
        }
    }

    /// Must be called before a read is requested.
    pub fn begin_read(&mut self, scope: &Scope) {
        self.changed.by_lane[scope.lane()] = Some(BTreeSet::new());
    }

    /// The reads that show the state which tasks of these apps wait for. With events, that is only their readiness.
    pub fn awaited<'a>(
        &self,
        apps: impl Iterator<Item = &'a Text>,
        has_events: bool,
    ) -> Vec<Scope> {
        let waits = |KnownTask { task, definition, .. }: &KnownTask| match task.state {
            State::Running if task.readiness != Readiness::Ready => true,
            State::Running => {
                !has_events
                    && task.health.iter().flat_map(|it| it.is_alive).count() < definition.checks
            }
            state => !has_events && state == State::Staging && !task.host.is_empty(),
        };
        apps.filter(|id| self.apps.get(*id).is_some_and(|app| app.tasks.values().any(waits)))
            .map(|id| self.scope_of(id))
            .collect()
    }

    /// Takes over a complete response, and returns how many tasks are missing from it without a reason.
    pub fn replace(&mut self, scope: &Scope, read: Apps, now: Instant) -> usize {
        let mut lost = 0;
        self.changed.applied = self.changed.by_lane[scope.lane()].take().unwrap_or_default();
        let mut listed: BTreeSet<Text> = read.unread.clone();
        for app in read.apps {
            listed.insert(app.id.clone());
            // One that was removed while it was being read stays removed.
            if self.apps.contains_key(&app.id) || !self.changed.contains(&app.id) {
                lost += self.replace_app(app, *scope == Scope::Pods, now);
            }
        }
        let is_gone = |id: &Text, app: &mut KnownApp| {
            // An empty id stands for any app.
            let is_listed = listed.contains(id) || listed.contains("");
            let is_changed = |id: &Text| self.changed.contains(id);
            let is_new = is_changed(id) || app.tasks.keys().any(is_changed);
            scope.covers(id, app) && !is_listed && !is_new
        };
        let gone: Vec<(Text, KnownApp)> = match scope {
            Scope::App(id) => self.apps.extract_if(id.clone()..=id.clone(), is_gone).collect(),
            _ => self.apps.extract_if(.., is_gone).collect(),
        };
        for (name, app) in gone {
            let is_deleted = scope.is_single() || read.deleted.contains(&name);
            if !is_deleted && let Some(defined) = app.defined() {
                self.keep_absent(name.clone(), defined);
            }
            self.outdated.insert(name);
            self.shared_ports = None;
            for id in app.tasks.into_keys() {
                // A server that has just become the leader may list nothing yet.
                if is_deleted {
                    self.end(id, false, now);
                } else {
                    lost += 1;
                }
            }
        }
        self.review_absent(scope, &Lacking { listed: &listed, deleted: &read.deleted }, now);
        if matches!(scope, Scope::All | Scope::Pods) {
            self.complaints.insert(scope.clone(), read.complaints);
            self.outdated.extend(std::mem::replace(&mut self.unread[scope.lane()], read.unread));
            self.outdated.extend(self.unread[scope.lane()].iter().cloned());
            self.end_earlier(scope, &read.deleted);
        }
        lost
    }

    fn replace_app(&mut self, read: App, is_pod: bool, now: Instant) -> usize {
        let read_id = read.id;
        let known = self.apps.entry(read_id.clone()).or_default();
        known.is_pod = is_pod;
        known.is_partial = read.is_partial;
        self.outdated.insert(read_id.clone());
        let earlier = self.earlier.remove(&read_id).unwrap_or_default();
        if !self.changed.contains(&read_id) {
            known.define(read.definition, read.complaints, &mut self.shared_ports);
            known.is_suspended = read.is_suspended;
            self.absent.remove(&read_id);
        }
        let mut before = std::mem::take(&mut known.tasks);
        let mut ended = Vec::new();
        for task in read.tasks {
            let id = task.id.clone();
            let resumed = self.resumed.remove(&id);
            if let Some(resumed) = &resumed {
                self.hosts.assume(&task.host, resumed.host_addresses());
            }

            let previous = before.remove(&id);
            if self.changed.contains(&id) {
                // Its state is newer than the response, but its definition may still be missing.
                let redefined =
                    previous.map(|previous| previous.redefined(&task, &known.definition));
                known.tasks.extend(redefined.map(|next| (id, next)));
            } else if task.state == State::Ended {
                ended.push((id, true));
            } else if self.ended.get(&id).is_none_or(|ended| ended.admits(&task, now)) {
                self.ended.remove(&id);
                let previous = previous.or_else(|| resumed?.task());
                let next = KnownTask::new(task, previous, &known.definition);
                known.tasks.insert(id, next);
            }
        }
        let is_complete = known.tasks.len() >= read.wanted;
        if is_complete && !read.is_partial {
            self.set.ended.extend(
                earlier
                    .iter()
                    .filter(|id| !known.tasks.contains_key(*id))
                    .map(|id| instance_id(id)),
            );
        }
        let mut lost = 0;
        for (id, task) in before {
            if read.is_partial || self.changed.contains(&id) {
                known.tasks.insert(id, task);
            } else if is_complete || self.ended.contains_key(&id) {
                ended.push((id, false));
            } else {
                lost += 1;
            }
        }
        for (id, is_final) in ended {
            self.end(id, is_final, now);
        }
        lost
    }

    /// Takes over what an event proves, and returns what must be read because of it.
    pub fn apply(&mut self, action: Action, now: Instant) -> Vec<Scope> {
        let app = |id: &str| Scope::App(Text::new(id));
        match action {
            Action::None => Vec::new(),
            Action::ReadAll => vec![Scope::All, Scope::Pods],
            Action::ReadApps(ids) => ids.iter().map(|id| self.scope_of(id)).collect(),
            Action::ReadGroup(id) if id.trim_matches('/').is_empty() => vec![Scope::All],
            Action::ReadGroup(id) => vec![Scope::Group(Text::from(id))],
            Action::ReadPods => vec![Scope::Pods],
            Action::Define(definition) => {
                let read = one(&definition);
                if read.id.is_empty() {
                    return vec![Scope::All];
                }
                self.changed.insert(read.id.clone());
                self.outdated.insert(read.id.clone());
                let known = self.apps.entry(read.id).or_default();
                known.define(read.definition, read.complaints, &mut self.shared_ports);
                known.is_suspended = read.is_suspended;
                self.absent.remove(definition.id.as_str());
                vec![app(&definition.id)]
            }
            Action::RemoveApp(id) => {
                let removed = self.apps.remove(id.as_str()).unwrap_or_default();
                self.absent.remove(id.as_str());
                removed.tasks.into_keys().for_each(|task| self.end(task, true, now));
                self.outdated.insert(Text::new(&id));
                self.shared_ports = None;
                self.changed.insert(Text::from(id));
                Vec::new()
            }
            Action::Status(status) => self.set_status(&status, now),
            Action::Health { app, id, is_healthy } => self.set_health(&app, &id, is_healthy),
            Action::Kill { app, id } => {
                self.change(&app, &id, |known| known.task.state = State::Killing);
                Vec::new()
            }
            Action::RemoveInstance { app, id } => {
                self.outdated.insert(Text::new(&app));
                let known = self.apps.get_mut(app.as_str());
                let tasks = known.map(|known| &mut known.tasks);
                let is_same = |task: &Text, _: &mut KnownTask| is_of_instance(task, &id);
                let gone = tasks.map(|tasks| tasks.extract_if(.., is_same).map(|(id, _)| id));
                let gone: Vec<Text> = gone.into_iter().flatten().collect();
                gone.into_iter().for_each(|task| self.end(task, true, now));
                Vec::new()
            }
        }
    }

    fn scope_of(&self, app: &str) -> Scope {
        let is_pod = self.apps.get(app).is_some_and(|known| known.is_pod);
        if is_pod { Scope::Pods } else { Scope::App(Text::new(app)) }
    }

    fn set_status(&mut self, status: &Status, now: Instant) -> Vec<Scope> {
        let id = Text::new(&status.task_id);
        if id.is_empty() || status.app_id.is_empty() {
            return vec![Scope::All];
        }
        let app = self.apps.get(status.app_id.as_str());
        let is_listed = app.is_some_and(|app| app.tasks.contains_key(&id));
        let state = State::parse(&status.task_status, is_listed);
        let is_pod = container(&id).is_some();
        let scope = if is_pod { Scope::Pods } else { Scope::App(Text::new(&status.app_id)) };
        self.outdated.insert(Text::new(&status.app_id));
        if state == State::Ended {
            let known =
                self.apps.get_mut(status.app_id.as_str()).and_then(|app| app.tasks.remove(&id));
            self.end(id.clone(), status.task_status != LOST, now);
            if let Some((ended, known)) = self.ended.get_mut(&id).zip(known) {
                ended.started = known.task.started;
            }
            return vec![scope];
        }
        if self.ended.get(&id).is_some_and(|ended| ended.is_final) {
            // The event is late, or the task was started again.
            return vec![scope];
        }
        self.changed.insert(id.clone());
        if status.task_status == LOST {
            // It may come back. If the read that follows no longer lists it, it is gone for a reason.
            self.end(id.clone(), false, now);
        } else {
            self.ended.remove(&id);
        }
        let app = self.apps.entry(Text::new(&status.app_id)).or_insert_with(|| {
            let name = reversed(&status.app_id);
            let definition = Arc::new(Definition { name, ..Definition::default() });
            KnownApp { definition, is_pod, ..KnownApp::default() }
        });
        // The checks of a pod's container, and of an app that was not read, are not known either.
        let may_wait = app.definition.has_readiness || app.definition.app.is_none();
        let readiness = if may_wait { Readiness::Unknown } else { Readiness::Ready };
        let known = app.tasks.entry(id.clone()).or_insert_with(|| {
            self.resumed.get(&id).and_then(Resumed::task).unwrap_or_else(|| KnownTask {
                task: Task { id, readiness, ..Task::default() },
                definition: Arc::clone(&app.definition),
                ..KnownTask::default()
            })
        });
        known.take_over(status, state);
        vec![scope]
    }

    fn set_health(&mut self, app: &str, id: &str, is_healthy: Option<bool>) -> Vec<Scope> {
        let mut is_known = true;
        self.change(app, id, |known| {
            let task = &mut known.task;
            match (known.definition.checks, is_healthy) {
                // Marathon has no result any more, which says nothing about the task.
                (_, None) => {}
                (0 | 1, Some(is_alive)) => {
                    let before = task.health.first();
                    let before = before.filter(|result| result.is_alive == is_healthy);
                    let cause = before.map(|result| result.cause.clone()).unwrap_or_default();
                    task.health = vec![Health { is_alive: Some(is_alive), cause }];
                }
                // One of several health checks; the event does not say which.
                (_, Some(is_alive)) => {
                    task.is_reported_unhealthy |= !is_alive;
                    is_known = false;
                }
            }
        });
        if is_known { Vec::new() } else { vec![self.scope_of(app)] }
    }

    /// Changes the tasks of an instance.
    fn change(&mut self, app: &str, id: &str, mut change: impl FnMut(&mut KnownTask)) {
        self.outdated.insert(Text::new(app));
        let tasks = self.apps.get_mut(app).into_iter().flat_map(|known| &mut known.tasks);
        for (task, known) in tasks.filter(|(task, _)| is_of_instance(task, id)) {
            self.changed.insert(task.clone());
            change(known);
            known.listed = None;
        }
    }

    /// Remembers a task that is gone for a reason.
    fn end(&mut self, id: Text, is_final: bool, now: Instant) {
        self.changed.insert(id.clone());
        self.resumed.remove(&id);
        self.set.ended.extend([instance_id(&id)]);
        let ended =
            self.ended.entry(id).or_insert(Ended { at: now, is_final, started: Text::EMPTY });
        ended.is_final |= is_final;
    }

    /// Forgets tasks that ended long ago. The source has run since `began`.
    pub fn forget(&mut self, began: Instant, now: Instant) {
        self.set.ended.expire(now - began);
        if now - began >= MEMORY {
            self.resumed.clear();
        }
        self.ended.retain(|_, ended| now.duration_since(ended.at) < MEMORY);
        while self.ended.len() > MAX_ENDED {
            self.ended.pop_first();
        }
    }
}

impl KnownApp {
    /// Takes over a definition. An equal one stays, so that all tasks share it.
    fn define(
        &mut self,
        definition: Arc<Definition>,
        complaints: Vec<Diagnostic>,
        shared_ports: &mut Option<Vec<Diagnostic>>,
    ) {
        if self.definition != definition {
            shared_ports
                .take_if(|shared| !shared.is_empty() || self.definition.ports != definition.ports);
            self.definition = definition;
        }
        self.complaints = complaints;
    }

    /// Has the instances of all tasks made again.
    fn list_again(&mut self) {
        self.tasks.values_mut().for_each(|task| task.listed = None);
    }
}

/// Whether a task belongs to an instance, given the instance's or the task's id. Both have the same UUID.
fn is_of_instance(task: &str, id: &str) -> bool {
    task == id || uuid(task).is_some_and(|own| uuid(id) == Some(own))
}

/// The last UUID in an id.
fn uuid(id: &str) -> Option<&str> {
    const LENGTH: usize = 36;
    let is_uuid = |text: &&str| {
        text.bytes().enumerate().all(|(at, byte)| match at {
            8 | 13 | 18 | 23 => byte == b'-',
            _ => byte.is_ascii_hexdigit(),
        })
    };
    let starts = (0..=id.len().checked_sub(LENGTH)?).rev();
    starts.filter_map(|start| id.get(start..start + LENGTH)).find(is_uuid)
}

#[cfg(test)]
mod tests;
