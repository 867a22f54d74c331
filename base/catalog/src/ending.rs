//! How the program behind an instance has ended.
//!
//! `rutter run` adds a critical check, the *report*, to its instance just before it deregisters it. The history keeps that
//! check, so the cause outlives the instance, has its permissions, and passes through agents and servers of any version.
//! Decision 0074.

use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{HistoryEntry, InstanceKey, View};
use model::{Check, Index, Row, Status, Tenant};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the TTL check that `rutter run` keeps passing.
pub const HEARTBEAT: &str = "Heartbeat of rutter run";

/// What is known of a program whose wrapper has sent no report.
pub const LOST: &str = "lost its `rutter run`, which was killed or cannot reach the agent";

/// The most bytes of a cause. Any client of the agent can register a report.
const MAX_TEXT: usize = 200;

/// The kinds of endings. If an instance has several reports, the first kind in this order counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndingKind {
    /// The program has failed, although nobody had asked it to stop.
    Crashed,
    /// It was asked to stop.
    Stopped,
    /// It has exited successfully by itself.
    Finished,
    /// Its wrapper has vanished.
    Lost,
}

/// How a program has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ending {
    /// Whether that was planned.
    pub kind: EndingKind,
    /// Completes "the program …", for example "exited with status 7".
    pub text: String,
}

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

impl EndingKind {
    const ALL: [EndingKind; 4] =
        [EndingKind::Crashed, EndingKind::Stopped, EndingKind::Finished, EndingKind::Lost];

    /// The name of the check that reports it. Nodes of other versions read these names, so they never change.
    pub fn check_name(self) -> &'static str {
        match self {
            EndingKind::Crashed => "Program of rutter run has crashed",
            EndingKind::Stopped => "Program of rutter run was stopped",
            EndingKind::Finished => "Program of rutter run has finished",
            EndingKind::Lost => "Program of rutter run is lost",
        }
    }

    /// Whether operators should hear of it.
    pub fn is_crash(self) -> bool {
        matches!(self, EndingKind::Crashed | EndingKind::Lost)
    }
}

impl Ending {
    /// The ending of a program whose wrapper has vanished.
    pub fn lost() -> Ending {
        Ending { kind: EndingKind::Lost, text: LOST.to_owned() }
    }

    /// Reads a report; `None` for any other check.
    pub fn reported_by(check: &Check) -> Option<Ending> {
        if check.instance.is_empty() {
            return None;
        }

        let kind = EndingKind::ALL.into_iter().find(|kind| check.name == kind.check_name())?;
        let notes = check.notes.as_str();
        Some(Ending { kind, text: notes[..notes.floor_char_boundary(MAX_TEXT)].to_owned() })
    }

    /// Reads a report, or a heartbeat that has expired.
    pub fn of(check: &Check) -> Option<Ending> {
        // A heartbeat is also critical before its first beat.
        let has_expired = check.name == HEARTBEAT
            && check.status == Status::Critical
            && check.output.starts_with("TTL expired");

        if has_expired { Some(Ending::lost()) } else { Ending::reported_by(check) }
    }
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
        if check.name == HEARTBEAT && !replaces_instance(entry, &instance) {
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
    use crate::Command;
    use crate::tables::rig::{Rig, put_instance, put_node};

    fn check(name: &str, status: Status, output: &str) -> Command {
        Command::PutCheck(Box::new(Check {
            node: "n1".into(),
            id: name.into(),
            instance: "a".into(),
            name: name.into(),
            status,
            output: output.into(),
            ..Check::default()
        }))
    }

    fn endings_after(steps: &str) -> Vec<EndingKind> {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));

        for step in steps.split(' ') {
            rig.does(match step {
                "register" => put_instance("n1", "a", "web"),
                "deregister" => Command::RemoveInstance("n1".into(), "a".into()),
                "start" => check(HEARTBEAT, Status::Critical, ""),
                "beat" => check(HEARTBEAT, Status::Passing, ""),
                "expire" => check(HEARTBEAT, Status::Critical, "TTL expired"),
                "crash" => check(Crashed.check_name(), Status::Critical, ""),
                "stop" => check(Stopped.check_name(), Status::Critical, ""),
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
