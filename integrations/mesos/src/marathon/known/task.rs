//! A task that is known, with the definition that started it.

use crate::marathon::app::{OldVersion, Readiness, State, Task, addresses, host_ports};
use crate::marathon::definition::Definition;
use crate::marathon::events::Status;
use crate::marathon::types::text;
use rutter_core::Listed;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct KnownTask {
    pub task: Task,
    /// The definition when it started, or the best guess.
    pub definition: Arc<Definition>,
    /// Whether no lookup could improve on that definition.
    pub is_settled: bool,
    /// The instance that is published, made when it is needed; `None` inside if the task cannot be one.
    pub listed: Option<Option<Listed>>,
}

/// The definition that is chosen for a task.
struct Choice {
    definition: Arc<Definition>,
    is_settled: bool,
}

impl KnownTask {
    /// A task that was read. It keeps what was known of it and is missing in the read.
    pub fn new(
        mut task: Task,
        previous: Option<KnownTask>,
        current: &Arc<Definition>,
    ) -> KnownTask {
        let Choice { definition, is_settled } = choose(&task, previous.as_ref(), current);
        task.old_version = OldVersion::Unknown;

        let Some(previous) = previous else {
            return KnownTask { task, definition, is_settled, listed: None };
        };

        task.keep_health(&previous.task, definition.checks);

        let was_ready =
            previous.task.readiness == Readiness::Ready && previous.task.state != State::Staging;
        if task.readiness == Readiness::Unknown && was_ready {
            task.readiness = Readiness::Ready;
        }

        // The ports of a pod's container are found by the names in the newest definition, which may be other names.
        let is_old_container = task.definition.is_some() && task.is_older_than(current);
        if is_old_container && !previous.task.host_ports.is_empty() {
            task.host_ports.clone_from(&previous.task.host_ports);
        }

        let is_same = previous.task == task && previous.definition == definition;
        let listed = if is_same { previous.listed } else { None };

        KnownTask { task, definition, is_settled, listed }
    }

    /// The same task with the definition that it started with, which a read contains.
    pub fn redefined(mut self, read: &Task, current: &Arc<Definition>) -> KnownTask {
        let Choice { definition, is_settled } = choose(read, Some(&self), current);

        self.is_settled = is_settled;
        if self.definition != definition {
            self.definition = definition;
            self.listed = None;
        }

        self
    }

    /// Takes over what an event says; one about a task that is killed or unreachable says no more than that.
    pub fn take_over(&mut self, status: &Status, state: State) {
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

/// Chooses the definition that a task started with.
fn choose(task: &Task, previous: Option<&KnownTask>, current: &Arc<Definition>) -> Choice {
    let choice = |definition: &Arc<Definition>, is_settled| Choice {
        definition: Arc::clone(definition),
        is_settled,
    };
    let newest = task.definition.as_ref().unwrap_or(current);

    if !task.is_older_than(current) {
        return choice(newest, true);
    }

    // A row wins over a lookup, so that a restart writes nothing. But an older rutter may have written a newer definition.
    let is_right = |known: &&KnownTask| {
        let is_from_row = known.definition.task_ports.is_some();
        known.is_settled || is_from_row && !task.is_older_than(&known.definition)
    };
    if let Some(known) = previous.filter(is_right) {
        return choice(&known.definition, true);
    }

    let guess = previous.map_or(newest, |known| &known.definition);
    match &task.old_version {
        OldVersion::Found(definition) => choice(definition, true),
        OldVersion::Forgotten => choice(guess, true),
        OldVersion::Unknown => choice(guess, false),
    }
}
