//! Counters by key; counters at zero are removed.

use std::collections::HashMap;
use std::hash::Hash;

/// A counter for each key.
#[derive(Debug)]
pub(crate) struct Counts<K>(HashMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Counts<K> {
        Counts(HashMap::new())
    }
}

impl<K: Hash + Eq> Counts<K> {
    /// The counter of a key.
    pub fn of(&self, key: &K) -> usize {
        self.0.get(key).copied().unwrap_or_default()
    }

    /// Increases the counter of a key.
    pub fn add(&mut self, key: K, more: usize) {
        *self.0.entry(key).or_default() += more;
    }

    /// Decreases the counter of a key, by at most its value. Returns whether it is zero now.
    pub fn subtract(&mut self, key: &K, less: usize) -> bool {
        let Some(count) = self.0.get_mut(key) else { return false };
        *count -= less;
        *count == 0 && self.0.remove(key).is_some()
    }

    /// The number of keys with a counter.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.len()
    }
}
