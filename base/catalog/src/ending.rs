//! How the program behind an instance has ended.
//!
//! `rutter run` adds a critical check, the *report*, to its instance just before it deregisters it. The fact of that check
//! is the ending. The history keeps the check, so the cause outlives the instance and has its permissions. Decision 0072.

pub use model::{Ending, EndingKind};

use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{HistoryEntry, InstanceKey, View};
use model::{Check, Index, Row, Tenant};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An ending in the history.
#[derive(Debug, Clone)]
pub struct PastEnding<'v> {
    /// The cause.
    pub ending: Ending,
    /// The check that gave the cause. It names the instance, its node and its service.
    pub check: &'v Arc<Row<Check>>,
    /// The index of the entry that removed this check.
    pub index: Index,
}

impl View {
    /// The endings after an index, newest first, as far as this view has the history. Permissions are not checked.
    pub fn endings(&self, tenant: Tenant, since: Index) -> impl Iterator<Item = PastEnding<'_>> {
        let entries = self.state().history.entries.range(Index(since.0 + 1)..).rev();

        entries.flat_map(move |(index, entry)| endings_in(tenant, *index, entry))
    }
}

/// At most one ending for each instance.
fn endings_in(tenant: Tenant, index: Index, entry: &HistoryEntry) -> Vec<PastEnding<'_>> {
    let mut endings: BTreeMap<InstanceKey, PastEnding<'_>> = BTreeMap::new();

    for row in &entry.rows {
        let PastRow::Row(Before::Check(key, Some(check))) = row else { continue };
        if key.tenant != tenant {
            continue;
        }

        let Some(ending) = Ending::of(check) else { continue };
        let instance = key.node_key().instance(&check.instance);

        // If the instance stays, the heartbeat has only resumed.
        if check.is_heartbeat() && !replaces_instance(entry, &instance) {
            continue;
        }

        if endings.get(&instance).is_none_or(|known| ending.kind < known.ending.kind) {
            endings.insert(instance, PastEnding { ending, check, index });
        }
    }

    endings.into_values().collect()
}

fn replaces_instance(entry: &HistoryEntry, instance: &InstanceKey) -> bool {
    let mut rows = entry.rows.iter();
    rows.any(|row| matches!(row, PastRow::Row(Before::Instance(key, Some(_))) if key == instance))
}

#[cfg(test)]
mod tests {
    use super::EndingKind::{Crashed, Lost, Stopped};
    use super::*;
    use crate::tables::rig::{Rig, put_instance, put_node};
    use crate::{Command, fact_texts};
    use model::{Fact, Status};

    fn put(id: &str, status: Status, fact: Fact) -> Command {
        let mut check = Check {
            node: "n1".into(),
            id: id.into(),
            instance: "a".into(),
            status,
            ..Check::default()
        };

        fact_texts::set_fact(&mut check, fact);
        Command::PutCheck(Box::new(check))
    }

    fn report(kind: EndingKind) -> Command {
        put("end", Status::Critical, Fact::Ended(Ending { kind, text: String::new() }))
    }

    fn endings_after(steps: &str) -> Vec<EndingKind> {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));

        for step in steps.split(' ') {
            rig.does(match step {
                "register" => put_instance("n1", "a", "web"),
                "deregister" => Command::RemoveInstance("n1".into(), "a".into()),
                "start" => put("run", Status::Critical, Fact::Heartbeat { has_expired: false }),
                "beat" => put("run", Status::Passing, Fact::Heartbeat { has_expired: false }),
                "expire" => put("run", Status::Critical, Fact::Heartbeat { has_expired: true }),
                "crash" => report(Crashed),
                "stop" => report(Stopped),
                _ => panic!("{step}"),
            });
        }

        rig.view.endings(Tenant::DEFAULT, Index(0)).map(|past| past.ending.kind).collect()
    }

    #[test]
    fn each_life_of_an_instance_has_at_most_one_ending() {
        for (steps, expected) in [
            ("register start deregister", &[][..]),
            ("register expire beat deregister", &[]),
            ("register expire deregister", &[Lost]),
            ("register expire stop deregister", &[Stopped]),
            ("register crash deregister register", &[Crashed]),
            ("register crash deregister register stop deregister", &[Stopped, Crashed]),
        ] {
            assert_eq!(endings_after(steps), expected, "{steps}");
        }
    }
}
