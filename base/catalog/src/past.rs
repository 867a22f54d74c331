//! Past states, which are restored by undoing the recent history.

use crate::entry::HistoryLimits;
use crate::keys::KvRowKey;
use crate::state::State;
use crate::tables::history::PastRow;
use crate::tables::kv::Values;
use crate::tables::{Before, Rows};
use crate::{Holdings, View};
use model::{Folded, Index, KvEntry, Row, Tenant, Timestamp};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The digest of a past value of a key. History keeps it instead of the value, to find out whether the value changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueDigest {
    /// The first 16 bytes of its SHA-256.
    pub hash: [u8; 16],
    /// Its length in bytes.
    pub size: u64,
}

impl ValueDigest {
    /// The digest of a value.
    pub fn of(value: &[u8]) -> ValueDigest {
        let digest = Sha256::digest(value);
        let mut hash = [0; 16];
        hash.copy_from_slice(&digest[..16]);
        ValueDigest { hash, size: value.len() as u64 }
    }
}

impl fmt::Display for ValueDigest {
    /// The hash in hexadecimal digits, which are the first of those that `sha256sum` prints.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:032x}", u128::from_be_bytes(self.hash))
    }
}

/// A past state. Of values that have changed since, only the digest is known.
#[derive(Debug, Clone)]
pub struct PastView {
    /// The past tables. Keys in `digests` have an empty value. `time` is that of the last known
    /// change, and `history` and `requests` are the present ones.
    pub state: State,
    /// The digests of the values that are no longer known.
    pub digests: BTreeMap<KvRowKey, ValueDigest>,
}

/// The range of indexes whose state can be restored, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("history reaches from index {oldest} to {newest}")]
pub struct Window {
    /// The oldest index.
    pub oldest: Index,
    /// The newest index, that of the present state.
    pub newest: Index,
}

impl State {
    /// The range of indexes whose state can be restored.
    pub fn window(&self) -> Window {
        Window { oldest: self.history.dropped, newest: self.index }
    }

    /// Restores the state after the entry at `index`; the error is the available range.
    pub fn as_of(&self, index: Index) -> Result<PastView, Window> {
        let window = self.window();
        if index < window.oldest || index > window.newest {
            return Err(window);
        }
        let mut past = PastView { state: self.clone(), digests: BTreeMap::new() };
        let later: Vec<_> = self.history.entries.range(Index(index.0 + 1)..).collect();
        if let Some((_, first)) = later.first() {
            let last = self.history.entries.range(..=index).next_back();
            past.state.time = last.map_or(first.time, |(_, entry)| entry.time);
        }
        for (_, entry) in later.into_iter().rev() {
            for row in entry.rows.iter().rev() {
                past.undo(row);
            }
            past.state.tables = entry.tables;
        }
        past.state.index = index;
        Ok(past)
    }
}

impl View {
    /// The view after the entry at `index`, with the history until then; the error is the available range. It has the
    /// present tokens and rules, so that no right returns that was withdrawn.
    pub fn at(&self, index: Index) -> Result<View, Window> {
        let PastView { mut state, mut digests } = self.state().as_of(index)?;
        for (later, _) in self.state().history.entries.range(Index(index.0 + 1)..) {
            state.history.remove(*later);
        }
        digests.retain(|key, digest| {
            let present = self.state().kv.get(key).map(|row| &row.value);
            let known = present.filter(|value| {
                value.len() as u64 == digest.size && ValueDigest::of(value) == *digest
            });
            let Some((value, row)) = known.zip(state.kv.get(key)) else { return digest.size > 0 };
            let claim = KvEntry { value: Arc::clone(value), ..row.claim.clone() };
            let row = Row { claim, owner: row.owner.clone(), ..**row };
            Values::put(&mut state, key, Some(Arc::new(row)));
            false
        });
        state.acl = Arc::clone(&self.state().acl);
        Ok(self.replaced_by(state).without_values(digests))
    }

    /// The index of the state that was valid at a time; `None` if that is before the history.
    pub fn index_at_time(&self, time: Timestamp) -> Option<Index> {
        let history = &self.state().history;
        if time >= self.time() {
            return Some(self.index());
        }
        let last = history.entries.iter().rev().find(|(_, entry)| entry.time <= time);
        // Before the first entry of all, the catalog was empty.
        last.map(|(index, _)| *index).or((history.dropped == Index(0)).then_some(Index(0)))
    }

    /// The limits of the history; `None` on a client agent, which does not get them.
    pub fn history_limits(&self) -> Option<HistoryLimits> {
        matches!(self.holdings(), Holdings::Everything).then_some(self.state().history.limits)
    }
}

impl PastRow {
    /// The node that it is, or that it is on; `None` unless it is a node, an instance or a check.
    pub fn node(&self) -> Option<(Tenant, &Folded)> {
        match self {
            PastRow::Row(Before::Node(key, _)) => Some((key.tenant, &key.node)),
            PastRow::Row(Before::Instance(key, _)) => Some((key.tenant, &key.node)),
            PastRow::Row(Before::Check(key, _)) => Some((key.tenant, &key.node)),
            _ => None,
        }
    }
}

impl PastView {
    fn undo(&mut self, row: &PastRow) {
        match row {
            PastRow::Row(before) => self.state.restore(before.clone()),
            PastRow::Kv(key, None) => {
                self.digests.remove(key);
                Values::put(&mut self.state, key, None);
            }
            PastRow::Kv(key, Some(past)) => {
                let (row, digest) = &**past;
                self.digests.insert(key.clone(), *digest);
                Values::put(&mut self.state, key, Some(Arc::new(row.clone())));
            }
        }
    }
}
