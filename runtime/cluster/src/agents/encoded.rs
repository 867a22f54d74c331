//! The bytes of recent changes, so that agents that get the same rows share one encoding.

use algorithms::sync::lock;
use bytes::Bytes;
use catalog::{Changes, format};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The most bytes in one generation of the cache.
const MAX_BYTES: usize = 8 << 20;
/// The overhead that is counted for each cached list, in addition to its encoded length.
const ENTRY_BYTES: usize = 2 << 10;

/// Encoded changes. An agent receives `head` followed by `items`.
#[derive(Default)]
pub(super) struct EncodedChanges {
    /// The part that is encoded for each agent.
    pub head: Bytes,
    /// The part that agents may share.
    pub items: Bytes,
}

/// The recently encoded lists of changes. New lists enter the young generation, which replaces the old generation when
/// it is full or when `age` is called.
#[derive(Default)]
pub(super) struct EncodingCache(Mutex<Generations>);

/// Lists of changes by the hash of their items.
#[derive(Default)]
struct Generations {
    young: HashMap<u64, Arc<Cached>>,
    old: HashMap<u64, Arc<Cached>>,
    /// The size of the young generation.
    bytes: usize,
}

struct Cached {
    /// Kept to rule out a collision of hashes.
    changes: Changes,
    items: Bytes,
}

impl EncodingCache {
    /// Encodes changes, unless their items were encoded recently.
    pub fn encode(&self, changes: &Changes) -> EncodedChanges {
        EncodedChanges { head: format::encode_head(changes).into(), items: self.items(changes) }
    }

    /// The encoded changes without their head.
    pub fn items(&self, changes: &Changes) -> Bytes {
        let hash = changes.items_hash();
        let known = {
            let all = self.lock();
            all.young.get(&hash).or_else(|| all.old.get(&hash)).cloned()
        };
        if let Some(known) = known
            && known.changes.has_items_of(changes)
        {
            return known.items.clone();
        }

        let items = Bytes::from(format::encode_items(changes, Vec::new()));
        if (1..MAX_BYTES).contains(&items.len()) {
            self.lock().insert(hash, changes.clone(), items.clone());
        }
        items
    }

    /// Drops the older generation, whose rows may have been removed from the catalog.
    pub fn age(&self) {
        self.lock().age();
    }

    fn lock(&self) -> MutexGuard<'_, Generations> {
        lock(&self.0)
    }
}

impl Generations {
    fn insert(&mut self, hash: u64, changes: Changes, items: Bytes) {
        if self.bytes + items.len() > MAX_BYTES {
            self.age();
        }
        self.bytes += items.len() + ENTRY_BYTES;
        self.young.insert(hash, Arc::new(Cached { changes, items }));
    }

    fn age(&mut self) {
        self.old = std::mem::take(&mut self.young);
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command, Interest, Interests, KvCondition, KvRowKey, KvWrite, Position};
    use doubles::FakeCatalog;
    use model::{KvKey, Owner, Tenant};
    use rutter_core::CatalogReader;

    #[test]
    fn the_same_rows_share_their_bytes_and_another_version_does_not() {
        let catalog = FakeCatalog::new(Acl::Off);
        let encoded = EncodingCache::default();
        let requested = [Interest::Key(KvRowKey::new(Tenant::DEFAULT, b"k"))];
        let changes =
            || catalog.view().changes(Position::default(), None, &Interests::default(), &requested);
        for value in [b"1", b"2"] {
            let write = KvWrite {
                key: KvKey::new(b"k"),
                value: value[..].into(),
                flags: 0,
                condition: KvCondition::Always,
            };
            catalog.write_as(Owner::http(), vec![Command::KvPut(write)]);
            let [one, other] = [changes(), changes()].map(|it| encoded.encode(&it));
            assert_eq!(one.items.as_ptr(), other.items.as_ptr());
            assert_eq!([other.head, other.items].concat(), format::encode_changes(&changes()));
        }
    }
}
