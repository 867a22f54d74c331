//! What each event changes in what is known.

use super::{Ending, Known, KnownApp, KnownTask, Scope, is_of_instance};
use crate::marathon::app::{State, Task, VersionMatch, one};
use crate::marathon::definition::{Definition, reversed};
use crate::marathon::events::{Action, Condition, HealthChange, Status};
use crate::marathon::readiness::Readiness;
use crate::marathon::types::{self, sortable_time};
use crate::task::container;
use model::Text;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::debug;

/// The state of a task whose agent is gone. It ends unless the agent returns.
const LOST: &str = "TASK_LOST";

impl Known {
    /// Notes that the stream was opened, after which its events are applied in their order.
    pub fn begin_stream(&mut self, now: Instant) {
        self.announcements.open(now);
    }

    /// Applies what an event proves, and returns what must be read to learn the rest.
    pub fn apply(&mut self, action: Action, now: Instant) -> Vec<Scope> {
        let reads = match action {
            Action::None => return Vec::new(),
            Action::ReadAll => vec![Scope::All, Scope::Pods],
            Action::InstanceChanged { app, id, condition } => {
                self.set_condition(&app, &id, condition, now);
                vec![self.scope_of(&app)]
            }
            Action::DeploymentEnded { apps, version, has_succeeded } => {
                let readiness =
                    if has_succeeded { Readiness::Passed } else { Readiness::Abandoned(now) };
                for app in &apps {
                    self.end_waiting(app, &version, readiness);
                }
                apps.iter().map(|app| self.scope_of(app)).collect()
            }
            Action::ReadGroup(id) if id.trim_matches('/').is_empty() => vec![Scope::All],
            Action::ReadGroup(id) => vec![Scope::Group(Text::from(id))],
            Action::ReadPods => vec![Scope::Pods],
            Action::Define(definition) => self.define_app(&definition),
            Action::RemoveApp(id) => {
                self.remove_app(id, now);
                Vec::new()
            }
            Action::Status(status) => self.set_status(&status, now),
            Action::Health(change) => self.set_health(&change, now),
            Action::Kill { app, id } => {
                self.change(&app, &id, |known| {
                    let is_successor = id.contains("._app.") && known.task.id != id.as_str();
                    if !is_successor {
                        known.killed_at = Some(now);
                    }
                });
                Vec::new()
            }
            Action::RemoveInstance { app, id } => {
                self.remove_instance(&app, &id, now);
                Vec::new()
            }
        };

        self.announcements.note_event();
        reads
    }

    /// Applies only what no read would show, for a reader that reads everything after each event.
    pub fn overhear(&mut self, action: Action, now: Instant) {
        match action {
            Action::None => return,
            Action::Status(status) => self.announcements.note_status(&status.task_id, now),
            Action::InstanceChanged { .. }
            | Action::DeploymentEnded { .. }
            | Action::Health(_)
            | Action::Kill { .. } => drop(self.apply(action, now)),
            Action::ReadAll
            | Action::ReadGroup(_)
            | Action::ReadPods
            | Action::Define(_)
            | Action::RemoveApp(_)
            | Action::RemoveInstance { .. } => {}
        }

        self.announcements.note_event();
    }

    fn set_condition(&mut self, app: &str, instance: &str, condition: Condition, now: Instant) {
        if self.announcements.note_condition(instance, condition, now) {
            debug!(instance, "Marathon has announced a kill");
            let tasks = self.change(app, instance, |known| known.killed_at = Some(now));
            if tasks == 0 {
                self.announcements.keep_kill(instance, now);
            }
        } else if condition == Condition::Provisioned {
            // If the events lag behind the reads, the kill of a resident task has marked its successor.
            self.change(app, instance, |known| known.killed_at = None);
        }
    }

    /// Sets the readiness of the tasks for which the deployment of this version was waiting.
    fn end_waiting(&mut self, app: &str, version: &str, readiness: Readiness) {
        let tasks = self.apps.get_mut(app).into_iter().flat_map(|known| &mut known.tasks);

        for (id, known) in tasks {
            let task = &mut known.task;
            let was_waiting = !task.readiness.is_ready() && task.readiness != Readiness::Unread;
            // The step that only creates an app succeeds before any task runs.
            let is_premature = readiness.is_ready() && task.state == State::Staging;
            if !was_waiting
                || is_premature
                || sortable_time(&task.version) != sortable_time(version)
            {
                continue;
            }

            debug!(task = %id, ?readiness, "the deployment of a waiting task has ended");
            task.readiness = readiness;
            known.listed = None;
            self.changed.insert(id.clone());
            self.outdated.insert(Text::new(app));
        }
    }

    /// Applies the definition of an app from an event. Returns the reads that must follow.
    fn define_app(&mut self, definition: &types::App) -> Vec<Scope> {
        let app = one(definition);
        if app.id.is_empty() {
            return vec![Scope::All];
        }

        // The event lacks the service ports that Marathon is about to choose.
        if app.definition.ports.iter().any(|port| port.service_port == 0) {
            return vec![Scope::App(app.id)];
        }

        self.changed.insert(app.id.clone());
        self.outdated.insert(app.id.clone());
        self.absent.remove(definition.id.as_str());

        let known = self.apps.entry(app.id.clone()).or_default();
        known.define(&app, &mut self.shared_ports);
        vec![Scope::App(Text::new(&definition.id))]
    }

    fn remove_app(&mut self, id: String, now: Instant) {
        let removed = self.apps.remove(id.as_str()).unwrap_or_default();
        for task in removed.tasks.into_keys() {
            self.end(task, Ending::Final, now);
        }

        self.absent.remove(id.as_str());
        self.outdated.insert(Text::new(&id));
        self.shared_ports = None;
        self.changed.insert(Text::from(id));
    }

    /// Removes all tasks of an instance; a pod's instance has one for each container.
    fn remove_instance(&mut self, app: &str, instance: &str, now: Instant) {
        self.outdated.insert(Text::new(app));
        let Some(known) = self.apps.get_mut(app) else { return };

        let removed = known.tasks.extract_if(.., |task, _| is_of_instance(task, instance));
        let removed: Vec<Text> = removed.map(|(id, _)| id).collect();
        for task in removed {
            self.end(task, Ending::Final, now);
        }
    }

    /// Applies an event about the state of a task. Returns the reads that must follow.
    fn set_status(&mut self, status: &Status, now: Instant) -> Vec<Scope> {
        let id = Text::new(&status.task_id);
        if id.is_empty() || status.app_id.is_empty() {
            return vec![Scope::All];
        }

        self.announcements.note_status(&id, now);

        let app = self.apps.get(status.app_id.as_str());
        let is_listed = app.is_some_and(|app| app.tasks.contains_key(&id));
        let state = State::parse(&status.task_status, is_listed);
        let is_pod = container(&id).is_some();
        let scope = if is_pod { Scope::Pods } else { Scope::App(Text::new(&status.app_id)) };
        self.outdated.insert(Text::new(&status.app_id));

        if state == State::Ended {
            let known =
                self.apps.get_mut(status.app_id.as_str()).and_then(|app| app.tasks.remove(&id));
            let ending = if status.task_status == LOST { Ending::Presumed } else { Ending::Final };
            self.end(id.clone(), ending, now);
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
            self.end(id.clone(), Ending::Presumed, now);
        } else {
            self.ended.remove(&id);
        }

        // The event may come before the app's first read, which then replaces this placeholder.
        let app = self.apps.entry(Text::new(&status.app_id)).or_insert_with(|| {
            let name = reversed(&status.app_id);
            let definition = Arc::new(Definition { name, ..Definition::default() });
            KnownApp { definition, is_pod, ..KnownApp::default() }
        });
        let readiness = app.first_readiness(status.version.as_deref().unwrap_or_default());

        let known = app.tasks.entry(id.clone()).or_insert_with(|| {
            let resumed = self.resumed.get(&id).and_then(|resumed| resumed.task(now));
            Box::new(resumed.unwrap_or_else(|| KnownTask {
                task: Task { id, readiness, ..Task::default() },
                definition: Arc::clone(&app.definition),
                ..KnownTask::default()
            }))
        });
        known.take_over(status, state);
        vec![scope]
    }

    /// Applies an event about the health of an instance. Returns the reads that must follow.
    fn set_health(&mut self, change: &HealthChange, now: Instant) -> Vec<Scope> {
        let HealthChange { app, id, is_healthy, is_of_one_check } = change;
        let is_from_mesos = !is_of_one_check && self.announcements.note_health(id, now);
        // That Marathon has no result any more says nothing about the task.
        let Some(is_alive) = *is_healthy else { return Vec::new() };

        // The event sums up the containers of a pod, so it is a container's result only if no other has a check.
        let pod = self.apps.get(app.as_str()).filter(|known| known.is_pod);
        let is_pod = pod.is_some();
        let containers = pod.into_iter().flat_map(|pod| &pod.tasks);
        let checked = containers
            .filter(|(task, known)| known.definition.checks > 0 && is_of_instance(task, id));
        if is_pod && checked.count() != 1 {
            return vec![Scope::Pods];
        }

        let mut is_settled = false;
        self.change(app, id, |known| {
            if !is_pod || known.definition.checks > 0 {
                is_settled = known.set_health(is_alive, is_from_mesos);
            }
        });

        if is_settled { Vec::new() } else { vec![self.scope_of(app)] }
    }

    /// Changes the tasks of an instance, and returns their number.
    fn change(&mut self, app: &str, id: &str, mut change: impl FnMut(&mut KnownTask)) -> usize {
        self.outdated.insert(Text::new(app));

        let mut count = 0;
        let tasks = self.apps.get_mut(app).into_iter().flat_map(|known| &mut known.tasks);
        for (task, known) in tasks.filter(|(task, _)| is_of_instance(task, id)) {
            self.changed.insert(task.clone());
            change(known);
            known.listed = None;
            count += 1;
        }
        count
    }
}

impl KnownApp {
    /// The readiness of a task of this version that an event names before any read.
    fn first_readiness(&self, version: &str) -> Readiness {
        // Rollbacks and changes of a group bring a definition without an event, and no event has that of a pod.
        let is_defined = self.definition.app.is_some()
            && VersionMatch::of(version, &self.definition, &self.version) == VersionMatch::Present;

        if is_defined && !self.definition.has_readiness {
            Readiness::Unchecked
        } else {
            Readiness::Unread
        }
    }
}
