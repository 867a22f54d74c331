//! Requests to other servers. A task for each server owns its connection and connects again when it is needed.

use super::dial::{self, Proven};
use super::frames::{CHUNK_BYTES, Frame, MAX_MESSAGE_BYTES, NOTICE};
use super::handshake::Rejection;
use super::link::{Event, Link, PING_PERIOD, REST, Rests};
use super::{BUDGET, BoxFuture, Secrets, Target, cost};
use algorithms::sync::lock;
use bytes::Bytes;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, error, info, warn};

/// How long requests wait for a TCP connection, and then for its handshake. They fail after that, so that their callers
/// can try another server, and the attempt goes on for later ones. Both grow if connections have taken longer.
const CONNECT_WAIT: Duration = dial::REPEAT_INTERVAL;
const HANDSHAKE_WAIT: Duration = Duration::from_secs(1);

/// How much longer they wait for another datacenter.
const DISTANT_FACTOR: u32 = 3;

/// The least time between two attempts to connect. Much shorter than an election, which must not wait for it.
const CONNECT_PERIOD: Duration = Duration::from_millis(50);

/// How long a connection with outdated keys or TLS waits for the responses to its last requests.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);

/// How long a connection without requests stays open.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The same for a client agent, which has left that server. A busy server must not keep thousands of such connections.
const AGENT_IDLE_LIMIT: Duration = REST;

/// Connections to other servers. Clones share them.
#[derive(Debug, Clone)]
pub struct Peers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    secrets: Secrets,
    peers: Mutex<HashMap<Target, Peer>>,
    /// How long the last handshake took, in milliseconds.
    connect_ms: AtomicU64,
    /// Whether failed attempts are logged.
    logs: bool,
    next_request: AtomicU64,
}

/// The task of a server.
#[derive(Debug, Clone)]
struct Peer {
    commands: UnboundedSender<Command>,
    /// The budgets for short and for long requests. Heartbeats are short, so they never wait for log entries.
    short: Arc<Semaphore>,
    long: Arc<Semaphore>,
}

#[derive(Debug)]
enum Command {
    Send { request: u64, kind: u8, body: Bytes, caller: Caller },
    Notify { kind: u8, body: Bytes },
    Cancel(u64),
}

/// Who waits for a response.
#[derive(Debug)]
struct Caller {
    response: oneshot::Sender<io::Result<Bytes>>,
    /// Whether its request waits at the server for a change.
    is_patient: bool,
}

impl Caller {
    fn send(self, response: io::Result<Bytes>) {
        // It may have given up.
        let _ = self.response.send(response);
    }
}

/// Cancels a request when it is dropped.
struct Waiting<'a> {
    request: u64,
    commands: &'a UnboundedSender<Command>,
    is_answered: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            // If the task has ended, so has the request.
            let _ = self.commands.send(Command::Cancel(self.request));
        }
    }
}

impl Peers {
    /// Connections that prove knowledge of a key, if there are any.
    pub fn new(secrets: Secrets) -> Peers {
        Peers::with(secrets, true)
    }

    /// The same for servers that are usually not there: failed attempts are not logged.
    pub fn quiet(secrets: Secrets) -> Peers {
        Peers::with(secrets, false)
    }

    fn with(secrets: Secrets, logs: bool) -> Peers {
        Peers(Arc::new(Shared {
            secrets,
            logs,
            connect_ms: AtomicU64::new(0),
            peers: Mutex::default(),
            next_request: AtomicU64::new(1),
        }))
    }

    /// Sends a request to a server and returns its response. No other server at its address receives it.
    ///
    /// Connects if necessary. An error of the kind `NotConnected` means that nothing of the request was sent; after
    /// other errors, it may or may not have been handled. The caller limits the time by dropping the future, which
    /// cancels the request. Must be polled within a tokio runtime.
    pub fn call(
        &self,
        to: Target,
        kind: u8,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        self.send(to, kind, request, false)
    }

    /// The same for a request that waits at the server for a change. While a client agent has only such requests, it
    /// notices a silent server up to [`REST`] later.
    pub fn call_patiently(
        &self,
        to: Target,
        kind: u8,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        self.send(to, kind, request, true)
    }

    /// Sends a short request as a [notice](super::Answer::accepts_notices), without waiting for a response.
    ///
    /// The server runs the handler only until that has to wait. The notice is lost if the server has not been called
    /// recently, or if the connection fails or is congested.
    pub fn notify(&self, to: &Target, kind: u8, body: Bytes) {
        if let Some(peer) = lock(&self.0.peers).get(to) {
            let _may_be_lost = peer.commands.send(Command::Notify { kind, body });
        }
    }

    fn send(
        &self,
        to: Target,
        kind: u8,
        request: Bytes,
        is_patient: bool,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let address = to.address.parse().map_err(|_| {
                let invalid = format!("{:?} is not an address with a port", to.address);
                io::Error::new(io::ErrorKind::InvalidInput, invalid)
            })?;
            if request.len() > MAX_MESSAGE_BYTES {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, "the request is too long"));
            }
            let peer = shared.peer(to, address);
            let number = shared.next_request.fetch_add(1, Ordering::Relaxed);
            peer.call(number, kind, request, is_patient).await
        })
    }
}

impl Shared {
    /// The task of this server, which is started if there is none.
    fn peer(self: &Arc<Self>, target: Target, address: SocketAddr) -> Peer {
        let mut peers = lock(&self.peers);
        if let Some(peer) = peers.get(&target)
            && !peer.commands.is_closed()
        {
            return peer.clone();
        }
        let (commands, received) = unbounded_channel();
        let budget = || Arc::new(Semaphore::new(BUDGET / 2));
        let peer = Peer { commands, short: budget(), long: budget() };
        peers.insert(target.clone(), peer.clone());
        let task =
            Task { shared: Arc::clone(self), target, address, commands: received, last: None };

        supervisor::Task::reported("server-connection").may_finish().spawn(task.run());
        peer
    }
}

impl Peer {
    async fn call(
        &self,
        request: u64,
        kind: u8,
        body: Bytes,
        is_patient: bool,
    ) -> io::Result<Bytes> {
        let gone = || io::Error::new(io::ErrorKind::ConnectionAborted, "connection closed");
        let budget = if body.len() > CHUNK_BYTES { &self.long } else { &self.short };
        // At most `MAX_MESSAGE_BYTES`. Released after `waiting` is dropped, so after the cancellation is sent.
        let _permit = budget.acquire_many(cost(body.len()) as u32).await.map_err(|_| gone())?;
        let (response, received) = oneshot::channel();
        let command =
            Command::Send { request, kind, body, caller: Caller { response, is_patient } };
        self.commands.send(command).map_err(|_| gone())?;
        let mut waiting = Waiting { request, commands: &self.commands, is_answered: false };
        let received = received.await;
        waiting.is_answered = true;
        received.unwrap_or_else(|_| Err(gone()))
    }
}

/// The owner of the connection to a server.
struct Task {
    shared: Arc<Shared>,
    target: Target,
    address: SocketAddr,
    commands: UnboundedReceiver<Command>,
    /// The last attempt to connect.
    last: Option<Result<(), Obstacle>>,
}

/// Why there is no connection to a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// Nothing responds.
    Unreachable,
    /// One of both is not the node that the other expects at its address.
    OtherNode,
    /// The server was reached, but the keys, certificates or versions of the two do not fit.
    Rejected,
}

/// The cause within an error of the kind `NotConnected`.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{1}")]
struct NotConnected(Obstacle, String);

impl Obstacle {
    /// The cause of an error of [`Peers::call`].
    pub fn of(error: &io::Error) -> Obstacle {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<NotConnected>());
        inner.map_or(Obstacle::Unreachable, |inner| inner.0)
    }
}

impl From<Rejection> for NotConnected {
    fn from(rejection: Rejection) -> NotConnected {
        let obstacle = match rejection {
            Rejection::Io(_) => Obstacle::Unreachable,
            Rejection::Identity(_) => Obstacle::OtherNode,
            _ => Obstacle::Rejected,
        };
        NotConnected(obstacle, rejection.to_string())
    }
}

/// The requests that wait for a response.
type Requests = HashMap<u64, Caller>;

/// Why a connection that has not failed gets no further requests.
enum Ended {
    Idle,
    /// The next is made otherwise; a command may wait for it.
    Outdated(Option<Command>),
}

impl Task {
    async fn run(mut self) {
        let mut next_attempt = Instant::now();
        let mut waiting = None;
        loop {
            if waiting.is_none() {
                waiting = timeout(IDLE_LIMIT, self.commands.recv()).await.ok().flatten();
            }
            let mut first = waiting.take();
            if first.is_none() {
                break;
            }
            sleep_until(next_attempt).await;
            next_attempt = Instant::now() + CONNECT_PERIOD;
            match self.connect(&mut first).await {
                Ok((mut link, proven)) => {
                    let mut requests = Requests::new();
                    let error = match self.exchange(&mut link, proven, first, &mut requests).await {
                        Ok(Ended::Idle) => break,
                        Ok(Ended::Outdated(next)) => {
                            tokio::spawn(timeout(DRAIN_LIMIT, drain(link, requests)));
                            waiting = next;
                            continue;
                        }
                        Err(error) => error,
                    };
                    debug!(peer = %self.address, %error, "connection to a server ended");
                    let unsent = link.outgoing.unsent();
                    for (request, caller) in requests {
                        let is_unsent = unsent.contains(&request);
                        let kind =
                            if is_unsent { io::ErrorKind::NotConnected } else { error.kind() };
                        caller.send(Err(io::Error::new(kind, error.to_string())));
                    }
                }
                Err(failure) => self.reject_waiting(first, &failure),
            }
        }
        self.end();
    }

    /// Responds to the requests that have waited for a connection in vain.
    fn reject_waiting(&mut self, first: Option<Command>, reason: &NotConnected) {
        let mut next = first.or_else(|| self.commands.try_recv().ok());
        while let Some(command) = next {
            if let Command::Send { caller, .. } = command {
                caller.send(Err(io::Error::new(io::ErrorKind::NotConnected, reason.clone())));
            }
            next = self.commands.try_recv().ok();
        }
    }

    /// Removes this task's entry, unless another task has replaced it.
    fn end(mut self) {
        self.commands.close();
        let mut peers = lock(&self.shared.peers);
        if peers.get(&self.target).is_some_and(|peer| peer.commands.is_closed()) {
            peers.remove(&self.target);
        }
    }

    /// Runs a step of connecting, and meanwhile rejects the requests that have waited for too long.
    async fn during<T>(
        &mut self,
        step: impl Future<Output = T>,
        first: &mut Option<Command>,
        wait: Duration,
        cause: &str,
    ) -> T {
        let factor = if self.shared.secrets.distant.is_some() { DISTANT_FACTOR } else { 1 };
        let last = Duration::from_millis(self.shared.connect_ms.load(Ordering::Relaxed));
        let mut step = std::pin::pin!(step);
        loop {
            match timeout(wait * factor + last, &mut step).await {
                Ok(done) => return done,
                Err(_) => self.reject_waiting(
                    first.take(),
                    &NotConnected(Obstacle::Unreachable, cause.to_owned()),
                ),
            }
        }
    }

    async fn dial(&mut self, first: &mut Option<Command>) -> Result<(Link, Proven), Rejection> {
        let shared = Arc::clone(&self.shared);
        let target = self.target.clone();
        let opening = dial::open(self.address);
        let stream = self.during(opening, first, CONNECT_WAIT, dial::NO_ANSWER).await?;
        let began = Instant::now();
        let handshake = dial::handshake(stream, &shared.secrets, &target);
        let connected = self.during(handshake, first, HANDSHAKE_WAIT, dial::NO_HANDSHAKE).await?;
        shared.connect_ms.store(began.elapsed().as_millis() as u64, Ordering::Relaxed);
        Ok(connected)
    }

    /// Connects, and logs if it ended differently than the last attempt.
    async fn connect(
        &mut self,
        first: &mut Option<Command>,
    ) -> Result<(Link, Proven), NotConnected> {
        let connected = self.dial(first).await.map_err(NotConnected::from);
        let attempt = connected.as_ref().map(drop).map_err(|error| error.0);
        let last = self.last.replace(attempt);
        match &connected {
            _ if last == Some(attempt) || !self.shared.logs => {}
            Ok(_) if last.is_some() => info!(peer = %self.address, "server reached again"),
            Ok(_) => debug!(peer = %self.address, "connected to a server"),
            Err(error) if attempt == Err(Obstacle::Rejected) => {
                error!(peer = %self.address, %error, "cannot work with a server");
            }
            Err(error) => warn!(peer = %self.address, %error, "cannot connect to a server"),
        }
        connected
    }

    /// Sends requests and receives responses until the connection fails, or is idle for too long.
    async fn exchange(
        &mut self,
        link: &mut Link,
        proven: Proven,
        first: Option<Command>,
        requests: &mut Requests,
    ) -> io::Result<Ended> {
        first.into_iter().for_each(|first| begin(link, first, requests));
        // Over a slow link, the first sign of life would be late otherwise.
        link.outgoing.push(Frame::Ping);
        let mut used = Instant::now();
        let secrets = &self.shared.secrets;
        let idle_limit = if link.rests == Rests::AsAgent { AGENT_IDLE_LIMIT } else { IDLE_LIMIT };
        let is_outdated = || (secrets.primary(), secrets.tls.outgoing()) != proven;
        // A request that is cancelled must not begin a rest. Callers with short timeouts would otherwise keep a dead
        // connection open for ever.
        let mut is_response_due = false;

        loop {
            tokio::select! {
                command = self.commands.recv() => {
                    let Some(command) = command else { return Ok(Ended::Idle) };
                    if is_outdated() {
                        return Ok(Ended::Outdated(Some(command)));
                    }
                    begin(link, command, requests);
                    while let Ok(command) = self.commands.try_recv() {
                        begin(link, command, requests);
                    }
                    used = Instant::now();
                }
                event = link.next(BUDGET) => match event? {
                    Event::Frame(frame) => {
                        is_response_due = false;
                        if link.rests == Rests::AsServer {
                            // A response is a sign of life, so heartbeats replace the pings during a long request.
                            link.begin_periods(PING_PERIOD);
                        }
                        receive(frame, requests)?;
                    }
                    Event::Period if is_outdated() => return Ok(Ended::Outdated(None)),
                    Event::Period => {
                        link.end_rest();
                        link.outgoing.push(Frame::Ping);
                        if !requests.is_empty() {
                            used = Instant::now();
                        } else if used.elapsed() >= idle_limit {
                            return Ok(Ended::Idle);
                        }
                    }
                },
            }

            is_response_due |= requests.values().any(|caller| !caller.is_patient);
            if link.may_rest() && !is_response_due && link.has_received() {
                link.begin_periods(REST);
            } else {
                link.end_rest();
            }
        }
    }
}

/// Receives the responses that are still to come.
async fn drain(mut link: Link, mut requests: Requests) -> io::Result<()> {
    link.end_rest();
    while requests.values().any(|caller| !caller.response.is_closed()) {
        match link.next(BUDGET).await? {
            Event::Frame(frame) => receive(frame, &mut requests)?,
            Event::Period => link.outgoing.push(Frame::Ping),
        }
    }
    Ok(())
}

fn begin(link: &mut Link, command: Command, requests: &mut Requests) {
    match command {
        Command::Send { request, kind, body, caller } => {
            requests.insert(request, caller);
            link.outgoing.push(Frame::Message { request, kind, body });
        }
        Command::Notify { .. } if link.outgoing.waiting_bytes() > BUDGET / 2 => {}
        Command::Notify { kind, body } => {
            link.outgoing.push(Frame::Message { request: NOTICE, kind, body });
        }
        Command::Cancel(request) => {
            if requests.remove(&request).is_some() {
                link.outgoing.cancel(request);
            }
        }
    }
}

fn receive(frame: Frame, requests: &mut Requests) -> io::Result<()> {
    let (request, response) = match frame {
        Frame::Message { request, body, .. } => (request, Ok(body)),
        Frame::Refuse(request) => (request, Err(io::ErrorKind::Unsupported.into())),
        Frame::Pong => return Ok(()),
        Frame::Ping | Frame::Cancel(_) => {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a request from a server"));
        }
    };
    // Without an entry, the request was cancelled.
    if let Some(caller) = requests.remove(&request) {
        caller.send(response);
    }
    Ok(())
}
