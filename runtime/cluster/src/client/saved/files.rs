//! The two files with an agent's rows. All functions block.
//!
//! `held` has a checksum and a protobuf message with the cluster, the interests and the rows. `held-changes` is the
//! journal of what has changed since. The modification time of `held` is when the rows of both were last known to be
//! current. They are only a copy: what cannot be read is ignored.

use crate::client::cache::SECRETS;
use crate::client::journal;
use crate::protocol::agents::{decode_interests, encode_interests};
use bytes::Bytes;
use catalog::{Replica, format};
use os::files::Draft;
use prost::Message;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// A journal may always grow to this size, so that few rows are not saved again after every few changes.
const MIN_JOURNAL_BYTES: u64 = 1 << 20;

/// The file `held` after its checksum.
#[derive(Message)]
struct Contents {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(bytes = "vec", repeated, tag = "2")]
    interests: Vec<Vec<u8>>,
    #[prost(bytes = "bytes", tag = "3")]
    rows: Bytes,
    /// Where 0.3 has stored the cluster's ID if a server had filtered the rows.
    #[prost(bytes = "bytes", tag = "4")]
    filtered_by: Bytes,
    /// The newest format that the writer knew; 0 for versions before format 16.
    #[prost(uint32, tag = "5")]
    format: u32,
}

/// All rows of an agent.
pub(super) struct Snapshot {
    /// The cluster that they are from.
    pub cluster: Bytes,
    pub replica: Replica,
}

/// The files as this process has written them.
pub(super) struct SavedFiles {
    journal: PathBuf,
    /// The checksum of the snapshot, which each record of the journal continues.
    checksum: u32,
    snapshot_bytes: u64,
    journal_bytes: u64,
    /// How much of the journal survives a power failure.
    synced_bytes: u64,
}

/// Why the files are ignored.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file is damaged")]
    Checksum,
    #[error(transparent)]
    Contents(#[from] prost::DecodeError),
    #[error("a newer version wrote it")]
    TooNew,
    #[error(transparent)]
    Rows(#[from] format::FormatError),
}

impl SavedFiles {
    /// Writes a snapshot completely or not at all. Only its owner may read it, because it has values of keys.
    pub fn write(path: PathBuf, snapshot: Snapshot, current_at: SystemTime) -> io::Result<Self> {
        let bytes = encode(snapshot);
        let checksum = crc32fast::hash(&bytes);

        let draft = Draft::at(path.with_extension("new"))?;
        let draft = draft.with(checksum.to_be_bytes())?.with(&bytes)?;
        draft.file().set_modified(current_at)?;
        draft.commit(&path)?;

        let journal = journal_path(&path);
        if let Err(error) = fs::remove_file(&journal)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }

        let snapshot_bytes = bytes.len() as u64;
        Ok(SavedFiles { journal, checksum, snapshot_bytes, journal_bytes: 0, synced_bytes: 0 })
    }

    /// Appends entries to the journal. They survive the end of the process, and after [`SavedFiles::sync`] a power failure.
    pub fn append(&mut self, entries: &[journal::Entry]) -> io::Result<()> {
        let records = journal::encode(self.checksum, entries);

        self.open_journal()?.write_all(&records)?;
        self.journal_bytes += records.len() as u64;
        Ok(())
    }

    /// Makes the journal survive a power failure.
    pub fn sync(&mut self) -> io::Result<()> {
        if !self.has_journal() {
            return Ok(());
        }

        // It is opened in any case, so that its loss is noticed before the rows count as current.
        let file = self.open_journal()?;
        if self.has_unsynced() {
            file.sync_data()?;
        }
        if self.synced_bytes == 0 {
            os::files::sync_name(&self.journal)?;
        }

        self.synced_bytes = self.journal_bytes;
        Ok(())
    }

    /// Whether the snapshot lacks any change.
    pub fn has_journal(&self) -> bool {
        self.journal_bytes > 0
    }

    /// Whether a power failure could lose entries.
    pub fn has_unsynced(&self) -> bool {
        self.synced_bytes < self.journal_bytes
    }

    /// Whether the journal is longer than the snapshot. A new snapshot then at most doubles what the changes have cost.
    pub fn has_long_journal(&self) -> bool {
        self.journal_bytes > self.snapshot_bytes.max(MIN_JOURNAL_BYTES)
    }

    /// Fails if somebody has removed or replaced the journal, because further entries would follow a gap.
    fn open_journal(&self) -> io::Result<File> {
        let file = os::files::private().create(true).append(true).open(&self.journal)?;

        if file.metadata()?.len() != self.journal_bytes {
            return Err(io::Error::other("the journal was changed by another program"));
        }
        Ok(file)
    }
}

/// How long ago the saved rows were last known to be current; `None` if there are none.
pub(super) fn age(path: &Path) -> Option<Duration> {
    let modified = fs::metadata(path).and_then(|file| file.modified()).ok()?;

    Some(modified.elapsed().unwrap_or_default())
}

/// Reads the snapshot, and applies as much of its journal as is intact.
pub(super) fn read(path: &Path) -> Result<Snapshot, LoadError> {
    let bytes = fs::read(path)?;
    let (checksum, rest) = bytes.split_first_chunk().ok_or(LoadError::Checksum)?;
    let checksum = u32::from_be_bytes(*checksum);
    if checksum != crc32fast::hash(rest) {
        return Err(LoadError::Checksum);
    }

    let contents = Contents::decode(rest)?;
    let interests = decode_interests(&contents.interests).map_err(|_| LoadError::TooNew)?;
    let mut replica = Replica::default();
    replica.apply(format::decode_changes(&contents.rows)?, &interests);

    let records = fs::read(journal_path(path)).unwrap_or_default();
    journal::replay(checksum, &records, &mut replica);

    // A writer with a lower format has skipped the tables and fields that it did not know, so a server must send all rows again.
    if contents.format < format::FORMAT {
        replica.forget_position();
    }

    let cluster = if contents.cluster.is_empty() { contents.filtered_by } else { contents.cluster };
    Ok(Snapshot { cluster, replica })
}

fn encode(Snapshot { cluster, mut replica }: Snapshot) -> Vec<u8> {
    if replica.interests().contains(&SECRETS) {
        replica.release(&[SECRETS]);
    }

    let contents = Contents {
        cluster,
        interests: encode_interests(replica.interests().iter()),
        rows: format::encode_changes(&replica.as_changes()).into(),
        format: format::FORMAT,
        ..Contents::default()
    };
    contents.encode_to_vec()
}

pub(super) fn journal_path(path: &Path) -> PathBuf {
    path.with_file_name("held-changes")
}
