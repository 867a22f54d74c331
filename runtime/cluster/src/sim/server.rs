//! A whole server on a simulated machine.

use super::agent::AgentPort;
use super::invariants::Invariants;
use crate::access::Core;
use crate::clock::comparison::Comparison;
use crate::clock::{Clock, Time};
use crate::clones::Clones;
use crate::forward::leading::Answering;
use crate::network::{Handler, Kind, LogTransport, Messenger};
use crate::node::answers::Answers;
use crate::protocol::servers::Claim;
use bytes::Bytes;
use catalog::{Acl, format};
use consensus::sim::{self, Machine, Port, Simulated};
use consensus::{Consensus, Limits, Options, StartError, Timing};
use net::peers::{Answer, Peer};
use net::tls::Role;
use rutter_core::{BoxFuture, CatalogAccess, Projection};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::Duration;

/// The wall clock's time at the start of each world.
pub(super) const EPOCH: Duration = Duration::from_secs(1_700_000_000);

/// A running server, as its clients see it.
#[derive(Clone)]
pub(super) struct Server {
    pub nth: usize,
    pub access: CatalogAccess,
    consensus: Consensus,
    is_on: Arc<AtomicBool>,
    is_ready: Arc<AtomicBool>,
}

/// What differs between simulations.
pub(super) struct Setup {
    pub limits: Limits,
    pub timing: Timing,
    /// They remember every index, so a simulation that measures memory has none.
    pub invariants: Option<Invariants>,
}

impl Setup {
    /// With limits that a short run reaches.
    pub fn checked(invariants: Invariants) -> Setup {
        let limits = Limits { leader_wait: Duration::from_secs(2), ..sim::small_limits() };
        Setup { limits, timing: Timing::default(), invariants: Some(invariants) }
    }
}

impl Simulated for Server {
    fn consensus(&self) -> &Consensus {
        &self.consensus
    }
}

impl Server {
    /// Whether it has caught up with the log since its start. Before that, it serves no client.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Relaxed)
    }

    /// Waits until it has.
    pub async fn ready(&self) {
        self.consensus.caught_up().await;
    }

    /// The number of snapshots that it has taken.
    pub fn snapshots(&self) -> u64 {
        self.consensus.status().snapshots.0
    }

    /// Whether a client can receive a response of it.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }
}

/// Sends messages through the simulated network.
#[derive(Debug)]
struct Sender(Port);

impl Messenger for Sender {
    fn call(
        &self,
        to: consensus::Server,
        kind: Kind,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        let port = self.0.clone();
        Box::pin(async move { port.send(&to.address, kind as u8, request).await })
    }

    fn notify_log(&self, to: consensus::Server, request: Bytes) {
        consensus::Transport::notify(&self.0, to, request);
    }
}

/// Operators' requests are not simulated.
struct NoOperator;

impl Handler for NoOperator {
    fn answer(&self, _: Kind, _: Bytes) -> BoxFuture<'static, Bytes> {
        Box::pin(std::future::ready(Bytes::new()))
    }
}

/// The clocks of a machine.
struct Clocks {
    ahead_ms: Arc<AtomicI64>,
}

impl Time for Clocks {
    fn wall(&self) -> Duration {
        let time = EPOCH + sim::now();
        let ahead = self.ahead_ms.load(Relaxed);
        let by = Duration::from_millis(ahead.unsigned_abs());
        if ahead < 0 { time.saturating_sub(by) } else { time + by }
    }

    fn monotonic(&self) -> Duration {
        sim::now()
    }
}

/// Stops a server when it has yielded to one with the same identity.
async fn stop_as_clone(clones: Arc<Clones>, consensus: Consensus, is_on: Arc<AtomicBool>) {
    let mut leadership = consensus.leadership();
    tokio::select! {
        biased;
        _stopped = async { leadership.wait_for(|_| false).await.is_err() } => {}
        _ = clones.until_yielded() => {
            is_on.store(false, Relaxed);
            consensus.shutdown().await;
        }
    }
}

/// Starts a server, as [`start`](crate::start()) does without gossip and duties.
pub(super) async fn start(machine: Machine, setup: Setup) -> Result<Server, StartError> {
    let Machine { nth, address, disk, port, clock_ahead_ms, origin, is_on } = machine;
    let Setup { limits, timing, invariants } = setup;
    let same_state = |all: &Invariants| Arc::new(all.same_state.clone()) as Arc<dyn Projection>;
    let clock = Clock::reading(Arc::new(Clocks { ahead_ms: clock_ahead_ms }));
    let core = Core::new(Acl::Off, invariants.iter().map(same_state).collect(), clock);
    let claim = Claim { run: nth as u64, address: address.clone(), ..Claim::default() };
    let messenger: Arc<dyn Messenger> = Arc::new(Sender(port.clone()));
    let max_entry_bytes = limits.max_entry_bytes;
    let options = Options {
        data: None,
        owner: None,
        format: format::FORMAT,
        format_of: format::format_of,
        address,
        origin,
        transport: Some(Arc::new(LogTransport(Arc::clone(&messenger)))),
        timing,
        limits,
    };
    let consensus = sim::start(disk, options, Box::new(core.machine())).await?;
    core.published.end_replay();
    let comparison = Comparison::new(core.clock(), consensus.clone(), Arc::clone(&messenger));
    let clones = Clones::new(claim, consensus.clone(), Arc::clone(&messenger), core.clock());
    sim::spawn(comparison.run());
    sim::spawn(stop_as_clone(Arc::clone(&clones), consensus.clone(), Arc::clone(&is_on)));
    let node = format!("node-{nth}").as_str().into();
    let connected = core.connect(consensus.clone(), Some(messenger), max_entry_bytes, node);
    let answers = Answers {
        consensus: consensus.clone(),
        forward: Arc::new(Answering(connected.leading)),
        servers: Arc::new(NoOperator),
        agents: Arc::new(AgentPort { nth, consensus: consensus.clone(), writer: connected.writer }),
        clock: core.clock(),
        clones,
        addresses: Arc::default(),
        root_keys: Arc::new(NoOperator),
        recovery_secret: Arc::new(NoOperator),
        settings: Arc::new(NoOperator),
        reception: None,
        reader: None,
    };
    let peer = Arc::new(Peer {
        role: Role::Server,
        address: [0; 4].into(),
        identity: None,
        certificate: None,
    });
    port.listen(Arc::new(move |kind, request| {
        let response = answers.answer(Arc::clone(&peer), kind, request);
        Box::pin(async move { response.await.unwrap_or_default() })
    }));
    let is_ready = Arc::<AtomicBool>::default();
    let caught_up = consensus.caught_up();
    let ready = Arc::clone(&is_ready);
    let reader = connected.access.reader.clone();
    let is_running = Arc::clone(&is_on);
    sim::spawn(async move {
        caught_up.await;
        if let Some(invariants) = invariants
            && is_running.load(Relaxed)
        {
            invariants.index_never_falls.check(nth, reader.view().index().0);
        }
        ready.store(true, Relaxed);
    });
    Ok(Server { nth, access: connected.access, consensus, is_on, is_ready })
}
