//! Finds in the history who wrote or removed a row, when, and through which protocol.

use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{HistoryEntry, InstanceKey, ServiceKey, View, Window, same_task};
use model::{Index, Instance, Row};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A log entry by its index.
#[derive(Debug, Clone)]
pub enum Trace {
    /// The history has it, with its author and time.
    Known(Index, Arc<HistoryEntry>),
    /// It is outside of the history, which covers this range.
    Beyond(Index, Window),
}

/// An instance that was removed.
#[derive(Debug, Clone)]
pub struct Gone {
    /// Its last version.
    pub row: Arc<Row<Instance>>,
    /// The index of the entry that removed it.
    pub index: Index,
    /// That entry, with its author and time.
    pub entry: Arc<HistoryEntry>,
}

impl View {
    /// The log entry at an index, if the history still has it.
    pub fn trace(&self, index: Index) -> Trace {
        let history = &self.state().history;
        match history.entries.get(&index) {
            Some(entry) => Trace::Known(index, Arc::clone(entry)),
            None => Trace::Beyond(index, self.state().window()),
        }
    }

    /// The last `most` removed instances of a service for which `counts` returns true, newest first.
    ///
    /// Includes instances that were registered again under another service. Scans the whole history.
    pub fn gone(
        &self,
        service: &ServiceKey,
        most: usize,
        counts: impl Fn(&Instance) -> bool,
    ) -> Vec<Gone> {
        let state = self.state();
        let mut known = BTreeSet::new();
        let mut gone = Vec::new();

        for (index, entry) in state.history.entries.iter().rev() {
            for row in entry.rows.iter().rev() {
                let PastRow::Row(Before::Instance(key, Some(row))) = row else { continue };
                let was_there = ServiceKey::new(key.tenant, &row.service) == *service;
                if !was_there || !counts(row) {
                    continue;
                }

                // Both rows of a task are one instance, which is gone only when neither is left.
                let common = InstanceKey { id: same_task::common_id(&row.id), ..key.clone() };
                if !known.insert(common) {
                    continue;
                }

                let now = state.instance(key).or_else(|| state.other_row(key.tenant, row));
                if now.is_some_and(|now| ServiceKey::new(key.tenant, &now.service) == *service) {
                    continue;
                }

                gone.push(Gone { row: Arc::clone(row), index: *index, entry: Arc::clone(entry) });
                if gone.len() == most {
                    return gone;
                }
            }
        }
        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HistoryLimits;
    use crate::entry::Command;
    use crate::tables::rig::{Rig, put_instance, put_node, service_key};
    use std::assert_matches;

    #[test]
    fn removed_instances_are_found_as_long_as_the_history_has_them() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        for id in ["a", "b", "c"] {
            rig.does(put_instance("n1", id, "web"));
        }
        rig.does(Command::RemoveInstance("n1".into(), "a".into()));
        rig.does(put_instance("n1", "a", "web"));
        rig.now += 60_000;
        let removed = rig.does(Command::RemoveInstance("n1".into(), "b".into()));
        let moved = rig.does(put_instance("n1", "c", "cache"));
        let gone = rig.view.gone(&service_key("WEB"), 10, |_| true);
        let found: Vec<_> = gone.iter().map(|gone| (gone.row.id.as_str(), gone.index)).collect();
        assert_eq!(found, [("c", moved), ("b", removed)], "a was registered again");
        assert_eq!(gone[1].entry.time.0, rig.now);
        assert_eq!(rig.view.gone(&service_key("web"), 1, |_| true).len(), 1);
        let b = rig.view.gone(&service_key("web"), 1, |row| row.id.as_str() == "b");
        assert_eq!(b.len(), 1, "only matching instances count towards the limit");
        rig.does(Command::SetHistoryLimits(HistoryLimits {
            entries: 0,
            ..HistoryLimits::default()
        }));
        assert!(rig.view.gone(&service_key("web"), 10, |_| true).is_empty());
        assert_matches!(rig.view.trace(removed), Trace::Beyond(at, _) if at == removed);
    }
}
