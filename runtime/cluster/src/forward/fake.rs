//! Servers that share a log in memory. The test chooses the leader, and which messages are lost.

use crate::access::{Connected, Parts, connect};
use crate::clock::{Clock, Time};
use crate::in_flight::InFlight;
use crate::machine::{Machine, Published};
use crate::metrics::Metrics;
use crate::network::{Handler, Kind, Messenger};
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::{Acl, Command, Outcome, View};
use consensus::{Applied, Fsm, Leadership, Log, Priority, ProposeError, ReadError, Server};
use model::{Author, Owner};
use rutter_core::{BoxFuture, Proposal, Waiters, WriteError};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// What happens to a message between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It is not delivered, which the sender knows.
    NotSent,
    /// It is delivered, and the response is lost.
    ResponseLost,
    /// It is delivered a second time after its response.
    Repeated,
    /// It is delivered, and the sender waits for ever for a response.
    Silent,
}

/// What the servers share.
#[derive(Default)]
pub(crate) struct Network {
    entries: Mutex<Vec<Bytes>>,
    servers: OnceLock<Vec<Arc<TestServer>>>,
    /// The faults of the next messages; without any, a message is delivered once.
    pub faults: Mutex<VecDeque<Fault>>,
    /// Added to the wall clock and the monotonic clock of all servers.
    pub skipped: Mutex<Duration>,
    /// What the leader's log answers instead of appending.
    pub refuses: Mutex<Option<ProposeError>>,
    pub messages: Mutex<Vec<Kind>>,
}

pub(crate) struct TestServer {
    number: usize,
    network: Arc<Network>,
    machine: Mutex<Machine>,
    published: Arc<Published>,
    applied: watch::Sender<u64>,
    leadership: watch::Sender<Leadership>,
    /// While true, it applies nothing that others propose.
    is_behind: Mutex<bool>,
    connected: OnceLock<Connected>,
}

impl Network {
    /// Starts servers without a leader.
    pub fn of(servers: usize) -> Arc<Network> {
        let network = Arc::<Network>::default();
        let all = (0..servers).map(|number| TestServer::start(number, &network)).collect();
        assert!(network.servers.set(all).is_ok());
        network
    }

    pub fn server(&self, number: usize) -> &Arc<TestServer> {
        &self.servers.get().expect("the servers are started")[number]
    }

    /// All servers learn of this leader, who first applies the whole log.
    pub fn elect(&self, leader: Option<usize>) {
        if let Some(leader) = leader {
            self.server(leader).catch_up();
        }
        for server in self.servers.get().expect("the servers are started") {
            server.leadership.send_modify(|now| {
                now.term += 1;
                now.leader = leader.map(address);
                now.is_leader = leader == Some(server.number);
            });
        }
    }

    pub fn entries(&self) -> usize {
        lock(&self.entries).len()
    }
}

fn address(number: usize) -> Server {
    Server { id: number as u64 + 1, address: format!("10.0.0.{}:8300", number + 1) }
}

impl TestServer {
    fn start(number: usize, network: &Arc<Network>) -> Arc<TestServer> {
        let clock =
            Arc::new(Clock::reading(Arc::new(FakeTime(Arc::clone(network), Instant::now()))));
        let published = Arc::new(Published {
            clock,
            ..Published::new(Acl::Off, Vec::new(), Waiters::default())
        });
        published.end_replay();
        let in_flight = Arc::<InFlight>::default();
        let metrics = Metrics::default();
        let machine = Machine {
            published: Arc::clone(&published),
            in_flight: Arc::clone(&in_flight),
            metrics: metrics.clone(),
        };
        let server = Arc::new(TestServer {
            number,
            network: Arc::clone(network),
            machine: Mutex::new(machine),
            published: Arc::clone(&published),
            applied: watch::Sender::new(0),
            leadership: watch::Sender::new(Leadership::default()),
            is_behind: Mutex::new(false),
            connected: OnceLock::new(),
        });
        let connected = connect(Parts {
            log: Arc::clone(&server) as Arc<dyn Log>,
            messenger: Some(Arc::new(FakeMessenger(Arc::clone(network)))),
            own: address(number).id,
            node: format!("n{number}").as_str().into(),
            published,
            in_flight,
            metrics,
            max_entry_bytes: 1 << 20,
            client: uuid::Uuid::from_u128(number as u128 + 1),
        });
        assert!(server.connected.set(connected).is_ok());
        server
    }

    pub fn connected(&self) -> &Connected {
        self.connected.get().expect("the server is started")
    }

    pub fn view(&self) -> Arc<View> {
        self.published.view.load_full()
    }

    /// With `true`, the server stops applying what others propose. With `false`, it catches up and
    /// follows again.
    pub fn set_behind(&self, is_behind: bool) {
        *lock(&self.is_behind) = is_behind;
        if !is_behind {
            self.catch_up();
        }
    }

    /// Applies the rest of the log; returns the last response.
    fn catch_up(&self) -> Bytes {
        let mut machine = lock(&self.machine);
        let from = *self.applied.borrow() as usize;
        let rest = lock(&self.network.entries)[from..].to_vec();
        let mut last = Bytes::new();
        for (index, bytes) in (from as u64 + 1..).zip(rest) {
            let command = consensus::Command { index, bytes, is_awaited: true };
            last = machine.apply(vec![command]).expect("the entry is readable").remove(0);
            self.applied.send_replace(index);
        }
        last
    }

    pub async fn propose(&self, commands: Vec<Command>) -> Result<Outcome, WriteError> {
        let proposal = Proposal::explicit(Author::default(), Owner::http(), commands);
        let committed = self.connected().access.writer.propose(proposal).await;
        committed.map(|committed| committed.outcome)
    }
}

impl Log for TestServer {
    fn propose_as(
        &self,
        _: Priority,
        command: Bytes,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        Box::pin(async move {
            if !self.leadership.borrow().is_leader {
                return Err(ProposeError::NoLeader);
            }
            if let Some(error) = lock(&self.network.refuses).clone() {
                return Err(error);
            }
            lock(&self.network.entries).push(command);
            let response = self.catch_up();
            for other in self.network.servers.get().expect("the servers are started") {
                if !*lock(&other.is_behind) {
                    other.catch_up();
                }
            }
            Ok(Applied { index: *self.applied.borrow(), response })
        })
    }

    fn consistent(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(async {
            tokio::task::yield_now().await;
            let leads = self.leadership.borrow().is_leader;
            leads.then(|| *self.applied.borrow()).ok_or(ReadError::NoLeader)
        })
    }

    fn has_lease(&self) -> bool {
        false
    }

    fn applied(&self, index: u64) -> BoxFuture<'_, Result<(), ReadError>> {
        let mut applied = self.applied.subscribe();
        Box::pin(async move {
            let reached = applied.wait_for(|applied| *applied >= index);
            match tokio::time::timeout(Duration::from_secs(5), reached).await {
                Ok(_) => Ok(()),
                Err(_) => Err(ReadError::NoLeader),
            }
        })
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn last_contact(&self) -> Duration {
        Duration::from_millis(7)
    }

    fn heartbeat(&self) -> Duration {
        consensus::Timing::default().heartbeat
    }

    fn status(&self) -> consensus::Status {
        consensus::Status::default()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(time))
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(task);
    }
}

/// A clock that counts tokio's time since the given instant, plus the time that the test has
/// skipped.
struct FakeTime(Arc<Network>, Instant);

impl Time for FakeTime {
    fn wall(&self) -> Duration {
        self.monotonic()
    }

    fn monotonic(&self) -> Duration {
        Duration::from_secs(1_000_000) + self.1.elapsed() + *lock(&self.0.skipped)
    }
}

struct FakeMessenger(Arc<Network>);

impl std::fmt::Debug for FakeMessenger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("FakeMessenger")
    }
}

impl Messenger for FakeMessenger {
    fn notify_log(&self, _: Server, _: Bytes) {
        unreachable!("the fake log sends no messages");
    }

    fn call(
        &self,
        to: Server,
        kind: Kind,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            let fault = lock(&network.faults).pop_front();
            if fault == Some(Fault::NotSent) {
                return Err(io::ErrorKind::NotConnected.into());
            }
            lock(&network.messages).push(kind);
            let receiver = Arc::clone(network.server(to.id as usize - 1));
            let answer = || {
                let leading = Arc::clone(&receiver.connected().leading);
                super::leading::Answering(leading).answer(kind, request.clone())
            };
            let response = answer().await;
            match fault {
                None => Ok(response),
                Some(Fault::Repeated) => Ok(answer().await),
                Some(Fault::Silent) => std::future::pending().await,
                Some(_) => Err(io::ErrorKind::ConnectionReset.into()),
            }
        })
    }
}
