//! The tasks that a read should list: those that are known, and those that the catalog had when the source started.

use super::listing::instance_id;
use super::{Known, Scope};
use crate::marathon::read::Expected;
use model::{Instance, Mesos, Phase, Text};
use std::collections::BTreeSet;

impl Known {
    /// Notes an instance from before the start.
    pub fn had(&mut self, row: &Instance) {
        let Some(Mesos::Task(task)) = row.mesos.as_deref() else { return };
        self.set_framework(&task.framework);
        if let Some(app) = &task.app {
            self.earlier
                .entry(app.id.clone())
                .or_default()
                .insert(task.id.clone(), row.phase == Phase::Running);
        }
    }

    /// The tasks of each app that has any, if the scope is all apps.
    pub fn expected(&self, scope: &Scope) -> Expected {
        if *scope != Scope::All {
            return Expected::new();
        }
        let known = self.apps.iter().filter(|(_, app)| !app.is_pod && !app.tasks.is_empty());
        let known = known.map(|(id, app)| (id.clone(), app.tasks.keys().cloned().collect()));
        known
            .chain(
                self.earlier
                    .iter()
                    .map(|(id, tasks)| (id.clone(), tasks.keys().cloned().collect())),
            )
            .collect()
    }

    /// Ends the earlier tasks of deleted apps, after a read of all. The loss guard decides about the others.
    pub(super) fn end_earlier(&mut self, scope: &Scope, deleted: &BTreeSet<Text>) {
        let earlier = self
            .earlier
            .extract_if(.., |_, _| *scope == Scope::All)
            .filter(|(id, _)| deleted.contains(id));
        self.set
            .ended
            .extend(earlier.flat_map(|(_, tasks)| tasks.into_keys()).map(|id| instance_id(&id)));
    }
}
