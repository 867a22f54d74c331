//! Saves the rows that an agent holds, so that it serves them after a restart, also without a server.
//!
//! Each change is appended to a journal. All rows are saved again only when the journal has outgrown them, or cannot
//! describe a change. `files` reads and writes both. Decision 0022.

mod disk;
mod files;

use super::ClientState;
use super::cache::Cache;
use disk::Disk;
use files::{SavedFiles, Snapshot};
use rutter_core::{FindingKind, Reporter};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

/// How often the journal is synced. A power failure loses the changes of this time.
///
/// A sync for each change would cost each agent a flush of its disk.
const PERIOD: Duration = Duration::from_secs(15);

/// How often an idle agent notes that its rows are still current, which writes a block of the disk. After a crash, it takes
/// the rows for older than they are by up to this time.
const IDLE_PERIOD: Duration = Duration::from_secs(600);

/// How precisely the age of the rows is noted once they begin to age: without a leader, and when the agent stops.
const PRECISION: Duration = Duration::from_secs(1);

/// How soon a failed save is retried, so that its finding ends soon after its cause.
const RETRY: Duration = Duration::from_secs(4);

/// After saving all rows, a loop waits at least this many times as long as that took before it does so again.
const REST: u32 = 50;

/// The files in which an agent saves its rows.
pub(super) struct Saved {
    path: PathBuf,
    /// Locked during a write, so that only one runs at a time.
    state: Mutex<FileState>,
    reporter: Reporter,
}

#[derive(Default)]
struct FileState {
    disk: Disk,
    /// The [`Cache::version`] on the disk; `None` if it is not known.
    version: Option<u64>,
    /// The files, if this process has written them and may append to the journal.
    ///
    /// A write takes them out. So after a write that failed or was cancelled, no entry can follow a gap.
    files: Option<SavedFiles>,
    /// When the rows were last current, as far as the disk knows.
    current_at: Option<SystemTime>,
    /// Whether the last save has failed, in which case the next failure is not logged.
    has_failed: bool,
}

impl Saved {
    pub fn new(data: &Path) -> Saved {
        Saved { path: data.join("held"), state: Mutex::default(), reporter: Reporter::new() }
    }

    /// Loads the rows of the last run, and returns their age; `None` if there are none.
    pub fn load(&self, cache: &mut Cache) -> Option<Duration> {
        let age = files::age(&self.path)?;
        let Snapshot { cluster, replica } = match files::read(&self.path) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                let error = error.to_string();
                warn!(path = %self.path.display(), error, "saved rows ignored; a server sends them again");
                return None;
            }
        };

        let index = replica.position().index.0;
        cache.cluster = cluster;
        cache.restore(replica);

        let mut state = self.state.try_lock().expect("no task uses it yet");
        state.version = Some(cache.version);
        state.current_at = Some(SystemTime::now() - age);

        info!(index, elapsed_s = age.as_secs(), "rows of the last run loaded");
        Some(age)
    }

    /// Saves the rows after changes, for ever.
    pub async fn keep(self: Arc<Self>, shared: Arc<ClientState>) {
        tokio::join!(self.save_regularly(&shared), self.append_each_change(&shared));
    }

    async fn save_regularly(&self, shared: &ClientState) {
        loop {
            let period = if self.state.lock().await.has_failed { RETRY } else { PERIOD };
            sleep(period).await;

            let has_leader = shared.link.contact.borrow().leader.is_some();
            let rewriting =
                self.save(shared, if has_leader { IDLE_PERIOD } else { PRECISION }).await;
            sleep(rewriting * REST).await;
        }
    }

    /// Appends each change to the journal, or saves all rows if that is not possible.
    ///
    /// This is separate from the task that receives the changes, so that a disk that hangs delays no answer.
    async fn append_each_change(&self, shared: &ClientState) {
        let mut next_save_at = Instant::now();

        loop {
            shared.changed.notified().await;
            if self.state.lock().await.try_append(shared).await {
                continue;
            }

            sleep_until(next_save_at).await;
            let rewriting = self.save(shared, PRECISION).await;
            next_save_at = Instant::now() + rewriting * REST;
        }
    }

    /// Saves all changes and the age of the rows, before the agent stops.
    pub async fn finish(&self, shared: &ClientState) {
        // All rows are written again, so that the next start has no journal to replay.
        let mut state = self.state.lock().await;
        if state.files.take_if(|files| files.has_journal()).is_some() {
            state.version = None;
        }
        drop(state);

        self.save(shared, PRECISION).await;
    }

    /// Makes all changes survive a power failure, and notes the age of the rows unless the disk has it with this precision.
    ///
    /// Returns how long it took to write all rows, which is zero if that was not necessary.
    async fn save(&self, shared: &ClientState, precision: Duration) -> Duration {
        let mut state = self.state.lock().await;

        // No server has responded yet, so there is nothing to save.
        if shared.cache.lock().await.cluster.is_empty() {
            return Duration::ZERO;
        }

        // The time is taken first, so that it is true of the rows that are written.
        let current_at = SystemTime::now() - shared.link.contact.borrow().age();
        let is_outgrown = state.files.as_ref().is_some_and(SavedFiles::has_long_journal);
        if !is_outgrown
            && state.try_append(shared).await
            && state.try_sync(&self.path, current_at, precision).await
        {
            return Duration::ZERO;
        }

        debug!(is_outgrown, "saving all rows");
        let began = Instant::now();
        let written = state.rewrite(shared, &self.path, current_at).await;
        self.report(&mut state, written);
        began.elapsed()
    }

    fn report(&self, state: &mut FileState, written: io::Result<()>) {
        let had_failed = std::mem::replace(&mut state.has_failed, written.is_err());
        let Err(error) = written else { return self.reporter.clear() };

        if !had_failed {
            warn!(path = %self.path.display(), %error, "rows not saved; a restart needs a server");
        }
        let detail = format!("its cache is not saved, so a restart needs a server: {error}");
        self.reporter.set([FindingKind::StorageFailing.finding(detail).into_note()]);
    }
}

impl FileState {
    /// Appends the latest changes, if there are any. Returns `false` if all rows must be saved instead.
    async fn try_append(&mut self, shared: &ClientState) -> bool {
        let mut cache = shared.cache.lock().await;
        let version = cache.version;
        if self.version == Some(version) {
            return true;
        }

        self.version = None;
        let Some(mut files) = self.files.take() else { return false };
        let Some(entries) = cache.journal.take_unwritten() else { return false };
        drop(cache);

        match self.disk.run(move || files.append(&entries).map(|()| files)).await {
            Ok(files) => {
                self.version = Some(version);
                self.files = Some(files);
                true
            }
            Err(error) => {
                debug!(%error, "changes not appended to the saved rows");
                false
            }
        }
    }

    /// Syncs the journal, and then notes when the rows were current. Returns `false` if all rows must be saved instead.
    async fn try_sync(&mut self, path: &Path, current_at: SystemTime, precision: Duration) -> bool {
        let path = path.to_owned();
        let mut files = self.files.take();
        let is_noted = self.current_at.is_some_and(|noted| {
            // A time in the future is wrong too, after the clock was set back.
            current_at.duration_since(noted).unwrap_or_else(|ahead| ahead.duration()) < precision
        });
        let must_note = !is_noted || files.as_ref().is_some_and(SavedFiles::has_unsynced);

        let synced = self.disk.run(move || {
            if let Some(files) = &mut files {
                files.sync()?;
            }

            // The file is opened in any case, so that it is written again if somebody has removed it.
            let snapshot = File::open(path)?;
            if must_note {
                snapshot.set_modified(current_at)?;
            }
            Ok(files)
        });

        match synced.await {
            Ok(files) => {
                self.files = files;
                if must_note {
                    self.current_at = Some(current_at);
                }
                true
            }
            Err(error) => {
                debug!(%error, "saved rows not synced");
                false
            }
        }
    }

    /// Saves all rows, and begins a new journal.
    async fn rewrite(
        &mut self,
        shared: &ClientState,
        path: &Path,
        current_at: SystemTime,
    ) -> io::Result<()> {
        self.version = None;
        self.files = None;

        let mut cache = shared.cache.lock().await;
        let version = cache.version;
        let snapshot = Snapshot { cluster: cache.cluster.clone(), replica: cache.replica.clone() };
        cache.journal.restart();
        drop(cache);

        let path = path.to_owned();
        let files = self.disk.run(move || SavedFiles::write(path, snapshot, current_at)).await?;

        self.files = Some(files);
        self.current_at = Some(current_at);
        self.version = Some(version);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
