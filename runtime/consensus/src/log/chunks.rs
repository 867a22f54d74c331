//! The log on disk, in the files of raft-log.
//!
//! raft-log batches and syncs on its own thread, and calls back after the sync. A record on disk
//! has raft-log's format (type, content, checksum); the content of an entry is its position, kind,
//! length and bytes. A length that no configuration allows is corruption, not a torn tail.

use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::codeq::{Decode, Encode, OffsetSize};
use raft_log::{Config, RaftLog};

use super::memory::weigh;
use super::writer::{AfterSync, Writer};
use super::{Done, Mark, Wal, WalFigures, WalState};
use crate::codec::{MEMBERSHIP, decode_payload, encode_payload, invalid};
use crate::options::{Limits, MAX_ENTRY_BYTES};
use crate::types::{Entry, LogId, Vote, log_id, term_of};

/// The types that raft-log is used with.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct LogTypes;

/// A stored log position, in Raft's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub term: u64,
    pub index: u64,
}

/// A stored vote. In the same term, a committed one is greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StoredVote {
    term: u64,
    committed: bool,
    node: u64,
}

/// The stored payload of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Content {
    kind: u8,
    bytes: Bytes,
}

impl raft_log::Types for LogTypes {
    type LogId = Position;
    type LogPayload = Content;
    type Vote = StoredVote;
    type Callback = AfterSync;
    type UserData = String;

    fn log_index(position: &Position) -> u64 {
        position.index
    }

    fn payload_size(content: &Content) -> u64 {
        content.bytes.len() as u64
    }
}

impl Encode for Position {
    fn encode<W: Write>(&self, mut out: W) -> io::Result<usize> {
        Ok(self.term.encode(&mut out)? + self.index.encode(&mut out)?)
    }
}

impl Decode for Position {
    fn decode<R: Read>(mut input: R) -> io::Result<Self> {
        Ok(Position { term: u64::decode(&mut input)?, index: u64::decode(&mut input)? })
    }
}

impl Encode for StoredVote {
    fn encode<W: Write>(&self, mut out: W) -> io::Result<usize> {
        let committed = u8::from(self.committed).encode(&mut out)?;
        Ok(committed + self.term.encode(&mut out)? + self.node.encode(&mut out)?)
    }
}

impl Decode for StoredVote {
    fn decode<R: Read>(mut input: R) -> io::Result<Self> {
        let committed = u8::decode(&mut input)? == 1;
        Ok(StoredVote { committed, term: u64::decode(&mut input)?, node: u64::decode(&mut input)? })
    }
}

impl Encode for Content {
    fn encode<W: Write>(&self, mut out: W) -> io::Result<usize> {
        let length = u32::try_from(self.bytes.len()).map_err(|_| invalid("an entry too large"))?;
        let head = self.kind.encode(&mut out)? + length.encode(&mut out)?;
        out.write_all(&self.bytes)?;
        Ok(head + self.bytes.len())
    }
}

impl Decode for Content {
    fn decode<R: Read>(mut input: R) -> io::Result<Self> {
        let kind = u8::decode(&mut input)?;
        let length = u32::decode(&mut input)? as usize;
        // `MEMBERSHIP` is the highest kind of entry.
        if kind > MEMBERSHIP || length > MAX_ENTRY_BYTES {
            return Err(invalid(format!("an entry of kind {kind} and {length} bytes")));
        }

        // The length may be corrupt, so the capacity is limited.
        let mut bytes = Vec::with_capacity(length.min(64 << 10));
        input.take(length as u64).read_to_end(&mut bytes)?;
        if bytes.len() < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        Ok(Content { kind, bytes: bytes.into() })
    }
}

impl From<&LogId> for Position {
    fn from(id: &LogId) -> Position {
        Position { term: term_of(id), index: id.index }
    }
}

impl Position {
    fn to_log_id(self) -> LogId {
        log_id(self.term, self.index)
    }
}

/// The configuration of raft-log for a directory.
pub(super) fn config(directory: &Path, limits: &Limits) -> Arc<Config> {
    let mut config = Config::new(directory.display());
    config.wal.chunk_max_size = Some(limits.chunk_bytes);
    config.wal.read_buffer_size = Some(1 << 20);
    // `batch` already batches proposals, and only one append is in progress at a time.
    config.wal.flush_batch_wait = Some(Duration::ZERO);
    config.wal.flush_queue_max_bytes = Some(limits.queue_bytes);
    config.log_cache_capacity = Some(limits.cache_bytes);
    Arc::new(config)
}

/// A log in the files of raft-log.
pub(crate) struct Chunks {
    writer: Arc<Writer>,
    /// Records how far the log is synced.
    mark: Arc<Mark>,
    /// The byte offset after the last record.
    end: u64,
    /// The byte offset after the last record that the log's thread has received.
    sent: u64,
    /// The number of syncs that were requested. raft-log reports its own count only with costly percentiles.
    syncs: u64,
    directory: PathBuf,
    chunk_bytes: u64,
    /// The byte offset at which raft-log begins its next file.
    next_chunk: u64,
}

impl Chunks {
    /// Opens a directory that was checked with [`inspect`](super::inspect()). Truncates a torn
    /// tail.
    pub(crate) fn open(directory: &Path, limits: &Limits, mark: Arc<Mark>) -> io::Result<Chunks> {
        let mut chunks = Chunks {
            writer: Writer::new(RaftLog::open(config(directory, limits))?),
            mark,
            end: 0,
            sent: 0,
            syncs: 0,
            directory: directory.to_owned(),
            chunk_bytes: limits.chunk_bytes as u64,
            next_chunk: 0,
        };

        chunks.restrict_new_files()?;
        Ok(chunks)
    }

    /// Restricts the log's files to their owner, if raft-log may have begun a new file.
    ///
    /// raft-log creates files with the default mode. Until this has run, only the directory's mode protects them.
    fn restrict_new_files(&mut self) -> io::Result<()> {
        if self.end >= self.next_chunk {
            let start = self.writer.read(|log| log.stat().open_chunk.global_start)?;
            self.next_chunk = start + self.chunk_bytes;
            // A file system without modes is reported once, at the start of the agent.
            let _ = os::files::restrict_all(&self.directory);
        }
        Ok(())
    }

    /// Requests a sync of all records so far, after which the mark is advanced.
    fn flush(&mut self, done: Done) -> io::Result<()> {
        let end = self.end;
        let mark = self.mark.clone();
        self.sent = end;
        self.syncs += 1;

        let after = self.writer.after_sync(Box::new(move |result| {
            if result.is_ok() {
                mark.advance(end);
            }
            done(result);
            // This comes last, so that no writer waits for it.
            mark.append_if_due(Instant::now());
        }));

        let sync = true;
        self.writer.write(|log| log.flush(sync, Some(after)))?;
        self.restrict_new_files()
    }
}

/// The first entries of a range: at least one, and about `max_bytes`.
fn read_entries(
    log: &RaftLog<LogTypes>,
    range: Range<u64>,
    max_bytes: usize,
) -> io::Result<Vec<Entry>> {
    let mut found = Vec::new();
    let mut bytes = 0;

    for record in log.read(range.start, range.end) {
        let (position, content) = record?;
        let payload = decode_payload(content.kind, content.bytes)?;
        let entry = Entry { log_id: position.to_log_id(), payload };

        bytes += weigh(&entry);
        found.push(entry);
        if bytes >= max_bytes {
            break;
        }
    }

    Ok(found)
}

impl Wal for Chunks {
    fn state(&self) -> WalState {
        let Ok(state) = self.writer.read(|log| log.log_state().clone()) else {
            return WalState::default();
        };

        let position = |held: Option<&Position>| held.map(|position| position.to_log_id());
        let vote = state.vote().map(|vote| {
            if vote.committed {
                Vote::new_committed(vote.term, vote.node)
            } else {
                Vote::new(vote.term, vote.node)
            }
        });

        WalState {
            vote,
            committed: position(state.committed()),
            purged: position(state.purged()),
            last: position(state.last()),
        }
    }

    fn append(&mut self, entries: Vec<Entry>, done: Done) -> io::Result<()> {
        let records = entries.iter().map(|entry| {
            let (kind, bytes) = encode_payload(&entry.payload);
            (Position::from(&entry.log_id), Content { kind, bytes })
        });

        self.end = self.writer.write(|log| log.append(records))?.end().0;
        self.flush(done)
    }

    fn save_vote(&mut self, vote: &Vote, done: Done) -> io::Result<()> {
        let stored = StoredVote {
            term: vote.leader_id.term,
            committed: vote.committed,
            node: vote.leader_id.voted_for,
        };

        self.end = self.writer.write(|log| log.save_vote(stored))?.end().0;
        self.flush(done)
    }

    fn commit(&mut self, committed: &LogId) -> io::Result<()> {
        self.end = self.writer.write(|log| log.commit(Position::from(committed)))?.end().0;
        Ok(())
    }

    fn truncate(&mut self, last: Option<&LogId>, done: Done) -> io::Result<()> {
        let from = last.map_or(0, |id| id.index + 1);
        self.end = self.writer.write(|log| log.truncate(from))?.end().0;
        self.flush(done)
    }

    fn purge(&mut self, upto: &LogId, done: Done) -> io::Result<()> {
        self.end = self.writer.write(|log| log.purge(Position::from(upto)))?.end().0;
        self.flush(done)
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        self.writer.read(|log| read_entries(log, range, max_bytes))?
    }

    fn figures(&self) -> WalFigures {
        let figures =
            self.writer.read(|log| WalFigures { bytes: log.on_disk_size(), syncs: self.syncs });
        figures.unwrap_or_default()
    }

    fn may_start_file(&self, bytes: usize) -> bool {
        // The end of a log that was just opened is not known until its first record is added.
        self.end == 0 || self.end + bytes as u64 >= self.next_chunk
    }

    fn write_out(&mut self) -> io::Result<()> {
        if self.writer.is_closed() || self.sent == self.end {
            return Ok(());
        }

        self.sent = self.end;
        let sync = false;
        self.writer.write(|log| log.flush(sync, None))?;
        self.restrict_new_files()
    }

    fn close(&mut self) -> io::Result<()> {
        if self.writer.is_closed() {
            return Ok(());
        }

        let flushed = self.flush(Box::new(|_| {}));
        // The directory is released even if the flush has failed.
        let closed = self.writer.close();
        flushed.and(closed)
    }
}
