//! The loss guard, which holds the instances of a source that suddenly lists far fewer (invariant 9).
//!
//! A missing mount, or an orchestrator that is still loading its state, looks like a source without
//! instances. So the loss of many instances at once must be confirmed before they are removed.
//!
//! | a source no longer lists an instance, and | the instance |
//! |---|---|
//! | the source was removed from the configuration | is removed |
//! | the source reports why it is gone, such as a task that ended | is removed |
//! | the source lists a new instance of the same service instead: it moved | is removed |
//! | fewer than [`MIN_LOST`] or less than [`MIN_PERCENT`] percent were lost within [`WINDOW`] | is removed |
//! | more were lost | is held until one of these: |
//! | … two later reads do not list it either, the last of them at least [`WINDOW`] after the loss | is removed |
//! | … it was held for [`MAX_HOLD`](catalog::MAX_HOLD); the leader removes it | is removed |
//! | … the source lists it again | stays |
//!
//! Instances that a client deregisters are always removed at once.
//!
//! Decision 0015.

use crate::Difference;
use catalog::Command;
use catalog::{IfCached, View};
use catalog::{InstanceKey, NodeKey};
use model::{Folded, InstanceId, Owner, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The minimum number of lost instances that are held.
pub const MIN_LOST: usize = 10;

/// The minimum share of a source's instances, in percent, that must be lost for them to be held.
pub const MIN_PERCENT: usize = 30;

/// The period within which losses are added up.
pub const WINDOW: Duration = Duration::from_secs(30);

/// The number of later reads of a source that confirm a loss.
const CONFIRMING_READS: u64 = 2;

/// The recent losses of one source.
///
/// After a restart, a new guard learns from the catalog which instances are held, and waits for two
/// reads of its own.
#[derive(Debug)]
pub struct Guard {
    tenant: Tenant,
    owner: Owner,
    lost: BTreeMap<InstanceKey, Loss>,
}

/// The read of a source on which a reconciliation pass is based.
#[derive(Debug, Clone, Copy)]
pub struct Read<'r> {
    /// The number of the read, counted from the start. Several passes can use the same read.
    pub number: u64,
    /// The time of the pass on a monotonic clock, for example since the loop began. The log's time is not
    /// usable, because it does not advance without writes.
    pub now: Duration,
    /// Whether the source was removed from the configuration, so that all its instances are missing.
    pub is_withdrawal: bool,
    /// The instances that are known to have ended. They are never held and not counted as lost.
    pub ended: &'r BTreeSet<InstanceId>,
}

/// An instance that the source no longer lists.
#[derive(Debug, Clone, Copy)]
struct Loss {
    /// The number of the first read without it.
    read: u64,
    /// The time of the first pass without it.
    at: Duration,
    decision: Decision,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    /// Remove it, and count it as lost.
    Remove,
    /// Remove it without counting it: it moved, or its loss was confirmed.
    RemoveUncounted,
    /// Hold it, and count it as lost.
    Hold,
    /// Hold it without counting it: it was held before this guard was created.
    HoldUncounted,
}

impl Guard {
    /// The guard of one source, without any losses.
    pub fn new(tenant: Tenant, owner: Owner) -> Guard {
        Guard { tenant, owner, lost: BTreeMap::new() }
    }

    /// Decides which instances a pass may remove. Call it with the result of
    /// [`reconcile`](crate::reconcile) before any of its commands is proposed; then propose the
    /// commands that are left in `found`.
    ///
    /// In `found.removals`, the removal of an instance that must be held is replaced by
    /// [`Command::HoldInstance`], or deleted if the instance is held already; the removal of its
    /// node is deleted too. If a read was partial, the caller must delete the removals that it does
    /// not justify before the call. Returns the number of held instances. After an error (the view
    /// does not hold the rows), nothing was changed.
    ///
    /// Call it in every pass, also without a new read, so that holds end in time.
    pub fn filter(
        &mut self,
        view: &View,
        found: &mut Difference,
        read: Read<'_>,
    ) -> IfCached<usize> {
        let mut missing = BTreeMap::new();
        for command in &found.removals {
            if let Command::RemoveInstance(node, id) = command
                && !read.ended.contains(id)
            {
                let key = NodeKey::new(self.tenant, node).instance(id);
                if let Some(row) = view.instance(&key)? {
                    missing.insert(key, row.service.fold());
                }
            }
        }
        let moved = self.moved(view, &missing, &found.writes)?;
        let owned = view.owned(self.tenant, &self.owner)?.instances;
        self.forget(view, &missing, read);
        self.record(view, &missing, &moved, owned, read);
        Ok(self.decide(view, &mut found.removals, read))
    }

    /// The missing instances that moved to another node or id.
    ///
    /// For each, the source lists a new instance of the same service, if possible one with the same id.
    fn moved(
        &self,
        view: &View,
        missing: &BTreeMap<InstanceKey, Folded>,
        writes: &[Command],
    ) -> IfCached<BTreeSet<InstanceKey>> {
        let mut new: BTreeMap<Folded, BTreeSet<(Folded, Folded)>> = BTreeMap::new();
        let writes = if missing.is_empty() { &[] } else { writes };
        for command in writes {
            if let Command::PutInstance(instance) = command {
                let key = NodeKey::new(self.tenant, &instance.node).instance(&instance.id);
                if view.instance(&key)?.is_none() {
                    new.entry(instance.service.fold()).or_default().insert((key.id, key.node));
                }
            }
        }
        let mut moved = BTreeSet::new();
        for (key, service) in missing {
            let Some(new) = new.get_mut(service) else { continue };
            let same = new.range((key.id.clone(), Folded::default())..).next().cloned();
            if let Some(same) = same.filter(|(id, _)| *id == key.id) {
                new.remove(&same);
                moved.insert(key.clone());
            }
        }
        for (key, service) in missing {
            let is_known = moved.contains(key);
            if !is_known && new.get_mut(service).and_then(BTreeSet::pop_first).is_some() {
                moved.insert(key.clone());
            }
        }
        Ok(moved)
    }

    /// Forgets instances that are listed again or known to have ended, and removed ones whose loss is older than [`WINDOW`].
    fn forget(&mut self, view: &View, missing: &BTreeMap<InstanceKey, Folded>, read: Read<'_>) {
        self.lost.retain(|key, loss| {
            let is_removed = view.state().instance(key).is_none();
            missing.contains_key(key) || (is_removed && loss.counts(read.now))
        });
    }

    /// Records the instances that are missing for the first time. Either all of them are held or none.
    fn record(
        &mut self,
        view: &View,
        missing: &BTreeMap<InstanceKey, Folded>,
        moved: &BTreeSet<InstanceKey>,
        owned: usize,
        read: Read<'_>,
    ) {
        let mut new = Vec::new();
        let holds = view.state().holds();
        for key in missing.keys() {
            let loss = |decision| Loss { read: read.number, at: read.now, decision };
            if moved.contains(key) || read.is_withdrawal {
                self.lost.insert(key.clone(), loss(Decision::RemoveUncounted));
            } else if holds.contains_key(key) {
                self.lost.entry(key.clone()).or_insert(loss(Decision::HoldUncounted));
            } else if !self.lost.contains_key(key) {
                new.push(key.clone());
            }
        }
        let earlier = self.lost.iter().filter(|(_, loss)| loss.counts(read.now));
        let mut lost = new.len();
        let mut total = owned;
        for (key, _) in earlier {
            lost += 1;
            total += usize::from(view.state().instance(key).is_none());
        }
        let is_mass_loss = lost >= MIN_LOST && lost * 100 >= total * MIN_PERCENT;
        let decision = if is_mass_loss { Decision::Hold } else { Decision::Remove };
        let loss = Loss { read: read.number, at: read.now, decision };
        self.lost.extend(new.into_iter().map(|key| (key, loss)));
    }

    /// Changes the removals as described at [`Guard::filter`]; returns the number of held instances.
    fn decide(&mut self, view: &View, removals: &mut Vec<Command>, read: Read<'_>) -> usize {
        let mut held = 0;
        let mut nodes: BTreeSet<Folded> = BTreeSet::new();
        removals.retain_mut(|command| match command {
            Command::RemoveInstance(node, id) => {
                let key = NodeKey::new(self.tenant, node).instance(id);
                let Some(loss) = self.lost.get_mut(&key) else { return true };
                if !loss.is_held(read) {
                    return true;
                }
                held += 1;
                let is_new = !view.state().holds().contains_key(&key);
                nodes.insert(key.node);
                *command = Command::HoldInstance(node.clone(), id.clone());
                is_new
            }
            // The removal of a node comes after those of its instances.
            Command::RemoveNode(node) => !nodes.contains(&node.fold()),
            _ => true,
        });
        held
    }
}

impl Loss {
    /// Whether it is one of the losses that are added up now.
    fn counts(&self, now: Duration) -> bool {
        let is_counted = matches!(self.decision, Decision::Remove | Decision::Hold);
        is_counted && now.saturating_sub(self.at) <= WINDOW
    }

    /// Whether the instance must still be held. After a confirmation this never changes back.
    fn is_held(&mut self, read: Read<'_>) -> bool {
        let is_confirmed = read.number >= self.read + CONFIRMING_READS
            && read.now.saturating_sub(self.at) >= WINDOW;
        if is_confirmed {
            self.decision = Decision::RemoveUncounted;
        }
        matches!(self.decision, Decision::Hold | Decision::HoldUncounted)
    }
}

#[cfg(test)]
mod tests;
