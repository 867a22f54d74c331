//! Wakes the requests that wait for a changed key, and no others.
//!
//! The publisher first replaces the view and then wakes waiters. A reader first subscribes, then
//! reads a view, and then waits. So no change is missed. There is no channel that all waiters
//! share.

use algorithms::sync::lock;
use catalog::{KvRowKey, Touched, Watch};
use model::KvKey;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;

/// The keys are spread over this many locks, so that subscribers rarely wait for each other.
const SHARDS: usize = 16;

/// All waiters of one catalog. Clones share them.
#[derive(Clone, Default)]
pub struct Waiters {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    shards: [Mutex<Shard>; SHARDS],
    /// Number of subscriptions by length of their KV prefix, so that a changed key is only looked
    /// up with lengths that are in use.
    prefix_lengths: Mutex<BTreeMap<usize, usize>>,
    hasher: RandomState,
    next_id: AtomicU64,
    woken: AtomicU64,
}

/// For each watched key, the signals of its subscriptions by their ids.
type Shard = HashMap<Watch, HashMap<u64, Arc<Signal>>>;

/// A subscription to changes of some keys; ends when dropped.
pub struct Subscription {
    waiters: Waiters,
    id: u64,
    watches: Vec<Watch>,
    signal: Arc<Signal>,
}

/// Wakes one subscription.
#[derive(Default)]
struct Signal {
    notify: Notify,
    /// Set by [`Subscription::record`]. Boxed, because few subscriptions have it.
    changed: OnceLock<Box<Mutex<Changed>>>,
}

/// The keys of a subscription that have changed.
#[derive(Debug, PartialEq, Eq)]
pub enum Changed {
    /// Only these keys have changed.
    Keys(BTreeSet<Watch>),
    /// Any of the keys may have changed.
    Unknown,
}

impl Signal {
    /// Reports that `key` has changed; `None` means that any key may have.
    fn wake(&self, key: Option<&Watch>) {
        if let Some(changed) = self.changed.get() {
            match (&mut *lock(changed), key) {
                (Changed::Keys(keys), Some(key)) => _ = keys.insert(key.clone()),
                (changed, _) => *changed = Changed::Unknown,
            }
        }

        // `notify_one` stores a permit, so a subscriber that is not waiting yet still sees the change.
        self.notify.notify_one();
    }
}

impl Waiters {
    /// Subscribes to changes of these keys.
    pub fn subscribe(&self, watches: &[Watch]) -> Subscription {
        let id = self.inner.next_id.fetch_add(1, Ordering::Relaxed);
        let waiters = self.clone();
        let signal = Arc::default();
        let mut subscription = Subscription { waiters, id, watches: Vec::new(), signal };
        subscription.extend(watches);
        subscription
    }

    /// Wakes the subscriptions to changed keys and returns how many were notified.
    pub fn wake(&self, touched: &Touched) -> usize {
        let woken = if touched.is_everything() {
            self.wake_all()
        } else {
            touched.keys().map(|watch| self.wake_key(watch)).sum()
        };
        self.inner.woken.fetch_add(woken as u64, Ordering::Relaxed);
        woken
    }

    /// How many notifications were sent so far.
    pub fn woken(&self) -> u64 {
        self.inner.woken.load(Ordering::Relaxed)
    }

    /// Number of distinct keys with a subscription.
    pub fn watched(&self) -> usize {
        self.inner.shards.iter().map(|shard| lock(shard).len()).sum()
    }

    /// Number of subscriptions, each counted once per key.
    pub fn waiting(&self) -> usize {
        let of_shard = |shard: &Mutex<Shard>| lock(shard).values().map(HashMap::len).sum::<usize>();
        self.inner.shards.iter().map(of_shard).sum()
    }

    fn wake_all(&self) -> usize {
        let mut woken = 0;
        for shard in &self.inner.shards {
            for waiting in lock(shard).values() {
                woken += notify(waiting, None);
            }
        }
        woken
    }

    /// Wakes the subscriptions to a key and, for a KV key, to each of its prefixes.
    fn wake_key(&self, watch: &Watch) -> usize {
        let mut woken = self.wake_exact(watch);
        let Watch::Kv(row) = watch else { return woken };

        let key = row.key.as_bytes();
        // Copied, so that this lock is not held together with the lock of a shard.
        let lengths: Vec<usize> =
            lock(&self.inner.prefix_lengths).range(..=key.len()).map(|(len, _)| *len).collect();
        for length in lengths {
            let prefix = KvRowKey { tenant: row.tenant, key: KvKey::new(&key[..length]) };
            woken += self.wake_exact(&Watch::KvPrefix(prefix));
        }
        woken
    }

    fn wake_exact(&self, watch: &Watch) -> usize {
        lock(self.shard(watch)).get(watch).map_or(0, |waiting| notify(waiting, Some(watch)))
    }

    fn shard(&self, watch: &Watch) -> &Mutex<Shard> {
        let hash = self.inner.hasher.hash_one(watch);
        &self.inner.shards[(hash % SHARDS as u64) as usize]
    }
}

/// Wakes the subscriptions of one key, and returns their number.
fn notify(waiting: &HashMap<u64, Arc<Signal>>, key: Option<&Watch>) -> usize {
    waiting.values().for_each(|signal| signal.wake(key));
    waiting.len()
}

impl Subscription {
    /// Subscribes to changes of these keys too.
    pub fn extend(&mut self, watches: &[Watch]) {
        for watch in watches {
            if let Watch::KvPrefix(prefix) = watch {
                let mut lengths = lock(&self.waiters.inner.prefix_lengths);
                *lengths.entry(prefix.key.as_bytes().len()).or_default() += 1;
            }

            let mut shard = lock(self.waiters.shard(watch));
            shard.entry(watch.clone()).or_default().insert(self.id, Arc::clone(&self.signal));
        }

        if self.watches.is_empty() {
            // Most subscriptions belong to blocking queries and never grow, so spare capacity would be wasted.
            self.watches.reserve_exact(watches.len());
        }
        self.watches.extend_from_slice(watches);
    }

    /// Waits until one of the keys changes, or returns immediately if one changed since the last
    /// call or since subscribing.
    ///
    /// No change is lost if the future is dropped.
    pub async fn changed(&self) {
        self.signal.notify.notified().await;
    }

    /// From now on, records which keys change, so that a subscriber with many keys need not read them all again.
    pub fn record(&self) {
        self.signal.changed.get_or_init(|| Box::new(Mutex::new(Changed::Unknown)));
    }

    /// The keys that have changed since the last call; unknown without [`Subscription::record`].
    pub fn take_changed(&self) -> Changed {
        match self.signal.changed.get() {
            Some(changed) => std::mem::replace(&mut lock(changed), Changed::Keys(BTreeSet::new())),
            None => Changed::Unknown,
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        for watch in &self.watches {
            let mut shard = lock(self.waiters.shard(watch));
            if let Some(waiting) = shard.get_mut(watch) {
                waiting.remove(&self.id);
                if waiting.is_empty() {
                    shard.remove(watch);
                }
            }
            drop(shard);

            if let Watch::KvPrefix(prefix) = watch {
                let mut lengths = lock(&self.waiters.inner.prefix_lengths);
                let length = prefix.key.as_bytes().len();
                if let Some(count) = lengths.get_mut(&length) {
                    *count -= 1;
                    if *count == 0 {
                        lengths.remove(&length);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doubles::touched_by_put;
    use model::Tenant;

    #[track_caller]
    fn check(watch: Watch, key: &str, woken: usize) {
        let waiters = Waiters::default();
        let subscription = waiters.subscribe(std::slice::from_ref(&watch));
        assert_eq!(waiters.wake(&touched_by_put(key)), woken, "{watch:?} by {key}");
        drop(subscription);
        assert_eq!(waiters.watched(), 0);
        assert_eq!(waiters.wake(&touched_by_put(key)), 0);
    }

    #[test]
    fn a_changed_key_wakes_waiters_for_it_and_for_its_prefixes() {
        let row = |key: &str| KvRowKey::new(Tenant::DEFAULT, key.as_bytes());
        check(Watch::Kv(row("a/b")), "a/b", 1);
        check(Watch::Kv(row("a/b")), "a/bc", 0);
        check(Watch::KvPrefix(row("a/")), "a/b", 1);
        check(Watch::KvPrefix(row("")), "a/b", 1);
        check(Watch::KvPrefix(row("a/b")), "a/b", 1);
        check(Watch::KvPrefix(row("a/b/")), "a/b", 0);
        check(Watch::KvPrefix(row("b")), "a/b", 0);
        check(Watch::Sessions(Tenant::DEFAULT), "a/b", 0);
    }

    #[test]
    fn a_subscription_that_records_learns_which_of_its_keys_have_changed() {
        let key = |name: &str| Watch::Kv(KvRowKey::new(Tenant::DEFAULT, name.as_bytes()));
        let waiters = Waiters::default();
        let subscription = waiters.subscribe(&[key("a"), key("b")]);
        subscription.record();
        assert_eq!(subscription.take_changed(), Changed::Unknown);

        waiters.wake(&touched_by_put("b"));
        waiters.wake(&touched_by_put("c"));
        assert_eq!(subscription.take_changed(), Changed::Keys([key("b")].into()));

        waiters.wake(&Touched::everything());
        waiters.wake(&touched_by_put("a"));
        assert_eq!(subscription.take_changed(), Changed::Unknown);
    }

    #[tokio::test]
    async fn a_change_between_subscribing_and_waiting_is_not_lost() {
        let waiters = Waiters::default();
        let key = Watch::Kv(KvRowKey::new(Tenant::DEFAULT, b"k"));
        let subscription = waiters.subscribe(&[key]);
        waiters.wake(&touched_by_put("k"));
        subscription.changed().await;
    }
}
