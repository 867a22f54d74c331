//! The agent's store, which keeps acknowledged operations across a crash.
//!
//! It is a single file in `DATA/agent/`. One thread appends and syncs all waiting operations at
//! once, so with many concurrent writers there are far fewer syncs than operations. When the file
//! has grown to several times the size of its contents, it is compacted: written again, synced and
//! renamed. Reports on TTL checks are written without waiting for a sync, because clients repeat
//! them, and if one is lost, its check only becomes critical sooner. A report that changes
//! nothing is not written at all; see `heartbeats`.
//!
//! A full or read-only disk makes the store *unwritable*. The agent then withdraws instances in memory only, so the file
//! is outdated, and nothing is appended to it until a compaction has replaced it.

mod frame;
pub mod heartbeats;
mod record;
mod writer;

use crate::local::Operation;
use frame::Damage;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc;
use std::thread::JoinHandle;
use supervisor::Task;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
pub use writer::Disk;
use writer::{Job, StoreFile, Writer};

/// The name of the store's file.
const FILE: &str = "registrations";
/// Files smaller than this are not compacted.
const SMALL: u64 = 1 << 20;
/// A file is compacted when it has grown to this multiple of its compacted size.
const GROWTH: u64 = 4;

/// Why the agent did not start. Nothing changed.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The store cannot be opened or created.
    #[error("the agent's store {} cannot be opened", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Acknowledged registrations are corrupt.
    #[error(
        "the agent's store {} is damaged at byte {at}: put back a copy of it, or remove it and \
         register this node's services again",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The offset of the first corrupt frame.
        at: usize,
    },
    /// The store was written by a newer version.
    #[error(
        "the agent's store {} was written by a newer version: start that version, or remove the \
         file and register this node's services again",
        path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
    },
}

/// Why an operation was not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Loss {
    /// It was not written to the file.
    NotWritten(String),
    /// It was written, but not synced, so it may or may not exist after a restart.
    Unknown(String),
}

/// A message from the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    /// All operations up to this ticket are on disk, or failed.
    Appended {
        /// The last ticket that the result applies to.
        up_to: u64,
        /// Whether they are on disk.
        result: Result<(), Loss>,
    },
    /// A compaction has ended. If it failed, the file is as it was.
    Compacted,
    /// The file cannot be written for this reason. It accepts no operations until it was compacted.
    Unwritable(String),
    /// It accepts operations again.
    Writable,
    /// The file system has become full or read-only, or with `None` is so no longer. No write may have failed yet.
    NoRoom(Option<String>),
    /// The disk failed. The store accepts no further operations.
    Broken(String),
}

/// An open store. When dropped, it writes pending operations and closes the file.
pub struct Store {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    answers: Answers,
    metrics: Arc<writer::Metrics>,
}

/// Who sends the store's messages.
enum Answers {
    /// The writer's thread.
    Thread,
    /// The store itself, immediately, because nothing is written.
    AtOnce(UnboundedSender<Done>),
}

impl Store {
    /// A store without a file.
    pub fn memory() -> (Store, UnboundedReceiver<Done>) {
        let (answers, done) = unbounded_channel();
        let answers = Answers::AtOnce(answers);
        (Store { jobs: None, thread: None, answers, metrics: Arc::default() }, done)
    }

    /// Opens or creates the store in a directory. Returns the operations in it.
    pub fn open(
        directory: &Path,
    ) -> Result<(Store, Vec<Operation>, UnboundedReceiver<Done>), StartError> {
        Store::open_on(Disk::REAL, directory)
    }

    /// Like `open`, with another implementation of syncing, for tests.
    pub fn open_on(
        disk: Disk,
        directory: &Path,
    ) -> Result<(Store, Vec<Operation>, UnboundedReceiver<Done>), StartError> {
        let path = directory.join(FILE);
        let failed = |source| StartError::Io { path: path.clone(), source };
        let location = StoreFile { directory: directory.to_owned(), file: FILE, disk };
        let file = location.open().map_err(failed)?;
        let contents = frame::read(&file.bytes).map_err(|damage| match damage {
            Damage::Newer => StartError::Newer { path: path.clone() },
            Damage::Foreign => StartError::Damaged { path: path.clone(), at: 0 },
            Damage::Corrupt(at) => StartError::Damaged { path: path.clone(), at },
        })?;
        let mut operations = Vec::new();
        for payload in &contents.payloads {
            let decoded = record::decode(payload);
            operations.extend(decoded.ok_or_else(|| StartError::Newer { path: path.clone() })?);
        }

        let mut handle = file.handle;
        let mut whole = contents.whole as u64;
        if handle.is_ok()
            && !frame::is_synced(&file.bytes)
            && let Some(new) = location.rewrite(&contents.payloads).map_err(failed)?
        {
            handle = new.handle;
            whole = new.bytes.len() as u64;
        }

        let metrics = Arc::new(writer::Metrics::default());
        let writer = Writer::new(location, handle, whole, Arc::clone(&metrics));
        let writer = writer.map_err(failed)?;
        let (jobs, waiting) = mpsc::channel();
        let (answers, done) = unbounded_channel();
        let thread = std::thread::Builder::new()
            .name("agent-store".to_owned())
            .spawn(move || {
                Task::fatal("agent-store").may_finish().run(|| writer.run(&waiting, &answers))
            })
            .map_err(failed)?;
        let store =
            Store { jobs: Some(jobs), thread: Some(thread), answers: Answers::Thread, metrics };
        Ok((store, operations, done))
    }

    /// Appends an encoded operation. [`Done::Appended`] is sent when it is on disk. Tickets must
    /// increase.
    pub fn append(&self, payload: Vec<u8>, ticket: u64) {
        self.send(Job::Append { payload, ticket: Some(ticket) }, || Done::Appended {
            up_to: ticket,
            result: Ok(()),
        });
    }

    /// Appends an operation that is synced later, without a message.
    pub fn append_lazily(&self, operation: &Operation) {
        self.send_lazily(Job::Append { payload: encode(operation), ticket: None });
    }

    /// Notes that TTL checks get reports which are not stored.
    pub fn note_heartbeats(&self) {
        self.send_lazily(Job::NoteHeartbeats);
    }

    /// Notes that the operations so far include the last report on each TTL check.
    pub fn forget_heartbeats(&self) {
        self.send_lazily(Job::ForgetHeartbeats);
    }

    /// Compacts the store: replaces all operations with these.
    pub fn compact(&self, operations: &[Operation]) {
        let payloads = operations.chunks(256).map(record::encode).collect();
        self.send(Job::Compact { payloads }, || Done::Compacted);
    }

    /// Whether the store should be compacted.
    pub fn needs_compaction(&self) -> bool {
        self.metrics.needs_compaction()
    }

    /// How many times it was synced.
    pub fn syncs(&self) -> u64 {
        self.metrics.syncs()
    }

    fn send_lazily(&self, job: Job) {
        if let Some(jobs) = &self.jobs {
            // If the writer has ended, it already reported why.
            let _ = jobs.send(job);
        }
    }

    fn send(&self, job: Job, done: impl FnOnce() -> Done) {
        match (&self.answers, &self.jobs) {
            (Answers::AtOnce(answers), _) => drop(answers.send(done())),
            (Answers::Thread, Some(jobs)) => drop(jobs.send(job)),
            (Answers::Thread, None) => {}
        }
    }
}

/// Encodes an operation for the store.
pub fn encode(operation: &Operation) -> Vec<u8> {
    record::encode(std::slice::from_ref(operation))
}

impl Drop for Store {
    fn drop(&mut self) {
        drop(self.jobs.take());
        if let Some(thread) = self.thread.take() {
            // A panic of the writer was already reported by a closed channel.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod failures;
#[cfg(test)]
mod tests;
