//! History: the author of each recent entry, and the rows as they were before it (invariant 7).
//!
//! The limits are replicated, so that all servers have the same history. Of the values of keys, only
//! hash and size are kept.

use crate::entry::HistoryLimits;
use crate::keys::KvRowKey;
use crate::past::ValueDigest;
use crate::state::TableIndexes;
use crate::tables::labels;
use crate::tables::{Before, RowKey};
use imbl::{OrdMap, OrdSet};
use model::{Author, Index, KvEntry, Row, Timestamp};
use std::sync::Arc;

/// An entry of the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The time of the log entry.
    pub time: Timestamp,
    /// The author of the log entry.
    pub author: Author,
    pub(crate) tables: TableIndexes,
    pub(crate) rows: Vec<PastRow>,
    pub(crate) bytes: u64,
}

/// The version of a row before an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PastRow {
    /// A row of any table but the KV store.
    Row(Before),
    /// A row of the KV store, with the digest of its value. It is boxed, because most rows are not
    /// of this table.
    Kv(KvRowKey, Option<Box<(Row<KvEntry>, ValueDigest)>>),
}

// A registration adds four rows to the history, and the largest key and row of any table decide their size.
const _: () = assert!(size_of::<PastRow>() <= 64);

/// The recent history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct History {
    pub entries: OrdMap<Index, Arc<HistoryEntry>>,
    /// The entries that replaced a row with a label for a host or port. The first route of each name searches them.
    pub with_labels: OrdSet<Index>,
    pub limits: HistoryLimits,
    pub bytes: u64,
    /// The last entry that was dropped. The state at this and every later index can be restored.
    pub dropped: Index,
}

impl PastRow {
    /// The table and the key.
    pub fn key(&self) -> RowKey {
        match self {
            PastRow::Row(before) => before.key(),
            PastRow::Kv(key, _) => RowKey::Kv(key.clone()),
        }
    }
}

impl HistoryEntry {
    /// The rows that it changed, each as its kind and its key, without those that only serve others.
    pub fn changed(&self) -> Vec<String> {
        let mut names: Vec<String> = self.rows.iter().filter_map(|row| row.key().name()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }
}

impl History {
    pub fn new(limits: HistoryLimits) -> History {
        History {
            entries: OrdMap::new(),
            with_labels: OrdSet::new(),
            limits,
            bytes: 0,
            dropped: Index(0),
        }
    }

    /// Adds an entry.
    pub fn add(&mut self, index: Index, entry: HistoryEntry) {
        self.bytes = self.bytes.saturating_add(entry.bytes);
        self.insert(index, Arc::new(entry));
    }

    /// Adds an entry without counting its size, as in a copy whose limits the servers enforce.
    pub fn insert(&mut self, index: Index, entry: Arc<HistoryEntry>) {
        if entry.rows.iter().any(labels::asks_for_name) {
            self.with_labels.insert(index);
        }
        self.entries.insert(index, entry);
    }

    /// The inverse of [`History::insert`].
    pub fn remove(&mut self, index: Index) {
        self.entries.remove(&index);
        self.with_labels.remove(&index);
    }

    /// Drops the oldest entries until all limits are met. The newest of those that are too old stays: its time says
    /// since when the state after it was valid.
    pub fn trim(&mut self, now: Timestamp) {
        while let Some((index, entry)) = self.entries.get_min() {
            let is_old = |it: &HistoryEntry| it.time.0.saturating_add(self.limits.age_ms) <= now.0;
            let old = is_old(entry) && self.entries.values().nth(1).is_some_and(|it| is_old(it));
            let many = self.entries.len() as u64 > self.limits.entries;
            if !old && !many && self.bytes <= self.limits.bytes {
                break;
            }
            let index = *index;
            self.bytes = self.bytes.saturating_sub(entry.bytes);
            self.dropped = index;
            self.remove(index);
        }
    }
}

/// Converts the rows that an entry changed to those of history, and estimates their size.
pub(crate) fn past_rows(before: Vec<Before>) -> (Vec<PastRow>, u64) {
    let rows: Vec<PastRow> = before.into_iter().map(past_row).collect();
    let bytes = rows.iter().map(estimate).sum::<u64>() + ENTRY_BYTES;
    (rows, bytes)
}

fn past_row(before: Before) -> PastRow {
    let Before::Kv(key, row) = before else { return PastRow::Row(before) };
    let past = row.map(|row| {
        let digest = ValueDigest::of(&row.value);
        let value = KvEntry { value: super::kv::no_value(), ..row.claim.clone() };
        Box::new((Row { claim: value, owner: row.owner.clone(), ..*row }, digest))
    });
    PastRow::Kv(key, past)
}

/// The estimated size of an entry and of a row without its texts. They only decide how far history
/// reaches, never how an entry is applied, so they may differ between versions.
const ENTRY_BYTES: u64 = 160;
const ROW_BYTES: u64 = 96;

fn estimate(row: &PastRow) -> u64 {
    ROW_BYTES
        + match row {
            PastRow::Kv(key, _) => key.key.as_bytes().len() as u64,
            PastRow::Row(before) => before.weight(),
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Command, KvCondition};
    use crate::tables::rig::{Rig, delete_kv, kv_key, put_kv};

    fn limits(entries: u64, bytes: u64, age_ms: u64) -> Command {
        Command::SetHistoryLimits(HistoryLimits { entries, bytes, age_ms })
    }

    /// How many of ten entries, a second apart, are kept within these limits.
    #[track_caller]
    fn check_kept(limits: Command, expected: usize) {
        let mut rig = Rig::new();
        rig.does(limits);
        for number in 0..10 {
            rig.now += 1_000;
            rig.does(put_kv("k", &number.to_string(), KvCondition::Always));
        }
        let history = &rig.view.state().history;
        assert_eq!(history.entries.len(), expected);
        assert_eq!(history.bytes, history.entries.values().map(|entry| entry.bytes).sum::<u64>());
        assert_eq!(
            rig.view.state().window().oldest.0,
            if expected < 10 { 11 - expected as u64 } else { 0 }
        );
    }

    #[test]
    fn history_keeps_within_each_of_its_limits() {
        check_kept(limits(10_000, 8 << 20, 3_600_000), 10);
        check_kept(limits(4, 8 << 20, 3_600_000), 4);
        check_kept(limits(10_000, 600, 3_600_000), 2);
        check_kept(limits(10_000, 8 << 20, 5_000), 6);
        check_kept(limits(0, 8 << 20, 3_600_000), 0);
    }

    #[test]
    fn an_entry_without_changes_is_not_in_the_history() {
        let mut rig = Rig::new();
        rig.does(delete_kv("absent", None));
        rig.does(put_kv("k", "v", KvCondition::Always));
        rig.does(put_kv("k", "v", KvCondition::Always));
        assert_eq!(rig.view.state().history.entries.len(), 1);
    }

    #[test]
    fn history_has_only_hash_and_size_of_values() {
        let mut rig = Rig::new();
        let then = rig.does(put_kv("k", "secret", KvCondition::Always));
        rig.does(put_kv("k", "public", KvCondition::Always));
        let past = rig.view.state().as_of(then).expect("within the window");
        let key = kv_key("k");
        assert_eq!(past.digests[&key], ValueDigest::of(b"secret"));
        assert_eq!(past.digests[&key].size, 6);
        assert!(past.state.kv[&key].value.is_empty());
        let kept = format!("{:?}", rig.view.state().history);
        assert!(!kept.contains(&format!("{:?}", b"secret")), "no value is kept: {kept}");
        let error = rig.view.state().as_of(Index(9)).expect_err("a future index").to_string();
        assert_eq!(error, "history reaches from index 0 to 2");
    }
}
