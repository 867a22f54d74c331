//! The changes that an agent has applied since it last saved all of its rows. `saved` writes and reads the file.
//!
//! With them, an agent writes in proportion to what changes, and not to what it holds (decision 0022). Each record has a
//! length, a checksum and an [`Entry`]. The checksum continues that of the saved rows, so a journal that belongs to other
//! rows reads as empty.

use crate::protocol::agents::{decode_interests, encode_interests};
use bytes::{Buf, BufMut, Bytes};
use catalog::{Changes, Interest, Replica, format};
use prost::Message;

/// The most bytes of entries that wait for the disk. Beyond it, they are dropped and all rows are saved again.
const MAX_UNWRITTEN_BYTES: usize = 4 << 20;

/// The most releases in one journal. Replaying one examines all rows, so many of them would delay the next start.
const MAX_RELEASES: usize = 16;

/// One response of a server, or one release of interests.
#[derive(Message)]
pub(super) struct Entry {
    /// Empty for a release.
    #[prost(bytes = "bytes", tag = "1")]
    changes: Bytes,
    #[prost(bytes = "vec", repeated, tag = "2")]
    fetched: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    released: Vec<Vec<u8>>,
    /// The interests that have needed no fetch since the last release. Their rows outlive the released interests.
    #[prost(bytes = "vec", repeated, tag = "4")]
    covered: Vec<Vec<u8>>,
}

/// The entries that are not in the file yet. It records nothing until [`Journal::restart`] is called.
#[derive(Default)]
pub(super) struct Journal {
    /// `None` while entries cannot lead from the saved rows to the present rows.
    unwritten: Option<Vec<Entry>>,
    unwritten_bytes: usize,
    /// For the next [`Entry::covered`]. Reads add them, and a read must not write to the disk.
    covered: Vec<Interest>,
    releases: usize,
}

impl Journal {
    /// Begins anew, because the present rows are being saved.
    pub fn restart(&mut self) {
        *self = Journal { unwritten: Some(Vec::new()), ..Journal::default() };
    }

    /// Stops recording until the next restart, because the rows have changed in a way that no entry describes.
    pub fn interrupt(&mut self) {
        *self = Journal::default();
    }

    /// Records a response.
    pub fn record(&mut self, changes: &Changes, fetched: &[Interest]) {
        if self.unwritten.is_none() {
            return;
        }

        let changes = format::encode_changes(changes).into();
        self.push(Entry { changes, fetched: encode_interests(fetched), ..Entry::default() });
    }

    /// Notes a new interest whose rows other interests include.
    pub fn note_covered(&mut self, interest: &Interest) {
        if self.unwritten.is_some() {
            self.covered.push(interest.clone());
        }
    }

    /// Records that interests were released.
    pub fn record_release(&mut self, released: &[Interest]) {
        self.releases += 1;
        if self.releases > MAX_RELEASES {
            return self.interrupt();
        }

        let covered = encode_interests(&std::mem::take(&mut self.covered));
        self.push(Entry { released: encode_interests(released), covered, ..Entry::default() });
    }

    /// The entries since the last call; `None` if all rows must be saved instead.
    pub fn take_unwritten(&mut self) -> Option<Vec<Entry>> {
        self.unwritten_bytes = 0;
        self.unwritten.as_mut().map(std::mem::take)
    }

    fn push(&mut self, entry: Entry) {
        let Some(unwritten) = &mut self.unwritten else { return };

        self.unwritten_bytes += entry.encoded_len();
        unwritten.push(entry);

        if self.unwritten_bytes > MAX_UNWRITTEN_BYTES {
            self.interrupt();
        }
    }
}

impl Entry {
    /// Applies it; `None`, with nothing changed, if this version cannot read it.
    fn replay(&self, replica: &mut Replica) -> Option<()> {
        if !self.changes.is_empty() {
            let changes = format::decode_changes(&self.changes).ok()?;
            replica.apply(changes, &decode_interests(&self.fetched).ok()?);
            return Some(());
        }

        let released = decode_interests(&self.released).ok()?;
        for interest in decode_interests(&self.covered).ok()? {
            replica.add_covered(&interest);
        }
        replica.release(&released);
        Some(())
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

/// Applies the records up to the first that is incomplete or damaged, as the last ones may be after a power failure.
pub(super) fn replay(base: u32, mut records: &[u8], replica: &mut Replica) {
    while let Some(entry) = next_entry(base, &mut records) {
        if entry.replay(replica).is_none() {
            return;
        }
    }
}

fn next_entry(base: u32, records: &mut &[u8]) -> Option<Entry> {
    let length = records.try_get_u32().ok()?;
    let expected = records.try_get_u32().ok()?;
    let bytes = records.split_off(..length as usize)?;

    // A power failure can leave zeros, which look like empty records.
    if bytes.is_empty() || checksum(base, bytes) != expected {
        return None;
    }
    Entry::decode(bytes).ok()
}

fn checksum(base: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(base);
    hasher.update(bytes);
    hasher.finalize()
}
