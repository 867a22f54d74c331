//! The table of all other nodes. No operation that a datagram or a timer needs reads all of them.
//!
//! Every change goes through [`Peers::update`], which keeps the indexes and counts, and notes the names under which the
//! published members have changed. A peer keeps its slot, so the table can be read in steps while it changes.

use super::Time;
use super::index::{Index, Slot};
use super::peer::{Contact, Peer};
use crate::member::Status;
use crate::wire::{Identity, Profile};
use foldhash::quality::FixedState;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;

/// How many random slots are tried for each wanted member, before all are read.
const DRAWS: usize = 32;

#[derive(Debug, Clone, Default)]
pub(super) struct Peers {
    slots: Vec<Option<Peer>>,
    free: Vec<Slot>,
    hasher: FixedState,
    by_id: Index,
    /// By the name in lower case.
    by_name: Index,
    /// Those that are not up, by the time when they are forgotten.
    down: BTreeSet<(Time, Slot)>,
    /// Those that are up and have no profile.
    nameless: BTreeSet<Slot>,
    /// Those with [`SERVER_TAG`](crate::SERVER_TAG).
    servers: BTreeSet<Slot>,
    /// How many have each [`Status`].
    counts: [usize; 4],
    /// The names in lower case whose members are not published as they are now.
    pub(super) changed: BTreeSet<String>,
}

/// What the indexes and the published members depend on, besides the profile.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Summary {
    status: Option<Status>,
    run: Option<Identity>,
    /// `None` while it is up.
    forgotten: Option<Time>,
    has_profile: bool,
}

impl Summary {
    fn of(peer: &Peer) -> Summary {
        Summary {
            status: peer.status(),
            run: peer.run(),
            forgotten: (!peer.is_up()).then(|| peer.absence().forgotten),
            has_profile: peer.profile.is_some(),
        }
    }
}

impl Peers {
    pub(super) fn new(seed: u64) -> Peers {
        Peers { hasher: FixedState::with_seed(seed), ..Peers::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// How many are up.
    pub(super) fn living(&self) -> usize {
        self.len() - self.down.len()
    }

    pub(super) fn count(&self, status: Status) -> usize {
        self.counts[status as usize]
    }

    pub(super) fn get(&self, id: u128) -> Option<&Peer> {
        self.slot(id).map(|slot| at(&self.slots, slot))
    }

    pub(super) fn contact(&mut self, id: u128) -> Option<&mut Contact> {
        let slot = self.slot(id)?;
        Some(self.slots[slot as usize].as_mut()?.contact.get_or_insert_default())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.slots.iter().flatten()
    }

    /// All places of the table, of which some are empty.
    pub(super) fn slots(&self) -> &[Option<Peer>] {
        &self.slots
    }

    /// Those with this name, without regard to case.
    pub(super) fn named(&self, name: &str) -> impl Iterator<Item = &Peer> + use<'_> {
        let name = name.to_lowercase();
        let found = self.by_name.find(self.hasher.hash_one(&name)).map(|it| at(&self.slots, it));
        found.filter(move |peer| peer.name().is_some_and(|it| it.to_lowercase() == name))
    }

    /// Those that are not up, in the order in which they are forgotten.
    pub(super) fn down(&self) -> impl Iterator<Item = &Peer> {
        self.down.iter().map(|(_, slot)| at(&self.slots, *slot))
    }

    pub(super) fn nameless(&self) -> impl Iterator<Item = &Peer> {
        self.nameless.iter().map(|slot| at(&self.slots, *slot))
    }

    pub(super) fn servers(&self) -> impl Iterator<Item = &Peer> {
        self.servers.iter().map(|slot| at(&self.slots, *slot))
    }

    /// Adds a node of which nothing is known yet.
    pub(super) fn insert(&mut self, id: u128, forgotten: Time) {
        let mut peer = Peer::new(id);
        peer.set_absence(|it| it.forgotten = forgotten);
        let summary = Summary::of(&peer);
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            Slot::try_from(self.slots.len() - 1).expect("the members have a limit")
        });
        self.slots[slot as usize] = Some(peer);
        let hash_of = |slot| self.hasher.hash_one(at(&self.slots, slot).id);
        self.by_id.insert(hash_of(slot), slot, hash_of);
        self.enter(slot, summary);
    }

    /// Changes a peer; `None` if it is not known.
    pub(super) fn update<T>(&mut self, id: u128, change: impl FnOnce(&mut Peer) -> T) -> Option<T> {
        let slot = self.slot(id)?;
        let peer = self.slots[slot as usize].as_mut()?;
        let before = Summary::of(peer);
        let old = peer.profile.clone();
        let result = change(peer);
        let after = Summary::of(peer);
        let new = peer.profile.clone();
        let is_same_profile = match (&old, &new) {
            (Some(old), Some(new)) => Arc::ptr_eq(old, new) || old.has_content_of(new),
            (old, new) => old.is_none() && new.is_none(),
        };
        if !is_same_profile {
            self.replace_profile(slot, old.as_deref(), new.as_deref());
        }
        if before != after {
            self.withdraw(slot, before);
            self.enter(slot, after);
            self.changed.extend(new.map(|profile| profile.name.to_lowercase()));
        }
        Some(result)
    }

    pub(super) fn remove(&mut self, id: u128) {
        self.update(id, |peer| peer.profile = None);
        let Some(slot) = self.slot(id) else { return };
        let hash_of = |slot| self.hasher.hash_one(at(&self.slots, slot).id);
        self.by_id.remove(hash_of(slot), slot, hash_of);
        self.withdraw(slot, Summary::of(at(&self.slots, slot)));
        self.slots[slot as usize] = None;
        self.free.push(slot);
    }

    /// Up to `count` random members that are up.
    pub(super) fn several(&self, count: usize, rng: &mut SmallRng) -> Vec<Identity> {
        let mut chosen = Vec::new();
        let draws = if self.living() > count.saturating_mul(2) { count * DRAWS } else { 0 };
        for _ in 0..draws {
            let peer = self.slots[rng.random_range(0..self.slots.len())].as_ref();
            let run = peer.filter(|peer| peer.is_up()).and_then(Peer::run);
            chosen.extend(run.filter(|run| !chosen.contains(run)));
            if chosen.len() == count {
                return chosen;
            }
        }
        let mut all: Vec<_> = self.iter().filter(|it| it.is_up()).filter_map(Peer::run).collect();
        all.partial_shuffle(rng, count).0.to_vec()
    }

    fn slot(&self, id: u128) -> Option<Slot> {
        self.by_id.find(self.hasher.hash_one(id)).find(|slot| at(&self.slots, *slot).id == id)
    }

    fn enter(&mut self, slot: Slot, summary: Summary) {
        if let Some(status) = summary.status {
            self.counts[status as usize] += 1;
        }
        if let Some(forgotten) = summary.forgotten {
            self.down.insert((forgotten, slot));
        } else if !summary.has_profile {
            self.nameless.insert(slot);
        }
    }

    fn withdraw(&mut self, slot: Slot, summary: Summary) {
        if let Some(status) = summary.status {
            self.counts[status as usize] -= 1;
        }
        match summary.forgotten {
            Some(forgotten) => self.down.remove(&(forgotten, slot)),
            None => self.nameless.remove(&slot),
        };
    }

    fn replace_profile(&mut self, slot: Slot, old: Option<&Profile>, new: Option<&Profile>) {
        let hash_of = |slot| {
            self.hasher.hash_one(at(&self.slots, slot).name().unwrap_or_default().to_lowercase())
        };
        if let Some(name) = old.map(|profile| profile.name.to_lowercase()) {
            self.by_name.remove(self.hasher.hash_one(&name), slot, hash_of);
            self.servers.remove(&slot);
            self.changed.insert(name);
        }
        if let Some(profile) = new {
            let name = profile.name.to_lowercase();
            let (key, value) = crate::SERVER_TAG;
            self.by_name.insert(self.hasher.hash_one(&name), slot, hash_of);
            self.servers.extend((profile.tag(key) == Some(value)).then_some(slot));
            self.changed.insert(name);
        }
    }
}

fn at(slots: &[Option<Peer>], slot: Slot) -> &Peer {
    slots[slot as usize].as_ref().expect("the indexes have only slots in use")
}
