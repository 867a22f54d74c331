//! A map from hashes to values that is limited in bytes, and evicts the entries that were not used recently.
//!
//! It does not compare keys: a caller checks that the value under a hash is the one that it wants.

use algorithms::sync::lock;
use foldhash::quality::RandomState;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

const SHARDS: usize = 16;

/// A full store admits one of so many entries. If more are used than fit, most of them would be evicted before their next
/// use, and storing them costs more than it saves. Entries that are used often still get in soon.
const ADMISSION_PERIOD: usize = 8;

/// The entries, divided among several locks.
pub(crate) struct Store<V> {
    budget: usize,
    bytes: AtomicUsize,
    /// The next shard to evict an entry from.
    next_shard: AtomicUsize,
    offered_while_full: AtomicUsize,
    shards: [Mutex<Shard<V>>; SHARDS],
}

struct Shard<V> {
    entries: HashMap<u64, Entry<V>, RandomState>,
    /// The hashes of the entries, oldest first, each once.
    order: VecDeque<u64>,
}

struct Entry<V> {
    value: V,
    size: usize,
    /// Whether it was used since the last eviction passed it.
    used: bool,
}

impl<V> Store<V> {
    pub fn new(budget: usize) -> Store<V> {
        let shard = |_| Mutex::new(Shard { entries: HashMap::default(), order: VecDeque::new() });
        Store {
            budget,
            bytes: AtomicUsize::new(0),
            next_shard: AtomicUsize::new(0),
            offered_while_full: AtomicUsize::new(0),
            shards: std::array::from_fn(shard),
        }
    }

    /// The most bytes that it keeps.
    pub fn budget(&self) -> usize {
        self.budget
    }

    /// The sum of the sizes of its entries.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Passes the value under a hash to `select`. The entry counts as used if `select` returns something.
    pub fn find<T>(&self, hash: u64, select: impl FnOnce(&V) -> Option<T>) -> Option<T> {
        let mut shard = self.shard(hash);
        let entry = shard.entries.get_mut(&hash)?;

        let selected = select(&entry.value);
        entry.used |= selected.is_some();
        selected
    }

    /// Whether it pays to insert an entry that is cheap to make again.
    pub fn admits(&self, size: usize) -> bool {
        if self.bytes() + size <= self.budget {
            return true;
        }

        let offered = self.offered_while_full.fetch_add(1, Ordering::Relaxed);
        offered.is_multiple_of(ADMISSION_PERIOD)
    }

    /// Adds or replaces an entry. Returns how many entries had to be evicted.
    pub fn insert(&self, hash: u64, value: V, size: usize) -> u64 {
        let mut shard = self.shard(hash);
        let old = shard.entries.insert(hash, Entry { value, size, used: false });
        if old.is_none() {
            shard.order.push_back(hash);
        }
        self.bytes.fetch_add(size, Ordering::Relaxed);
        self.bytes.fetch_sub(old.as_ref().map_or(0, |old| old.size), Ordering::Relaxed);

        // The old value is freed without the lock.
        drop(shard);
        drop(old);

        self.evict_excess()
    }

    /// Evicts one entry from each shard in turn until the size is within the budget.
    fn evict_excess(&self) -> u64 {
        let mut count = 0;
        while self.bytes() > self.budget {
            let turn = self.next_shard.fetch_add(1, Ordering::Relaxed);
            let evicted = self.shard(turn as u64).evict();
            if let Some(entry) = evicted {
                self.bytes.fetch_sub(entry.size, Ordering::Relaxed);
                count += 1;
            }
        }
        count
    }

    /// Poisoning is ignored: at worst an entry is missing in `order` and is never evicted.
    fn shard(&self, hash: u64) -> MutexGuard<'_, Shard<V>> {
        let shard = &self.shards[usize::try_from(hash).unwrap_or_default() % SHARDS];
        lock(shard)
    }
}

impl<V> Shard<V> {
    /// Removes the oldest entry that was not used since the last eviction passed it. Returns `None` if all were used.
    fn evict(&mut self) -> Option<Entry<V>> {
        for _ in 0..self.order.len() {
            let hash = self.order.pop_front()?;
            match self.entries.get_mut(&hash) {
                Some(entry) if entry.used => {
                    entry.used = false;
                    self.order.push_back(hash);
                }
                Some(_) => return self.entries.remove(&hash),
                None => {}
            }
        }
        None
    }
}
