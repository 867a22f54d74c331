//! The lookups of the KV store.

use super::{Indexed, KvRows, View, at};
use crate::interest::{Holdings, IfCached, Interest};
use crate::keys::KvRowKey;
use crate::tables::folders::folder_within;
use imbl::OrdMap;
use model::{Index, KvEntry, KvKey, Row, Timestamp};
use std::ops::Bound;
use std::sync::Arc;

impl View {
    /// A key of the KV store. If it does not exist, the index is that of the table.
    pub fn kv(&self, key: &KvRowKey) -> IfCached<Indexed<Option<&Arc<Row<KvEntry>>>>> {
        self.holds(|| Interest::Key(key.clone()))?;
        let row = self.state.kv.get(key);
        Ok(at(row, row.map_or(self.state.tables.kv, |row| row.modified)))
    }

    /// All keys with this prefix, in byte order. For the index, see [`View::kv_index`].
    pub fn kv_list(&self, prefix: &KvRowKey) -> IfCached<Indexed<KvRows<'_>>> {
        let index = self.kv_index(prefix)?;
        Ok(at(self.kv_below(prefix, None).collect(), index))
    }

    /// The index of the list of keys with this prefix: that of their last change or deletion.
    ///
    /// If there was none, it is the index of the table.
    pub fn kv_index(&self, prefix: &KvRowKey) -> IfCached<Index> {
        self.holds(|| Interest::Kv(prefix.clone()))?;
        let table = self.state.tables.kv.max(Index(1));
        if prefix.key.as_bytes().is_empty() {
            return Ok(table);
        }

        let changed = self.last_change_below(&self.state.kv, prefix, |row| row.modified);
        let deleted = self.last_change_below(&self.state.tombstones, prefix, |stone| stone.index);
        let last = changed.max(deleted);
        Ok(last.map_or(table, |last| last.max(self.state.tables.kv_reaped)))
    }

    /// The keys with this prefix, in byte order: all, or those after `after`. Does not check
    /// whether the view holds them; [`View::kv_index`] does.
    pub fn kv_below<'v>(
        &'v self,
        prefix: &KvRowKey,
        after: Option<&KvKey>,
    ) -> impl Iterator<Item = (&'v KvKey, &'v Arc<Row<KvEntry>>)> + use<'v> {
        let from = match after {
            Some(key) => Bound::Excluded(KvRowKey { tenant: prefix.tenant, key: key.clone() }),
            None => Bound::Included(prefix.clone()),
        };
        self.kv_from(prefix, from)
    }

    /// The same from any position on, for a reader that skips keys.
    pub fn kv_from<'v>(
        &'v self,
        prefix: &KvRowKey,
        from: Bound<KvRowKey>,
    ) -> impl Iterator<Item = (&'v KvKey, &'v Arc<Row<KvEntry>>)> + use<'v> {
        let prefix = prefix.clone();
        let rows = self.state.kv.range((from, Bound::Unbounded));
        rows.take_while(move |(key, _)| key.is_below(&prefix)).map(|(key, row)| (&key.key, row))
    }

    /// The prefix to watch for a blocking query on an empty list of keys.
    ///
    /// It is the longest prefix that the queried prefix has in common with an existing key.
    ///
    /// Spring Cloud Consul depends on this: it queries one prefix after another, most of them
    /// without keys, and would otherwise block on each until the timeout. Source: the watches of
    /// Consul's radix tree.
    pub fn kv_nearest(&self, prefix: &KvRowKey) -> IfCached<KvRowKey> {
        self.holds(|| Interest::Kv(prefix.clone()))?;
        Ok(match &self.holdings {
            // The agent does not have the other keys; its server reports when one that is near changes.
            Holdings::Only(held) if held.contains(&Interest::Kv(prefix.clone())) => prefix.clone(),
            _ => self.state.common_prefix(prefix),
        })
    }

    /// The index and time of each tombstone, for the leader, which reaps them.
    pub fn tombstones(&self) -> impl Iterator<Item = (Index, Timestamp)> {
        self.state.tombstones.iter().map(|(_, stone)| (stone.index, stone.time))
    }

    /// The last change of a row below a prefix. It takes each folder's last change from the index, and skips the folder.
    fn last_change_below<T>(
        &self,
        table: &OrdMap<KvRowKey, T>,
        prefix: &KvRowKey,
        index_of: impl Fn(&T) -> Index,
    ) -> Option<Index> {
        let mut last = None;
        let mut rows = table.range(prefix.clone()..);

        while let Some((key, row)) = rows.next().filter(|(key, _)| key.is_below(prefix)) {
            let Some(folder) = folder_within(key, prefix) else {
                last = last.max(Some(index_of(row)));
                continue;
            };

            last = last.max(self.state.folders.last_change(&folder));
            let Some(next) = folder.after_prefix() else { break };
            rows = table.range(next..);
        }

        last
    }
}
