//! Checks a log before it is opened, while nothing has been truncated yet.
//!
//! raft-log repairs a torn tail by truncating it, and mistakes some kinds of corruption for one. So
//! the files are first read without changing them, and the server does not start if
//! - a record is corrupt in another way than a torn one;
//! - the readable part ends before the [`Mark`](super::Mark), up to which the log was synced and so readable;
//! - entries are missing in the readable part.
//!
//! A tail is torn if the file ends within the last record, or if this record consists of zeros from
//! some disk block on, because a file's length may be stored before its contents. raft-log does not
//! handle the second case, so such a record is truncated here, after everything else was checked.
//!
//! A purge removes several files and then syncs their directory, and a disk may keep any of these removals. raft-log
//! does not open a log with a gap. So the files before a gap are removed here, if all entries are in those after it.
//!
//! The engine treats all records that it finds as synced, but those behind the mark may be only in the page cache: the
//! process was killed, or its sync failed. After a failed sync the kernel marks the pages as clean, so another sync would
//! succeed without writing them. The files behind the mark are therefore written anew here.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use os::files::Draft;
use raft_log::chunked_wal::Config;
use raft_log::codeq::OffsetSize;
use raft_log::{Dump, DumpApi, RaftLogAction, RaftLogRecord, WALRecord};
use tracing::warn;

use super::chunks::{LogTypes, config};
use crate::error::StartError;
use crate::options::{Limits, MAX_ENTRY_BYTES};

/// The smallest unit that a disk writes atomically.
const BLOCK: u64 = 512;
/// raft-log's type of an entry, and the size of an entry without its bytes.
const APPEND: u64 = 1;
const EMPTY_ENTRY: u64 = 33;

/// The copy of a file until it is synced. raft-log ignores a file with this name.
const COPY: &str = "copy.tmp";

/// Checks the files of a log and returns an error if data was lost. Otherwise rewrites the files that
/// have data behind the mark, and returns them.
pub(crate) fn inspect(
    directory: &Path,
    limits: &Limits,
    mark: u64,
) -> Result<Vec<PathBuf>, StartError> {
    let fail = |doing, source| StartError::Io { doing, path: directory.to_owned(), source };
    let dump = Dump::<LogTypes>::new(config(directory, limits))
        .map_err(|source| fail("lock the log in", source))?;
    let mut scan = Scan::default();
    let read = dump.write_with(|chunk, _, record| {
        let record = record.map(|(segment, record)| (segment.end().0, record));
        scan.record(chunk.0, record);
        Ok(())
    });
    read.map_err(|source| fail("read the log in", source))?;
    let path = |chunk| directory.join(Config::chunk_file_name(raft_log::ChunkId(chunk)));
    let mut torn = None;
    if let Some((chunk, problem)) = &scan.unreadable
        && !scan.is_cut_off
        && scan.end >= mark
    {
        let file = path(*chunk);
        let from = scan.end.saturating_sub(*chunk);
        match tail(&file, from).map_err(|source| fail("read the log in", source))? {
            Tail::Zero => {}
            Tail::Torn => torn = Some((file, from)),
            Tail::Damaged => {
                return Err(StartError::Damaged { file, problem: problem.clone() });
            }
        }
    }
    let unsynced: Vec<_> = scan.behind(mark).map(path).collect();
    let after_gap = scan.gap.map(|gap| gap.next);
    let checked = scan.check(mark);
    checked.map_err(|(chunk, problem)| StartError::Damaged { file: path(chunk), problem })?;
    if let Some((file, length)) = torn {
        warn!(file = %file.display(), length, "truncating a torn record of the log");
        truncate(&file, length)
            .map_err(|source| fail("truncate a torn record of the log in", source))?;
    }
    rewrite(directory, &unsynced).map_err(|source| fail("sync the log in", source))?;
    // Only now is the record of the purge certainly synced.
    if let Some(chunk) = after_gap {
        warn!(before = %path(chunk).display(), "removing files of the log that a purge has left");
        remove_before(directory, chunk)
            .map_err(|source| fail("remove purged files of the log in", source))?;
    }
    Ok(unsynced)
}

/// Removes the files that begin before this position.
fn remove_before(directory: &Path, chunk: u64) -> io::Result<()> {
    for file in std::fs::read_dir(directory)? {
        let file = file?;
        let start = Config::parse_chunk_file_name(&file.file_name().to_string_lossy());
        if start.is_ok_and(|start| start < chunk) {
            std::fs::remove_file(file.path())?;
        }
    }
    File::open(directory)?.sync_all()
}

/// Writes files to the disk again, and syncs them and their names.
fn rewrite(directory: &Path, files: &[PathBuf]) -> io::Result<()> {
    for file in files {
        // Not `fs::copy`, which may share the blocks of the original instead of writing what the cache has.
        let content = std::fs::read(file)?;

        // A new file comes first, because a file system may have given up the blocks whose write has failed.
        let copy = Draft::at(directory.join(COPY)).and_then(|copy| copy.with(&content));
        match copy.and_then(|copy| copy.rename(file)) {
            // A server must start on a full disk too.
            Err(error)
                if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                let mut original = File::options().write(true).open(file)?;
                original.write_all(&content)?;
                original.sync_data()?;
            }
            replaced => replaced?,
        }
    }

    if files.is_empty() { Ok(()) } else { File::open(directory)?.sync_all() }
}

/// The state of the end of a file, from an unreadable record on.
enum Tail {
    /// Only the file's length was stored; raft-log truncates that.
    Zero,
    /// The first blocks of the record were stored, but not the rest.
    Torn,
    Damaged,
}

fn tail(file: &Path, from: u64) -> io::Result<Tail> {
    let mut file = File::open(file)?;
    file.seek(SeekFrom::Start(from))?;
    // At most the data that is queued for one write, and the rest of the file.
    let mut rest = Vec::new();
    file.read_to_end(&mut rest)?;
    let Some(last) = rest.iter().rposition(|byte| *byte != 0) else { return Ok(Tail::Zero) };
    let stored = (from + last as u64 + 1).next_multiple_of(BLOCK) - from;
    // The record must extend beyond the stored blocks; otherwise it was complete and is corrupt.
    let torn = from > 0 && stored < rest.len() as u64 && stored < claimed_length(&rest);
    Ok(if torn { Tail::Torn } else { Tail::Damaged })
}

/// The length of a record according to its own fields. For an entry these are type, position, kind,
/// length, bytes and checksum; all other records are shorter than an empty entry.
fn claimed_length(record: &[u8]) -> u64 {
    let word = |at: usize| {
        let bytes = record.get(at..at + 4)?;
        Some(u64::from(u32::from_be_bytes(bytes.try_into().ok()?)))
    };
    let length = if word(0) == Some(APPEND) { word(21).unwrap_or(0) } else { 0 };
    if length > MAX_ENTRY_BYTES as u64 { 0 } else { EMPTY_ENTRY + length }
}

fn truncate(file: &Path, length: u64) -> io::Result<()> {
    let file = File::options().write(true).open(file)?;
    file.set_len(length)?;
    file.sync_all()
}

/// Bytes that are missing between two files.
#[derive(Clone, Copy)]
struct Gap {
    /// The start and end positions of the file before it.
    chunk: u64,
    end: u64,
    /// The start position of the file after it.
    next: u64,
}

/// The state of reading a log, from its last gap on.
#[derive(Default)]
struct Scan {
    /// The start position of the current file.
    chunk: u64,
    /// The position after the last intact record of each file, by its start position.
    ends: BTreeMap<u64, u64>,
    /// The position after the last intact record.
    end: u64,
    started: bool,
    gap: Option<Gap>,
    /// The first unreadable record, as file and problem.
    unreadable: Option<(u64, String)>,
    /// Whether that record extends beyond the end of the file, as a torn one does.
    is_cut_off: bool,
    /// The first problem that cannot be a torn tail.
    damage: Option<(u64, String)>,
    first: Option<u64>,
    last: Option<u64>,
    purged: Option<u64>,
}

impl Scan {
    fn record(&mut self, chunk: u64, record: io::Result<(u64, RaftLogRecord<LogTypes>)>) {
        if self.damage.is_some() {
            return;
        }
        let (length, record) = match record {
            Ok(whole) => whole,
            Err(error) => {
                if self.unreadable.is_none() {
                    self.is_cut_off = error.kind() == ErrorKind::UnexpectedEof;
                    self.unreadable = Some((chunk, format!("a record cannot be read ({error})")));
                }
                return;
            }
        };
        if let Some(unreadable) = self.unreadable.take() {
            self.damage = Some(unreadable);
            return;
        }
        if self.started && chunk != self.chunk && chunk != self.end {
            let gap = Gap { chunk: self.chunk, end: self.end, next: chunk };
            *self = Scan { gap: Some(gap), ..Scan::default() };
        }
        self.started = true;
        self.chunk = chunk;
        self.end = chunk + length;
        self.ends.insert(chunk, self.end);
        if let Err(problem) = self.track_entries(record) {
            self.damage = Some((chunk, problem));
        }
    }

    /// Updates the range of existing entries.
    fn track_entries(&mut self, record: RaftLogRecord<LogTypes>) -> Result<(), String> {
        match record {
            WALRecord::Action(RaftLogAction::Append(position, _)) => {
                let index = position.index;
                if let Some(last) = self.last
                    && index != last + 1
                {
                    return Err(format!("entry {index} follows entry {last}"));
                }
                self.last = Some(index);
                self.first.get_or_insert(index);
            }
            WALRecord::Action(RaftLogAction::TruncateAfter(kept)) => {
                self.last = kept.map(|position| position.index);
                self.first = self.first.filter(|first| Some(*first) <= self.last);
            }
            WALRecord::Action(RaftLogAction::PurgeUpto(upto)) => self.purge(upto.index),
            WALRecord::Checkpoint(state) => {
                if self.first.is_none() {
                    self.last = state.last().map(|position| position.index);
                }
                if let Some(purged) = state.purged() {
                    self.purge(purged.index);
                }
            }
            WALRecord::Action(RaftLogAction::SaveVote(_) | RaftLogAction::Commit(_)) => {}
        }
        Ok(())
    }

    fn purge(&mut self, upto: u64) {
        self.purged = self.purged.max(Some(upto));
        self.last = self.last.max(Some(upto));
        self.first = self.first.map(|first| first.max(upto + 1));
        self.first = self.first.filter(|first| Some(*first) <= self.last);
    }

    /// The start positions of the files with records behind the mark.
    fn behind(&self, mark: u64) -> impl Iterator<Item = u64> {
        self.ends.iter().filter(move |(_, end)| **end > mark).map(|(start, _)| *start)
    }

    fn check(self, mark: u64) -> Result<(), (u64, String)> {
        if let Some(damage) = self.damage {
            return Err(damage);
        }
        let end = self.end;
        if end < mark {
            let (chunk, problem) =
                self.unreadable.unwrap_or((self.chunk, "a file is missing after it".into()));
            return Err((
                chunk,
                format!("{problem}: the log can be read up to {end}, and was synced up to {mark}"),
            ));
        }
        let from = self.purged.map_or(0, |index| index + 1);
        let to = match (self.first, self.last) {
            (Some(first), _) if first > from => first - 1,
            (None, Some(last)) if last >= from => last,
            _ => return Ok(()),
        };
        Err(match self.gap {
            Some(Gap { chunk, end, next }) => {
                (chunk, format!("it ends at {end}, and the next file begins at {next}"))
            }
            None => (self.chunk, format!("entries {from} to {to} are missing")),
        })
    }
}
