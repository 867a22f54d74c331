//! Whether a task has passed its readiness check.
//!
//! Marathon runs that check only for the new tasks of a deployment, sends no event for a result, and drops all results when
//! a step of the deployment ends. The last success is often never listed. So what counts for a task that was waiting is how
//! its deployment has ended. An event says so; without the event, the tasks that are left do.
//!
//! Source: Marathon, `ReadinessBehavior`, `DeploymentManagerActor`.

use super::app::{App, State, Task, VersionMatch};
use super::types::sortable_time;
use model::{Phase, Text};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long an abandoned task is withheld beside a ready task. Marathon ends surplus tasks within this time.
const WITHHELD_BESIDE_OTHERS: Duration = Duration::from_secs(300);

/// How long an abandoned task is withheld if its app has no ready task. A rollback begins within this time.
const WITHHELD_ALONE: Duration = Duration::from_secs(30);

/// Within this time, a deployment with a failing task can hardly have succeeded and been followed by the next one.
const ONE_POLL: Duration = Duration::from_secs(2);

/// The state of a task's readiness check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Readiness {
    /// No deployment checks the task.
    #[default]
    Unchecked,
    /// The check has succeeded.
    Passed,
    /// Only an event has named the task, so a deployment may be checking it.
    Unread,
    /// A deployment is under way, and has no result for the task.
    Pending,
    /// The check has failed so far.
    Failing,
    /// Its deployment ended at this time, before the check had succeeded.
    Abandoned(Instant),
}

impl Readiness {
    /// Whether the task may get traffic.
    pub fn is_ready(self) -> bool {
        matches!(self, Readiness::Unchecked | Readiness::Passed)
    }
}

/// How far the tasks of an app are from its definition, according to one read.
#[derive(Debug)]
pub struct Rollout {
    version: Text,
    instances: usize,
    is_steady: bool,
    is_deploying: bool,
    /// Whether a running task was ready before this read.
    has_ready_task: bool,
    /// Whether the previous read was only [`ONE_POLL`] ago.
    was_just_read: bool,
    running: BTreeMap<Text, Generation>,
}

/// The running tasks of one version.
#[derive(Debug, Default)]
struct Generation {
    tasks: usize,
    has_other_definition: bool,
    /// Whether its deployment ended without having replaced any task.
    has_replaced_nothing: bool,
}

impl Rollout {
    /// Summarizes an app that was read.
    pub fn of(app: &App, has_ready_task: bool, since_last_read: Option<Duration>) -> Rollout {
        let mut running: BTreeMap<Text, Generation> = BTreeMap::new();
        for task in app.tasks.iter().filter(|task| task.state == State::Running) {
            let generation = running.entry(task.version.clone()).or_default();
            generation.tasks += 1;
            generation.has_other_definition = task.version_match == VersionMatch::Other;
        }

        if !app.is_steady {
            for (version, generation) in &mut running {
                generation.has_replaced_nothing = has_replaced_nothing(app, version);
            }
        }

        Rollout {
            version: app.version.clone(),
            instances: app.instances,
            is_steady: app.is_steady,
            is_deploying: app.is_deploying,
            has_ready_task,
            was_just_read: since_last_read.is_some_and(|time| time <= ONE_POLL),
            running,
        }
    }

    /// The readiness of a task that has a readiness check and is `listed` for the first time.
    pub fn first_readiness(&self, listed: &Task, now: Instant) -> Readiness {
        let generation = self.running.get(&listed.version);
        let is_left_over = generation.is_some_and(|generation| generation.has_replaced_nothing);

        if is_left_over && listed.readiness == Readiness::Unchecked {
            Readiness::Abandoned(now)
        } else {
            listed.readiness
        }
    }

    /// The readiness of a task that was known before it was `listed` in this read.
    pub fn readiness(&self, listed: &Task, known: &Task, now: Instant) -> Readiness {
        use Readiness::{Abandoned, Failing, Passed, Pending, Unchecked, Unread};

        if matches!(listed.readiness, Passed | Failing) {
            return listed.readiness;
        }

        match known.readiness {
            Unread => listed.readiness,
            Unchecked if known.state == State::Staging => listed.readiness,
            Unchecked | Passed => known.readiness,
            Pending if listed.readiness == Pending => Pending,
            Pending | Failing if self.is_unfinished(&listed.version) => Abandoned(now),
            Failing if self.was_just_read && self.has_replaced(&listed.version) => Abandoned(now),
            Pending | Failing => listed.readiness,
            Abandoned(since) if self.has_accepted(now - since) => Unchecked,
            Abandoned(_) => known.readiness,
        }
    }

    fn has_replaced(&self, version: &Text) -> bool {
        sortable_time(&self.version) != sortable_time(version)
    }

    /// Whether the deployment of a version was rolled back, or has left tasks that it would have killed.
    fn is_unfinished(&self, version: &Text) -> bool {
        if sortable_time(&self.version) < sortable_time(version) {
            return true;
        }

        let mut earlier_tasks = 0;
        for (other, generation) in &self.running {
            if other == version || *other == self.version {
                continue;
            }
            if generation.has_other_definition {
                return true;
            }
            earlier_tasks += generation.tasks;
        }

        let own_tasks = self.running.get(version).map_or(0, |generation| generation.tasks);
        earlier_tasks > 0 && earlier_tasks + own_tasks > self.instances
    }

    /// Whether Marathon keeps an abandoned task for good. It will never check the task again, so withholding must end.
    fn has_accepted(&self, waited: Duration) -> bool {
        if self.has_ready_task {
            self.is_steady && waited >= WITHHELD_BESIDE_OTHERS
        } else {
            !self.is_deploying && waited >= WITHHELD_ALONE
        }
    }
}

/// Whether the deployment of a version has ended, and the app still has a full set of healthy tasks from before it.
///
/// Marathon kills an old task for each new task that becomes ready, so no task of that version has become ready.
fn has_replaced_nothing(app: &App, version: &Text) -> bool {
    let is_reverted = sortable_time(version) > sortable_time(&app.version);
    let is_stopped = !app.is_deploying && *version == app.version;
    if !is_reverted && !is_stopped {
        return false;
    }

    let predecessors = app.tasks.iter().filter(|task| {
        task.version != *version
            && task.started_before(version)
            && (is_reverted || task.version_match == VersionMatch::Other)
            && task.phase(app.definition.checks) == Phase::Running
    });
    predecessors.count() >= app.instances.max(1)
}
