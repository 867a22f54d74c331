//! What is known of Marathon's apps and tasks, from events and reads. Pure: it has no socket and no clock.
//!
//! An event changes at once what it proves. A read replaces everything that it covers, except what events changed
//! while it was under way, because the response may be older than they are.
//!
//! When many instances vanish at once, the loss guard keeps them in the catalog for a while. It must not keep a task
//! that is *gone for a reason*: its state was terminal, its app was removed, or its app has enough tasks without it.
//! The ids of such tasks are remembered for a while, also because Marathon may still list a task that has just ended.

mod absent;
mod announcements;
mod changes;
mod earlier;
mod listing;
mod provenance;
mod service_ports;
mod task;

pub use task::KnownTask;

use super::app::{App, Apps, State, Task};
use super::definition::Definition;
use super::readiness::Rollout;
use crate::hosts::Hosts;
use absent::Absent;
use announcements::Announcements;
use earlier::Resumed;
use listing::instance_id;
use model::Text;
use provenance::Definitions;
use rutter_core::{Finding, Set};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use task::AppRead;
use tokio::time::Instant;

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
    /// The addresses of the hosts. Results of lookups go through [`Known::set_host`].
    pub hosts: Hosts,
    /// The problems that the last read of all apps and the last read of all pods have found.
    diagnostics: BTreeMap<Scope, Vec<Finding>>,
    changed: Changed,
    announcements: Announcements,
    /// The tasks that the catalog had when the source started, by app. An entry is removed when its app is read.
    earlier: BTreeMap<Text, BTreeSet<Text>>,
    /// The rows of the tasks from before the start, until Marathon names each task.
    resumed: BTreeMap<Text, Resumed>,
    absent: BTreeMap<Text, Absent>,
    /// The apps whose instances are made again for the next set.
    outdated: BTreeSet<Text>,
    /// The conflicts between apps that use the same service port; `None` if they must be computed again.
    shared_ports: Option<Vec<Finding>>,
    /// For each lane, the ids of the apps or pods that could not be parsed in its last full list.
    unread: [BTreeSet<Text>; LANES],
    /// The instances to publish to the catalog.
    set: Set,
}

/// The apps and tasks that events changed since the read of each lane began.
#[derive(Debug, Default)]
struct Changed {
    /// `None` for a lane until a read begins, and again once its response is applied.
    by_lane: [Option<BTreeSet<Text>>; LANES],
    /// The ids that changed during the read whose response is being applied.
    applied: BTreeSet<Text>,
}

impl Changed {
    fn insert(&mut self, id: Text) {
        for ids in self.by_lane.iter_mut().flatten() {
            ids.insert(id.clone());
        }
    }

    /// Whether an event changed this app or task during the read whose response is being applied.
    fn contains(&self, id: &Text) -> bool {
        self.applied.contains(id)
    }
}

#[derive(Debug, Default)]
struct KnownApp {
    definition: Arc<Definition>,
    version: Text,
    is_pod: bool,
    is_deploying: bool,
    read_at: Option<Instant>,
    is_suspended: bool,
    /// Whether it has tasks that cannot be read.
    is_partial: bool,
    /// Boxed, because a map allocates room for eleven entries and most apps have few tasks.
    tasks: BTreeMap<Text, Box<KnownTask>>,
    diagnostics: Vec<Finding>,
}

/// Whether a task that is gone can come back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// An event or a terminal state proves that it has ended.
    Final,
    /// It is only lost or no longer listed.
    Presumed,
}

/// What is remembered of a task that is gone for a reason.
#[derive(Debug)]
struct Ended {
    at: Instant,
    /// Whether its state was terminal, so that it cannot come back.
    is_final: bool,
    /// When it had started, if that is known.
    started: Text,
}

impl Ended {
    /// Whether a listed task with the id of this ended task really runs, because it has come back or was started again.
    fn admits(&self, task: &Task, now: Instant) -> bool {
        if !self.is_final {
            return true;
        }
        if task.started.is_empty() {
            return false;
        }

        if self.started.is_empty() {
            // There is no start time to compare, so wait until the list can no longer be stale.
            self.at + LAG <= now
        } else {
            self.started != task.started
        }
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
    /// The queue of this read. Reads in one lane run one at a time, so that an older response never replaces a newer.
    pub fn lane(&self) -> usize {
        match self {
            Scope::Info => 0,
            Scope::Pods => 1,
            Scope::App(_) | Scope::Group(_) | Scope::All => 2,
        }
    }

    /// Whether the read covers a single app or a single group.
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

    /// Starts to record what events change, so that the response does not undo it. Call it before sending the request.
    pub fn begin_read(&mut self, scope: &Scope) {
        self.changed.by_lane[scope.lane()] = Some(BTreeSet::new());
    }

    /// The reads to repeat soon, because a task of these apps waits for a change that no event will report.
    pub fn awaited<'a>(
        &self,
        apps: impl Iterator<Item = &'a Text>,
        has_events: bool,
    ) -> Vec<Scope> {
        apps.filter(|id| self.apps.get(*id).is_some_and(|app| app.is_waiting(has_events)))
            .map(|id| self.scope_of(id))
            .collect()
    }

    /// A task of an app, unless it has ended.
    pub fn task(&self, app: &Text, id: &Text) -> Option<&KnownTask> {
        self.apps.get(app)?.tasks.get(id).map(|task| &**task)
    }

    /// Applies the response of a read, and returns how many tasks are missing from it without a reason.
    pub fn replace(&mut self, scope: &Scope, read: Apps, now: Instant) -> usize {
        let mut lost = 0;
        self.changed.applied = self.changed.by_lane[scope.lane()].take().unwrap_or_default();
        let mut listed: BTreeSet<Text> = read.unread.clone();
        for app in read.apps {
            listed.insert(app.id.clone());
            // An app that an event removed during the read stays removed.
            if self.apps.contains_key(&app.id) || !self.changed.contains(&app.id) {
                lost += self.replace_app(app, *scope == Scope::Pods, now);
            }
        }

        lost += self.remove_unlisted(scope, &listed, &read.deleted, now);
        self.review_absent(scope, &listed, &read.deleted, now);

        if matches!(scope, Scope::All | Scope::Pods) {
            self.diagnostics.insert(scope.clone(), read.diagnostics);
            let previously_unread = std::mem::replace(&mut self.unread[scope.lane()], read.unread);
            self.outdated.extend(previously_unread);
            self.outdated.extend(self.unread[scope.lane()].iter().cloned());
            self.end_earlier(scope, &read.deleted);
        }
        lost
    }

    /// Removes the apps that a read covers but does not list. Returns how many tasks went without a reason.
    fn remove_unlisted(
        &mut self,
        scope: &Scope,
        listed: &BTreeSet<Text>,
        deleted: &BTreeSet<Text>,
        now: Instant,
    ) -> usize {
        let is_gone = |id: &Text, app: &mut KnownApp| {
            // An app whose id could not be read is listed with an empty id, and could be any app.
            let is_listed = listed.contains(id) || listed.contains("");
            let is_changed = |id: &Text| self.changed.contains(id);
            let is_new = is_changed(id) || app.tasks.keys().any(is_changed);
            scope.covers(id, app) && !is_listed && !is_new
        };
        let gone: Vec<(Text, KnownApp)> = match scope {
            Scope::App(id) => self.apps.extract_if(id.clone()..=id.clone(), is_gone).collect(),
            _ => self.apps.extract_if(.., is_gone).collect(),
        };

        let mut lost = 0;
        for (name, app) in gone {
            // Absence from a full list proves no deletion: a server that has just become the leader may list nothing yet.
            let is_deleted = scope.is_single() || deleted.contains(&name);
            if !is_deleted && let Some(defined) = app.defined() {
                self.keep_absent(name.clone(), defined);
            }
            self.outdated.insert(name);
            self.shared_ports = None;
            for (id, task) in app.tasks {
                if task.killed_at.is_some() {
                    self.announcements.keep_kill(&id, now);
                }
                if is_deleted {
                    self.end(id, Ending::Presumed, now);
                } else {
                    lost += 1;
                }
            }
        }

        lost
    }

    /// Applies one app of a response, and returns how many of its tasks are missing without a reason.
    fn replace_app(&mut self, read: App, is_pod: bool, now: Instant) -> usize {
        let app_id = read.id.clone();
        let known = self.apps.entry(app_id.clone()).or_default();
        known.is_pod = is_pod;
        known.is_deploying = read.is_deploying;
        known.is_partial = !read.unread.is_empty();
        self.outdated.insert(app_id.clone());
        let earlier = self.earlier.remove(&app_id).unwrap_or_default();

        if !self.changed.contains(&app_id) {
            known.define(&read, &mut self.shared_ports);
            self.absent.remove(&app_id);
        }

        let context = known.context(&read, now);
        known.read_at = Some(now);

        let mut before = std::mem::take(&mut known.tasks);
        let mut ended = Vec::new();
        for task in read.tasks {
            let id = task.id.clone();
            let resumed = self.resumed.remove(&id);
            if let Some(resumed) = &resumed {
                self.hosts.assume(&task.host, resumed.host_addresses());
            }

            let previous = before.remove(&id).map(|known| *known);
            if self.changed.contains(&id) {
                // Its state is newer than the response, but its definition may still be missing.
                if let Some(previous) = previous {
                    known.tasks.insert(id, Box::new(previous.completed(&task, &context)));
                }
            } else if task.state == State::Ended {
                ended.push((id, Ending::Final));
            } else if self.ended.get(&id).is_none_or(|ended| ended.admits(&task, now)) {
                self.ended.remove(&id);
                let previous = previous.or_else(|| resumed?.task(now));
                let mut next = KnownTask::new(task, previous, &context);
                if next.killed_at.is_none()
                    && let Some(at) = self.announcements.kept_kill(&id)
                {
                    next.killed_at = Some(at);
                    next.listed = None;
                }
                known.tasks.insert(id, Box::new(next));
            }
        }

        // If the app has all the tasks that it should have, the missing ones were replaced or scaled away.
        let is_complete = known.tasks.len() + read.unread.len() >= read.desired_tasks;
        if is_complete && !known.is_partial {
            let missing = earlier.iter().filter(|id| !known.tasks.contains_key(*id));
            self.set.ended.extend(missing.map(|id| instance_id(id)));
        }

        // What is left in `before` is not in the response.
        let mut lost = 0;
        for (id, task) in before {
            let is_unread =
                read.unread.iter().any(|unread| unread.is_empty() || is_of_instance(&id, unread));
            if is_unread || self.changed.contains(&id) {
                known.tasks.insert(id, task);
            } else if is_complete || self.ended.contains_key(&id) {
                ended.push((id, Ending::Presumed));
            } else {
                lost += 1;
            }
        }

        for (id, ending) in ended {
            self.end(id, ending, now);
        }
        lost
    }

    /// The smallest read that covers an app. Pods are only read all together.
    fn scope_of(&self, app: &str) -> Scope {
        let is_pod = self.apps.get(app).is_some_and(|known| known.is_pod);
        if is_pod { Scope::Pods } else { Scope::App(Text::new(app)) }
    }

    /// Remembers a task that is gone for a reason.
    fn end(&mut self, id: Text, ending: Ending, now: Instant) {
        self.changed.insert(id.clone());
        self.resumed.remove(&id);
        self.set.ended.extend([instance_id(&id)]);

        let is_final = ending == Ending::Final;
        let ended =
            self.ended.entry(id).or_insert(Ended { at: now, is_final, started: Text::EMPTY });
        ended.is_final |= is_final;
    }

    /// Forgets tasks that ended long ago. The source has run since `began`.
    pub fn forget(&mut self, began: Instant, now: Instant) {
        self.set.ended.expire(now - began);
        self.announcements.forget(now);
        if now - began >= MEMORY {
            self.resumed.clear();
        }

        self.ended.retain(|_, ended| now.duration_since(ended.at) < MEMORY);
        while self.ended.len() > MAX_ENDED {
            self.ended.pop_first();
        }
    }

    /// Forgets which apps have changed, for a reader that publishes no set.
    pub fn skip_set(&mut self) {
        self.outdated.clear();
    }
}

impl KnownApp {
    /// Stores a definition. An equal definition is not replaced, so that all tasks go on sharing one `Arc`.
    ///
    /// Clears the cached conflicts in `shared_ports` if the new definition may affect them.
    fn define(&mut self, app: &App, shared_ports: &mut Option<Vec<Finding>>) {
        let definition = Arc::clone(&app.definition);
        if self.definition != definition {
            let has_conflicts = shared_ports.as_ref().is_some_and(|shared| !shared.is_empty());
            if has_conflicts || self.definition.ports != definition.ports {
                *shared_ports = None;
            }
            self.definition = definition;
        }

        self.version = app.version.clone();
        self.is_suspended = app.is_suspended;
        self.diagnostics.clone_from(&app.diagnostics);
    }

    /// What the tasks of a read are judged by. Call it while the app still has its previous tasks.
    fn context(&self, read: &App, now: Instant) -> AppRead {
        // The definitions differ if an event has brought another one during the read.
        let present =
            if self.definition == read.definition { &self.definition } else { &read.definition };
        let has_ready_task = self.tasks.values().any(|task| task.is_in_service());

        AppRead {
            definitions: Definitions::new(Arc::clone(present), &self.tasks),
            rollout: Rollout::of(read, has_ready_task, self.read_at.map(|at| now - at)),
            is_steady: read.is_steady,
            now,
        }
    }

    fn is_waiting(&self, has_events: bool) -> bool {
        self.tasks.values().any(|task| task.is_waiting(self.is_deploying, has_events))
    }

    /// Drops the cached instance of each task, so that the next set builds it again.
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
