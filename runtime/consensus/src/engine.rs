//! A running server: openraft with our log, state machine and background task.
//!
//! Everything is generic over [`Host`], so that the simulation runs the same code on its own
//! runtime. `founding` has how it gets into a cluster.

use std::fmt::Display;
use std::future::Future;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::{AsyncRuntime, Config, Instant, Raft, SnapshotPolicy};
use supervisor::Task;
use tokio::sync::watch;
use tracing::{debug, warn};

use crate::answer::answer;
use crate::background::BackgroundTask;
use crate::batch::{Batcher, submit_batches};
use crate::contact::Contact;
use crate::data_directory::{IdentityFile, Lock};
use crate::error::{ChangeError, FatalError, ProposeError, ReadError, StartError};
use crate::fsm::Fsm;
use crate::handle::{Applied, Consensus, Engine, Leadership, Log, Server, Status};
use crate::leadership::{Observer, caught_up, last_contact};
use crate::log::{Formats, LogStore, Mark, Wal};
use crate::machine::Machine;
use crate::network::{Peers, Transport};
use crate::options::{Limits, Origin, Timing};
use crate::planted::{self, Bug};
use crate::queue::{Priority, Queue};
use crate::shared::EngineState;
use crate::snapshot::{Recovered, Snapshots};
use crate::types::Types;

/// How long a stopping server waits until another one is the leader, and then for its last batch.
const HAND_OVER: Duration = Duration::from_millis(400);
const LAST_BATCH: Duration = Duration::from_millis(200);

/// Not a valid term: openraft starts with 1.
const NO_TERM: u64 = 0;

/// The environment that the engine runs in.
pub(crate) trait Host: 'static {
    /// Tasks, timers and random numbers.
    type Runtime: AsyncRuntime;

    /// Whether a server can return with an older copy of its disk, as a restored virtual machine does. The
    /// leader then sends the missing entries again, as the next leader would.
    const RESTORES_DISKS: bool = true;

    /// Runs blocking work on a suitable thread.
    fn offload<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send;
}

/// An openraft node in an environment.
pub(crate) type Node<H> = Raft<Types<<H as Host>::Runtime>, Machine<H>>;

/// The opened and checked components of a server.
pub(crate) struct Parts {
    pub identity: Arc<IdentityFile>,
    pub format_of: fn(&[u8]) -> u32,
    pub fsm: Box<dyn Fsm>,
    pub wal: Box<dyn Wal>,
    pub snapshots: Snapshots,
    pub recovered: Option<Recovered>,
    pub shared: EngineState,
    pub mark: Option<Arc<Mark>>,
    pub lock: Option<Lock>,
    pub address: String,
    pub origin: Origin,
    pub transport: Option<Arc<dyn Transport>>,
    pub timing: Timing,
    pub limits: Limits,
}

/// A running server.
pub(crate) struct Running<H: Host> {
    pub raft: Node<H>,
    pub log: LogStore<H>,
    pub identity: Arc<IdentityFile>,
    /// This server's ID.
    pub node: u64,
    pub address: String,
    /// Its address in the log at the start, if that was another one.
    pub former_address: OnceLock<String>,
    pub origin: Origin,
    pub limits: Limits,
    pub timing: Timing,
    pub snapshots: Arc<Snapshots>,
    pub shared: Arc<EngineState>,
    pub contact: Arc<Contact<H::Runtime>>,
    pub queue: Arc<Queue>,
    pub batcher: Arc<Batcher>,
    pub leadership: watch::Receiver<Leadership>,
    /// Held while the server becomes a member of a cluster.
    pub joining: tokio::sync::Mutex<()>,
    /// The latest term in which a read confirmed this server as the leader, with all entries of
    /// earlier terms applied.
    pub confirmed_term: AtomicU64,
    pub started: <H::Runtime as AsyncRuntime>::Instant,
    /// When this server last tried to make another one the leader because its disk was full.
    pub yielded_at: Mutex<Option<Duration>>,
    /// Makes delays differ between servers and attempts.
    pub jitter: AtomicU64,
    stop: watch::Sender<bool>,
    background: Mutex<Option<BoxFuture<'static, ()>>>,
    lock: Mutex<Option<Lock>>,
}

/// Runs a server. Returns when it is ready; if it is the only voter, when it is the leader and has
/// applied the whole log.
pub(crate) async fn run<H: Host>(parts: Parts) -> Result<Consensus, StartError> {
    let Parts { identity, limits, address, timing, .. } = parts;
    let node = identity.get().node;
    let shared = Arc::new(parts.shared);
    let formats = Formats { identity: identity.clone(), format_of: parts.format_of };
    let log = LogStore::<H>::new(parts.wal, shared.clone(), formats);
    let (meta, size) = parts.recovered.map(|found| (found.meta, found.bytes)).unwrap_or_default();
    shared.schedule_snapshot(size, limits.snapshot_log_bytes);
    let snapshots = Arc::new(parts.snapshots);
    let machine = Machine::<H>::new(parts.fsm, meta, snapshots.clone(), shared.clone(), &limits);
    let refused = |error: String| StartError::Engine(shared.failed().unwrap_or(error));
    let config = config::<H>(&limits, &timing).map_err(|error| refused(error.to_string()))?;
    let peers = Peers::<H> {
        transport: parts.transport,
        shared: shared.clone(),
        snapshots: snapshots.clone(),
        identity: identity.clone(),
        timing,
        log: log.clone(),
    };
    let raft = Raft::new(node, config, peers, log.clone(), machine).await;
    let raft = raft.map_err(|error| refused(error.to_string()))?;
    let (stop, stopped) = watch::channel(false);
    let background = BackgroundTask::<H> {
        raft: raft.clone(),
        log: log.clone(),
        shared: shared.clone(),
        snapshots: snapshots.clone(),
        mark: parts.mark,
        snapshot_log_bytes: limits.snapshot_log_bytes,
        stop: stopped,
    };
    let background = start_background(background);
    let contact = Arc::new(Contact::new());
    let observer = Observer::<H> {
        raft: raft.clone(),
        own: Server { id: node, address: address.clone() },
        contact: contact.clone(),
        shared: shared.clone(),
        timing,
    };
    let leadership = observer.start();

    let batcher = start_submitting::<H>(&raft, &limits, &shared);
    let running = Running::<H> {
        raft,
        batcher,
        log,
        queue: Queue::new(limits.queue_entries, limits.queue_bytes),
        shared,
        contact,
        leadership,
        joining: tokio::sync::Mutex::default(),
        confirmed_term: AtomicU64::new(NO_TERM),
        started: <H::Runtime as AsyncRuntime>::Instant::now(),
        yielded_at: Mutex::default(),
        jitter: AtomicU64::new(node),
        stop,
        background: Mutex::new(Some(background)),
        lock: Mutex::new(parts.lock),
        identity,
        node,
        address,
        former_address: OnceLock::new(),
        origin: parts.origin,
        limits,
        timing,
        snapshots,
    };
    join_cluster(running).await
}

async fn join_cluster<H: Host>(running: Running<H>) -> Result<Consensus, StartError> {
    match running.start_cluster().await {
        Ok(()) => Ok(Consensus { engine: Arc::new(running) }),
        Err(error) => {
            running.stop().await;
            Err(StartError::Engine(running.shared.failed().unwrap_or(error)))
        }
    }
}

/// Starts the background task. Returns a future that completes when it has ended.
fn start_background<H: Host>(task: BackgroundTask<H>) -> BoxFuture<'static, ()> {
    let shared = task.shared.clone();
    let running = Task::fatal("log-upkeep").may_finish().supervise(task.run());
    let running = or_fail(H::Runtime::spawn(running), shared, "the background task");
    let running = H::Runtime::spawn(running);
    Box::pin(async move {
        let _done = running.await;
    })
}

/// Starts the task that passes proposals to the engine.
fn start_submitting<H: Host>(
    raft: &Node<H>,
    limits: &Limits,
    shared: &Arc<EngineState>,
) -> Arc<Batcher> {
    let batcher = Batcher::new(limits);
    let submitting = submit_batches::<H>(raft.clone(), batcher.clone(), limits.leader_wait);
    let submitting =
        H::Runtime::spawn(Task::fatal("log-batches").may_finish().supervise(submitting));
    let submitting = or_fail(submitting, shared.clone(), "submitting proposals");
    let closed = batcher.clone();
    let _ends_when_closed = H::Runtime::spawn(async move {
        submitting.await;
        closed.close();
    });
    batcher
}

/// Waits for a task that the engine cannot work without, and marks the engine as failed if it panics, so that no
/// further proposal is accepted while the process exits.
async fn or_fail<E: Display>(
    task: impl Future<Output = Result<(), E>>,
    shared: Arc<EngineState>,
    what: &'static str,
) {
    if let Err(error) = task.await {
        shared.fail(format!("{what} failed: {error}; restart the server"));
    }
}

fn config<H: Host>(limits: &Limits, timing: &Timing) -> Result<Arc<Config>, openraft::ConfigError> {
    let config = Config {
        cluster_name: "rutter".into(),
        heartbeat_interval: milliseconds(timing.heartbeat),
        // A follower that has just acknowledged entries needs no heartbeat. With a whole interval, each heartbeat
        // could suppress the next one.
        heartbeat_min_interval: Some(milliseconds(timing.heartbeat * 2 / 3)),
        election_timeout_min: milliseconds(timing.shortest_election),
        election_timeout_max: milliseconds(timing.longest_election),
        enable_pre_vote: Some(true),
        // The heartbeats of a leader without a majority would keep the followers that it reaches from voting.
        quorum_loss_probe_interval: (!planted::is(Bug::HeartbeatsWithoutQuorum))
            .then(|| milliseconds(timing.pause_without_quorum())),
        allow_log_reversion: Some(H::RESTORES_DISKS),
        // A restarted leader must be elected again, as Raft requires, because the commit index is
        // not synced.
        enable_leader_restore: Some(false),
        // The background task decides by size when to take a snapshot and how much of the log to
        // purge.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Our queue rejects proposals before the engine's channel is full.
        api_channel_size: Some(limits.queue_entries as u64 + 1024),
        ..Config::default()
    };
    config.validate().map(Arc::new)
}

fn milliseconds(time: Duration) -> u64 {
    time.as_millis() as u64
}

impl<H: Host> Running<H> {
    async fn stop(&self) {
        // Otherwise, the others would notice only after a while that there is no leader. They may also
        // be stopping.
        let handed_over = H::Runtime::timeout(HAND_OVER, Engine::hand_over(self)).await;
        if !matches!(handed_over, Ok(Ok(()))) {
            debug!("did not hand over the leader's role");
        }
        self.shared.stopping.store(true, Relaxed);
        self.batcher.close();
        // The outcome of a batch that the engine drops would be unknown.
        let _completed = H::Runtime::timeout(LAST_BATCH, self.batcher.pause()).await;
        if let Err(error) = self.raft.shutdown().await {
            warn!(%error, "the engine did not stop cleanly");
        }
        if let Err(error) = self.log.close().await {
            warn!(%error, "the log was not closed cleanly");
        }
        self.stop.send_replace(true);
        let background = self.background.lock().expect("nothing panics while holding it").take();
        if let Some(background) = background {
            background.await;
        }
        self.lock.lock().expect("nothing panics while holding it").take();
    }
}

impl<H: Host> Log for Running<H> {
    fn propose_as(
        &self,
        priority: Priority,
        command: Bytes,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        Box::pin(Running::propose(self, command, priority))
    }

    fn consistent(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(Running::consistent(self))
    }

    fn has_lease(&self) -> bool {
        Running::has_lease(self)
    }

    fn applied(&self, index: u64) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(Running::applied(self, index))
    }

    fn last_contact(&self) -> Duration {
        last_contact::<H>(&self.raft, &self.contact)
    }

    fn heartbeat(&self) -> Duration {
        self.timing.heartbeat
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        Box::pin(H::Runtime::sleep(time))
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let _detached = H::Runtime::spawn(task);
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn status(&self) -> Status {
        Running::status(self)
    }
}

impl<H: Host> Engine for Running<H> {
    fn caught_up(&self) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        let shared = self.shared.clone();
        Box::pin(caught_up::<H>(raft, shared, self.contact.recovery()))
    }

    fn answer(&self, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move { answer(self, &request).await })
    }

    fn found(&self, servers: Vec<Server>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::found(self, servers))
    }

    fn add_server(&self, server: Server) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::add_server(self, server, None))
    }

    fn add_learner(&self, server: Server) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::add_learner(self, server))
    }

    fn progress(&self) -> Vec<crate::Progress> {
        Running::progress(self)
    }

    fn disk_space(&self) -> Option<(u64, u64)> {
        self.shared.space.as_ref()?.figures()
    }

    fn replace_server(&self, old: u64, server: Server) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::add_server(self, server, Some(old)))
    }

    fn remove_server(&self, id: u64) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::remove_server(self, id))
    }

    fn transfer_leadership(&self, to: u64) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::hand_over(self, Some(to)))
    }

    fn hand_over(&self) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(Running::hand_over(self, None))
    }

    fn fatal(&self) -> BoxFuture<'static, FatalError> {
        let shared = self.shared.clone();
        Box::pin(async move { FatalError(shared.wait_failed().await) })
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.stop())
    }
}
