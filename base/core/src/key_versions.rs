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
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

/// Number of slots for keys. With a hundred changes per second of a few keys each, a cached result
/// is discarded because of another key about every twenty seconds.
const SLOTS: usize = 8192;

/// Number of slots for whole tables. Every write marks some, so each table has its own, for all tenants together.
const TABLES: usize = 16;

/// The slot of all KV prefixes among those for tables.
const PREFIXES: usize = 0;

/// The marks of one catalog.
pub struct KeyVersions {
    keys: Box<[AtomicU64]>,
    tables: [AtomicU64; TABLES],
    hasher: RandomState,
    /// Number of published views that changed something.
    shown: AtomicU64,
    /// The number of the last publication that replaced all rows.
    replaced: AtomicU64,
}

impl Default for KeyVersions {
    fn default() -> KeyVersions {
        KeyVersions {
            keys: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
            tables: Default::default(),
            hasher: RandomState::new(),
            shown: AtomicU64::new(0),
            replaced: AtomicU64::new(0),
        }
    }
}

impl KeyVersions {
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
            if let Watch::Kv(_) = watch {
                self.tables[PREFIXES].store(number, Ordering::SeqCst);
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
        let table = match watch {
            Watch::Node(_) | Watch::Service(_) | Watch::Kv(_) | Watch::Permissions(_) => {
                let hash = usize::try_from(self.hasher.hash_one(watch)).unwrap_or_default();
                return &self.keys[hash % SLOTS];
            }
            Watch::KvPrefix(_) => PREFIXES,
            Watch::Nodes(_) => 1,
            Watch::Services(_) => 2,
            Watch::Checks(_) => 3,
            Watch::Sessions(_) => 4,
            Watch::Acl(_) => 5,
            Watch::Authority => 6,
            Watch::Queries(_) => 7,
            Watch::ConfigEntries(_) => 8,
            Watch::Everything => 9,
            Watch::Coordinates(_) => 10,
            Watch::Namespaces(_) => 11,
            Watch::CloudMapServices(_) => 12,
            Watch::Leases(_) => 13,
            Watch::Guests(_) => 14,
            Watch::Sites(_) => 15,
        };
        &self.tables[table]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::KvRowKey;
    use doubles::touched_by_put;
    use model::Tenant;

    fn row(key: &str) -> KvRowKey {
        KvRowKey::new(Tenant::DEFAULT, key.as_bytes())
    }

    #[track_caller]
    fn check(touched: &Touched, watch: Watch, untouched: bool) {
        let marks = KeyVersions::default();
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

    #[test]
    fn each_table_has_its_own_slot() {
        let of_tenant = [
            Watch::Nodes,
            Watch::Services,
            Watch::Checks,
            Watch::Sessions,
            Watch::Acl,
            Watch::Queries,
            Watch::ConfigEntries,
            Watch::Coordinates,
            Watch::Leases,
            Watch::Guests,
            Watch::Sites,
            Watch::Namespaces,
            Watch::CloudMapServices,
        ];
        let others = [Watch::Authority, Watch::Everything, Watch::KvPrefix(row(""))];
        let marks = KeyVersions::default();
        for watch in of_tenant.map(|table| table(Tenant::DEFAULT)).iter().chain(&others) {
            assert_eq!(marks.slot(watch).swap(1, Ordering::SeqCst), 0, "{watch:?}");
        }
    }
}
