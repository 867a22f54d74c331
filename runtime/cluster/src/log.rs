//! The interface to the replicated log: bytes in, index and response out.

use bytes::Bytes;
use consensus::{Applied, Consensus, Leadership, Priority, ProposeError, ReadError};
use rutter_core::{BoxFuture, LogPosition};
use std::time::Duration;
use tokio::sync::watch;

/// The replicated log. [`Consensus`] implements it; tests use one that loses responses.
pub(crate) trait Log: Send + Sync {
    /// Appends a command and waits until it is applied here.
    fn propose(
        &self,
        priority: Priority,
        command: Bytes,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>>;

    /// Waits until every write that was acknowledged before the call is applied here, and returns the read index. Only
    /// the leader can confirm that.
    fn consistent(&self) -> BoxFuture<'_, Result<u64, ReadError>>;

    /// Whether reads are consistent without a round trip, see [`Consensus::has_lease`].
    fn has_lease(&self) -> bool;

    /// Waits until this index is applied here.
    fn applied(&self, index: u64) -> BoxFuture<'_, Result<(), ReadError>>;

    /// The current leader, and its changes.
    fn leadership(&self) -> watch::Receiver<Leadership>;

    /// Time since the last contact with the leader or, on the leader, with a majority.
    fn last_contact(&self) -> Duration;

    /// The longest round trip between servers, see [`Consensus::heartbeat`].
    fn heartbeat(&self) -> Duration {
        consensus::Timing::default().heartbeat
    }

    /// The state of the log.
    fn position(&self) -> LogPosition;

    /// Waits on the log's clock, which may be simulated.
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()>;

    /// Runs a task on the log's runtime, which may be simulated.
    fn spawn(&self, task: BoxFuture<'static, ()>);
}

impl Log for Consensus {
    fn heartbeat(&self) -> Duration {
        Consensus::heartbeat(self)
    }

    fn propose(
        &self,
        priority: Priority,
        command: Bytes,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        Consensus::propose_as(self, priority, command)
    }

    fn consistent(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Consensus::consistent(self)
    }

    fn has_lease(&self) -> bool {
        Consensus::has_lease(self)
    }

    fn applied(&self, index: u64) -> BoxFuture<'_, Result<(), ReadError>> {
        Consensus::applied(self, index)
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        Consensus::leadership(self)
    }

    fn last_contact(&self) -> Duration {
        Consensus::last_contact(self)
    }

    fn position(&self) -> LogPosition {
        let status = self.status();
        LogPosition {
            cluster: status.cluster_id,
            term: status.term,
            last_index: status.last_log_index,
            last_term: status.last_log_term,
            commit_index: status.commit_index,
            applied_index: status.applied_index,
            snapshot_index: status.last_snapshot_index,
            snapshot_term: status.last_snapshot_term,
            peers: status.voters.len().saturating_sub(1),
        }
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        Consensus::sleep(self, time)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        Consensus::spawn(self, task);
    }
}

/// The cluster that this server states to other nodes: none until its log has entries of that cluster.
pub(crate) fn established_cluster(status: &consensus::Status) -> Option<u128> {
    if status.last_log_index > 0 { status.cluster_id } else { None }
}

/// All servers of the log, in the order of `Members::list`.
pub(crate) fn all(status: &consensus::Status) -> impl Iterator<Item = &consensus::Server> {
    status.voters.iter().chain(&status.learners)
}
