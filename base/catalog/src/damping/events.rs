//! Finds in the history when instances went down and came up.
//!
//! An instance is down while one of its own checks is critical or its source does not report it as running. Checks of its
//! node, of maintenance, draining and damping do not make it down. Going down counts as a failure if a check that
//! existed before became critical, or if its source reports it as unhealthy. It does not count
//!
//! - while its node has a critical check, or it is in maintenance or draining;
//! - if its source reports that it is staging, unreachable, draining or being killed;
//! - if the same entry changes its registration, which may reset its checks.
//!
//! A warning is no failure: DNS serves such an instance, and would lose it only by damping.

use super::Settings;
use super::mark::PREFIX;
use super::rule::Event;
use crate::assessment::CheckRole;
use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{HistoryEntry, InstanceKey, State, View};
use model::{Check, Folded, Index, Instance, Origin, Phase, Row, Status, Tenant, Timestamp};
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// An event of an instance.
#[derive(Debug)]
pub(super) struct Observed {
    pub key: InstanceKey,
    /// The instance after the entry.
    pub row: Arc<Row<Instance>>,
    pub event: Event,
    pub index: Index,
    pub time: Timestamp,
}

/// The events of damped instances in the entries after `index`, in order, as far as the history has them.
///
/// The entries are undone one by one, but only on the nodes of instances that may have an event.
pub(super) fn after(view: &View, index: Index, settings: &Settings) -> Vec<Observed> {
    let entries = || view.state().history.entries.range((Excluded(index), Unbounded));
    let changed: Vec<BTreeSet<InstanceKey>> =
        entries().map(|(_, entry)| changed_by(entry, view.state(), settings)).collect();
    let nodes: BTreeSet<_> = changed.iter().flatten().map(|key| (key.tenant, &key.node)).collect();
    if nodes.is_empty() {
        return Vec::new();
    }
    let mut state = view.state().clone();
    let mut events = Vec::new();
    for ((&index, entry), keys) in entries().rev().zip(changed.iter().rev()) {
        let later: Vec<_> = keys.iter().map(|key| Condition::of(&state, key)).collect();
        undo(&mut state, entry, &nodes);
        for (key, later) in keys.iter().zip(later) {
            let Some((earlier, later)) = Condition::of(&state, key).zip(later) else { continue };
            for event in later.events_since(&earlier, entry.author.origin).into_iter().flatten() {
                let key = key.clone();
                let row = Arc::clone(&later.row);
                events.push(Observed { key, row, event, index, time: entry.time });
            }
        }
    }
    events.reverse();
    events
}

/// The damped instances that an entry may have taken down or brought up, and those whose mark it changed. Of two rows
/// for the same task it is the one that is served.
fn changed_by(entry: &HistoryEntry, now: &State, settings: &Settings) -> BTreeSet<InstanceKey> {
    let instance = |row: &PastRow| {
        let (key, is_mark) = match row {
            PastRow::Row(Before::Instance(key, Some(_))) => (key.clone(), false),
            PastRow::Row(Before::Check(key, old)) => {
                let check = old.as_ref().or_else(|| now.check(key))?;
                (key.node_key().instance(&check.instance), check.id.as_str().starts_with(PREFIX))
            }
            _ => return None,
        };
        if key.tenant != Tenant::DEFAULT {
            return None;
        }

        let row = now.instance(&key)?;
        let row = now.served_instead(key.tenant, row).unwrap_or(row);
        (is_mark || settings.applies_to(row)).then(|| key.node_key().instance(&row.id))
    };
    entry.rows.iter().filter_map(instance).collect()
}

fn undo(state: &mut State, entry: &HistoryEntry, nodes: &BTreeSet<(Tenant, &Folded)>) {
    for row in entry.rows.iter().rev() {
        if let PastRow::Row(before @ (Before::Instance(..) | Before::Check(..))) = row
            && row.node().is_some_and(|node| nodes.contains(&node))
        {
            state.restore(before.clone());
        }
    }
}

/// The health of an instance at one index.
pub(super) struct Condition {
    row: Arc<Row<Instance>>,
    /// The checks that can take it down.
    checks: Vec<Arc<Row<Check>>>,
    /// Whether it is out of use for a reason other than its own health.
    is_excused: bool,
    is_marked: bool,
}

impl Condition {
    /// `None` if the instance does not exist.
    pub fn of(state: &State, key: &InstanceKey) -> Option<Condition> {
        let row = state.instance(key)?;
        let checks_of = |id| state.checks_of_instance(key.tenant, key.node.as_str(), id);
        let is_excused = !matches!(row.phase, Phase::Running | Phase::Unhealthy)
            || state.node_checks_for(key.tenant, row).any(|check| is_critical(check));
        let mut condition =
            Condition { row: Arc::clone(row), checks: Vec::new(), is_excused, is_marked: false };
        let rows = [row].into_iter().chain(state.withheld_for(key.tenant, row));
        for check in rows.flat_map(|row| checks_of(row.id.as_str())) {
            match CheckRole::of(check) {
                CheckRole::Flapping => condition.is_marked = true,
                CheckRole::Drain
                | CheckRole::Maintenance
                | CheckRole::NodeMaintenance
                | CheckRole::AgentDown => condition.is_excused = true,
                CheckRole::Health
                | CheckRole::SourceStale
                | CheckRole::Unconfirmed(_)
                | CheckRole::UnconfirmedByMarathon
                | CheckRole::NotReady
                | CheckRole::Phase => condition.checks.push(Arc::clone(check)),
            }
        }
        Some(condition)
    }

    /// Whether its own checks and its source allow it to be served.
    pub fn is_up(&self) -> bool {
        matches!(self.row.phase, Phase::Running | Phase::Draining)
            && !self.checks.iter().any(|check| is_critical(check))
    }

    /// What one entry with this origin did.
    fn events_since(&self, earlier: &Condition, origin: Origin) -> [Option<Event>; 2] {
        let health = match (earlier.is_up(), self.is_up()) {
            (false, true) => Some(Event::Recovered),
            (true, false) if self.has_failed_since(earlier) => Some(Event::Failed),
            (true, false) => Some(Event::Left),
            _ => None,
        };
        let mark = match (earlier.is_marked, self.is_marked) {
            (false, true) => Some(Event::Marked),
            (true, false) if origin != Origin::Leader => Some(Event::Released),
            _ => None,
        };
        [health, mark]
    }

    fn has_failed_since(&self, earlier: &Condition) -> bool {
        // A source writes the row of a task whenever its health changes.
        let is_registered =
            self.row.modified != earlier.row.modified && !self.row.owner.is_source();
        let existed = |check: &Row<Check>| earlier.checks.iter().any(|old| old.id == check.id);
        let is_unhealthy = self.row.phase == Phase::Unhealthy
            || self.checks.iter().any(|check| is_critical(check) && existed(check));
        is_unhealthy && !is_registered && !self.is_excused && !earlier.is_excused
    }
}

fn is_critical(check: &Check) -> bool {
    check.status == Status::Critical
}
