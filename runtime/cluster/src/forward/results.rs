//! Limits the values that the transactions in flight return together.
//!
//! A transaction of a hundred bytes can return 64 MiB, so the limits on the size of writes do not bound its result. The
//! leader estimates the result before it appends the entry, while a refusal still changes nothing.

use bytes::Bytes;
use catalog::{AnyRow, Command, Entry, MAX_SHOWN, Operation, RowName, Selection, Shown, View};
use consensus::ProposeError;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most bytes of results in flight. The largest result must fit.
const MAX_BYTES: usize = MAX_SHOWN as usize;

/// A result up to this size is not counted, so that large results never keep ordinary transactions out.
const ORDINARY_BYTES: usize = 16 << 10;

/// The size of a returned key apart from its name and value.
const ROW_BYTES: usize = 64;

/// The space for results at the leader.
pub(crate) struct ResultSpace(Arc<Semaphore>);

/// The space for the result of one entry.
pub(crate) struct Reservation(Option<OwnedSemaphorePermit>);

/// An encoded result that occupies its space until it has been decoded or sent.
struct Counted {
    result: Bytes,
    _space: OwnedSemaphorePermit,
}

impl Default for ResultSpace {
    fn default() -> ResultSpace {
        ResultSpace(Arc::new(Semaphore::new(MAX_BYTES)))
    }
}

impl ResultSpace {
    /// Reserves the space that the entry's result would need in this view.
    pub fn reserve(&self, view: &View, entry: &Entry) -> Result<Reservation, ProposeError> {
        let bytes = estimate(view, entry).min(MAX_BYTES);
        if bytes <= ORDINARY_BYTES {
            return Ok(Reservation(None));
        }

        let bytes = u32::try_from(bytes).expect("the limit is below 4 GiB");
        match Arc::clone(&self.0).try_acquire_many_owned(bytes) {
            Ok(space) => Ok(Reservation(Some(space))),
            Err(_) => Err(ProposeError::QueueFull),
        }
    }
}

impl Reservation {
    /// Keeps the space for as long as the returned bytes exist.
    pub fn hold_with(self, result: Bytes) -> Bytes {
        match self.0 {
            Some(space) => Bytes::from_owner(Counted { result, _space: space }),
            None => result,
        }
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.result
    }
}

/// The bytes of keys and values that the transactions of an entry return.
fn estimate(view: &View, entry: &Entry) -> usize {
    let mut reads = Vec::new();
    let mut written = 0;
    let mut read_back = 0;

    for command in &entry.commands {
        let Command::Transact(operations) = command else { continue };

        for Operation { does, shows, .. } in operations {
            if let Some(Command::KvPut(write)) = does.as_deref() {
                written += write.value.len();
            }

            if matches!(shows, Some(Selection::KvTree(_) | Selection::Row(RowName::Kv(_)))) {
                reads.push(Operation { shows: shows.clone(), ..Operation::default() });
                // The view lacks what the entry has written so far, all of which this read may return.
                read_back += written;
            }
        }
    }

    if reads.is_empty() {
        return 0;
    }

    match view.evaluate(entry.tenant, &reads) {
        Ok(Ok(rows)) => read_back + rows.iter().map(size).sum::<usize>(),
        // Without conditions, reads fail only if they return too much.
        _ => MAX_BYTES,
    }
}

fn size(shown: &Shown) -> usize {
    match &shown.row {
        AnyRow::Kv(key, row) => ROW_BYTES + key.as_bytes().len() + row.value.len(),
        AnyRow::Node(_) | AnyRow::Instance(_) | AnyRow::Check(_) => 0,
    }
}
