//! A task that is known, with the definition that started it.

use super::provenance::{Choice, Definitions, Provenance};
use crate::marathon::app::{OldVersion, State, Task, addresses, host_ports};
use crate::marathon::definition::Definition;
use crate::marathon::events::Status;
use crate::marathon::health::{self, Health};
use crate::marathon::ports::Place;
use crate::marathon::readiness::{Readiness, Rollout};
use crate::marathon::types::text;
use model::{Phase, Text};
use rutter_core::Listed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a task counts as being killed although its app needs it. A new leader may not know of the kill.
const KILL_PATIENCE: Duration = Duration::from_secs(120);

/// A task with everything that reads and events have revealed about it.
#[derive(Debug, Default)]
pub struct KnownTask {
    pub task: Task,
    /// The definition when it started, or the best guess.
    pub definition: Arc<Definition>,
    pub(super) provenance: Provenance,
    /// When its kill was announced. Marathon may list it as running until it has ended.
    pub(super) killed_at: Option<Instant>,
    /// The instance that is published, made when it is needed; `None` inside if the task cannot be one.
    pub(super) listed: Option<Option<Listed>>,
}

/// What one read says about the app of a task.
pub(super) struct AppRead {
    pub definitions: Definitions,
    pub rollout: Rollout,
    /// Whether Marathon has no reason to kill one of its tasks.
    pub is_steady: bool,
    pub now: Instant,
}

impl KnownTask {
    /// A task that was read. It keeps what was known of it and is missing in the read.
    pub(super) fn new(mut task: Task, previous: Option<KnownTask>, app: &AppRead) -> KnownTask {
        // Up to 1.4, a resident task starts again under its id.
        let previous = previous.filter(|known| {
            let started = &known.task.started;
            started.is_empty() || task.started.is_empty() || *started == task.started
        });

        let Choice { definition, provenance } = app.definitions.choose(&task, previous.as_ref());
        task.old_version = OldVersion::Unknown;
        order_ports(&mut task, &definition);

        let Some(previous) = previous else {
            task.health = health::merge(task.health, &[], definition.checks);
            if definition.has_readiness {
                task.readiness = app.rollout.first_readiness(&task, app.now);
            }
            return KnownTask { task, definition, provenance, killed_at: None, listed: None };
        };

        if health::count(&task.health) == 0 {
            task.is_reported_unhealthy = previous.task.is_reported_unhealthy;
        }
        task.health = health::merge(task.health, &previous.task.health, definition.checks);
        task.readiness = app.rollout.readiness(&task, &previous.task, app.now);
        let killed_at =
            previous.killed_at.filter(|at| !app.is_steady || app.now - *at < KILL_PATIENCE);

        let is_same = previous.task == task
            && previous.definition == definition
            && previous.killed_at == killed_at;
        let listed = if is_same { previous.listed } else { None };

        KnownTask { task, definition, provenance, killed_at, listed }
    }

    /// Adds to a task what only a read contains. An event has changed it since that read began.
    pub(super) fn completed(mut self, read: &Task, app: &AppRead) -> KnownTask {
        let Choice { definition, provenance } = app.definitions.choose(read, Some(&self));

        self.definition = definition;
        self.provenance = provenance;
        self.task.name.clone_from(&read.name);
        self.task.has_inherited_health = read.has_inherited_health;
        if self.task.readiness == Readiness::Unread {
            self.task.readiness = read.readiness;
        }
        self.listed = None;

        self
    }

    /// Where it is in its life.
    pub fn phase(&self) -> Phase {
        match self.killed_at {
            Some(_) if self.task.state != State::Staging => Phase::Killing,
            _ => self.task.phase(self.definition.checks),
        }
    }

    /// Whether it has started, is not being killed, and does not wait for its readiness check.
    pub fn is_in_service(&self) -> bool {
        !matches!(self.phase(), Phase::Staging | Phase::Killing) && self.task.readiness.is_ready()
    }

    /// Whether it waits for a change that no event will report.
    ///
    /// Readiness never has an event, and a result that equals an inherited one has none. Without the stream, neither
    /// have a task's start and its first health results.
    pub(super) fn is_waiting(&self, is_deploying: bool, has_events: bool) -> bool {
        let task = &self.task;
        let lacks_results = health::count(&task.health) < self.definition.checks;

        match task.state {
            State::Running => match task.readiness {
                Readiness::Unread | Readiness::Pending | Readiness::Failing => true,
                // A new leader resumes the deployment, and checks the task again.
                Readiness::Abandoned(_) => is_deploying,
                Readiness::Unchecked | Readiness::Passed => {
                    lacks_results && (task.has_inherited_health || !has_events)
                }
            },
            State::Staging => !has_events && !task.host.is_empty(),
            State::Killing | State::Unreachable | State::Ended => false,
        }
    }

    /// Applies an event about its health. Returns whether that settles the results of all its checks.
    pub(super) fn set_health(&mut self, is_alive: bool, is_from_mesos: bool) -> bool {
        let task = &mut self.task;
        let new = Health { is_alive: Some(is_alive), cause: Text::EMPTY };

        if task.state == State::Staging && task.has_inherited_health {
            // The event names only the instance, and may be about the predecessor.
            return false;
        }

        if self.definition.checks <= 1 {
            // The event gives no cause, so the known cause is kept if the result is unchanged.
            let unchanged = task.health.first().filter(|result| result.is_alive == new.is_alive);
            task.health = vec![unchanged.cloned().unwrap_or(new)];
            return true;
        }

        if is_from_mesos && task.health.len() == self.definition.checks {
            for (position, result) in task.health.iter_mut().enumerate() {
                if self.definition.is_checked_by_mesos(position) && result.is_alive.is_none() {
                    result.clone_from(&new);
                }
            }
        }
        if !is_alive {
            task.is_reported_unhealthy = true;
        }
        false
    }

    /// Takes over what an event says; one about a task that is killed or unreachable says no more than that.
    pub(super) fn take_over(&mut self, status: &Status, state: State) {
        let task = &mut self.task;
        task.state = state;
        self.listed = None;
        if task.host.is_empty() {
            task.host = text(&status.host);
            task.agent = text(&status.slave_id);
            task.version = text(&status.version);
        }
        if let Some(ports) = status.ports.as_deref().filter(|ports| !ports.is_empty()) {
            task.host_ports = host_ports(ports);
        }
        if let Some(own) = status.ip_addresses.as_deref().filter(|own| !own.is_empty()) {
            task.addresses = addresses(own);
        }
    }
}

/// Orders the ports of a pod's container as its definition does. The status may have another order.
fn order_ports(task: &mut Task, definition: &Definition) {
    let names = std::mem::take(&mut task.port_names);
    if names.is_empty() || definition.ports.is_empty() {
        return;
    }

    let on_host = definition.ports.iter().filter(|port| matches!(port.place, Place::Host { .. }));
    let positions = on_host.map(|port| names.iter().position(|name| *name == port.name));
    task.host_ports = positions.map(|found| found.map_or(0, |at| task.host_ports[at])).collect();
}
