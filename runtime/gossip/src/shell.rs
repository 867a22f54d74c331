//! Drives the protocol: sockets, timers, the log.
//!
//! One thread with its own runtime does all of it, so that a busy process still responds to other nodes. The protocol is
//! behind a lock, which is never held while waiting.

mod calls;
mod connect;
mod counters;
mod exchange;
mod exclusion;
mod keys;
mod outdated;
mod publishing;
mod refusals;
mod report;
mod requests;

pub use requests::{Answered, Answerer};

use crate::attendance::Verdicts;
use crate::counts::Counts;
use crate::event::Event;
use crate::introduction::{Affiliation, Expected};
use crate::keyring::Keys;
use crate::member::Member;
use crate::node::JoinError;
use crate::notice::Notice;
use crate::options::{Options, Sockets};
use crate::protocol::{Dropped, Output, Protocol, Time};
use crate::publisher::Publisher;
use crate::seal::Unreadable;
use crate::vivaldi::Coordinate;
use crate::wire::DATAGRAM_MAX;
use algorithms::sync::lock;
use counters::Counters;
use exchange::{Extent, LARGE_MAX};
use outdated::Encounters;
use report::{Notices, Rejections};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use supervisor::Task;
use tokio::net::UdpSocket;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;

/// How many datagrams are read before timers are handled.
const BATCH: usize = 256;

/// The most events for another datacenter that wait for their reader.
const RELAYED_MAX: usize = 1024;

/// How long a leaving node waits for a confirmation.
const LEAVE_TIME: Duration = Duration::from_secs(2);

/// How long the thread pauses after an error of the UDP socket.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

pub(crate) use connect::connect;
pub(crate) use exclusion::Excluded;

pub(crate) struct Shell {
    protocol: Mutex<Protocol>,
    members: watch::Sender<Arc<Vec<Member>>>,
    publisher: Mutex<Publisher>,
    pub(crate) verdicts: watch::Sender<Verdicts>,
    /// The permits for connections to members that have stopped reporting.
    connecting: Semaphore,
    /// The members of a large datacenter have changed.
    has_changes: Notify,
    /// The permits for large states. Were both the same, two nodes could wait for each other.
    large_initiated: Semaphore,
    large_accepted: Semaphore,
    excluded: watch::Sender<Excluded>,
    coordinate: watch::Sender<Option<Coordinate>>,
    /// The protocol has events of other nodes.
    has_events: Notify,
    udp: UdpSocket,
    pub(crate) keys: Keys,
    tls: net::tls::Tls,
    /// Answers the requests of the users of other nodes.
    pub(crate) answerer: std::sync::OnceLock<Answerer>,
    /// The answerers that take precedence for requests with a certain start.
    pub(crate) topics: Mutex<BTreeMap<&'static [u8], Answerer>>,
    /// Held while this node lists or changes the keys of all members.
    managing: tokio::sync::Mutex<()>,
    /// Events that this node has fired for another datacenter.
    relayed: Mutex<Vec<Event>>,
    /// As at the start.
    options: Options,
    pub(crate) affiliation: watch::Sender<Affiliation>,
    /// The address for servers of the last node that had this one's ID.
    pub(crate) duplicate: watch::Sender<String>,
    notices: Notices,
    started: Instant,
    is_open: watch::Sender<bool>,
    encounters: Encounters,
    counters: Counters,
    rejections: Rejections,
    /// The protocol's next timer may have changed.
    wake: Notify,
    runtime: Handle,
}

impl std::fmt::Debug for Shell {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Shell").field("udp", &self.udp).finish_non_exhaustive()
    }
}

/// Ends the node's thread when dropped.
#[derive(Debug)]
pub(crate) struct Stopped {
    stop: watch::Sender<bool>,
    ended: watch::Receiver<bool>,
}

impl Stopped {
    /// Ends the thread and waits until the sockets are closed.
    pub(crate) async fn stop(&self) {
        self.stop.send_replace(true);
        // An error means that the thread has ended.
        let _ = self.ended.clone().wait_for(|has_ended| *has_ended).await;
    }
}

impl Shell {
    pub(crate) fn start(options: &Options, sockets: Sockets) -> io::Result<(Arc<Shell>, Stopped)> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let context = runtime.enter();
        sockets.udp.set_nonblocking(true)?;
        sockets.tcp.set_nonblocking(true)?;
        let udp = UdpSocket::from_std(sockets.udp)?;
        let tcp = tokio::net::TcpListener::from_std(sockets.tcp)?;
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let generation = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        let protocol = Protocol::new(options, generation, getrandom::u64()?);
        let shell = Arc::new(Shell {
            protocol: Mutex::new(protocol),
            members: watch::Sender::default(),
            publisher: Mutex::default(),
            verdicts: watch::Sender::default(),
            connecting: Semaphore::new(calls::MAX_CONNECTING),
            has_changes: Notify::new(),
            large_initiated: Semaphore::new(LARGE_MAX),
            large_accepted: Semaphore::new(LARGE_MAX),
            excluded: watch::Sender::default(),
            coordinate: watch::Sender::new(None),
            has_events: Notify::new(),
            udp,
            keys: options.keys.clone(),
            tls: options.tls.clone(),
            answerer: std::sync::OnceLock::new(),
            topics: Mutex::default(),
            managing: tokio::sync::Mutex::default(),
            relayed: Mutex::default(),
            options: options.clone(),
            affiliation: watch::Sender::default(),
            duplicate: watch::Sender::default(),
            notices: Notices::default(),
            started: Instant::now(),
            is_open: watch::Sender::new(options.is_open),
            encounters: Encounters::default(),
            counters: Counters::default(),
            rejections: Rejections::default(),
            wake: Notify::new(),
            runtime: runtime.handle().clone(),
        });
        drop(context);
        shell.publish();
        let (stop, mut is_stopped) = watch::channel(false);
        let (has_ended, ended) = watch::channel(false);
        let node = Arc::clone(&shell);
        std::thread::Builder::new().name("gossip".into()).spawn(move || {
            let gossiping = async {
                tokio::select! {
                    biased;
                    // An error means that the last `Gossip` was dropped.
                    _ = is_stopped.wait_for(|is_stopped| *is_stopped) => {}
                    () = node.run() => {}
                    () = node.publish_at_a_pace() => {}
                    () = exchange::accept(&node, tcp) => {}
                }
            };
            Task::fatal("gossip").may_finish().run(|| runtime.block_on(gossiping));

            drop(node);
            drop(runtime);
            has_ended.send_replace(true);
        })?;
        Ok((shell, Stopped { stop, ended }))
    }

    pub(crate) fn members(&self) -> watch::Receiver<Arc<Vec<Member>>> {
        self.members.subscribe()
    }

    pub(crate) fn coordinate(&self) -> watch::Receiver<Option<Coordinate>> {
        self.coordinate.subscribe()
    }

    pub(crate) async fn events(&self) -> Vec<Event> {
        loop {
            let mut events = self.lock().take_events();
            events.append(&mut lock(&self.relayed));
            if !events.is_empty() {
                return events;
            }
            self.has_events.notified().await;
        }
    }

    /// Returns an event from [`Shell::events`] as if another node had fired it.
    pub(crate) fn deliver(&self, event: Event) {
        let mut relayed = lock(&self.relayed);
        if relayed.len() < RELAYED_MAX {
            relayed.push(event);
        }
        self.has_events.notify_one();
    }

    pub(crate) fn coordinates(&self) -> BTreeMap<u128, Coordinate> {
        self.lock().coordinates()
    }

    pub(crate) fn counts(&self) -> Counts {
        let mut counts = self.counters.read();
        self.lock().count(&mut counts);
        counts
    }

    pub(crate) fn open(&self) {
        self.is_open.send_replace(true);
    }

    fn is_open(&self) -> bool {
        *self.is_open.borrow()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Protocol> {
        lock(&self.protocol)
    }

    /// Uses the protocol, and does what it requests.
    pub(crate) fn with<T>(self: &Arc<Self>, act: impl FnOnce(&mut Protocol, Time) -> T) -> T {
        let result = self.handle(act);
        self.wake.notify_one();
        result
    }

    /// The same for an action of the user, who then finds its result among the members.
    pub(crate) fn change<T>(self: &Arc<Self>, act: impl FnOnce(&mut Protocol) -> T) -> T {
        let result = self.with(|protocol, _| act(protocol));
        self.publish();
        result
    }

    fn handle<T>(self: &Arc<Self>, act: impl FnOnce(&mut Protocol, Time) -> T) -> T {
        let mut protocol = self.lock();
        let result = act(&mut protocol, self.started.elapsed());
        let outputs = protocol.take_outputs();
        let has_changes = protocol.has_changes();
        let is_large = protocol.is_large();
        if let Some(coordinate) = protocol.take_coordinate() {
            self.coordinate.send_replace(Some(coordinate));
        }
        if let Some(verdicts) = protocol.take_verdicts()
            && *self.verdicts.borrow() != verdicts
        {
            self.verdicts.send_replace(verdicts);
        }
        if protocol.has_events() {
            self.has_events.notify_one();
        }
        drop(protocol);
        match (has_changes, is_large) {
            (true, true) => self.has_changes.notify_one(),
            (true, false) => self.publish(),
            (false, _) => {}
        }
        for output in outputs {
            match output {
                Output::Send { to, datagram } => self.send(to, &datagram),
                Output::Exchange { with, expected } => self.begin_exchange(with, expected),
                Output::Probe { member, datagram } => self.begin_probe(member, datagram),
                Output::Connect { member, datagram } => self.begin_connect(member, datagram),
                Output::Report(report) => self.rejections.log(report),
            }
        }
        result
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        // What cannot be sent is lost, as a datagram may be.
        if self.is_open() && self.udp.try_send_to(&self.keys.ring().seal(datagram, &[]), to).is_ok()
        {
            Counters::add(&self.counters.sent);
        }
    }

    /// Handles datagrams and timers. Datagrams come first: after a pause, responses have arrived whose timers are due.
    async fn run(self: &Arc<Self>) {
        // Longer ones are cut, and then dropped as invalid.
        let mut buffer = [0; DATAGRAM_MAX + 1];
        loop {
            let deadline = self.lock().deadline().map(|at| self.started + at);
            let deadline = deadline.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
            tokio::select! {
                biased;
                received = self.udp.recv_from(&mut buffer) => match received {
                    Ok((length, from)) => self.receive_batch(&mut buffer, length, from),
                    Err(error) => {
                        tracing::warn!(%error, "cannot receive gossip");
                        tokio::time::sleep(ERROR_PAUSE).await;
                    }
                },
                () = self.wake.notified() => {}
                () = tokio::time::sleep_until(deadline.into()) => {}
            }
            if Instant::now() >= deadline {
                self.handle(Protocol::tick);
            }
        }
    }

    fn receive_batch(self: &Arc<Self>, buffer: &mut [u8], length: usize, from: SocketAddr) {
        self.receive(&buffer[..length], from);
        for _ in 1..BATCH {
            let Ok((length, from)) = self.udp.try_recv_from(buffer) else { break };
            self.receive(&buffer[..length], from);
        }
    }

    fn receive(self: &Arc<Self>, message: &[u8], from: SocketAddr) {
        if !self.is_open() || self.encounters.stays_apart() {
            return Counters::add(&self.counters.dropped_closed);
        }
        let datagram = match self.keys.ring().open(message, &[]) {
            Ok(datagram) => datagram,
            Err(reason) => return self.unreadable(from, reason),
        };
        Counters::add(match self.handle(|protocol, now| protocol.receive(now, &datagram)) {
            Ok(()) => &self.counters.received,
            Err(Dropped::Malformed) => &self.counters.dropped_malformed,
            Err(Dropped::Repeated) => &self.counters.dropped_repeated,
        });
    }

    /// Counts a message without a valid key, and logs it at most once a minute.
    fn unreadable(&self, from: SocketAddr, reason: Unreadable) {
        Counters::add(&self.counters.dropped_unreadable);
        self.rejections.refusals.add(from, reason, Instant::now());
        if self.counters.may_log(self.started.elapsed()) {
            tracing::warn!(%from, %reason, "message of another node dropped");
        }
    }

    pub(crate) async fn leave(self: &Arc<Self>) {
        let members = self.change(Protocol::leave);
        self.confirm_with_any(members).await;
    }

    pub(crate) async fn announce_downtime(self: &Arc<Self>, grace_s: u8) {
        let members = self.change(|protocol| protocol.announce_downtime(grace_s));
        self.confirm_with_any(members).await;
    }

    /// Makes sure that one of these members has this node's state, because datagrams can be lost.
    async fn confirm_with_any(self: &Arc<Self>, members: Vec<crate::wire::Identity>) {
        let confirmed = async {
            for member in members {
                let expected = Expected::Exactly(member.id);
                if self.exchange(member.address, &expected, Extent::Short).await.is_ok() {
                    return;
                }
            }
        };
        // If nobody confirms it in time, the datagrams have probably arrived.
        let _ = tokio::time::timeout(LEAVE_TIME, confirmed).await;
    }

    pub(crate) fn begin_again(self: &Arc<Self>) {
        self.with(|protocol, _| protocol.begin_again(&self.options));
    }

    pub(crate) fn notices(&self) -> Vec<Notice> {
        let protocol = self.lock();
        let mut notices = self.notices.recent(|run| protocol.living(run.id) == Some(run));
        notices.extend(protocol.without_udp());
        notices.extend(protocol.lack_of_room().cloned());
        drop(protocol);

        notices.extend(self.rejections.refusals.lasting(Instant::now()));
        self.add_outdated_members(&mut notices);
        notices
    }

    pub(crate) async fn join(
        self: &Arc<Self>,
        address: SocketAddr,
        expected: &Expected,
    ) -> Result<(), JoinError> {
        if !self.is_open() {
            return Err(JoinError::Refused("this node is not open to others".to_owned()));
        }
        // An operator may join two large clusters, and then both learn everything at once.
        let extent = if *expected == Expected::Anyone { Extent::Full } else { Extent::Short };
        // On the node's own thread, the steps of the exchange alternate with its datagrams. It ends with this future.
        let node = Arc::clone(self);
        let awaited = expected.clone();
        let mut exchange = JoinSet::new();
        let task = async move { node.exchange(address, &awaited, extent).await };
        exchange.spawn_on(task, &self.runtime);
        let result = exchange.join_next().await.and_then(Result::ok);
        result.ok_or_else(|| io::Error::other("this node stops"))??;
        if self.lock().is_large() {
            self.publish_aside().await;
        }
        // A node that is new, or was down, may have only some of the keys.
        self.compare_keys(address, expected).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
