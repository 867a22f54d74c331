//! The changes that an agent has applied since it last saved all of its rows. `saved` writes and reads the file.
//!
//! Without them, an agent that was killed would start with rows that are some seconds old, and would serve instances
//! again that its clients have seen go. Each record has a length, a checksum and an [`Entry`]. The checksum continues
//! that of the saved rows, so a journal that belongs to other rows reads as empty.

use crate::protocol::agents::{decode_interests, encode_interests};
use bytes::{Buf, BufMut, Bytes};
use catalog::{Changes, Interest, format};
use prost::Message;

/// The most bytes of changes in one journal. Beyond it, all rows are saved again.
const MAX_BYTES: usize = 4 << 20;

/// One response of a server, encoded.
#[derive(Message)]
pub(super) struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    changes: Bytes,
    #[prost(bytes = "vec", repeated, tag = "2")]
    fetched: Vec<Vec<u8>>,
}

/// One response of a server, as the cache applies it.
pub(super) struct Replayed {
    pub changes: Changes,
    pub fetched: Vec<Interest>,
}

/// The entries that are not in the file yet. It records nothing until [`Journal::restart`] is called.
#[derive(Default)]
pub(super) struct Journal {
    /// `None` while entries cannot lead from the saved rows to the present rows.
    unwritten: Option<Vec<Entry>>,
    /// The size of all entries since the last restart, written or not.
    bytes: usize,
}

impl Journal {
    /// Begins anew, because the present rows are being saved.
    pub fn restart(&mut self) {
        *self = Journal { unwritten: Some(Vec::new()), bytes: 0 };
    }

    /// Stops recording until the next restart, because the rows have changed in a way that no entry describes.
    pub fn interrupt(&mut self) {
        self.unwritten = None;
    }

    /// Records a response. One without rows counts too, because the following responses build on its position.
    pub fn record(&mut self, changes: &Changes, fetched: &[Interest]) {
        let Some(unwritten) = &mut self.unwritten else { return };

        let changes = format::encode_changes(changes).into();
        let entry = Entry { changes, fetched: encode_interests(fetched) };
        self.bytes += entry.encoded_len();
        unwritten.push(entry);

        if self.bytes > MAX_BYTES {
            self.interrupt();
        }
    }

    /// The entries since the last call; `None` if all rows must be saved instead.
    pub fn take_unwritten(&mut self) -> Option<Vec<Entry>> {
        self.unwritten.as_mut().map(std::mem::take)
    }
}

/// The bytes to append to the journal of the saved rows whose checksum is `base`.
pub(super) fn encode(base: u32, entries: &[Entry]) -> Vec<u8> {
    let mut records = Vec::new();
    for entry in entries {
        let bytes = entry.encode_to_vec();
        records.put_u32(u32::try_from(bytes.len()).expect("a journal is far smaller"));
        records.put_u32(checksum(base, &bytes));
        records.put_slice(&bytes);
    }
    records
}

/// The responses up to the first record that is incomplete or damaged, as the last one may be after a crash.
pub(super) fn decode(base: u32, mut records: &[u8]) -> impl Iterator<Item = Replayed> {
    std::iter::from_fn(move || {
        let length = records.try_get_u32().ok()?;
        let expected = records.try_get_u32().ok()?;
        let bytes = records.split_off(..length as usize)?;
        if checksum(base, bytes) != expected {
            return None;
        }

        let entry = Entry::decode(bytes).ok()?;
        Some(Replayed {
            changes: format::decode_changes(&entry.changes).ok()?,
            fetched: decode_interests(&entry.fetched).ok()?,
        })
    })
}

fn checksum(base: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(base);
    hasher.update(bytes);
    hasher.finalize()
}
