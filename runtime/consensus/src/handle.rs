//! The interface to a running server.
//!
//! It returns boxed futures, because an `async fn` would be compiled again in every crate that
//! awaits it.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::error::{ChangeError, FatalError, ProposeError, ReadError};
use crate::queue::Priority;

/// A handle to a running server. Clones refer to the same one.
///
/// The server runs until [`shutdown`](Engine::shutdown), even if all handles are dropped.
#[derive(Clone)]
pub struct Consensus {
    pub(crate) engine: Arc<dyn Engine>,
}

impl Consensus {
    /// The same server, as its writes and reads use it.
    pub fn log(&self) -> Arc<dyn Log> {
        Arc::<dyn Engine>::clone(&self.engine)
    }
}

impl Deref for Consensus {
    type Target = dyn Engine;

    fn deref(&self) -> &Self::Target {
        &*self.engine
    }
}

/// How far another server has followed the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Its ID in the engine.
    pub id: u64,
    /// The index up to which it has the leader's log; 0 if that is not known yet.
    pub matched: u64,
    /// The age of the last message that it has answered; `None` if it has answered none of this leader.
    pub last_contact: Option<Duration>,
}

/// A command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Its index in the log.
    pub index: u64,
    /// The response of the state machine.
    pub response: Bytes,
}

/// A server of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The ID in the engine, which is random per data directory.
    pub id: u64,
    /// The address for other servers and clients.
    pub address: String,
}

/// The current leader, as this server knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if one is known.
    pub leader: Option<Server>,
    /// Whether it is this server.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
}

/// The state of a server, for operators.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// This server's ID in the engine.
    pub node_id: u64,
    /// The cluster's random ID, which is the same on all servers; `None` while the server waits for a
    /// cluster.
    pub cluster_id: Option<u128>,
    /// The ID that its cluster had before [`recover`](crate::recover()).
    pub former_cluster: Option<u128>,
    /// The address that the log had for this server at its start, if that is another one.
    pub former_address: Option<String>,
    /// The highest version of the state machine's formats that this server has stored.
    pub format: u32,
    /// Whether this server is the leader.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
    /// The voting servers.
    pub voters: Vec<Server>,
    /// The servers without a vote, which are receiving the log.
    pub learners: Vec<Server>,
    /// Whether the leader has stated that this server was removed from the cluster.
    pub is_removed: bool,
    /// The index of the last log entry; 0 without one.
    pub last_log_index: u64,
    /// The term of the last entry.
    pub last_log_term: u64,
    /// The index of the last committed entry.
    pub commit_index: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The index of the last entry in the latest snapshot; 0 without a snapshot.
    pub last_snapshot_index: u64,
    /// The term of that entry.
    pub last_snapshot_term: u64,
    /// The index of the first entry in the log.
    pub first_log_index: u64,
    /// The size of the log in bytes.
    pub log_bytes: u64,
    /// How many times the log was synced since the start.
    pub log_syncs: u64,
    /// How long a sync of the log takes, if the disk is slow enough to need attention.
    pub slow_sync: Option<Duration>,
    /// Why the last snapshot could not be written; `None` once one has succeeded.
    pub snapshot_error: Option<String>,
    /// Number of appends since the start, and their total duration including the sync.
    pub appends: (u64, Duration),
    /// Number of snapshots since the start, and their total duration.
    pub snapshots: (u64, Duration),
    /// Number of proposals in progress.
    pub queued: usize,
    /// The size of the proposals in progress, in bytes.
    pub queued_bytes: usize,
    /// Number of proposals that were rejected because the queue was full.
    pub refused: usize,
}

/// What writes and reads need of a server. Their tests implement it with a log that loses responses.
pub trait Log: Send + Sync {
    /// Appends a command to the log and waits until it is synced, committed and applied on this
    /// server. The priority decides whether the reserved part of the queue may be used.
    ///
    /// Waits if a leader is being elected. Dropping the future does not cancel the command.
    fn propose_as(
        &self,
        priority: Priority,
        command: Bytes,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>>;

    /// Completes when this server's state contains everything that was acknowledged before the
    /// call. Returns its index.
    ///
    /// A majority of the servers confirms this.
    fn consistent(&self) -> BoxFuture<'_, Result<u64, ReadError>>;

    /// Whether this server's state is certain to contain everything that was acknowledged before
    /// the call.
    ///
    /// This is the case if the server is the leader and the only voter: no other server can be
    /// elected without its vote, so no confirmation is needed. In each term, it is false until the
    /// first call of [`consistent`](Self::consistent).
    fn has_lease(&self) -> bool;

    /// Completes when this server has applied the entry at `index`. Fails with `NoLeader` after
    /// [`Limits::leader_wait`](crate::Limits::leader_wait).
    fn applied(&self, index: u64) -> BoxFuture<'_, Result<(), ReadError>>;

    /// The time since this server last had contact: as the leader with a majority, zero if it is alone;
    /// otherwise with the leader.
    fn last_contact(&self) -> Duration;

    /// The interval of heartbeats, which is also the longest round trip with which the servers work.
    fn heartbeat(&self) -> Duration;

    /// Waits on the clock of this server, which is simulated in tests.
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()>;

    /// Starts a task on the runtime of this server, which is simulated in tests.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// The current leader, and its changes.
    ///
    /// After a silence in which the others may have elected a new one, there is no leader, even if it was
    /// this server.
    fn leadership(&self) -> watch::Receiver<Leadership>;

    /// The current state of this server.
    fn status(&self) -> Status;
}

/// A running server, independent of the runtime.
pub trait Engine: Log {
    /// Calls [`Log::propose_as`] with the usual priority.
    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        self.propose_as(Priority::Usual, command)
    }

    /// Completes when this server has applied everything that was acknowledged before it started.
    ///
    /// A server that is in no cluster waits until one has added it.
    fn caught_up(&self) -> BoxFuture<'static, ()>;

    /// Handles a request that another server sent through its [`Transport`](crate::Transport), and
    /// returns the response for it.
    fn answer(&self, request: Bytes) -> BoxFuture<'_, Bytes>;

    /// Creates a cluster of these servers, of which this must be one. Returns before a leader is elected.
    ///
    /// Only a server that is in no cluster does this; others return `Refused`. The other servers must
    /// be waiting, too: the new cluster adds them.
    fn found(&self, servers: Vec<Server>) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Adds a server to the cluster, and gives it a vote when it has caught up with the log.
    ///
    /// Waits for that for at most [`Limits::leader_wait`](crate::Limits::leader_wait), and then returns
    /// `CatchingUp`; a later call continues. If the server is in the cluster already, its new address is
    /// recorded. It must have been started with [`Origin::Wait`](crate::Origin::Wait).
    fn add_server(&self, server: Server) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Adds a server without a vote, which receives the log from now on.
    fn add_learner(&self, server: Server) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// How far the other servers have come; empty unless this one leads.
    fn progress(&self) -> Vec<Progress>;

    /// The free bytes of the data directory's file system, and how many are needed for writes; `None` in memory.
    fn disk_space(&self) -> Option<(u64, u64)>;

    /// Adds a server like [`add_server`](Self::add_server), and removes the server `old` in the same
    /// step: one that has lost its data directory, for example, and has a new ID.
    fn replace_server(&self, old: u64, server: Server) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Removes a server from the cluster.
    ///
    /// The leader does not remove itself: it hands over its role and returns `NoLeader`. The new leader
    /// can then remove it.
    fn remove_server(&self, id: u64) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Makes another voting server the leader, and waits until this one no longer is.
    fn transfer_leadership(&self, to: u64) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Makes the voting server with the latest log the leader, as [`shutdown`](Self::shutdown) does.
    fn hand_over(&self) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Completes if the engine has failed. The process must then exit.
    ///
    /// Does not complete after an orderly [`shutdown`](Self::shutdown).
    fn fatal(&self) -> BoxFuture<'static, FatalError>;

    /// Shuts down: hands over the leader's role, rejects new proposals, syncs the log and releases the data directory.
    fn shutdown(&self) -> BoxFuture<'_, ()>;
}
