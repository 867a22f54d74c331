//! The connection to the server that an agent follows. Writes and other calls are sent directly.
//! Readers that need rows or a confirmation add their needs to the next *round*, the follower's
//! next request for changes, and wait for its end.

use super::ClientState;
use super::tokens::Presenter;
use crate::forward::route::TIMEOUT;
use crate::network::Kind;
use crate::protocol::agents::{Cause, Operation, Response, RpcFailure, Server};
use crate::protocol::federation::{self, Relay};
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::Interest;
use model::Index;
use net::peers::{Peers, Target};
use prost::Message;
use rutter_core::{Consistency, Credential};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The time between two attempts of a request that found no server or no leader.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// How long a server may take to execute a request; it waits for a leader itself.
const CALL_LIMIT: Duration = Duration::from_secs(12);

/// The connection of an agent.
pub(super) struct Link {
    route: Route,
    pub tokens: Presenter,
    pub contact: watch::Sender<Contact>,
    /// Whether the last response of a server has said that an operator has removed this machine.
    pub is_removed: watch::Sender<bool>,
    /// What clients have requested since the present round began.
    next: Mutex<Round>,
    wake: Notify,
    /// Counts the pages of long responses, so that waiting callers can tell that a round makes
    /// progress.
    pages: AtomicU64,
}

/// A request, and the credential by which the server authorizes it.
#[derive(Clone)]
pub(super) struct Authorized {
    operation: Operation,
    credential: Credential,
}

/// A request that is ready to be sent.
pub(super) struct EncodedRequest {
    pub bytes: Bytes,
    /// Whether it is expected to wait at the server, so that the connection may rest meanwhile.
    pub is_long_poll: bool,
}

/// A response, and the server that has sent it.
pub(super) struct Answered {
    pub server: Target,
    pub response: Response,
}

impl Operation {
    /// This request with the agent's own permissions.
    pub(super) fn own(self) -> Authorized {
        self.authorized_by(Credential::OWN)
    }

    /// This request with the permissions of a credential.
    pub(super) fn authorized_by(self, credential: Credential) -> Authorized {
        Authorized { operation: self, credential }
    }

    /// Whether it is a read that waits at the server for a change.
    fn is_long_poll(&self) -> bool {
        match self {
            Operation::Forward(request) => request.is_blocking(),
            Operation::DeliverSites(request) => request.waits(),
            _ => false,
        }
    }
}

/// How requests reach a server.
pub(super) enum Route {
    Direct(Peers),
    /// Through this agent's own server, to the datacenter with this name.
    Through(Arc<ClientState>, String),
    #[cfg(test)]
    Simulated(Arc<dyn SimulatedNetwork>),
}

/// Carries a request to a server of the same process, and its response back.
#[cfg(test)]
pub(crate) trait SimulatedNetwork: Send + Sync {
    fn call(
        &self,
        server: &Target,
        request: Bytes,
    ) -> rutter_core::BoxFuture<'_, Result<Response, RpcFailure>>;
}

/// What the last response of a server said.
#[derive(Debug, Clone)]
pub(super) struct Contact {
    /// The server; `None` while none responds.
    pub server: Option<Target>,
    /// Why the last server that was tried did not respond.
    pub failure: String,
    /// The leader's address; `None` without a leader or a server.
    pub leader: Option<String>,
    pub servers: Vec<Server>,
    /// How old the rows were at `responded_at`; `None` if there never were any.
    pub age: Option<Duration>,
    /// When the response arrived, or the process started.
    pub responded_at: Instant,
    /// When the last server was lost, or the process started.
    pub lost_at: Instant,
    /// The version of the server's pool of datacenters.
    pub pool: u64,
    /// By how much the server's clock differs.
    pub clocks_apart: Duration,
    /// For another datacenter: whether the last round reached a server, or whether the feed is
    /// idle.
    pub following: rutter_core::Following,
    /// For another datacenter: whether gossip lists none of its servers as alive.
    pub has_failed: bool,
}

/// What readers and writers want from the follower's next request.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// The interests whose rows readers lack.
    pub interests: BTreeSet<Interest>,
    /// The index that the rows should reach.
    pub at_least: Index,
    /// The strongest confirmation that a reader needs.
    pub confirm: Option<Consistency>,
    waiting: Vec<oneshot::Sender<Reached>>,
}

/// How a round ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reached {
    Nobody,
    Server,
    /// The leader has confirmed that the rows have all writes that were acknowledged before.
    Leader,
}

impl Contact {
    /// How old the rows may be now.
    pub fn age(&self) -> Duration {
        match self.age {
            // A server with a leader sends each change at once, so the rows do not age meanwhile.
            Some(age) if self.leader.is_some() => age,
            _ => self.worst_age(),
        }
    }

    /// How old the rows are if the connection failed unnoticed right after the last response.
    pub fn worst_age(&self) -> Duration {
        self.age.map_or(Duration::ZERO, |age| age + self.responded_at.elapsed())
    }
}

impl Round {
    /// Whether anybody waits for it.
    pub fn is_requested(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Tells all who wait for this round how it has ended.
    pub fn end(self, reached: Reached) {
        for waiting in self.waiting {
            // A caller may have given up.
            let _ = waiting.send(reached);
        }
    }
}

/// A failure whose cause tells whether the request may have been executed.
fn connection_failure(error: &std::io::Error) -> RpcFailure {
    match error.kind() {
        ErrorKind::Unsupported => RpcFailure::too_new(),
        ErrorKind::NotConnected => RpcFailure::new(Cause::Unavailable, error.to_string()),
        _ => RpcFailure::new(Cause::Unknown, error.to_string()),
    }
}

fn too_slow() -> RpcFailure {
    RpcFailure::new(Cause::Unknown, "the server did not respond in time")
}

impl Link {
    /// A link without a server. `age` is the age of the rows that the last run has saved, if there
    /// are any.
    pub fn new(route: Route, tokens: Presenter, age: Option<Duration>) -> Link {
        let now = Instant::now();
        let contact = Contact {
            server: None,
            failure: String::new(),
            leader: None,
            servers: Vec::new(),
            age,
            responded_at: now,
            lost_at: now,
            pool: 0,
            clocks_apart: Duration::ZERO,
            following: rutter_core::Following::Idle,
            has_failed: false,
        };

        Link {
            route,
            tokens,
            contact: watch::Sender::new(contact),
            is_removed: watch::Sender::new(false),
            next: Mutex::default(),
            wake: Notify::new(),
            pages: AtomicU64::new(0),
        }
    }

    /// Lets `add` put the caller's needs into the next round, and waits until that round has ended.
    pub async fn round(&self, add: impl FnOnce(&mut Round)) -> Reached {
        let (sender, reached) = oneshot::channel();
        {
            let mut next = self.next_round();
            add(&mut next);
            next.waiting.push(sender);
        }

        self.wake();
        reached.await.unwrap_or(Reached::Nobody)
    }

    /// Repeats rounds until one reaches `needed`; returns false if the deadline comes first and no rows arrive.
    ///
    /// The repetition hides a change of the server or of the leader from callers. If no server has
    /// responded for longer than such a change takes, this gives up after one round.
    pub async fn rounds(
        &self,
        needed: Reached,
        deadline: Instant,
        add: impl Fn(&mut Round),
    ) -> bool {
        let attempts = async {
            loop {
                match self.round(&add).await {
                    reached if reached >= needed => return true,
                    Reached::Nobody if self.contact.borrow().lost_at.elapsed() > TIMEOUT => {
                        return false;
                    }
                    _ => sleep(PAUSE).await,
                }
            }
        };

        // A long response may take longer than the deadline, which is extended while pages arrive.
        let mut attempts = std::pin::pin!(attempts);
        let mut deadline = deadline;
        let mut pages = self.pages.load(Relaxed);
        loop {
            match timeout_at(deadline, &mut attempts).await {
                Ok(is_reached) => return is_reached,
                Err(_) if self.pages.load(Relaxed) == pages => return false,
                Err(_) => {
                    deadline = Instant::now() + TIMEOUT;
                    pages = self.pages.load(Relaxed);
                }
            }
        }
    }

    /// Notes that a round has made progress.
    pub fn count_page(&self) {
        self.pages.fetch_add(1, Relaxed);
    }

    /// Makes the follower begin a round.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Waits until the follower is to begin a round.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Waits until a client waits for the next round.
    pub async fn requested(&self) {
        while !self.next_round().is_requested() {
            self.woken().await;
        }
    }

    /// Takes what was requested for the next round.
    pub fn take_round(&self) -> Round {
        std::mem::take(&mut *self.next_round())
    }

    fn next_round(&self) -> MutexGuard<'_, Round> {
        lock(&self.next)
    }

    /// Sends a request to a server. After [`Cause::Unknown`] it may or may not have been executed.
    pub async fn send(
        &self,
        server: &Target,
        request: Authorized,
        limit: Duration,
    ) -> Result<Response, RpcFailure> {
        let is_long_poll = request.operation.is_long_poll();
        let bytes = self.encode(request);
        self.send_encoded(server, EncodedRequest { bytes, is_long_poll }, limit).await
    }

    /// The bytes of a request.
    pub fn encode(&self, request: Authorized) -> Bytes {
        let statement = self.tokens.statement(&request.credential);
        crate::protocol::agents::encode(request.operation, statement)
    }

    /// Like [`Link::send`], for a request that is encoded already.
    pub async fn send_encoded(
        &self,
        server: &Target,
        request: EncodedRequest,
        limit: Duration,
    ) -> Result<Response, RpcFailure> {
        let peers = match &self.route {
            Route::Direct(peers) => peers,
            #[cfg(test)]
            Route::Simulated(network) => {
                let response = timeout(limit, network.call(server, request.bytes)).await;
                return response.map_err(|_elapsed| too_slow())?;
            }
            Route::Through(home, datacenter) => {
                let Some(own_server) = home.link.server() else {
                    let text = "no server of this datacenter responds";
                    return Err(RpcFailure::new(Cause::Unavailable, text));
                };

                let request = home.link.wrap_for_relay(request, datacenter, server);
                // Boxed, because the call is recursive.
                return Box::pin(home.link.send_encoded(&own_server, request, limit)).await;
            }
        };

        let call = if request.is_long_poll { Peers::call_patiently } else { Peers::call };
        let bytes = timeout(limit, call(peers, server.clone(), Kind::Agent as u8, request.bytes))
            .await
            .map_err(|_elapsed| too_slow())?
            .map_err(|error| connection_failure(&error))?;

        let mut response = Response::decode(bytes)
            .map_err(|error| RpcFailure::new(Cause::Unknown, error.to_string()))?;

        let is_removed = response.failure.as_ref().is_some_and(|failure| failure.is_removed);
        if *self.is_removed.borrow() != is_removed {
            self.is_removed.send_replace(is_removed);
        }

        match response.failure.take() {
            Some(failure) => Err(failure),
            None => Ok(response),
        }
    }

    /// Wraps a request, so that this agent's server passes it to a server of another datacenter.
    fn wrap_for_relay(
        &self,
        request: EncodedRequest,
        datacenter: &str,
        server: &Target,
    ) -> EncodedRequest {
        let relay = Relay {
            datacenter: datacenter.to_owned(),
            server: server.address.clone(),
            request: request.bytes,
        };
        let operation = Some(federation::Operation::Relay(relay));
        let bytes = self.encode(Operation::Datacenters(federation::Request { operation }).own());

        EncodedRequest { bytes, is_long_poll: request.is_long_poll }
    }

    /// The server that this agent follows; `None` while none responds.
    pub fn server(&self) -> Option<Target> {
        self.contact.borrow().server.clone()
    }

    /// Sends a request to the server that is followed; waits for one until the deadline.
    pub async fn call(
        &self,
        request: Authorized,
        deadline: Instant,
    ) -> Result<Response, RpcFailure> {
        self.call_within(request, deadline, CALL_LIMIT).await
    }

    /// Like [`Link::call`], with `limit` as the time that the server may take.
    pub async fn call_within(
        &self,
        request: Authorized,
        deadline: Instant,
        limit: Duration,
    ) -> Result<Response, RpcFailure> {
        Ok(self.call_followed(request, deadline, limit).await?.response)
    }

    /// Like [`Link::call_within`], and also tells which server has responded.
    pub async fn call_followed(
        &self,
        request: Authorized,
        deadline: Instant,
        limit: Duration,
    ) -> Result<Answered, RpcFailure> {
        let mut contact = self.contact.subscribe();
        if contact.borrow().server.is_none()
            && !self.rounds(Reached::Server, deadline, |_| {}).await
        {
            return Err(RpcFailure::new(Cause::NoLeader, ""));
        }
        let Some(server) = self.server() else {
            return Err(RpcFailure::new(Cause::Unavailable, "the server was lost"));
        };

        let response = tokio::select! {
            biased;
            response = self.send(&server, request, limit) => response?,
            _ = contact.wait_for(|now| now.server.is_none()) => {
                return Err(RpcFailure::new(Cause::Unknown, "the server was lost"));
            }
        };

        Ok(Answered { server, response })
    }

    /// Sends a request until a server has executed or refused it, or the time for a change of servers is over.
    /// The argument of `request` says whether an earlier attempt may have been executed.
    pub async fn call_repeatedly(
        &self,
        request: impl Fn(bool) -> Authorized,
    ) -> Result<Response, RpcFailure> {
        let deadline = Instant::now() + TIMEOUT;
        // Once an attempt may have been executed, no later failure may claim that nothing has changed.
        let mut uncertain = None;
        let has_server = || self.contact.borrow().server.is_some();

        loop {
            let had_server = has_server();
            let failure = match self.call(request(uncertain.is_some()), deadline).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };

            let may_repeat = match failure.cause() {
                Cause::Unknown | Cause::Unavailable => true,
                // A server waits for a leader as long as this agent does. It reports this sooner only while it stops.
                Cause::NoLeader => had_server || has_server(),
                _ => false,
            };
            if failure.cause() == Cause::Unknown {
                uncertain = Some(failure.clone());
            }
            if !may_repeat || Instant::now() >= deadline {
                return Err(uncertain.unwrap_or(failure));
            }

            // The follower finds out whether the server is gone.
            self.wake();
            sleep(PAUSE).await;
        }
    }
}
