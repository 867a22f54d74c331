//! What the loop remembers of the ids of instances. It keeps only their hashes, to save memory.

use model::{Folded, InstanceId};
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

/// For each id, how many instances of a set have it.
#[derive(Default)]
pub struct Counts {
    hasher: RandomState,
    hashes: HashSet<u64>,
    /// How many further instances have an id. Few ids repeat, and a count beside each hash would double the memory.
    repeats: HashMap<u64, u32>,
}

/// Instances by their folded node and id.
#[derive(Default)]
pub struct Keys {
    hasher: RandomState,
    hashes: HashSet<u64>,
}

impl Counts {
    /// The number of different ids.
    pub fn len(&self) -> usize {
        self.hashes.len()
    }

    pub fn contains(&self, id: &InstanceId) -> bool {
        self.hashes.contains(&self.hasher.hash_one(id.fold()))
    }

    pub fn add(&mut self, id: &InstanceId) {
        let hash = self.hasher.hash_one(id.fold());
        if !self.hashes.insert(hash) {
            *self.repeats.entry(hash).or_default() += 1;
        }
    }

    pub fn subtract(&mut self, id: &InstanceId) {
        let hash = self.hasher.hash_one(id.fold());
        match self.repeats.remove(&hash) {
            None => _ = self.hashes.remove(&hash),
            Some(1) => {}
            Some(repeats) => _ = self.repeats.insert(hash, repeats - 1),
        }
    }
}

impl Keys {
    pub fn contains(&self, key: (Folded, Folded)) -> bool {
        self.hashes.contains(&self.hasher.hash_one(key))
    }

    pub fn insert(&mut self, key: (Folded, Folded)) {
        self.hashes.insert(self.hasher.hash_one(key));
    }

    pub fn remove(&mut self, key: (Folded, Folded)) {
        self.hashes.remove(&self.hasher.hash_one(key));
    }
}
