//! When the leader's last message arrived, and how much the leader had committed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use openraft::{AsyncRuntime, Instant};
use tokio::sync::watch;

use crate::types::{LogId, Vote, term_of};

/// Not a time: no message of a leader has arrived since the start.
const NEVER: u64 = u64::MAX;

/// The messages of the leader since the start of this server.
pub(crate) struct Contact<Rt: AsyncRuntime> {
    started: Rt::Instant,
    /// Microseconds between the start and the last message, or [`NEVER`].
    last_message_us: AtomicU64,
    /// The index that this server must apply to have all that was acknowledged before its start.
    recovery: watch::Sender<Option<u64>>,
}

impl<Rt: AsyncRuntime> Contact<Rt> {
    pub(crate) fn new() -> Self {
        let started = Rt::Instant::now();
        let recovery = watch::Sender::new(None);
        Contact { started, last_message_us: AtomicU64::new(NEVER), recovery }
    }

    /// Called for each message of the current leader, and when this server becomes the leader.
    pub(crate) fn record(&self) {
        self.last_message_us.store(self.started.elapsed().as_micros() as u64, Relaxed);
    }

    /// Notes the leader's own last contact with a majority, which openraft forgets when the leader steps down. Without it, a
    /// former leader would seem to have heard nothing since its election.
    pub(crate) fn record_as_leader(&self, silence: Duration) {
        let at = self.started.elapsed().saturating_sub(silence);
        self.last_message_us.store(at.as_micros() as u64, Relaxed);
    }

    /// The time since the last message; `None` without one.
    pub(crate) fn silence(&self) -> Option<Duration> {
        let last_us = self.last_message_us.load(Relaxed);
        let silence = || self.started.elapsed().saturating_sub(Duration::from_micros(last_us));
        (last_us != NEVER).then(silence)
    }

    /// The time since the last message or, without one, since the start.
    pub(crate) fn age(&self) -> Duration {
        self.silence().unwrap_or_else(|| self.started.elapsed())
    }

    /// Records the commit index of a leader.
    ///
    /// A new leader may not know the latest one until it has committed an entry of its own term.
    pub(crate) fn committed(&self, leader: &Vote, commit: Option<LogId>) {
        let Some(commit) = commit.filter(|id| term_of(id) == leader.leader_id.term) else { return };
        self.recovery.send_if_modified(|index| {
            let is_first = index.is_none();
            index.get_or_insert(commit.index);
            is_first
        });
    }

    pub(crate) fn recovery(&self) -> watch::Receiver<Option<u64>> {
        self.recovery.subscribe()
    }
}
