//! Proposals and reads of a running server.
//!
//! Both wait while a leader is being elected, with growing delays and a time limit.

use algorithms::Backoff;
use algorithms::sync::lock;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::{AsyncRuntime, Instant, ReadPolicy, ServerState};
use tracing::warn;

use crate::batch::Rejected;
use crate::engine::{Host, Running};
use crate::error::{ChangeError, ProposeError, ReadError};
use crate::handle::Applied;
use crate::leadership::is_only_voter;
use crate::queue::{Priority, Ticket};
use crate::types::Proposal;

/// The first and the longest delay between attempts to find a leader.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

/// The shortest time between two attempts of a server with a full disk to make another one the leader.
const YIELD_EVERY: Duration = Duration::from_secs(10);

impl<H: Host> Running<H> {
    pub(crate) fn is_stopped(&self) -> bool {
        self.shared.is_stopping() || self.shared.has_failed()
    }

    /// The term in which this server is the leader, according to the latest published metrics.
    fn leader_term(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let seen = metrics.borrow_watched();
        (seen.state == ServerState::Leader).then_some(seen.vote.leader_id.term)
    }

    /// Whether reads are consistent without a round trip: this server leads, is the only voter, and has already
    /// confirmed a read in this term.
    ///
    /// The engine publishes a change of the membership before it handles the next message. A new
    /// voter needs this server's vote until the joint configuration is committed, which takes
    /// several messages. So if this returns true, no other server can be the leader.
    pub(crate) fn has_lease(&self) -> bool {
        if self.is_stopped() {
            return false;
        }

        let metrics = self.raft.server_metrics();
        let seen = metrics.borrow_watched();
        seen.state == ServerState::Leader
            && seen.vote.leader_id.term == self.confirmed_term.load(Acquire)
            && is_only_voter(&seen.membership_config, self.node)
    }

    /// Checks everything for which a proposal can be rejected before it is passed to the engine.
    fn admit(&self, bytes: usize, priority: Priority) -> Result<Arc<Ticket>, ProposeError> {
        let limit = self.limits.max_entry_bytes;
        if bytes > limit {
            return Err(ProposeError::TooLarge { bytes, limit });
        }
        if self.is_stopped() {
            return Err(ProposeError::Stopped);
        }

        // Only the leader checks its disk. A follower must not report a full disk, because the leader's disk may have
        // space.
        if let Some(space) = self.shared.space.as_ref()
            && self.leader_term().is_some()
        {
            space.admit(bytes, priority, self.started.elapsed())?;
        }

        self.queue.admit(bytes, priority)
    }

    /// Appends a command and waits until it is applied here. Only the leader accepts proposals.
    pub(crate) async fn propose(
        &self,
        command: Bytes,
        priority: Priority,
    ) -> Result<Applied, ProposeError> {
        let ticket = match self.admit(command.len(), priority) {
            Err(full @ ProposeError::DiskFull { .. }) => {
                return Err(self.yield_to_another(full).await);
            }
            admitted => admitted?,
        };

        let mut attempts = Attempts::new(self);
        loop {
            let proposal = Proposal { bytes: command.clone(), ticket: Some(ticket.clone()) };
            match self.batcher.propose(priority, proposal).await {
                Ok(applied) => return Ok(applied),
                Err(Rejected::NotLeader(leader)) => {
                    // A new leader reports itself here until its first entry is committed.
                    if leader.is_some_and(|id| id != self.node) {
                        return Err(ProposeError::NoLeader);
                    }
                }
                Err(Rejected::Unknown) => return Err(ProposeError::Unknown),
            }

            if !attempts.pause().await {
                return Err(ProposeError::NoLeader);
            }
            if self.is_stopped() {
                return Err(ProposeError::Stopped);
            }
        }
    }

    /// Makes another server the leader because the disk of this one is nearly full. Returns the error
    /// for the caller: `NoLeader` if the other server may accept the proposal.
    async fn yield_to_another(&self, full: ProposeError) -> ProposeError {
        if !self.claim_yield_attempt() || is_only_voter(&self.members(), self.node) {
            return full;
        }

        warn!("the disk is nearly full, so another server shall be the leader");
        match self.hand_over(None).await {
            Ok(()) | Err(ChangeError::NoLeader) => ProposeError::NoLeader,
            Err(_) => full,
        }
    }

    /// Returns whether this server may try to hand over its leadership now, and if so records the attempt.
    ///
    /// All disks may be full, and the servers must not pass the role around without a pause.
    fn claim_yield_attempt(&self) -> bool {
        let now = self.started.elapsed();
        let mut yielded_at = lock(&self.yielded_at);

        let is_due = yielded_at.is_none_or(|last| now.saturating_sub(last) >= YIELD_EVERY);
        if is_due {
            *yielded_at = Some(now);
        }

        is_due
    }

    /// Confirms with a majority that this server is still the leader. The leader's lease is not sufficient:
    /// it relies on clocks.
    ///
    /// Limited to `leader_wait`, because the engine may not respond while the disk is stalled.
    pub(crate) async fn consistent(&self) -> Result<u64, ReadError> {
        let confirmed = H::Runtime::timeout(self.limits.leader_wait, self.confirmed());
        confirmed.await.unwrap_or(Err(ReadError::NoLeader))
    }

    /// Waits until this server has applied the entry at `index`.
    pub(crate) async fn applied(&self, index: u64) -> Result<(), ReadError> {
        let applied = self.shared.wait_applied(index);
        match H::Runtime::timeout(self.limits.leader_wait, applied).await {
            _ if self.is_stopped() => Err(ReadError::Stopped),
            Ok(()) => Ok(()),
            Err(_) => Err(ReadError::NoLeader),
        }
    }

    /// Returns the read index. Retries for as long as no other server is known to lead.
    async fn confirmed(&self) -> Result<u64, ReadError> {
        let mut attempts = Attempts::new(self);
        loop {
            if self.is_stopped() {
                return Err(ReadError::Stopped);
            }

            let term = self.leader_term();
            let error = match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
                Ok(read) => {
                    // Terms only increase: if it is the same before and after, it did not change in
                    // between.
                    if let Some(term) = term
                        && self.leader_term() == Some(term)
                    {
                        self.confirmed_term.store(term, Release);
                    }
                    return Ok(read.log_id().index);
                }
                Err(RaftError::Fatal(_)) => return Err(ReadError::Stopped),
                Err(error) => error,
            };

            let leader = error.forward_to_leader().and_then(|to| to.leader_id);
            if leader.is_some_and(|id| id != self.node) {
                return Err(ReadError::NoLeader);
            }
            if !attempts.pause().await {
                return Err(ReadError::NoLeader);
            }
        }
    }
}

/// Growing, randomised delays until the time limit for finding a leader.
struct Attempts<'a, H: Host> {
    running: &'a Running<H>,
    /// Measured from the start of the server.
    deadline: Duration,
    backoff: Backoff,
}

impl<'a, H: Host> Attempts<'a, H> {
    fn new(running: &'a Running<H>) -> Self {
        let deadline = running.started.elapsed() + running.limits.leader_wait;
        Attempts { running, deadline, backoff: PAUSES }
    }

    /// Waits; returns false if the time limit is reached.
    async fn pause(&mut self) -> bool {
        if self.running.started.elapsed() >= self.deadline {
            return false;
        }

        let seed = self.running.jitter.fetch_add(1, Relaxed);
        H::Runtime::sleep(self.backoff.seeded_wait(seed)).await;
        true
    }
}
