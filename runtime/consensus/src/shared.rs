//! State that the parts of a running server share.
//!
//! Only the first fatal error is kept, because errors of the state machine or the disk are more
//! useful to the operator than the engine's later report that it has stopped.

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tracing::{error, warn};

use crate::handle::Server;
use crate::space::Space;

/// Statistics for the operator.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Number of synced appends.
    pub appends: AtomicU64,
    /// Total time from an append to the end of its sync, in microseconds.
    pub append_us: AtomicU64,
    /// Number of snapshots.
    pub snapshots: AtomicU64,
    /// Total time of taking snapshots, in microseconds.
    pub snapshot_us: AtomicU64,
}

impl Counts {
    pub(crate) fn appended(&self, took: Duration) {
        self.appends.fetch_add(1, Relaxed);
        self.append_us.fetch_add(took.as_micros() as u64, Relaxed);
    }

    pub(crate) fn took_snapshot(&self, took: Duration) {
        self.snapshots.fetch_add(1, Relaxed);
        self.snapshot_us.fetch_add(took.as_micros() as u64, Relaxed);
    }
}

/// The shared state of one server.
pub(crate) struct EngineState {
    /// The data directory, for messages.
    pub directory: Option<PathBuf>,
    pub space: Option<Space>,
    pub stopping: AtomicBool,
    /// The index of the last applied entry. Updated before its proposer receives the response.
    applied: watch::Sender<u64>,
    /// The index of the last entry that is synced on this server.
    synced: watch::Sender<u64>,
    /// Size of the log entries that were applied since the last snapshot, including replayed ones.
    pub since_snapshot: AtomicU64,
    /// The size of the log after which the next snapshot is due.
    pub snapshot_due: AtomicU64,
    pub counts: Counts,
    /// Wakes the background task after a sync or when a snapshot is due.
    pub wake: Arc<Notify>,
    fatal: watch::Sender<Option<String>>,
    removed: AtomicBool,
    /// Why each other server refused the last request that it refused.
    refusals: Mutex<BTreeMap<u64, String>>,
    snapshot_error: Mutex<Option<String>>,
}

impl EngineState {
    pub(crate) fn new(
        directory: Option<PathBuf>,
        space: Option<Space>,
        wake: Arc<Notify>,
    ) -> EngineState {
        EngineState {
            directory,
            space,
            stopping: AtomicBool::new(false),
            applied: watch::Sender::new(0),
            synced: watch::Sender::new(0),
            since_snapshot: AtomicU64::new(0),
            snapshot_due: AtomicU64::new(u64::MAX),
            counts: Counts::default(),
            wake,
            fatal: watch::Sender::new(None),
            removed: AtomicBool::new(false),
            refusals: Mutex::default(),
            snapshot_error: Mutex::default(),
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    /// Records a fatal error, after which the process must exit. Only the first one is kept.
    pub(crate) fn fail(&self, message: String) {
        let first = self.fatal.send_if_modified(|held| {
            let first = held.is_none();
            held.get_or_insert(message);
            first
        });
        if first && let Some(message) = &*self.fatal.borrow() {
            error!(%message, "fatal error of the replicated log");
        }
    }

    /// Records a fatal error of the log. While the server stops, it is only logged.
    pub(crate) fn fail_log(&self, doing: &str, problem: &io::Error) {
        let place = match &self.directory {
            Some(directory) => format!("the log in {}", directory.display()),
            None => "the log in memory".into(),
        };
        let full = is_full(problem);
        if full
            && let Some(space) = &self.space
            && let Err(error) = space.remove_file()
        {
            error!(%error, "cannot remove the reserve file");
        }
        if self.is_stopping() {
            // The log was closed while the engine still had data to write.
            warn!(%problem, doing, place, "log not written while stopping");
            return;
        }
        if full {
            return self.fail(format!(
                "cannot {doing} {place}: the disk is full; free some space and restart the server; \
                 no acknowledged write is lost"
            ));
        }
        self.fail(format!(
            "cannot {doing} {place}: {problem}; check the disk and restart the server; no \
             acknowledged write is lost"
        ));
    }

    /// Called when the leader states that this server is not in the cluster, and when it sends entries
    /// again.
    pub(crate) fn set_removed(&self, is_removed: bool) {
        let was_removed = self.removed.swap(is_removed, Relaxed);
        if is_removed && !was_removed {
            warn!(
                "this server was removed from the cluster; it has no leader until it is added again"
            );
        }
    }

    /// Why the last snapshot could not be written.
    pub(crate) fn snapshot_error(&self) -> Option<String> {
        lock(&self.snapshot_error).clone()
    }

    /// Records the result of a snapshot.
    pub(crate) fn set_snapshot_error(&self, error: Option<String>) {
        *lock(&self.snapshot_error) = error;
    }

    /// Logs that a server refuses the requests of this one, unless the reason is the same as before.
    pub(crate) fn refused(&self, by: &Server, reason: &str) {
        let mut refusals = lock(&self.refusals);
        if refusals.get(&by.id).is_none_or(|before| before != reason) {
            warn!(address = by.address, reason, "another server refuses to follow this one");
            refusals.insert(by.id, reason.to_owned());
        }
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Relaxed)
    }

    pub(crate) fn failed(&self) -> Option<String> {
        self.fatal.borrow().clone()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.fatal.borrow().is_some()
    }

    /// Completes after a fatal error.
    pub(crate) async fn wait_failed(&self) -> String {
        let mut watcher = self.fatal.subscribe();
        let held = watcher.wait_for(Option::is_some).await;
        held.expect("the sender lives in self").clone().expect("waited for it")
    }

    /// The index of the last applied entry.
    pub(crate) fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    pub(crate) fn set_applied(&self, index: u64) {
        self.applied.send_replace(index);
    }

    /// Completes when the entry at `index` is applied.
    pub(crate) async fn wait_applied(&self, index: u64) {
        let mut applied = self.applied.subscribe();
        let _the_sender_lives_in_self = applied.wait_for(|applied| *applied >= index).await;
    }

    /// Called when all entries up to `index` are synced, and none after it exists or counts as synced.
    pub(crate) fn set_synced(&self, index: u64) {
        self.synced.send_replace(index);
    }

    /// Completes when the entry at `index` is synced on this server.
    pub(crate) async fn wait_synced(&self, index: u64) {
        let mut synced = self.synced.subscribe();
        let _the_sender_lives_in_self = synced.wait_for(|synced| *synced >= index).await;
    }

    /// Sets the size of the log at which a snapshot follows one of `last_bytes`.
    ///
    /// It grows with the state, so that snapshots cost each write the same. It stays a quarter of it, because the log's
    /// index of the entries of two such intervals is in memory, and a restart replays one.
    pub(crate) fn schedule_snapshot(&self, last_bytes: u64, least_bytes: u64) {
        self.snapshot_due.store((last_bytes / 4).max(least_bytes), Relaxed);
    }

    /// Adds the size of applied entries, and wakes the background task when a snapshot is due.
    pub(crate) fn count_applied(&self, bytes: u64) {
        let before = self.since_snapshot.fetch_add(bytes, Relaxed);
        if before + bytes >= self.snapshot_due.load(Relaxed) {
            self.wake.notify_one();
        }
    }
}

/// Whether the disk is full or the user's quota is exceeded.
fn is_full(problem: &io::Error) -> bool {
    matches!(problem.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_and_an_exceeded_quota_have_the_same_message() {
        for (problem, full) in [
            (io::ErrorKind::StorageFull.into(), true),
            (io::ErrorKind::QuotaExceeded.into(), true),
            (io::Error::from(nix::errno::Errno::EDQUOT), true),
            (io::Error::from(nix::errno::Errno::EIO), false),
        ] {
            let shared = EngineState::new(None, None, Arc::default());
            shared.fail_log("write", &problem);
            let message = shared.failed().unwrap();
            assert_eq!(message.contains("the disk is full; free some space"), full, "{message}");
        }
    }

    #[test]
    fn errors_of_a_log_that_is_closed_while_stopping_are_not_fatal() {
        let shared = EngineState::new(None, None, Arc::default());
        shared.stopping.store(true, Relaxed);
        shared.fail_log("write", &io::Error::other("the log is closed"));
        assert_eq!(shared.failed(), None);
    }
}
