//! Decides which namespace may use a name in the catalog. This module does no I/O.
//!
//! A name belongs to the namespace that serves it, for as long as one of its Services asks for it. Otherwise an
//! annotation in any namespace could take a share of another team's traffic. The catalog's instances say who served a
//! name before this reader started, so a restart or a takeover moves no name.

use super::objects::Key;
use model::{Folded, Text};
use std::collections::{BTreeMap, BTreeSet};

/// A Service's request for a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub name: Folded,
    /// Whether the name is derived from the Service's name, rather than set by an annotation.
    pub is_derived: bool,
    /// Whether the settings let the Service share the name with other namespaces.
    pub may_share: bool,
    /// When the Service was created, in seconds of Unix time.
    pub created: i64,
}

#[derive(Debug)]
struct Claimant {
    name: Folded,
    /// `None` while the Service has not been read, and only its instances in the catalog are known.
    claim: Option<Claim>,
    /// Whether its namespace has had the name, and has not lost it since.
    is_incumbent: bool,
}

/// The claims of all Services.
#[derive(Debug, Default)]
pub struct Claims {
    claimants: BTreeMap<Key, Claimant>,
    /// An index of the claimants by the name that they claim.
    by_name: BTreeSet<(Folded, Key)>,
    /// The namespace that has each name.
    holders: BTreeMap<Folded, Text>,
    /// The names whose claims have changed since they were decided.
    undecided: BTreeSet<Folded>,
}

impl Claims {
    /// Records that the catalog had instances of a Service under this name at the start.
    pub fn served(&mut self, key: &Key, name: Folded) {
        self.insert(key, Claimant { name, claim: None, is_incumbent: true });
    }

    /// The name that a Service has claimed or served last.
    pub fn name_of(&self, key: &Key) -> Option<&Folded> {
        self.claimants.get(key).map(|it| &it.name)
    }

    /// Replaces the claim of a Service that was read.
    pub fn put(&mut self, key: &Key, claim: Option<Claim>) {
        // Most changes are those of endpoints.
        if claim.is_some() && self.claimants.get(key).is_some_and(|old| old.claim == claim) {
            return;
        }

        let old = self.claimants.remove(key);
        if let Some(old) = &old {
            self.by_name.remove(&(old.name.clone(), key.clone()));
            self.undecided.insert(old.name.clone());
        }

        if let Some(claim) = claim {
            let name = claim.name.clone();
            let is_incumbent = old.is_some_and(|old| old.is_incumbent && old.name == name);
            self.insert(key, Claimant { name, claim: Some(claim), is_incumbent });
        }
    }

    /// Decides the names whose claims have changed. Returns the Services whose name has a new holder.
    pub fn decide(&mut self) -> Vec<Key> {
        let mut affected = Vec::new();

        for name in std::mem::take(&mut self.undecided) {
            let pairs = self.by_name.range((name.clone(), Key::default())..);
            let keys = Vec::from_iter(pairs.take_while(|it| it.0 == name).map(|it| it.1.clone()));
            let Some(best) = keys.iter().min_by_key(|key| self.claimants[*key].rank()) else {
                self.holders.remove(&name);
                continue;
            };
            let holder = best.namespace.clone();

            // An unread Service may turn out to have the better claim, so nobody loses its standing to it yet.
            if keys.iter().all(|key| self.claimants[key].claim.is_some()) {
                for key in &keys {
                    let claimant =
                        self.claimants.get_mut(key).expect("the index has only claimants");
                    claimant.is_incumbent = key.namespace == holder;
                }
            }

            if self.holders.insert(name, holder.clone()) != Some(holder) {
                affected.extend(keys);
            }
        }
        affected
    }

    /// The other namespace that has the name of a Service, if the Service must be left out for that.
    pub fn rival(&self, key: &Key) -> Option<&Text> {
        let claim = self.claimants.get(key)?.claim.as_ref()?;
        let holder = self.holders.get(&claim.name)?;

        (*holder != key.namespace && !claim.may_share).then_some(holder)
    }

    fn insert(&mut self, key: &Key, claimant: Claimant) {
        self.by_name.insert((claimant.name.clone(), key.clone()));
        self.undecided.insert(claimant.name.clone());
        self.claimants.insert(key.clone(), claimant);
    }
}

impl Claimant {
    /// The lowest rank wins: an incumbent, then a derived name, then the oldest Service.
    ///
    /// Age alone would let an old Service take any name by a new annotation. An unread incumbent comes after those that
    /// were read, so that a guess removes no instances.
    fn rank(&self) -> impl Ord + use<> {
        let of_claim = self.claim.as_ref().map(|claim| (!claim.is_derived, claim.created));

        (!self.is_incumbent, of_claim.is_none(), of_claim)
    }
}
