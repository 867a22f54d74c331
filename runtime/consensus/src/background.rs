//! The background task of a running server.
//!
//! This task passes each commit index to the operating system, unless the next entry has carried it there. While writes keep
//! coming, the log's thread appends to the mark. The task does so when they pause, and syncs the mark. It also writes
//! snapshots, on a separate thread while writes continue. A failed snapshot is not fatal, because the log is complete; it
//! is retried later.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::{self, BoxFuture};
use openraft::Instant;
use openraft::async_runtime::AsyncRuntime;
use tokio::sync::watch;
use tracing::{debug, info, warn};

use crate::engine::{Host, Node};
use crate::log::{LogStore, Mark};
use crate::machine::{Machine, PendingSnapshot};
use crate::shared::EngineState;
use crate::snapshot::Snapshots;

/// After this time without a sync or a commit, the mark is written.
const PAUSE: Duration = Duration::from_millis(100);
/// The shortest time between two syncs of the mark.
const SYNC_MARK_EVERY: Duration = Duration::from_secs(1);
/// The delay after a failed snapshot.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// After a snapshot, the next one waits this many times as long as that one took. The time of a snapshot grows with the
/// state, so a large state would otherwise be written for most of the time while writes keep coming.
const REST: u32 = 4;
/// The rest ends early when this many snapshots are overdue, so that the log on disk and its index in memory stay bounded.
const MAX_OVERDUE: u64 = 4;
/// A snapshot that takes less time than this costs too little to be worth a longer log.
const NEGLIGIBLE: Duration = Duration::from_millis(250);

/// The state of the background task.
pub(crate) struct BackgroundTask<H: Host> {
    pub raft: Node<H>,
    pub log: LogStore<H>,
    pub shared: Arc<EngineState>,
    pub snapshots: Arc<Snapshots>,
    pub mark: Option<Arc<Mark>>,
    pub snapshot_log_bytes: u64,
    pub stop: watch::Receiver<bool>,
}

/// Why the task woke up.
enum Event {
    Stop,
    /// The snapshot is complete, or failed if false.
    SnapshotEnded(bool),
    /// The log has synced or committed something.
    Woken,
    /// The time of scheduled work has come.
    Due,
}

/// Scheduled work. Times are relative to the start.
#[derive(Default)]
struct Plan {
    /// When the writes count as paused, unless another one comes.
    paused_at: Option<Duration>,
    /// When to sync the mark; `None` if it is up to date and synced.
    sync_at: Option<Duration>,
    synced_at: Option<Duration>,
    /// When to retry a failed snapshot.
    retry_at: Option<Duration>,
    /// When the last snapshot began.
    snapshot_began: Duration,
    /// When the rest after the last snapshot ends.
    rests_until: Option<Duration>,
}

impl Plan {
    fn on_log_change(&mut self, now: Duration) {
        self.paused_at = Some(now + PAUSE);
        self.schedule_sync(now);
    }

    fn schedule_sync(&mut self, now: Duration) {
        let earliest = self.synced_at.map_or(now, |at| at + SYNC_MARK_EVERY);
        self.sync_at.get_or_insert(earliest.max(now + PAUSE));
    }

    /// The time until the next scheduled work.
    fn next(&self, now: Duration) -> Option<Duration> {
        let times = [self.paused_at, self.sync_at, self.retry_at, self.rests_until];
        let first = times.into_iter().flatten().min()?;
        Some(first.saturating_sub(now))
    }

    /// Whether a snapshot begins now. `intervals` says how often the log has grown by the size that makes one due.
    fn begins_snapshot(&mut self, intervals: u64, now: Duration) -> bool {
        self.rests_until.take_if(|end| *end <= now);
        self.retry_at.take_if(|at| *at <= now);

        let needed = if self.rests_until.is_some() { MAX_OVERDUE } else { 1 };
        if intervals < needed || self.retry_at.is_some() {
            return false;
        }

        self.rests_until = None;
        self.snapshot_began = now;
        true
    }

    fn on_snapshot_end(&mut self, has_succeeded: bool, now: Duration) {
        let took = now.saturating_sub(self.snapshot_began);

        if !has_succeeded {
            self.retry_at = Some(now + RETRY_AFTER);
        } else if took >= NEGLIGIBLE {
            self.rests_until = Some(now + took * REST);
        }
    }
}

impl<H: Host> BackgroundTask<H> {
    /// Runs until it is stopped, and then writes the mark a last time.
    pub(crate) async fn run(self) {
        let started = <H::Runtime as AsyncRuntime>::Instant::now();
        let mut plan = Plan::default();
        let mut snapshot: Option<BoxFuture<'_, bool>> = None;
        loop {
            let now = started.elapsed();
            if snapshot.is_none() && plan.begins_snapshot(self.intervals(), now) {
                snapshot = Some(Box::pin(self.take_snapshot()));
            }
            match self.wait(&mut snapshot, plan.next(now)).await {
                Event::Stop => break,
                Event::SnapshotEnded(succeeded) => {
                    snapshot = None;
                    plan.on_snapshot_end(succeeded, started.elapsed());
                }
                Event::Woken => {
                    self.write_commit_index().await;
                    plan.on_log_change(started.elapsed());
                }
                Event::Due => {}
            }
            self.write_if_due(&mut plan, started.elapsed()).await;
        }
        if let Some(snapshot) = snapshot {
            // The snapshot ends, too, when the server stops. Its thread must end before the
            // directory is unlocked.
            snapshot.await;
        }
        self.write_mark(true).await;
    }

    /// Waits until there is work, but at most `time`.
    async fn wait(
        &self,
        snapshot: &mut Option<BoxFuture<'_, bool>>,
        time: Option<Duration>,
    ) -> Event {
        let mut stop = self.stop.clone();
        let result = async {
            match snapshot {
                Some(snapshot) => snapshot.await,
                None => future::pending().await,
            }
        };
        let over = async {
            match time {
                Some(time) => H::Runtime::sleep(time).await,
                None => future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => Event::Stop,
            result = result => Event::SnapshotEnded(result),
            () = self.shared.wake.notified() => Event::Woken,
            () = over => Event::Due,
        }
    }

    /// A server that is killed and finds no majority serves the rows of this index, which must not be older than those that
    /// it has served before.
    async fn write_commit_index(&self) {
        if let Err(error) = self.log.write_out().await {
            debug!(%error, "cannot write the commit index");
        }
    }

    /// Writes the mark, if the writes have paused or its sync is due.
    async fn write_if_due(&self, plan: &mut Plan, now: Duration) {
        let has_paused = plan.paused_at.take_if(|at| *at <= now).is_some();
        let sync = plan.sync_at.take_if(|at| *at <= now).is_some();
        if !has_paused && !sync {
            return;
        }

        if sync {
            plan.synced_at = Some(now);
        }
        if !self.write_mark(sync).await {
            plan.schedule_sync(now);
        }
    }

    /// Writes the mark. Returns whether it is completely synced.
    async fn write_mark(&self, sync: bool) -> bool {
        let Some(mark) = self.mark.clone() else { return true };
        match H::offload(move || mark.write(sync)).await {
            Ok(synced) => synced,
            Err(error) => {
                // Without the mark, corruption at the end of the log may be mistaken for a torn
                // tail, but that is not fatal.
                warn!(%error, "cannot write the mark");
                false
            }
        }
    }

    /// How often the log has grown by the size that makes a snapshot due, since the last one.
    fn intervals(&self) -> u64 {
        self.shared.since_snapshot.load(Relaxed) / self.shared.snapshot_due.load(Relaxed).max(1)
    }

    /// Waits until an entry is synced; returns false if the server stops.
    async fn until_synced(&self, index: u64) -> bool {
        let mut stop = self.stop.clone();
        tokio::select! {
            biased;
            () = self.shared.wait_synced(index) => true,
            _ = stop.wait_for(|stop| *stop) => false,
        }
    }

    /// Takes a snapshot and purges the log up to the previous one. Returns false if that failed.
    async fn take_snapshot(&self) -> bool {
        let covered = self.shared.since_snapshot.load(Relaxed);
        let began = <H::Runtime as AsyncRuntime>::Instant::now();
        let snapshot = self.raft.with_state_machine(|machine: &mut Machine<H>| {
            let snapshot = machine.take_snapshot();
            Box::pin(async move { snapshot })
        });
        let Ok(PendingSnapshot { meta, content }) = snapshot.await else { return false };
        let index = meta.last_log_id.as_ref().map(|id| id.index);
        // A follower may apply entries that only the others have synced yet.
        if !self.until_synced(index.unwrap_or_default()).await {
            return false;
        }
        let snapshots = self.snapshots.clone();
        let shared = self.shared.clone();
        let may_continue = move |bytes| {
            if shared.is_stopping() {
                return Err(io::Error::other("the server is stopping"));
            }
            shared.space.as_ref().map_or(Ok(()), |space| space.admit_snapshot(bytes))
        };
        let result = H::offload(move || snapshots.create(meta, content, &may_continue)).await;
        self.shared.set_snapshot_error(result.as_ref().err().map(ToString::to_string));
        let bytes = match result {
            Ok(bytes) => bytes,
            Err(error) if self.shared.is_stopping() => {
                debug!(%error, index, "aborted a snapshot");
                return false;
            }
            Err(error) => {
                warn!(%error, index, "cannot take a snapshot");
                return false;
            }
        };
        let took = began.elapsed();
        self.shared.counts.took_snapshot(took);
        let elapsed_s = took.as_secs_f64();
        info!(index, bytes, log_bytes = covered, elapsed_s, "took a snapshot");
        self.shared.since_snapshot.fetch_sub(covered, Relaxed);
        self.shared.schedule_snapshot(bytes, self.snapshot_log_bytes);
        let notified = self.raft.trigger().snapshot().await;
        let purged = match self.snapshots.purge_upto() {
            Some(upto) if notified.is_ok() => self.raft.trigger().purge_log(upto).await,
            _ => notified,
        };
        if let Err(error) = purged {
            debug!(%error, "the engine stopped during a snapshot");
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_writes_do_not_postpone_the_sync_of_the_mark() {
        let mut plan = Plan { synced_at: Some(Duration::ZERO), ..Plan::default() };

        for (now, wait) in [(10, 100), (50, 100), (960, 40), (1000, 0)] {
            let now = Duration::from_millis(now);
            plan.on_log_change(now);
            assert_eq!(plan.next(now), Some(Duration::from_millis(wait)), "at {now:?}");
        }
    }

    #[test]
    fn a_slow_snapshot_is_followed_by_a_rest_unless_the_log_grows_too_long() {
        // Each row has the milliseconds that the last snapshot took, those since its end, and the intervals since then.
        for (took, since, intervals, begins) in [
            (1000, 3999, 3, false),
            (1000, 4000, 1, true),
            (1000, 4000, 0, false),
            (1000, 0, 4, true),
            (100, 0, 1, true),
        ] {
            let mut plan = Plan::default();
            assert!(plan.begins_snapshot(1, Duration::ZERO));
            plan.on_snapshot_end(true, Duration::from_millis(took));

            let now = Duration::from_millis(took + since);
            assert_eq!(plan.begins_snapshot(intervals, now), begins, "{took} {since} {intervals}");
        }
    }
}
