//! Compares two versions of a persistent map.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// The keys that only one of the maps has, or that have different values. The nodes that both share are skipped.
pub fn changed_keys<'m, K: Ord, V: PartialEq>(
    old: &'m OrdMap<K, V>,
    new: &'m OrdMap<K, V>,
) -> impl Iterator<Item = &'m K> {
    old.diff(new).map(|difference| match difference {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) => key,
        DiffItem::Update { new: (key, _), .. } => key,
    })
}
