//! Decides which rows of the target are written and removed. Pure.
//!
//! It is a three-way merge. Its base is the record, which keeps a mark for each row with what both systems contained
//! when they last agreed. A removal is *held*, that is postponed, if the source may have lost the row by accident.
//!
//! | source | target | result |
//! |---|---|---|
//! | any | managed by its own agent, source or lock | unchanged |
//! | has the row | missing | written; going back not, if Consul has removed it and rutter has not changed it |
//! | has the row | as recorded | written |
//! | has the row | changed, or never recorded | a conflict: unchanged, unless `overwrite` |
//! | missing | as recorded | removed, unless it is held; in rutter only if the import created it |
//! | missing | changed, or never recorded | the target's own: unchanged |

use super::inventory::{Direction, Inventory, LeftOut, instance_of_check, parents};
use super::record::{Mark, Marks};
use super::row::{Id, Row};
use std::collections::{BTreeMap, BTreeSet};

/// A mass loss is at least this many rows, and this percentage of the recorded ones, as in decision 0015.
const MASS_LOSS_ROWS: usize = 10;
const MASS_LOSS_PERCENT: usize = 30;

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
    /// Whether an index of the source is lower than before, which suggests that it was reset or restored from a backup.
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
    /// Removing it would also remove rows that must stay, or it is a check of such an instance.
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
    /// The new marks of rows that are not written, by the digest of the row's id. `None` removes the mark.
    pub marks: Vec<(u64, Option<Mark>)>,
}

/// The input of a plan.
pub struct Planner<'p> {
    /// The rows that the target should have.
    pub source: &'p Inventory,
    /// The rows of the source that are not copied, each with the reason.
    pub left_out: &'p BTreeMap<Id, LeftOut>,
    /// The rows that the target has.
    pub target: &'p Inventory,
    /// What both systems had when they last agreed.
    pub marks: &'p Marks,
    pub rules: Rules,
}

impl Planner<'_> {
    /// Plans the source's rows first, and then the rows that only the target has.
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        for (id, row) in &self.source.rows {
            self.plan_present(id, row, &mut plan);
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
                // The row is the target's own from now on.
                plan.marks.push((id.digest(), None));
            }
        }

        self.plan_missing(&missing, &mut plan);
        self.keep_used(&mut plan);

        // The marks of rows that neither system has are dropped, but only if all rows were read.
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

    /// Whether the target's copy of a row is a candidate for removal: the source no longer lists the row, or the row is
    /// excluded or describes a server. A row that is left out for another reason keeps its copy.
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
    fn plan_present(&self, id: &Id, row: &Row, plan: &mut Plan) {
        let direction = self.rules.direction;
        let mark = self.marks.get(&id.digest()).copied().unwrap_or_default();
        let (in_source, in_target) = direction.order(mark.consul, mark.rutter);

        // The systems may store one row differently, so they also agree if neither has changed it since it was recorded.
        if let Some(old) = self.target.rows.get(id)
            && (old.digest == row.digest || (row.digest == in_source && old.digest == in_target))
        {
            let (consul, rutter) = direction.order(row.digest, old.digest);
            let agreed = Mark { is_brought: mark.is_brought, consul, rutter, ..Mark::default() };
            if agreed != mark {
                plan.marks.push((id.digest(), Some(agreed)));
            }
            *plan.unchanged.entry(id.table()).or_default() += 1;
            return;
        }

        let kept = if self.target.managed.contains(id) {
            Kept::Managed
        } else if self.is_conflict(id, row, &mark) || !self.has_instance(id, row, plan) {
            Kept::Conflict
        } else {
            self.write(id, row, plan);
            return;
        };
        plan.kept.insert(id.clone(), kept);

        // The source has the row again, so there is no removal to hold any more.
        if mark.is_held {
            plan.marks.push((id.digest(), Some(Mark { is_held: false, ..mark })));
        }
    }

    /// Whether writing the source's row would undo a change in the target that must stay.
    fn is_conflict(&self, id: &Id, row: &Row, mark: &Mark) -> bool {
        if self.rules.overwrite {
            return false;
        }

        match (self.target.rows.get(id), self.rules.direction) {
            (Some(old), _) => !self.is_as_recorded(old, mark),
            (None, Direction::In) => false,
            // A removal in Consul stays, unless rutter has changed the row or maintains it.
            (None, Direction::Back) => {
                row.digest == mark.rutter && !self.source.managed.contains(id)
            }
        }
    }

    /// Whether the instance that a check needs exists or is written.
    fn has_instance(&self, id: &Id, row: &Row, plan: &Plan) -> bool {
        instance_of_check(id, row)
            .is_none_or(|id| self.target.rows.contains_key(&id) || plan.writes.contains_key(&id))
    }

    /// Plans the write of a row, and of its node if the target lacks that.
    fn write(&self, id: &Id, row: &Row, plan: &mut Plan) {
        let host = id.host().filter(|node| !self.target.rows.contains_key(node));
        if let Some((node, row)) = host.and_then(|node| self.source.rows.get_key_value(&node)) {
            self.write(node, row, plan);
        }

        let mut mark = self.marks.get(&id.digest()).copied().unwrap_or_default();
        let (_, recorded) = self.rules.direction.order(&mut mark.consul, &mut mark.rutter);
        let old = self.target.rows.get(id);
        // Record what the target contains now. It may stem from an interrupted write, known only through `pending`,
        // which is overwritten below.
        *recorded = old.map_or(0, |old| old.digest);
        mark.is_brought |= self.rules.direction == Direction::In && old.is_none();

        plan.kept.remove(id);
        plan.writes.insert(id.clone(), Mark { is_held: false, pending: row.digest, ..mark });
    }

    /// Removes or holds the rows that the source no longer lists.
    fn plan_missing(&self, missing: &[(&Id, Mark)], plan: &mut Plan) {
        let lost = missing.iter().filter(|(_, mark)| !mark.is_held).count();
        let total = lost + self.source.rows.len();
        let is_catalog = missing
            .iter()
            .any(|(id, _)| matches!(id, Id::Node(_) | Id::Instance(..) | Id::Check(..)));
        let is_total_loss = self.source.rows.is_empty() && !is_catalog && lost >= TOTAL_LOSS;
        let is_mass_loss = lost >= MASS_LOSS_ROWS && lost * 100 >= total * MASS_LOSS_PERCENT;

        for &(id, mark) in missing {
            // A fallen index takes precedence over incomplete lists, because only that hold is recorded for later
            // rounds.
            let hold = if !self.is_complete() && !self.rules.has_index_fallen {
                Some(Hold::Incomplete)
            } else if self.rules.allow_removals && self.is_complete() {
                None
            } else if mark.is_held || self.rules.has_index_fallen || is_total_loss {
                Some(Hold::DataLost)
            } else if is_mass_loss && !self.rules.is_mass_loss_confirmed {
                Some(Hold::MassLoss)
            } else {
                None
            };
            let Some(hold) = hold else {
                plan.removals.insert(id.clone());
                continue;
            };

            // This hold is recorded, because a later round may no longer see its cause.
            if hold == Hold::DataLost && !mark.is_held {
                plan.marks.push((id.digest(), Some(Mark { is_held: true, ..mark })));
            }
            plan.kept.insert(id.clone(), Kept::Held(hold));
        }
    }

    /// Takes back the removal of nodes and instances that would remove other rows with them.
    fn keep_used(&self, plan: &mut Plan) {
        let rows = self.target.rows.iter().filter(|(id, _)| id.host().is_some());
        let staying = rows.filter(|(id, _)| !plan.removals.contains(id));
        // A check that is rewritten may move to another instance, so its new content decides what it needs.
        let staying = staying.map(|(id, row)| match plan.writes.contains_key(id) {
            true => (id, self.source.rows.get(id).unwrap_or(row)),
            false => (id, row),
        });

        let used = staying.flat_map(|(id, row)| parents(id, row));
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
