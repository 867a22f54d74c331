//! Records approximately when keys were last changed, so that a cached result is only discarded if
//! it may be stale.
//!
//! The publisher first marks the keys that a batch changed, then publishes the view, and finally
//! increments the publication count. A cache reads this count *before* it loads the view that a
//! result is computed from. The result is valid for every later view, unless one of its keys has a
//! mark above that count: a key is always marked before the view with the change is visible. Keys
//! share slots, so a mark may belong to another key. In that case the result is computed again
//! without need.

use catalog::{Touched, Watch};
use model::Tenant;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

/// Number of slots for keys. With a hundred changes per second of a few keys each, a cached result
/// is discarded because of another key about every twenty seconds.
const SLOTS: usize = 8192;

/// Number of slots for whole tables. Every write marks some, so they are separate from those for keys.
const TABLES: usize = 64;

/// The marks of one catalog.
pub struct Marks {
    keys: Box<[AtomicU64]>,
    tables: Box<[AtomicU64]>,
    hasher: RandomState,
    /// Number of published views that changed something.
    shown: AtomicU64,
    /// The number of the last publication that replaced all rows.
    replaced: AtomicU64,
}

impl Default for Marks {
    fn default() -> Marks {
        Marks {
            keys: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
            tables: (0..TABLES).map(|_| AtomicU64::new(0)).collect(),
            hasher: RandomState::new(),
            shown: AtomicU64::new(0),
            replaced: AtomicU64::new(0),
        }
    }
}

impl Marks {
    /// Marks the changed keys, then calls `show` to publish the view. Must not be called concurrently.
    pub fn publish(&self, touched: &Touched, show: impl FnOnce()) {
        if touched.is_empty() {
            return show();
        }
        let number = self.shown.load(Ordering::Relaxed) + 1;
        if touched.is_everything() {
            self.replaced.store(number, Ordering::SeqCst);
        }
        for watch in touched.keys() {
            self.slot(watch).store(number, Ordering::SeqCst);
            if let Watch::Kv(row) = watch {
                self.prefixes(row.tenant).store(number, Ordering::SeqCst);
            }
        }
        show();
        self.shown.store(number, Ordering::SeqCst);
    }

    /// The publication count; must be read before the view that a result is computed from is loaded.
    pub fn shown(&self) -> u64 {
        self.shown.load(Ordering::SeqCst)
    }

    /// Whether none of these keys was changed since the publication count was `since`.
    pub fn untouched(&self, watches: &[Watch], since: u64) -> bool {
        !self.is_replaced(since)
            && watches.iter().all(|watch| self.slot(watch).load(Ordering::SeqCst) <= since)
    }

    /// Whether all rows were replaced since then. A client agent does that without a new index, when it hides rows to
    /// find out whether they are still needed.
    pub fn is_replaced(&self, since: u64) -> bool {
        self.replaced.load(Ordering::SeqCst) > since
    }

    fn slot(&self, watch: &Watch) -> &AtomicU64 {
        match watch {
            Watch::KvPrefix(row) => self.prefixes(row.tenant),
            Watch::Node(_) | Watch::Service(_) | Watch::Kv(_) | Watch::Rights(_) => {
                at(&self.keys, self.hash(watch))
            }
            Watch::Nodes(_)
            | Watch::Services(_)
            | Watch::Checks(_)
            | Watch::Sessions(_)
            | Watch::Acl(_)
            | Watch::Authority
            | Watch::Queries(_)
            | Watch::ConfigEntries(_)
            | Watch::Everything
            | Watch::Coordinates(_)
            | Watch::Namespaces(_)
            | Watch::CloudMapServices(_) => at(&self.tables, self.hash(watch)),
        }
    }

    /// All KV prefixes of a tenant share one mark.
    fn prefixes(&self, tenant: Tenant) -> &AtomicU64 {
        at(&self.tables, self.hash(&tenant))
    }

    fn hash(&self, key: &impl Hash) -> usize {
        usize::try_from(self.hasher.hash_one(key)).unwrap_or_default()
    }
}

fn at(slots: &[AtomicU64], hash: usize) -> &AtomicU64 {
    &slots[hash % slots.len()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fakes::touched_by_put;
    use catalog::KvRowKey;

    fn row(key: &str) -> KvRowKey {
        KvRowKey::new(Tenant::DEFAULT, key.as_bytes())
    }

    #[track_caller]
    fn check(touched: &Touched, watch: Watch, untouched: bool) {
        let marks = Marks::default();
        let since = marks.shown();
        let watches = [watch];
        assert!(marks.untouched(&watches, since));
        marks.publish(touched, || assert_eq!(marks.untouched(&watches, since), untouched));
        assert_eq!(marks.untouched(&watches, since), untouched, "{watches:?}");
        assert!(marks.untouched(&watches, marks.shown()), "a new result is valid");
    }

    #[test]
    fn a_changed_key_is_marked_before_its_view_is_published() {
        check(&touched_by_put("a/b"), Watch::Kv(row("a/b")), false);
        check(&touched_by_put("a/b"), Watch::KvPrefix(row("a/")), false);
        check(&touched_by_put("a/b"), Watch::Sessions(Tenant::DEFAULT), true);
        check(&Touched::everything(), Watch::Sessions(Tenant::DEFAULT), false);
        check(&Touched::default(), Watch::Kv(row("a/b")), true);
    }
}
