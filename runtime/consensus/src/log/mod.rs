//! The interface of a log store, and its connection to openraft.
//!
//! [`Wal`] does not depend on openraft's callbacks and runtime. It has three implementations:
//! raft-log's files, memory, and the simulation's disk. Votes and entries are in one ordered
//! stream. `done` is called after the sync that includes the write, never before.

mod access;
mod chunks;
mod completion;
mod inspect;
mod latency;
mod mark;
mod memory;
#[cfg(test)]
mod tests;
mod writer;

use algorithms::sync::lock;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{Stream, stream};
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{AsyncRuntime, EntryPayload, Instant, LogState, OptionalSend};
use tokio::sync::{Semaphore, oneshot};

use crate::codec::encode_payload;
use crate::data_directory::IdentityFile;
use crate::engine::Host;
use crate::options::Timing;
use crate::shared::EngineState;
use crate::types::{Entry, LogId, Types, Vote};
use access::{Access, Effect};
use completion::Completion;
use latency::Latency;

pub(crate) use chunks::Chunks;
pub(crate) use inspect::inspect;
pub(crate) use mark::Mark;
pub(crate) use memory::Memory;

/// The most bytes of entries that are read at once.
const READ_BYTES: usize = 1 << 20;
/// The most appends that wait for their sync. raft-log's queue has space for 1,024 requests and
/// would block the runtime's thread when full. An append needs one request, its commit index another,
/// and each file that it fills two more.
const APPENDS: usize = 256;
/// More than the size of a record without its payload.
const RECORD_BYTES: usize = 64;
/// The effect of a record that has no payload.
const SMALL_RECORD: Effect = Effect::Adds { bytes: RECORD_BYTES };

/// An operation that blocks the log for this long hangs. The limit leaves room for three syncs on a disk that is only
/// slow, and takes 2 s for each.
const HANG_TIME: Duration = Duration::from_secs(7);

/// Called once, with the result of syncing the write.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The state of a log that is known without reading entries.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct WalState {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub last: Option<LogId>,
}

/// Sizes and counts of a log.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WalFigures {
    /// The size in bytes, on disk or in memory.
    pub bytes: u64,
    /// How many times it was synced since it was opened.
    pub syncs: u64,
}

/// A log store. After an error it must not be used any more.
pub(crate) trait Wal: Send + 'static {
    fn state(&self) -> WalState;
    fn append(&mut self, entries: Vec<Entry>, done: Done) -> io::Result<()>;
    fn save_vote(&mut self, vote: &Vote, done: Done) -> io::Result<()>;
    /// Stores the commit index. It is only a hint and is not synced.
    fn commit(&mut self, committed: &LogId) -> io::Result<()>;
    /// Removes the entries after `last`.
    fn truncate(&mut self, last: Option<&LogId>, done: Done) -> io::Result<()>;
    /// Removes the entries up to and including `upto`.
    fn purge(&mut self, upto: &LogId, done: Done) -> io::Result<()>;
    /// The first entries of a range: at least one, and about `most` bytes.
    fn read(&self, range: Range<u64>, most: usize) -> io::Result<Vec<Entry>>;
    fn figures(&self) -> WalFigures;
    /// Whether records of this size may start a new file, for which the caller would wait for a sync.
    fn may_start_file(&self, _bytes: usize) -> bool {
        false
    }
    /// Passes everything to the operating system without syncing it, so that it survives the end of the
    /// process.
    fn write_out(&mut self) -> io::Result<()> {
        Ok(())
    }
    /// Syncs and closes the files. All later calls fail.
    fn close(&mut self) -> io::Result<()>;
}

/// Raises the format of the data directory before the first entry that needs a new one is written.
#[derive(Clone)]
pub(crate) struct Formats {
    pub identity: Arc<IdentityFile>,
    pub format_of: fn(&[u8]) -> u32,
}

impl Formats {
    fn needed_for(&self, entries: &[Entry]) -> u32 {
        let needed = entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(proposal) => (self.format_of)(&proposal.bytes),
            EntryPayload::Membership(_) | EntryPayload::Blank => 0,
        });
        needed.max().unwrap_or_default()
    }
}

/// When a vote was synced, and how long that took.
#[derive(Debug, Clone, Copy, Default)]
struct SavedVote {
    at: Duration,
    took: Duration,
}

/// A log store as openraft uses it.
pub(crate) struct LogStore<H: Host> {
    wal: Arc<Access<H>>,
    formats: Formats,
    shared: Arc<EngineState>,
    appends: Arc<Semaphore>,
    /// The moments in the next two fields count from here.
    started: <H::Runtime as AsyncRuntime>::Instant,
    latency: Arc<Mutex<Latency>>,
    last_vote: Arc<Mutex<SavedVote>>,
}

impl<H: Host> Clone for LogStore<H> {
    fn clone(&self) -> Self {
        LogStore {
            wal: self.wal.clone(),
            formats: self.formats.clone(),
            shared: self.shared.clone(),
            appends: self.appends.clone(),
            started: self.started,
            latency: self.latency.clone(),
            last_vote: self.last_vote.clone(),
        }
    }
}

impl<H: Host> LogStore<H> {
    pub(crate) fn new(wal: Box<dyn Wal>, shared: Arc<EngineState>, formats: Formats) -> Self {
        shared.set_synced(wal.state().last.map_or(0, |id| id.index));

        LogStore {
            wal: Access::new(wal, shared.clone()),
            formats,
            shared,
            appends: Arc::new(Semaphore::new(APPENDS)),
            started: Instant::now(),
            latency: Arc::default(),
            last_vote: Arc::default(),
        }
    }

    pub(crate) fn figures(&self) -> WalFigures {
        self.wal.figures()
    }

    /// How long a sync takes, if the disk is slow.
    pub(crate) fn slow_sync(&self) -> Option<Duration> {
        lock(&self.latency).slow_sync(self.started.elapsed())
    }

    /// Whether a hanging disk keeps entries even from being read, so that a leader cannot replicate them.
    pub(crate) fn is_hung(&self) -> bool {
        self.wal.blocked_for() >= HANG_TIME
    }

    /// Whether the election in which this server has last voted may still be waiting for disks as slow as its own.
    pub(crate) fn awaits_election(&self, timing: &Timing) -> bool {
        let SavedVote { at, took } = *lock(&self.last_vote);
        self.started.elapsed() < at + timing.election_with_syncs_of(took)
    }

    /// Writes the latest commit index, which the log would otherwise write with the next entry.
    pub(crate) async fn write_out(&self) -> io::Result<()> {
        self.wal.call(Effect::None, |wal| wal.write_out()).await
    }

    pub(crate) async fn close(&self) -> io::Result<()> {
        self.wal.call(Effect::Syncs, |wal| wal.close()).await
    }

    async fn state(&self) -> io::Result<WalState> {
        self.wal.call(Effect::None, |wal| Ok(wal.state())).await
    }

    /// Starts a write. After its sync, `then` receives the time that it took. Any error is fatal for the server.
    fn write(
        &self,
        effect: Effect,
        write: impl FnOnce(&mut dyn Wal, Done) -> io::Result<()> + Send + 'static,
        then: impl FnOnce(io::Result<Duration>) + Send + 'static,
    ) -> io::Result<()> {
        let started = self.started;
        let latency = self.latency.clone();
        let shared = self.shared.clone();
        let done: Done = Box::new(move |result| {
            let took = lock(&latency).end(started.elapsed());
            if let Err(error) = &result {
                shared.fail_log("write", error);
            }
            then(result.map(|()| took));
        });

        lock(&self.latency).begin(started.elapsed());
        let completion = Arc::new(Completion::new(done));

        self.wal.submit(effect, move |wal| {
            let after_sync = completion.clone();
            let written = write(wal, Box::new(move |result| after_sync.finish(result)));

            if let Err(error) = &written {
                completion.finish(Err(io::Error::new(error.kind(), error.to_string())));
            }
            written
        })
    }

    /// Writes a small record, waits until it is synced, and returns how long that took.
    async fn synced(
        &self,
        write: impl FnOnce(&mut dyn Wal, Done) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Duration> {
        let (sender, receiver) = oneshot::channel();
        self.write(SMALL_RECORD, write, move |result| {
            let _nobody_waits_any_more = sender.send(result);
        })?;

        receiver.await.expect("each write reports its end")
    }

    async fn read(&self, range: Range<u64>, most: usize) -> io::Result<Vec<Entry>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }

        let entries = self.wal.call(Effect::None, move |wal| wal.read(range, most)).await;
        entries.inspect_err(|error| self.shared.fail_log("read", error))
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index + 1,
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl<H: Host> RaftLogReader<Types<H::Runtime>> for LogStore<H> {
    /// Reads in slices, so that a long range is never completely in memory.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = (self.clone(), bounds(&range), VecDeque::new());
        stream::unfold(start, |(log, mut range, mut slice)| async move {
            if slice.is_empty() {
                match log.read(range.clone(), READ_BYTES).await {
                    Ok(entries) => slice = entries.into(),
                    Err(error) => return Some((Err(error), (log, 0..0, slice))),
                }
            }
            let entry: Entry = slice.pop_front()?;
            range.start = entry.log_id.index + 1;
            Some((Ok(entry), (log, range, slice)))
        })
    }

    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(bounds(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, READ_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state().await?.vote)
    }
}

impl<H: Host> RaftLogStorage<Types<H::Runtime>> for LogStore<H> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<H::Runtime>>> {
        let state = self.state().await?;
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        let took = self.synced(move |wal, done| wal.save_vote(&vote, done)).await?;

        *lock(&self.last_vote) = SavedVote { at: self.started.elapsed(), took };
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        let result = self.wal.submit(SMALL_RECORD, move |wal| wal.commit(&committed));
        // The background task writes it, even if no entry follows.
        self.shared.wake.notify_one();
        result.inspect_err(|error| self.shared.fail_log("write", error))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.state().await?.committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types<H::Runtime>>,
    ) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let last = entries.last().map(|entry| entry.log_id.index);

        let format = self.formats.needed_for(&entries);
        let identity = self.formats.identity.clone();
        let effect = if identity.has_format(format) {
            let sizes =
                entries.iter().map(|entry| RECORD_BYTES + encode_payload(&entry.payload).1.len());
            Effect::Adds { bytes: sizes.sum() }
        } else {
            Effect::Syncs
        };

        let shared = self.shared.clone();
        let turn = self.appends.clone().acquire_owned().await.expect("it is never closed");
        self.write(
            effect,
            move |wal, done| {
                identity.raise_format(format)?;
                wal.append(entries, done)
            },
            move |result| {
                drop(turn);
                if let Ok(took) = result {
                    shared.counts.appended(took);
                    last.into_iter().for_each(|index| shared.set_synced(index));
                }
                callback.io_completed(result.map(drop));
            },
        )
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.synced(move |wal, done| wal.truncate(last.as_ref(), done)).await?;
        self.shared.set_synced(last.map_or(0, |id| id.index));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        // The engine would answer no heartbeat while it waits for this sync. It need not wait: the snapshot is durable,
        // so a lost purge only leaves a longer log.
        self.write(SMALL_RECORD, move |wal, done| wal.purge(&upto, done), drop)
    }
}
