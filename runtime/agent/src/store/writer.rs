//! The thread that writes the store: it appends, syncs, reports the result and sometimes compacts
//! the file.
//!
//! It uses only system calls that tests of disk failures can intercept: write, fdatasync,
//! ftruncate, rename, and fsync of the directory. After a failed sync, the contents of the file are
//! unknown, so the process must exit.

use super::{Done, GROWTH, Loss, SMALL};
use super::{frame, heartbeats};
use os::files::Draft;
use os::files::is_unwritable;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;
use tracing::{debug, error, info, warn};

/// The delay until lazily written operations are synced.
const LAZY_SYNC: Duration = Duration::from_secs(1);
/// How long a batch waits for further operations if there were several in the previous one.
const BATCH_DELAY: Duration = Duration::from_micros(200);
/// The size at which a batch is written without waiting for more.
const BATCH_BYTES: usize = 1 << 20;

/// How often an idle writer looks at its file system, so that a fault is reported before a registration fails.
const ROOM_PERIOD: Duration = Duration::from_secs(20);
/// With less free space, the file system counts as full.
const MIN_ROOM: u64 = 256 << 10;

/// A job for the writer.
pub enum Job {
    /// Append an operation.
    Append {
        /// The encoded operation.
        payload: Vec<u8>,
        /// The number to report it with; `None` if nobody waits for it.
        ticket: Option<u64>,
    },
    /// Compact the file: replace its contents.
    Compact {
        /// The encoded operations, one payload per frame.
        payloads: Vec<Vec<u8>>,
    },
    /// Note that reports arrive which are not stored.
    NoteHeartbeats,
    /// Remove that note, once the operations so far are on disk.
    ForgetHeartbeats,
}

/// Values that other threads can read.
#[derive(Debug, Default)]
pub struct Metrics {
    length: AtomicU64,
    limit: AtomicU64,
    syncs: AtomicU64,
}

impl Metrics {
    /// Whether the file should be compacted.
    pub fn needs_compaction(&self) -> bool {
        self.length.load(Ordering::Relaxed) > self.limit.load(Ordering::Relaxed)
    }

    /// How many times the file was synced.
    pub fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }
}

/// The functions that sync to disk. Tests replace them with failing ones.
#[derive(Debug, Clone, Copy)]
pub struct Disk {
    /// Syncs the data of a file.
    pub sync_data: fn(&File) -> io::Result<()>,
    /// Syncs the entries of a directory.
    pub sync_names: fn(&File) -> io::Result<()>,
}

impl Disk {
    /// The real functions.
    pub const REAL: Disk = Disk { sync_data: File::sync_data, sync_names: File::sync_all };
}

/// The location of a store's file.
#[derive(Debug)]
pub struct StoreFile {
    /// The path of its directory.
    pub directory: PathBuf,
    /// The file's name in it.
    pub file: &'static str,
    /// The functions that sync to disk.
    pub disk: Disk,
}

/// An opened store file.
pub struct OpenedFile {
    /// Its contents.
    pub bytes: Vec<u8>,
    /// The file, opened for appending; or why the disk does not allow that.
    pub handle: io::Result<File>,
}

impl StoreFile {
    /// Opens the file. On a full or read-only disk it is only read, if it exists.
    pub fn open(&self) -> io::Result<OpenedFile> {
        let error = match self.open_for_appending() {
            Err(error) if is_unwritable(&error) => error,
            opened => return opened,
        };

        let bytes = match std::fs::read(self.directory.join(self.file)) {
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => frame::HEADER.to_vec(),
            read => read?,
        };

        Ok(OpenedFile { bytes, handle: Err(error) })
    }

    /// Opens the file; creates it and its directory if they do not exist.
    fn open_for_appending(&self) -> io::Result<OpenedFile> {
        os::files::create_directory(&self.directory)?;
        let path = self.directory.join(self.file);
        if !path.exists() {
            self.replace(&[])?;
        }
        // Also if the entries existed: the process that created them may have been killed before it
        // synced them.
        (self.disk.sync_names)(&File::open(&self.directory)?)?;
        if let Some(parent) = self.directory.parent() {
            (self.disk.sync_names)(&File::open(parent)?)?;
        }
        let mut bytes = Vec::new();
        let mut handle = File::options().read(true).append(true).open(&path)?;
        handle.read_to_end(&mut bytes)?;
        Ok(OpenedFile { bytes, handle: Ok(handle) })
    }

    /// Writes the operations to a new file, and opens it; `None` on a full disk.
    ///
    /// After a failed sync the kernel marks the pages as clean, so syncing the old file would not write them.
    pub fn rewrite(&self, payloads: &[&[u8]]) -> io::Result<Option<OpenedFile>> {
        let payloads = Vec::from_iter(payloads.iter().map(|payload| payload.to_vec()));

        match self.replace(&payloads) {
            Ok(_) => self.open_for_appending().map(Some),
            Err(error) if is_unwritable(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the file; returns it, opened for appending, and its length. The caller syncs the directory.
    fn replace(&self, payloads: &[Vec<u8>]) -> io::Result<(File, u64)> {
        let mut bytes = frame::HEADER.to_vec();
        for payload in payloads {
            let position = bytes.len() as u64;
            frame::write(&mut bytes, position, 0, payload);
        }
        // The file is renamed only after it was synced, so its last frame may already say so.
        let length = bytes.len() as u64;
        frame::write(&mut bytes, length, length, &[]);
        let path = self.directory.join(self.file);
        let draft = Draft::at(path.with_added_extension("new"))?.with(&bytes)?;
        let handle = draft.file().try_clone()?;
        draft.rename(&path)?;
        Ok((handle, bytes.len() as u64))
    }
}

/// The state of the writer.
pub struct Writer {
    location: StoreFile,
    /// The file; or why it cannot be written, until a compaction has replaced it.
    handle: Result<File, String>,
    length: u64,
    /// The end of the last operation; only frames without payload follow.
    data: u64,
    synced: u64,
    /// When lazily written operations must be synced.
    lazy_until: Option<Instant>,
    /// How many callers waited for the previous batch.
    previous_waiting: usize,
    /// Why nothing more can be written.
    broken: Option<String>,
    /// What the agent was last told about `broken`, `handle` and the file system.
    reported: Reported,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct Reported {
    is_broken: bool,
    is_unwritable: bool,
    no_room: Option<String>,
}

impl Writer {
    /// Takes a file whose first `whole` bytes are intact, and truncates the torn tail.
    pub fn new(
        location: StoreFile,
        handle: io::Result<File>,
        whole: u64,
        metrics: Arc<Metrics>,
    ) -> io::Result<Writer> {
        if let Ok(file) = &handle {
            let found = file.metadata()?.len();
            if found > whole {
                info!(bytes = found - whole, "truncated the torn tail of the agent's store");
                file.set_len(whole)?;
            }
            (location.disk.sync_data)(file)?;
        }

        let mut writer = Writer {
            location,
            handle: handle.map_err(|error| error.to_string()),
            length: whole,
            data: whole,
            synced: whole,
            lazy_until: None,
            previous_waiting: 0,
            broken: None,
            reported: Reported::default(),
            metrics,
        };
        writer.limit(whole);
        writer.mark();
        Ok(writer)
    }

    /// Runs until all senders are dropped.
    pub fn run(mut self, jobs: &Receiver<Job>, answers: &UnboundedSender<Done>) {
        let mut next = None;
        let mut room_due = Instant::now();
        loop {
            if self.lazy_until.is_some_and(|until| until <= Instant::now()) {
                self.sync_and_mark();
            }
            if room_due <= Instant::now() {
                room_due = Instant::now() + ROOM_PERIOD;
                self.report_room(answers);
            }
            self.report(answers);

            let wake_at = self.lazy_until.map_or(room_due, |until| until.min(room_due));
            let job = match next.take() {
                Some(job) => job,
                None => match jobs.recv_timeout(wake_at - Instant::now()) {
                    Ok(job) => job,
                    Err(RecvTimeoutError::Timeout) => continue,
                    Err(RecvTimeoutError::Disconnected) => break,
                },
            };
            next = match job {
                Job::Append { payload, ticket } => self.append(payload, ticket, jobs, answers),
                Job::Compact { payloads } => {
                    self.compact(&payloads);
                    // If the receiver is gone, the agent is shutting down.
                    let _ = answers.send(Done::Compacted);
                    None
                }
                Job::NoteHeartbeats => {
                    // Without the note, checks only become critical sooner after a crash.
                    if let Err(error) = heartbeats::note(&self.location.directory) {
                        debug!(%error, "time of heartbeats not noted");
                    }
                    None
                }
                Job::ForgetHeartbeats => {
                    self.forget_heartbeats();
                    None
                }
            };
        }
        if self.needs_sync() {
            self.sync_and_mark();
        }
    }

    fn forget_heartbeats(&mut self) {
        if self.needs_sync() {
            self.sync_and_mark();
        }

        if self.broken.is_none()
            && self.handle.is_ok()
            && let Err(error) = heartbeats::forget(&self.location.directory)
        {
            debug!(%error, "time of heartbeats not removed");
        }
    }

    /// Tells the agent what has changed about the file. If the receiver is gone, the agent is shutting down.
    fn report(&mut self, answers: &UnboundedSender<Done>) {
        if let Some(why) = &self.broken
            && !self.reported.is_broken
        {
            self.reported.is_broken = true;
            let _ = answers.send(Done::Broken(why.clone()));
        }

        if self.handle.is_err() == self.reported.is_unwritable {
            return;
        }

        self.reported.is_unwritable = self.handle.is_err();
        match &self.handle {
            Ok(_) => {
                let _ = answers.send(Done::Writable);
                self.report_room(answers);
            }
            Err(why) => _ = answers.send(Done::Unwritable(why.clone())),
        }
    }

    /// The same for the file system.
    fn report_room(&mut self, answers: &UnboundedSender<Done>) {
        let no_room = match os::disk::room(&self.location.directory) {
            Ok(free) if free < MIN_ROOM => Some("its file system is full".to_owned()),
            Err(error) if is_unwritable(&error) => Some("its file system is read-only".to_owned()),
            Ok(_) | Err(_) => None,
        };

        if no_room != self.reported.no_room {
            self.reported.no_room.clone_from(&no_room);
            let _ = answers.send(Done::NoRoom(no_room));
        }
    }

    fn sync_and_mark(&mut self) {
        // No caller waits for lazily written operations, and a failure was logged.
        if self.sync().is_ok() {
            self.mark();
        }
    }

    /// Writes this and all waiting operations with one write and one sync. Returns the next job
    /// after them.
    fn append(
        &mut self,
        mut payload: Vec<u8>,
        mut ticket: Option<u64>,
        jobs: &Receiver<Job>,
        answers: &UnboundedSender<Done>,
    ) -> Option<Job> {
        let mut next = None;
        let mut waiting = usize::from(ticket.is_some());
        // A single caller does not wait. With several, a short delay avoids most of the syncs.
        let previous_waiting = std::mem::take(&mut self.previous_waiting);
        let until = (previous_waiting > 1).then(|| Instant::now() + BATCH_DELAY);
        while payload.len() < BATCH_BYTES {
            let deadline = if waiting < previous_waiting * 2 { until } else { None };
            let left = deadline.map_or(Duration::ZERO, |until| until - Instant::now());
            match jobs.recv_timeout(left) {
                Ok(Job::Append { payload: more, ticket: later }) => {
                    // Concatenated records are a single message.
                    payload.extend_from_slice(&more);
                    waiting += usize::from(later.is_some());
                    ticket = later.or(ticket);
                }
                Ok(other) => {
                    next = Some(other);
                    break;
                }
                Err(_) => break,
            }
        }
        self.previous_waiting = waiting;
        let written = self.write(&payload);
        if written.is_ok() && ticket.is_none() {
            self.lazy_until.get_or_insert_with(|| Instant::now() + LAZY_SYNC);
        }
        if let Some(up_to) = ticket {
            let result = written.and_then(|()| self.sync());

            // The agent must know that the file is outdated before it accepts the next change.
            if self.handle.is_err() {
                self.report(answers);
            }

            // If the receiver is gone, the agent is shutting down.
            let _ = answers.send(Done::Appended { up_to, result });
        }
        next = next.or_else(|| jobs.try_recv().ok());
        if next.is_none() && !self.needs_sync() {
            self.mark();
        }
        next
    }

    /// Appends one frame. If that fails, the file is unchanged.
    fn write(&mut self, payload: &[u8]) -> Result<(), Loss> {
        if let Some(broken) = &self.broken {
            return Err(Loss::NotWritten(broken.clone()));
        }
        let mut bytes = Vec::with_capacity(payload.len() + 64);
        frame::write(&mut bytes, self.length, self.synced, payload);
        let handle = self.handle.as_mut().map_err(|why| Loss::NotWritten(why.clone()))?;
        if let Err(failure) = handle.write_all(&bytes) {
            warn!(error = %failure, "agent's store could not be written");

            // If this fails too, the incomplete frame is truncated at the next start. Nothing is appended after it.
            let _ = handle.set_len(self.length);
            self.handle = Err(failure.to_string());
            self.lazy_until = None;

            return Err(Loss::NotWritten(failure.to_string()));
        }

        self.length += bytes.len() as u64;
        if !payload.is_empty() {
            self.data = self.length;
        }
        self.measure_length();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Loss> {
        if let Some(broken) = &self.broken {
            return Err(Loss::NotWritten(broken.clone()));
        }
        self.lazy_until = None;
        self.metrics.syncs.fetch_add(1, Ordering::Relaxed);
        let handle = self.handle.as_ref().map_err(|why| Loss::NotWritten(why.clone()))?;
        if let Err(failure) = (self.location.disk.sync_data)(handle) {
            // The kernel may have dropped the pages, so another sync could succeed without having
            // written them. What may not be on disk is truncated, if the disk still allows that.
            let cut = handle.set_len(self.synced);
            let _ = cut.and_then(|()| (self.location.disk.sync_data)(handle));
            self.fail(failure.to_string());
            return Err(Loss::Unknown(failure.to_string()));
        }
        self.synced = self.length;
        Ok(())
    }

    /// Records after the data that it was synced, so that its corruption is not mistaken for a torn
    /// tail.
    fn mark(&mut self) {
        if self.broken.is_none() {
            // Without this record, only less corruption is detected.
            let _ = self.write(&[]);
        }
    }

    fn needs_sync(&self) -> bool {
        self.synced < self.data && self.broken.is_none() && self.handle.is_ok()
    }

    fn fail(&mut self, why: String) {
        error!(error = %why, "agent's store failed, no further registrations are accepted");
        self.lazy_until = None;
        // Prevents requests to compact the file.
        self.metrics.limit.store(u64::MAX, Ordering::Relaxed);
        self.broken = Some(why);
    }

    /// Replaces the file with a compacted one. If that fails before the rename, the old file stays
    /// in use and may grow further. After the rename, the old file has no name any more, so nothing
    /// more may be written to it.
    fn compact(&mut self, payloads: &[Vec<u8>]) {
        if self.broken.is_some() {
            return;
        }
        match self.write_compacted(payloads) {
            Ok((handle, length, directory)) => {
                self.handle = Ok(handle);
                self.length = length;
                self.synced = length;
                self.data = length;
                self.lazy_until = None;
                self.limit(length);
                if let Err(failure) = (self.location.disk.sync_names)(&directory) {
                    self.fail(format!("its new name is not synced: {failure}"));
                }
            }
            Err(failure) => {
                // An unwritable store is tried again every few seconds, and its cause is logged already.
                if self.handle.is_ok() {
                    warn!(error = %failure, "agent's store not compacted");
                }
                self.limit(self.length);
            }
        }
    }

    /// Writes and renames a new file. Everything that is needed after the rename is opened before.
    fn write_compacted(&self, payloads: &[Vec<u8>]) -> io::Result<(File, u64, File)> {
        // It is missing if the disk was full at the first start.
        os::files::create_directory(&self.location.directory)?;
        let directory = File::open(&self.location.directory)?;
        let (handle, length) = self.location.replace(payloads)?;
        Ok((handle, length, directory))
    }

    fn measure_length(&self) {
        self.metrics.length.store(self.length, Ordering::Relaxed);
    }

    /// Sets the length at which the file is compacted, given its compacted length.
    fn limit(&self, shortest: u64) {
        self.measure_length();
        self.metrics.limit.store(SMALL.max(shortest * GROWTH), Ordering::Relaxed);
    }
}
