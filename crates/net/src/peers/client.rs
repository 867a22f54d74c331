//! Requests to other servers. A task for each address owns its connection and connects again when it is needed.

use super::frames::{Frame, LARGEST_MESSAGE_BYTES, PIECE_BYTES};
use super::greeting::{self, Rejection};
use super::link::{Event, Link, PING_PERIOD, prepare};
use super::{BUDGET, BoxFuture, Secret, Secrets, cost};
use crate::tls::Expected;
use bytes::Bytes;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, error, info, warn};

/// The time for a TCP connection. Shorter than the kernel's first repetition, so that a server that comes back is
/// reached by the next attempt.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);

/// The time for the handshake of TLS, and again for the greeting and the proof.
const GREETING_LIMIT: Duration = Duration::from_secs(1);

/// How much longer both may take to another datacenter, where one lost packet should not end the attempt.
const DISTANT_FACTOR: u32 = 3;

/// The least time between two attempts to connect. Much shorter than an election, which must not wait for it.
const CONNECT_PERIOD: Duration = Duration::from_millis(50);

/// How long a connection with outdated keys or TLS waits for the responses to its last requests.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);

/// How long a connection without requests stays open.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// Connections to other servers. Clones share them.
#[derive(Debug, Clone)]
pub struct Peers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    secrets: Secrets,
    peers: Mutex<HashMap<SocketAddr, Peer>>,
    next_request: AtomicU64,
}

/// The task of an address.
#[derive(Debug, Clone)]
struct Peer {
    commands: UnboundedSender<Command>,
    /// The budgets for short and for long requests. Heartbeats are short, so they never wait for log entries.
    short: Arc<Semaphore>,
    long: Arc<Semaphore>,
}

#[derive(Debug)]
enum Command {
    Send { request: u64, kind: u8, body: Bytes, response: ResponseSender },
    Cancel(u64),
}

type ResponseSender = oneshot::Sender<io::Result<Bytes>>;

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
        Peers(Arc::new(Shared {
            secrets,
            peers: Mutex::default(),
            next_request: AtomicU64::new(1),
        }))
    }

    /// Sends a request to the server at `to`, which is `ip:port`, and returns its response.
    ///
    /// Connects if necessary. An error of the kind `NotConnected` means that nothing of the request was sent; after
    /// other errors, it may or may not have been handled. The caller limits the time by dropping the future, which
    /// cancels the request. Must be polled within a tokio runtime.
    pub fn call(
        &self,
        to: &str,
        kind: u8,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        let shared = Arc::clone(&self.0);
        let address = to.parse::<SocketAddr>();
        let invalid = format!("{to:?} is not an address with a port");
        Box::pin(async move {
            let address =
                address.map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, invalid))?;
            if request.len() > LARGEST_MESSAGE_BYTES {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, "the request is too long"));
            }
            let peer = shared.peer(address);
            peer.call(shared.next_request.fetch_add(1, Ordering::Relaxed), kind, request).await
        })
    }
}

impl Shared {
    /// The task of this address, which is started if there is none.
    fn peer(self: &Arc<Self>, address: SocketAddr) -> Peer {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(peer) = peers.get(&address)
            && !peer.commands.is_closed()
        {
            return peer.clone();
        }
        let (commands, received) = unbounded_channel();
        let budget = || Arc::new(Semaphore::new(BUDGET / 2));
        let peer = Peer { commands, short: budget(), long: budget() };
        peers.insert(address, peer.clone());
        let task = Task { shared: Arc::clone(self), address, commands: received, last: None };
        tokio::spawn(task.run());
        peer
    }
}

impl Peer {
    async fn call(&self, request: u64, kind: u8, body: Bytes) -> io::Result<Bytes> {
        let gone = || io::Error::new(io::ErrorKind::ConnectionAborted, "connection closed");
        let budget = if body.len() > PIECE_BYTES { &self.long } else { &self.short };
        // At most `LARGEST_MESSAGE_BYTES`. Released after `waiting` is dropped, so after the cancellation is sent.
        let _permit = budget.acquire_many(cost(body.len()) as u32).await.map_err(|_| gone())?;
        let (response, received) = oneshot::channel();
        let command = Command::Send { request, kind, body, response };
        self.commands.send(command).map_err(|_| gone())?;
        let mut waiting = Waiting { request, commands: &self.commands, is_answered: false };
        let received = received.await;
        waiting.is_answered = true;
        received.unwrap_or_else(|_| Err(gone()))
    }
}

/// The owner of the connection to an address.
struct Task {
    shared: Arc<Shared>,
    address: SocketAddr,
    commands: UnboundedReceiver<Command>,
    /// The last attempt to connect.
    last: Option<Attempt>,
}

/// How an attempt to connect ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Connected,
    Unreachable,
    /// The server was reached, but the two do not work together.
    Rejected,
}

/// The requests that wait for a response.
type Requests = HashMap<u64, ResponseSender>;

/// With which key a connection was made, whether with TLS, and whether with a certificate.
type Proven = (Option<Secret>, (bool, bool));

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
            let Some(first) = waiting.take() else { break };
            sleep_until(next_attempt).await;
            next_attempt = Instant::now() + CONNECT_PERIOD;
            match self.connect().await {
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
                    for (request, response) in requests {
                        let is_unsent = unsent.contains(&request);
                        let kind =
                            if is_unsent { io::ErrorKind::NotConnected } else { error.kind() };
                        // The caller may have given up.
                        let _ = response.send(Err(io::Error::new(kind, error.to_string())));
                    }
                }
                Err(failure) => self.reject_waiting(first, &failure.to_string()),
            }
        }
        self.end();
    }

    /// Responds to the requests that have waited for a connection in vain.
    fn reject_waiting(&mut self, first: Command, reason: &str) {
        let mut next = Some(first);
        while let Some(command) = next {
            if let Command::Send { response, .. } = command {
                let _ = response.send(Err(io::Error::new(io::ErrorKind::NotConnected, reason)));
            }
            next = self.commands.try_recv().ok();
        }
    }

    /// Removes this task's entry, unless another task has replaced it.
    fn end(mut self) {
        self.commands.close();
        let mut peers = self.shared.peers.lock().unwrap_or_else(PoisonError::into_inner);
        if peers.get(&self.address).is_some_and(|peer| peer.commands.is_closed()) {
            peers.remove(&self.address);
        }
    }

    /// Connects, and logs if it ended differently than the last attempt.
    async fn connect(&mut self) -> Result<(Link, Proven), Rejection> {
        let connected = connect(self.address, &self.shared.secrets).await;
        let attempt = match &connected {
            Ok(_) => Attempt::Connected,
            Err(Rejection::Io(_)) => Attempt::Unreachable,
            Err(_) => Attempt::Rejected,
        };
        let last = self.last.replace(attempt);
        match &connected {
            _ if last == Some(attempt) => {}
            Ok(_) if last.is_some() => info!(peer = %self.address, "server reached again"),
            Ok(_) => debug!(peer = %self.address, "connected to a server"),
            Err(error) if attempt == Attempt::Rejected => {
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
        first: Command,
        requests: &mut Requests,
    ) -> io::Result<Ended> {
        begin(link, first, requests);
        let (mut idle_periods, secrets) = (0, &self.shared.secrets);
        let is_outdated = || (secrets.primary(), secrets.tls.outgoing()) != proven;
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
                    idle_periods = 0;
                }
                event = link.next(BUDGET) => match event? {
                    Event::Frame(frame) => receive(frame, requests)?,
                    Event::Period if is_outdated() => return Ok(Ended::Outdated(None)),
                    Event::Period => {
                        link.outgoing.push(Frame::Ping);
                        idle_periods = if requests.is_empty() { idle_periods + 1 } else { 0 };
                        if PING_PERIOD * idle_periods >= IDLE_LIMIT {
                            return Ok(Ended::Idle);
                        }
                    }
                },
            }
        }
    }
}

/// Receives the responses that are still to come.
async fn drain(mut link: Link, mut requests: Requests) -> io::Result<()> {
    while requests.values().any(|waiting| !waiting.is_closed()) {
        match link.next(BUDGET).await? {
            Event::Frame(frame) => receive(frame, &mut requests)?,
            Event::Period => link.outgoing.push(Frame::Ping),
        }
    }
    Ok(())
}

fn begin(link: &mut Link, command: Command, requests: &mut Requests) {
    match command {
        Command::Send { request, kind, body, response } => {
            requests.insert(request, response);
            link.outgoing.push(Frame::Message { request, kind, body });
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
    if let Some(waiting) = requests.remove(&request) {
        let _ = waiting.send(response);
    }
    Ok(())
}

async fn connect(address: SocketAddr, secrets: &Secrets) -> Result<(Link, Proven), Rejection> {
    let too_late = |what| move |_| io::Error::new(io::ErrorKind::TimedOut, what);
    let (expected, factor) = secrets
        .distant
        .as_deref()
        .map_or((Expected::Server, 1), |name| (Expected::Distant(name), DISTANT_FACTOR));
    let connecting = timeout(CONNECT_LIMIT * factor, TcpStream::connect(address));
    let stream = connecting.await.map_err(too_late("the server does not answer"))??;
    prepare(&stream)?;
    let tls = secrets.tls.outgoing();
    let handshake = timeout(GREETING_LIMIT * factor, secrets.tls.connect(stream, expected));
    let mut stream = handshake.await.map_err(too_late("the server accepts no connections"))??;
    let greeting = timeout(GREETING_LIMIT * factor, greeting::as_client(&mut stream, secrets));
    let secret = greeting.await.map_err(too_late("the server accepts no connections"))??;
    Ok((Link::new(stream), (secret, tls)))
}
