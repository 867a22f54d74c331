//! Chooses the definition that started a task.
//!
//! Versions look like times, but have no order: Marathon 1.9 gives every rollback the time at which the server started. So
//! a task has the present definition only if its version says so, and otherwise keeps what was known or is looked up.

use super::KnownTask;
use crate::marathon::app::{OldVersion, Task, VersionMatch};
use crate::marathon::definition::Definition;
use crate::marathon::ports::Place;
use crate::marathon::types::sortable_time;
use model::Text;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How a task got its definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Provenance {
    /// It was its app's definition at the last read.
    Present,
    /// It is the definition that started the task, and the app has had another one since.
    Earlier,
    /// It is a guess, which a lookup may correct.
    #[default]
    Guessed,
    /// It is a guess, and Marathon no longer has the task's version.
    Forgotten,
}

/// The definition that is chosen for a task.
pub(super) struct Choice {
    pub definition: Arc<Definition>,
    pub provenance: Provenance,
}

/// The definitions of one app that are known at a read.
pub(super) struct Definitions {
    present: Arc<Definition>,
    /// By version. Marathon can start a task with an earlier version, such as the replacement of a task that has crashed.
    earlier: BTreeMap<Text, Arc<Definition>>,
}

impl Provenance {
    /// Whether no lookup could improve on the definition.
    pub fn is_settled(self) -> bool {
        self != Provenance::Guessed
    }

    fn is_certain(self) -> bool {
        matches!(self, Provenance::Present | Provenance::Earlier)
    }
}

impl Definitions {
    /// Collects the definitions of the tasks that were known before the read.
    pub fn new(present: Arc<Definition>, tasks: &BTreeMap<Text, Box<KnownTask>>) -> Definitions {
        let mut earlier = BTreeMap::new();
        for KnownTask { task, definition, provenance, .. } in tasks.values().map(|known| &**known) {
            // The definitions of a pod's container and of a restored row fit only their own task.
            let fits_others = definition.app.is_some() && definition.task_ports.is_none();
            if provenance.is_certain() && fits_others && !Arc::ptr_eq(definition, &present) {
                earlier.insert(task.version.clone(), Arc::clone(definition));
            }
        }

        Definitions { present, earlier }
    }

    /// Chooses the definition of a task that was read.
    pub fn choose(&self, task: &Task, previous: Option<&KnownTask>) -> Choice {
        let present = task.definition.as_ref().unwrap_or(&self.present);

        if task.version_match == VersionMatch::Present {
            // Two rollbacks give two definitions the same version.
            let namesake = previous.filter(|known| {
                known.provenance == Provenance::Earlier
                    && known.definition.task_ports.is_none()
                    && known.definition.ports != present.ports
            });
            return match namesake {
                Some(known) => choice(&known.definition, Provenance::Earlier),
                None => choice(present, Provenance::Present),
            };
        }

        let may_be_present = task.version_match == VersionMatch::Between;
        match self.own(task, previous) {
            Some(own) if may_be_present && own.since == present.since => {
                choice(present, Provenance::Present)
            }
            Some(own) => choice(own, Provenance::Earlier),
            None => guess(task, previous, present),
        }
    }

    /// The definition that is known to have started a task.
    fn own<'a>(
        &'a self,
        task: &'a Task,
        previous: Option<&'a KnownTask>,
    ) -> Option<&'a Arc<Definition>> {
        if let Some(known) = previous.filter(|known| known.provenance.is_certain()) {
            return Some(&known.definition);
        }

        // A row wins over a lookup, so that a restart writes nothing. But the last reader may have had to guess.
        let row = previous.map(|known| &known.definition).filter(|it| it.task_ports.is_some());
        match &task.old_version {
            OldVersion::Found(found) => row.filter(|row| row.since == found.since).or(Some(found)),
            OldVersion::Unknown | OldVersion::Forgotten => row
                .filter(|row| sortable_time(&row.since) <= sortable_time(&task.version))
                .or_else(|| self.earlier.get(&task.version)),
        }
    }
}

fn choice(definition: &Arc<Definition>, provenance: Provenance) -> Choice {
    Choice { definition: Arc::clone(definition), provenance }
}

/// The most likely definition of a task whose version is not known.
fn guess(task: &Task, previous: Option<&KnownTask>, present: &Arc<Definition>) -> Choice {
    let is_forgotten = task.old_version == OldVersion::Forgotten
        || previous.is_some_and(|known| known.provenance == Provenance::Forgotten);
    let provenance = if is_forgotten { Provenance::Forgotten } else { Provenance::Guessed };

    let known = previous.map(|known| &known.definition).filter(|known| known.app.is_some());
    let likely = known.unwrap_or(present);

    let on_host = likely.ports.iter().filter(|port| matches!(port.place, Place::Host { .. }));
    let fits = task.host_ports.is_empty() || task.host_ports.len() == on_host.count();
    if fits || likely.ports.is_empty() {
        return choice(likely, provenance);
    }

    // Matching these ports by position could lead a public port to an admin port.
    let without_ports =
        Definition { ports: Vec::new(), has_unknown_ports: true, ..Definition::clone(likely) };
    Choice { definition: Arc::new(without_ports), provenance }
}
