//! The part of the catalog that a client agent holds, and the changes that keep it up to date (invariant 5).
//!
//! A server needs no memory of an agent to compute its changes: the history has the keys of the rows that changed
//! since the agent's [`Position`], and the view has the rows. So an agent continues at any server, also after a
//! restart of either. If the history does not reach back far enough, the server sends all rows of the interests.
//!
//! | to find | look in |
//! |---|---|
//! | which rows belong to interests | `needs` |
//! | which agents a change concerns | `topics` |
//! | what a server sends; how large that is | `collect`; `size` |
//! | which rows an agent may receive, and how the others are left out | `visibility`, `readable`; `filter`, `omitted` |
//! | which agents get the same changes | `shared` |
//! | what the agent does with it | `follow` |
//!
//! Decision 0022.

mod collect;
mod filter;
mod follow;
mod needs;
mod omitted;
mod readable;
mod shared;
mod size;
mod topics;
mod visibility;

use crate::keys::{KvRowKey, ServiceKey};
use crate::service_names::Listing;
use crate::state::{State, TableIndexes};
use crate::tables::Before;
use crate::tables::history::HistoryEntry;
use model::{Index, Timestamp};
use std::sync::Arc;

pub use follow::Replica;
pub(crate) use follow::Writing;
pub(crate) use needs::{Gets, Needs};
pub(crate) use omitted::Omitted;
pub(crate) use readable::Readable;
pub use shared::SharedChanges;
pub use topics::Topic;
pub use visibility::{Exposure, Visibility};

/// The state of the catalog that an agent's rows show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// The index of the last entry; 0 before the first changes.
    pub index: Index,
    /// The last entry that changed rows. With its time, it distinguishes this log from one that was restored from an older
    /// state and has continued differently.
    pub changed: Index,
    /// The time of that entry; 0 if the history no longer had it.
    pub changed_at: Timestamp,
}

/// What brings an agent's rows from one position to another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    pub(crate) position: Position,
    pub(crate) time: Timestamp,
    pub(crate) tables: TableIndexes,
    /// Whether these are all rows of the interests, so that the agent removes all others.
    pub(crate) is_whole: bool,
    /// The same for the coordinates alone, whose changes are not in the history.
    pub(crate) has_all_coordinates: bool,
    /// New and changed rows, and the keys of removed ones.
    pub(crate) rows: Vec<Before>,
    /// The changed names of services, or with `has_all_names` all.
    pub(crate) names: Vec<(ServiceKey, Listing)>,
    pub(crate) has_all_names: bool,
    /// Prefixes without keys near which a key has changed; see [`View::kv_nearest`](crate::View::kv_nearest).
    pub(crate) near: Vec<KvRowKey>,
    /// The entries of the history that the agent lacks, if it holds the history.
    pub(crate) history: Vec<(Index, Arc<HistoryEntry>)>,
    /// The last entry that was dropped from the history.
    pub(crate) dropped: Index,
    /// The [`Visibility::fingerprint`] of the agent's rows after the changes.
    pub(crate) visibility: u64,
    /// What the server has left out; `None` if the agent's tokens do not limit its rows.
    pub(crate) omitted: Option<Omitted>,
}

impl Changes {
    /// Gives nodes and instances the addresses that are tagged `wan`, for the readers in another datacenter.
    pub fn use_wan_addresses(&mut self) {
        for row in &mut self.rows {
            match row {
                Before::Node(_, Some(row)) => {
                    let node = &mut Arc::make_mut(row).claim;
                    let wan = node.tagged_addresses.as_ref().and_then(|all| all.get("wan"));
                    if let Some(wan) = wan.filter(|it| !it.is_empty()) {
                        node.address = wan.clone();
                    }
                }
                Before::Instance(_, Some(row)) => {
                    let instance: &mut model::Instance = &mut Arc::make_mut(row).claim;
                    let Some(wan) =
                        instance.tagged_addresses.as_ref().and_then(|all| all.get("wan")).cloned()
                    else {
                        continue;
                    };
                    if !wan.address.is_empty() {
                        instance.address = wan.address;
                    }
                    if wan.port != 0 {
                        instance.port = wan.port;
                    }
                }
                _ => {}
            }
        }
    }

    /// The position after the changes.
    pub fn position(&self) -> Position {
        self.position
    }

    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.rows.len() + self.names.len()
    }

    /// Whether both have the same rows, names and entries of the history.
    pub fn has_items_of(&self, other: &Changes) -> bool {
        self.rows == other.rows && self.names == other.names && self.history == other.history
    }

    /// A number that is equal for such changes, and mostly differs for others.
    pub fn items_hash(&self) -> u64 {
        let rows = self.rows.iter().filter_map(|row| match row {
            Before::Service(key, _) => Some(key.service.as_str().as_bytes()),
            Before::Node(key, _) => Some(key.node.as_str().as_bytes()),
            Before::Check(key, _) => Some(key.node.as_str().as_bytes()),
            Before::Instance(key, _) => Some(key.id.as_str().as_bytes()),
            Before::Kv(key, _) => Some(key.key.as_bytes()),
            _ => None,
        });
        let names = self.names.iter().map(|(key, _)| key.service.as_str().as_bytes());
        rows.chain(names).fold((self.rows() + self.history.len()) as u64, algorithms::hash::fnv1a)
    }

    /// Whether these are all rows of the agent's interests, because its earlier ones cannot be continued.
    pub fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Whether the agent learns nothing but the position.
    pub fn is_empty(&self) -> bool {
        !(self.is_whole || self.has_all_coordinates || self.has_all_names)
            && self.names.is_empty()
            && self.rows.is_empty()
            && self.near.is_empty()
            && self
                .omitted
                .as_ref()
                .is_none_or(|it| it.incomplete.is_empty() && it.complete.is_empty())
            && self.history.is_empty()
    }
}

impl crate::View {
    /// The position of an agent that has all of this view.
    pub fn position(&self) -> Position {
        self.state().position_at(self.index())
    }

    /// Whether the history has all that has changed since an earlier view.
    pub(crate) fn follows(&self, earlier: &crate::View) -> bool {
        self.tables().restored == earlier.tables().restored && self.continues(earlier.position())
    }
}

impl State {
    /// The entries of the history after an index.
    pub(crate) fn entries_after(
        &self,
        index: Index,
    ) -> impl Iterator<Item = (&Index, &Arc<HistoryEntry>)> {
        self.history.entries.range(Index(index.0 + 1)..)
    }

    /// The position of an agent that has everything up to this index, which the history must reach.
    fn position_at(&self, index: Index) -> Position {
        let (changed, changed_at) = match self.history.entries.get_prev(&index) {
            Some((changed, entry)) => (*changed, entry.time),
            None => (self.history.dropped, Timestamp(0)),
        };
        Position { index, changed, changed_at }
    }

    /// Whether the history has all changes since a position.
    fn continues(&self, from: Position) -> bool {
        if from.index == Index(0) || from.index < self.history.dropped || from.index > self.index {
            return false;
        }
        let own = self.position_at(from.index);
        let times = [own.changed_at, from.changed_at];
        own.changed == from.changed && (times[0] == times[1] || times.contains(&Timestamp(0)))
    }
}
