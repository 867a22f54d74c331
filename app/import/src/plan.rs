//! Decides which rows of the target are written and removed. Pure.
//!
//! It is a three-way merge: the record has what both systems had when they last agreed.
//!
//! | source | target | result |
//! |---|---|---|
//! | any | managed by its own agent, source or lock | unchanged |
//! | has the row | missing | written; going back not, if Consul has removed it and rutter has not changed it |
//! | has the row | as recorded | written |
//! | has the row | changed, or never recorded | a conflict: unchanged, unless `overwrite` |
//! | missing | as recorded | removed, unless it is held; in rutter only if the import created it |
//! | missing | changed, or never recorded | the target's own: unchanged |

use super::inventory::{Direction, Inventory, LeftOut};
use super::record::{Mark, Marks};
use super::row::{Id, Row};
use std::collections::{BTreeMap, BTreeSet};

/// A mass loss is at least this many rows, and this percentage of the recorded ones, as in decision 0015.
const MASS_LOSS: (usize, usize) = (10, 30);

/// A source without any row has lost its data if at least this many are missing.
const TOTAL_LOSS: usize = 3;

/// What the user and the earlier rounds contribute to a plan.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// Which system is the source.
    pub direction: Direction,
    /// Whether the source wins conflicts.
    pub overwrite: bool,
    /// Whether the user has confirmed that missing rows are gone.
    pub allow_removals: bool,
    /// Whether an index of the source is lower than it was.
    pub has_index_fallen: bool,
    /// Whether a mass loss has lasted long enough to be believed.
    pub is_mass_loss_confirmed: bool,
    /// Whether the inventories have the whole part, and not only some prefixes.
    pub is_whole: bool,
}

/// Why rows that the source no longer lists are not removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hold {
    /// The source's lists are incomplete.
    Incomplete,
    /// They were missing when the source was empty or its index had fallen.
    DataLost,
    /// Many are missing at once.
    MassLoss,
}

/// Why a row of the target stays different from the source's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kept {
    /// The target maintains it.
    Managed,
    /// It was changed in the target.
    Conflict,
    /// Rows of the target's own are registered on it.
    InUse,
    /// Its removal is held.
    Held(Hold),
}

/// The changes of one round.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The rows to write, each with its mark during the write.
    pub writes: BTreeMap<Id, Mark>,
    /// The rows to remove.
    pub removals: BTreeSet<Id>,
    /// The rows that stay different.
    pub kept: BTreeMap<Id, Kept>,
    /// The number of rows that need no change, by table.
    pub unchanged: BTreeMap<&'static str, usize>,
    /// Changes of the marks of rows that are not written.
    pub marks: Vec<(u64, Option<Mark>)>,
}

/// The input of a plan.
pub struct Planner<'p> {
    /// The rows that the target should have.
    pub source: &'p Inventory,
    /// The rows of the source that are not among those, and why.
    pub left_out: &'p BTreeMap<Id, LeftOut>,
    /// The rows that the target has.
    pub target: &'p Inventory,
    /// The record.
    pub marks: &'p Marks,
    /// The rules.
    pub rules: Rules,
}

impl Planner<'_> {
    /// Makes the plan.
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        for (id, row) in &self.source.rows {
            self.present(id, row, &mut plan);
        }
        let mut missing = Vec::new();
        for (id, row) in self.target.rows.iter().filter(|(id, _)| self.is_missing(id)) {
            let Some(mark) = self.marks.get(&id.digest()) else { continue };
            let may_remove = mark.is_brought || self.rules.direction == Direction::Back;
            if may_remove && self.is_as_recorded(row, mark) && !self.target.managed.contains(id) {
                // The source still has an excluded row, so this is no loss of data that could be held.
                if self.source.excluded.contains_key(id) {
                    plan.removals.insert(id.clone());
                } else {
                    missing.push((id, *mark));
                }
            } else if self.is_complete() {
                plan.marks.push((id.digest(), None));
            }
        }
        self.missing(&missing, &mut plan);
        self.keep_used(&mut plan);
        if self.rules.is_whole && self.is_complete() {
            let ids = self.source.rows.keys().chain(self.target.rows.keys());
            let known: BTreeSet<u64> = ids.map(Id::digest).collect();
            let unknown = self.marks.keys().filter(|number| !known.contains(number));
            plan.marks.extend(unknown.map(|number| (*number, None)));
        }
        plan
    }

    fn is_complete(&self) -> bool {
        self.source.is_complete()
    }

    fn is_missing(&self, id: &Id) -> bool {
        if self.source.excluded.contains_key(id) {
            return true;
        }

        !self.source.rows.contains_key(id)
            && self.left_out.get(id).is_none_or(|why| *why == LeftOut::Server)
    }

    /// Whether a row of the target has the content that the import last wrote or found.
    fn is_as_recorded(&self, row: &Row, mark: &Mark) -> bool {
        let (_, recorded) = self.rules.direction.order(mark.consul, mark.rutter);
        row.digest == recorded || row.digest == mark.pending
    }

    /// Plans a row that the source has.
    fn present(&self, id: &Id, row: &Row, plan: &mut Plan) {
        let Rules { direction, overwrite, .. } = self.rules;
        let mark = self.marks.get(&id.digest()).copied().unwrap_or_default();
        let (in_source, in_target) = direction.order(mark.consul, mark.rutter);
        let is_old_news = direction == Direction::Back && row.digest == in_source && !overwrite;
        let old = self.target.rows.get(id);
        let agrees = |old: &&Row| {
            old.digest == row.digest || (row.digest, old.digest) == (in_source, in_target)
        };
        let kept = if let Some(old) = old.filter(agrees) {
            let (consul, rutter) = direction.order(row.digest, old.digest);
            let agreed = Mark { is_brought: mark.is_brought, consul, rutter, ..Mark::default() };
            plan.marks.extend((agreed != mark).then(|| (id.digest(), Some(agreed))));
            *plan.unchanged.entry(id.table()).or_default() += 1;
            return;
        } else if self.target.managed.contains(id) {
            Kept::Managed
        } else if old.is_some_and(|old| !overwrite && !self.is_as_recorded(old, &mark))
            || (old.is_none() && is_old_news && !self.source.managed.contains(id))
            || !self.has_instance(id, row, plan)
        {
            Kept::Conflict
        } else {
            return self.write(id, row, plan);
        };
        plan.kept.insert(id.clone(), kept);
        plan.marks
            .extend(mark.is_held.then(|| (id.digest(), Some(Mark { is_held: false, ..mark }))));
    }

    /// Whether the instance that a check needs exists or is written.
    fn has_instance(&self, id: &Id, row: &Row, plan: &Plan) -> bool {
        let instance = row.checked_instance().filter(|_| matches!(id, Id::Check(..)));
        instance
            .is_none_or(|id| self.target.rows.contains_key(&id) || plan.writes.contains_key(&id))
    }

    fn write(&self, id: &Id, row: &Row, plan: &mut Plan) {
        let host = id.host().filter(|node| !self.target.rows.contains_key(node));
        if let Some((node, row)) = host.and_then(|node| self.source.rows.get_key_value(&node)) {
            self.write(node, row, plan);
        }
        let mut mark = self.marks.get(&id.digest()).copied().unwrap_or_default();
        let (_, recorded) = self.rules.direction.order(&mut mark.consul, &mut mark.rutter);
        let old = self.target.rows.get(id);
        // The content that is replaced may be that of an interrupted write.
        *recorded = old.map_or(0, |old| old.digest);
        mark.is_brought |= self.rules.direction == Direction::In && old.is_none();
        plan.kept.remove(id);
        plan.writes.insert(id.clone(), Mark { is_held: false, pending: row.digest, ..mark });
    }

    /// Removes or holds the rows that the source no longer lists.
    fn missing(&self, missing: &[(&Id, Mark)], plan: &mut Plan) {
        let new = missing.iter().filter(|(_, mark)| !mark.is_held).count();
        let is_catalog = missing.iter().any(|(id, _)| id.host().is_some() || id.table() == "nodes");
        let is_empty = self.source.rows.is_empty() && !is_catalog && new >= TOTAL_LOSS;
        let is_mass =
            new >= MASS_LOSS.0 && new * 100 >= (new + self.source.rows.len()) * MASS_LOSS.1;
        for (id, mark) in missing {
            let hold = if !self.is_complete() && !self.rules.has_index_fallen {
                Hold::Incomplete
            } else if self.rules.allow_removals && self.is_complete() {
                plan.removals.insert((*id).clone());
                continue;
            } else if mark.is_held || self.rules.has_index_fallen || is_empty {
                let held = Mark { is_held: true, ..*mark };
                plan.marks.extend((!mark.is_held).then(|| (id.digest(), Some(held))));
                Hold::DataLost
            } else if is_mass && !self.rules.is_mass_loss_confirmed {
                Hold::MassLoss
            } else {
                plan.removals.insert((*id).clone());
                continue;
            };
            plan.kept.insert((*id).clone(), Kept::Held(hold));
        }
    }

    /// Takes back the removal of nodes and instances that would remove other rows with them.
    fn keep_used(&self, plan: &mut Plan) {
        let rows = self.target.rows.iter().filter(|(id, _)| id.host().is_some());
        let staying = rows.filter(|(id, _)| !plan.removals.contains(id));
        let staying = staying.map(|(id, row)| match plan.writes.contains_key(id) {
            true => (id, self.source.rows.get(id).unwrap_or(row)),
            false => (id, row),
        });
        let used = staying.flat_map(|(id, row)| [id.host(), row.checked_instance()]).flatten();
        let used: BTreeSet<Id> = used.filter(|id| plan.removals.contains(id)).collect();
        // An instance that stays keeps its checks, or it could become healthy.
        let is_of_used = |row: &Row| row.checked_instance().is_some_and(|id| used.contains(&id));
        let checks =
            plan.removals.iter().filter(|id| self.target.rows.get(id).is_some_and(is_of_used));
        for id in checks.chain(&used).cloned().collect::<Vec<_>>() {
            plan.removals.remove(&id);
            plan.kept.insert(id, Kept::InUse);
        }
    }
}

#[cfg(test)]
mod tests;
