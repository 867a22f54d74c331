//! Snapshots as backups: verified without building their state, and loaded with new indexes.
//!
//! A restored row needs an index above all that clients have seen, or a blocking query would miss it and an old
//! check-and-set could succeed. Each distinct index of the backup becomes the next free one, or stays if it is higher
//! already. So their order is kept, a new cluster keeps most of them, and a restore adds at most their number. Adding a
//! constant to all of them would double the index with each backup that is restored.

use super::error::{FormatError, SnapshotError};
use super::frame::{Table, WHAT, damaged};
use super::record::table_name;
use super::snapshot::read_rows;
use super::wire::{self, Claim};
use crate::state::State;
use model::Index;
use prost::Message;
use std::collections::BTreeMap;
use std::io::Read;

/// The highest index of a backup: clients in JavaScript cannot represent higher ones.
const HIGHEST_INDEX: u64 = 1 << 53;

/// What a snapshot contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// Its format.
    pub format: u32,
    /// The index of its last entry.
    pub index: Index,
    /// The tables that have rows, by name.
    pub tables: BTreeMap<&'static str, TableSize>,
}

/// The size of a table in a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableSize {
    /// The number of rows.
    pub rows: u64,
    /// Their encoded size.
    pub bytes: u64,
}

/// Decodes each row of a snapshot without keeping it. Fails like [`read_snapshot`](super::read_snapshot).
pub fn inspect_snapshot(source: &mut dyn Read) -> Result<Contents, SnapshotError> {
    let mut tables = BTreeMap::<_, TableSize>::new();
    let (state, format) = read_rows(source, &mut |table, record| {
        let size = tables.entry(table_name(table)).or_default();
        size.rows += 1;
        size.bytes += record.encoded_len() as u64;
        false
    })?;
    Ok(Contents { format, index: state.index, tables })
}

/// Reads a snapshot of at most `format` twice, and returns its state with all indexes at `first` or above. The state's
/// own index is higher than those of its rows.
pub(crate) fn read_renumbered<R: Read>(
    open: impl Fn() -> R,
    first: Index,
    format: u32,
) -> Result<State, SnapshotError> {
    let mut old = Vec::new();
    let (head, found) = read_rows(&mut open(), &mut |_: Table, record| {
        each_index(record, |index| old.extend((old.last() != Some(index)).then_some(*index)));
        false
    })?;
    if found > format {
        return Err(FormatError::Newer { what: WHAT, found }.into());
    }
    old.sort_unstable();
    old.dedup();
    let new: Vec<u64> = old.iter().zip(first.0..).map(|(old, free)| free.max(*old)).collect();
    let highest = new.last().copied().unwrap_or(first.0).max(head.index.0);
    if highest >= HIGHEST_INDEX {
        return Err(damaged("its indexes are too high"));
    }
    let (state, _) = read_rows(&mut open(), &mut |_, record| {
        each_index(record, |index| *index = new[old.partition_point(|other| other < index)]);
        true
    })?;
    Ok(State { index: Index(highest + 1), ..state })
}

/// Visits the indexes of the catalog in a row.
fn each_index(record: &mut wire::Record, mut visit: impl FnMut(&mut u64)) {
    if let Some(stamp) = &mut record.stamp {
        visit(&mut stamp.created);
        visit(&mut stamp.modified);
    }
    match &mut record.claim {
        Some(Claim::NodeMark(index)) => visit(index),
        Some(Claim::Tombstone(stone)) => visit(&mut stone.index),
        Some(Claim::ServiceMark(mark)) => {
            visit(&mut mark.instances);
            visit(&mut mark.health);
        }
        _ => {}
    }
}
