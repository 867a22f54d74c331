//! Saves the rows that an agent holds, so that it serves them after a restart, also without a server.
//!
//! The file `held` has a checksum and a protobuf message with the cluster, the interests and the rows. Its time of
//! modification is when the rows were last known to be current. It is only a copy: one that cannot be read is ignored.
//! Between two saves, each change is appended to `held-changes`; see `journal`.

use super::ClientState;
use super::cache::{Cache, SECRETS};
use super::journal;
use crate::protocol::agents::{decode_interests, encode_interests};
use bytes::Bytes;
use catalog::{Replica, format};
use os::files::Draft;
use prost::Message;
use rutter_core::{FindingKind, Reporter};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

/// How soon the file is saved after new interests (sets of rows that are requested together) were fetched.
const SOON: Duration = Duration::from_secs(1);

/// How often the file is saved otherwise.
const PERIOD: Duration = Duration::from_secs(15);

/// How soon a failed save is retried, so that its finding ends soon after its cause.
const RETRY: Duration = Duration::from_secs(4);

/// A loop that has saved the file waits at least this many times as long as that took before it saves again.
///
/// Each of the two loops rests on its own, so a change that the journal cannot take does not wait for the rest that
/// follows a regular save.
const REST: u32 = 50;

/// The file after its checksum.
#[derive(Message)]
struct Contents {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(bytes = "vec", repeated, tag = "2")]
    interests: Vec<Vec<u8>>,
    #[prost(bytes = "bytes", tag = "3")]
    rows: Bytes,
    /// Holds the cluster's ID in place of `cluster` if a server has filtered the rows. An older version does not know this
    /// field, so it requests all rows again instead of taking the filtered rows for complete.
    #[prost(bytes = "bytes", tag = "4")]
    filtered_by: Bytes,
    /// The newest format that the writer knew; 0 for versions before format 16.
    #[prost(uint32, tag = "5")]
    format: u32,
}

/// The file in which an agent saves its rows.
pub(super) struct Saved {
    path: PathBuf,
    /// Locked during a save, so that only one runs at a time.
    state: Mutex<FileState>,
    reporter: Reporter,
}

#[derive(Default)]
struct FileState {
    /// The [`Cache::version`] in the file; 0 if it is not known.
    version: u64,
    /// The checksum of the file, if this process has written it and may append to its journal.
    checksum: Option<u32>,
    /// Whether the last save has failed, in which case the next failure is not logged.
    has_failed: bool,
}

/// Why the file is ignored.
#[derive(Debug, thiserror::Error)]
enum LoadError {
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

impl Saved {
    pub fn new(data: &Path) -> Saved {
        Saved { path: data.join("held"), state: Mutex::default(), reporter: Reporter::new() }
    }

    /// Loads the rows of the last run, and returns their age; `None` if there are none.
    pub fn load(&self, cache: &mut Cache) -> Option<Duration> {
        let modified = fs::metadata(&self.path).and_then(|file| file.modified()).ok()?;
        if let Err(error) = read(&self.path, cache) {
            let error = error.to_string();
            warn!(path = %self.path.display(), error, "saved rows ignored; a server sends them again");
            return None;
        }

        self.state.try_lock().expect("no task uses it yet").version = cache.version;
        let age = modified.elapsed().unwrap_or_default();
        let index = cache.replica.position().index.0;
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
            if timeout(period, shared.fetched.notified()).await.is_ok() {
                sleep(SOON).await;
            }

            let began = Instant::now();
            self.save(shared).await;
            sleep(began.elapsed() * REST).await;
        }
    }

    /// Appends each change to the journal, or saves all rows if that is not possible.
    ///
    /// This is separate from the task that receives the changes, so that a disk that hangs delays no answer.
    async fn append_each_change(&self, shared: &ClientState) {
        let mut next_save_at = Instant::now();

        loop {
            shared.changed.notified().await;
            if self.try_append(shared).await {
                continue;
            }

            sleep_until(next_save_at).await;
            let began = Instant::now();
            self.save(shared).await;
            next_save_at = Instant::now() + began.elapsed() * REST;
        }
    }

    /// Appends the latest changes to the journal. Returns `false` if all rows must be saved instead.
    async fn try_append(&self, shared: &ClientState) -> bool {
        let mut state = self.state.lock().await;
        let Some(checksum) = state.checksum else { return false };
        let Some(entries) = shared.cache.lock().await.journal.take_unwritten() else {
            return false;
        };

        let path = self.path.clone();
        let appended = tokio::task::spawn_blocking(move || append(&path, checksum, &entries));
        if let Err(error) = appended.await.unwrap_or_else(|error| Err(error.into())) {
            debug!(%error, "changes not appended to the saved rows");
            // Later entries must not follow a gap.
            state.checksum = None;
            return false;
        }

        true
    }

    /// Saves the rows if they have changed, and their age in any case.
    pub async fn save(&self, shared: &ClientState) {
        let mut state = self.state.lock().await;
        let mut cache = shared.cache.lock().await;
        let version = cache.version;
        let cluster = cache.cluster.clone();
        let changed = (version != state.version).then(|| cache.replica.clone());
        if changed.is_some() {
            cache.journal.restart();
        }
        drop(cache);

        // No server has responded yet, so there is nothing to save.
        if cluster.is_empty() {
            return;
        }

        let current_at = SystemTime::now() - shared.link.contact.borrow().age();
        let path = self.path.clone();
        let checksum = state.checksum;
        let written = tokio::task::spawn_blocking(move || match changed {
            Some(replica) => write(&path, &replica, cluster, current_at).map(Some),
            None => File::open(&path)?.set_modified(current_at).map(|()| checksum),
        });

        let written = written.await.unwrap_or_else(|error| Err(error.into()));
        self.reporter.set(written.as_ref().err().map(|error| {
            let detail = format!("its cache is not saved, so a restart needs a server: {error}");
            FindingKind::StorageFailing.finding(detail).into_note()
        }));

        *state = match written {
            Ok(checksum) => FileState { version, checksum, has_failed: false },
            Err(error) => {
                if !state.has_failed {
                    warn!(path = %self.path.display(), %error, "rows not saved; a restart needs a server");
                }
                FileState { version: 0, checksum: None, has_failed: true }
            }
        };
    }
}

fn read(path: &Path, cache: &mut Cache) -> Result<(), LoadError> {
    let bytes = fs::read(path)?;
    let (checksum, rest) = bytes.split_first_chunk().ok_or(LoadError::Checksum)?;
    let checksum = u32::from_be_bytes(*checksum);
    if checksum != crc32fast::hash(rest) {
        return Err(LoadError::Checksum);
    }

    let contents = Contents::decode(rest)?;
    let interests = decode_interests(&contents.interests).map_err(|_| LoadError::TooNew)?;
    let changes = format::decode_changes(&contents.rows)?;

    cache.cluster =
        if contents.cluster.is_empty() { contents.filtered_by } else { contents.cluster };
    cache.apply(changes, &interests);

    let records = fs::read(journal_path(path)).unwrap_or_default();
    for response in journal::decode(checksum, &records) {
        cache.apply(response.changes, &response.fetched);
    }

    // An older version has skipped the tables and fields that it did not know, so a server must send all rows again.
    if contents.format < format::FORMAT {
        cache.replica.forget_position();
    }

    Ok(())
}

/// Writes the file completely or not at all. Only its owner may read it, because it has values of keys.
///
/// Returns its checksum.
fn write(
    path: &Path,
    replica: &Replica,
    cluster: Bytes,
    current_at: SystemTime,
) -> io::Result<u32> {
    let mut replica = replica.clone();
    if replica.interests().contains(&SECRETS) {
        replica.release(&[SECRETS]);
    }

    let mut contents = Contents {
        interests: encode_interests(replica.interests().iter()),
        rows: format::encode_changes(&replica.as_changes()).into(),
        format: format::FORMAT,
        ..Contents::default()
    };
    if replica.is_filtered() {
        contents.filtered_by = cluster;
    } else {
        contents.cluster = cluster;
    }
    let bytes = contents.encode_to_vec();
    let checksum = crc32fast::hash(&bytes);

    let draft = Draft::at(path.with_extension("new"))?;
    let draft = draft.with(checksum.to_be_bytes())?.with(&bytes)?;
    draft.file().set_modified(current_at)?;
    draft.commit(path)?;

    match fs::remove_file(journal_path(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(checksum),
    }
}

/// Appends entries to the journal of the saved file that has this checksum.
///
/// The entries are not synced, which would cost each agent a flush for each change. They survive the end of the
/// process, but perhaps not a loss of power.
fn append(path: &Path, checksum: u32, entries: &[journal::Entry]) -> io::Result<()> {
    let mut file = os::files::private().create(true).append(true).open(journal_path(path))?;
    file.write_all(&journal::encode(checksum, entries))
}

fn journal_path(path: &Path) -> PathBuf {
    path.with_file_name("held-changes")
}

#[cfg(test)]
mod tests;
