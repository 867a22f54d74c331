//! A hash table of slot numbers, whose keys are in the slots. It needs 5 to 11 bytes for each, where a map from IDs needs
//! 38 to 75.
//!
//! Linear probing. An entry has the slot number plus one in its low bits and some bits of the hash above, so that a search
//! rarely reads the slot of another key. Several slots may have one key.

/// The number of a place in the table of peers.
pub(super) type Slot = u32;

const SLOT_BITS: u32 = 20;
const SLOT_MASK: u32 = (1 << SLOT_BITS) - 1;
const EMPTY: u32 = 0;

const _: () = assert!(crate::MEMBERS_MAX < SLOT_MASK as usize);

#[derive(Debug, Clone)]
pub(super) struct Index {
    /// Their number is a power of two, and at least a quarter is empty.
    entries: Vec<u32>,
    len: usize,
}

impl Default for Index {
    fn default() -> Index {
        Index { entries: vec![EMPTY; 8], len: 0 }
    }
}

impl Index {
    /// All slots whose key has this hash, and rarely another one.
    pub(super) fn find(&self, hash: u64) -> impl Iterator<Item = Slot> {
        let entries = self.places(hash).map(|at| self.entries[at]).take_while(|it| *it != EMPTY);
        entries.filter(move |entry| entry & !SLOT_MASK == mark(hash)).map(slot_of)
    }

    /// Adds a slot. `hash_of` returns the hashes of the others.
    pub(super) fn insert(&mut self, hash: u64, slot: Slot, hash_of: impl Fn(Slot) -> u64) {
        self.len += 1;
        if self.len * 4 > self.entries.len() * 3 {
            let larger = vec![EMPTY; self.entries.len() * 2];
            let old = std::mem::replace(&mut self.entries, larger);
            let slots = old.into_iter().filter(|entry| *entry != EMPTY).map(slot_of);
            slots.for_each(|slot| self.place(hash_of(slot), slot));
        }
        self.place(hash, slot);
    }

    /// Removes a slot that was added with this hash.
    pub(super) fn remove(&mut self, hash: u64, slot: Slot, hash_of: impl Fn(Slot) -> u64) {
        let entry = mark(hash) | (slot + 1);
        let mut at = self.places(hash).find(|at| self.entries[*at] == entry).expect("it was added");
        self.entries[at] = EMPTY;
        self.len -= 1;
        // The gap must not end the search for those behind it.
        loop {
            at = (at + 1) % self.entries.len();
            match std::mem::replace(&mut self.entries[at], EMPTY) {
                EMPTY => return,
                entry => self.place(hash_of(slot_of(entry)), slot_of(entry)),
            }
        }
    }

    fn place(&mut self, hash: u64, slot: Slot) {
        let at = self.places(hash).find(|at| self.entries[*at] == EMPTY).expect("it is never full");
        self.entries[at] = mark(hash) | (slot + 1);
    }

    fn places(&self, hash: u64) -> impl Iterator<Item = usize> + use<> {
        let mask = self.entries.len() - 1;
        (0..=mask).map(move |step| (hash as usize).wrapping_add(step) & mask)
    }
}

fn mark(hash: u64) -> u32 {
    (hash >> 32) as u32 & !SLOT_MASK
}

fn slot_of(entry: u32) -> Slot {
    (entry & SLOT_MASK) - 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn exactly_the_added_slots_are_found(toggled in prop::collection::vec(0..60u32, 0..200)) {
            // Few hashes, at both ends of the table.
            let hash_of = |slot: Slot| u64::from(slot % 7).wrapping_sub(3);
            let mut index = Index::default();
            let mut added = BTreeSet::new();
            for slot in toggled {
                if added.insert(slot) {
                    index.insert(hash_of(slot), slot, hash_of);
                } else {
                    added.remove(&slot);
                    index.remove(hash_of(slot), slot, hash_of);
                }
            }
            for slot in 0..60 {
                let found = index.find(hash_of(slot)).filter(|it| *it == slot).count();
                prop_assert_eq!(found, usize::from(added.contains(&slot)));
            }
        }
    }
}
