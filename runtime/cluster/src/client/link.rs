//! The connection to the server that an agent follows: what is known of it, and the requests for the follower.

use super::tokens::Presenter;
use crate::forward::route::TIMEOUT;
use crate::network::Kind;
use crate::protocol::agents::{Cause, Failure, Operation, Response, Server};
use catalog::Interest;
use model::Index;
use net::peers::{Peers, Target};
use prost::Message;
use rutter_core::{Consistency, Credential};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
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
    next: Mutex<Round>,
    wake: Notify,
    /// How many further pages of changes have arrived.
    pages: AtomicU64,
}

/// A request with the rights with which it is made.
pub(super) type Authorized = (Operation, Credential);

impl Operation {
    /// This request with the agent's own permissions.
    pub(super) fn own(self) -> Authorized {
        (self, Credential::OWN)
    }

    /// Whether it is a client's read that waits at the server for a change.
    fn is_patient(&self) -> bool {
        matches!(self, Operation::Forward(request) if request.is_blocking())
    }
}

/// How requests reach a server.
pub(super) enum Route {
    Direct(Peers),
    /// Through this agent's own server, to the datacenter with this name.
    Through(std::sync::Arc<super::Shared>, String),
    #[cfg(test)]
    Simulated(std::sync::Arc<dyn SimulatedNetwork>),
}

/// Carries a request to a server of the same process, and its response back.
#[cfg(test)]
pub(crate) trait SimulatedNetwork: Send + Sync {
    fn call(
        &self,
        server: &Target,
        request: bytes::Bytes,
    ) -> rutter_core::BoxFuture<'_, Result<Response, Failure>>;
}

/// What the last response of a server said.
#[derive(Debug, Clone)]
pub(super) struct Contact {
    /// The server; `None` while none responds.
    pub server: Option<Target>,
    /// Why the last one that was tried did not.
    pub failure: String,
    /// The leader's address; `None` without a leader or a server.
    pub leader: Option<String>,
    pub servers: Vec<Server>,
    /// How old the rows were at `heard`; `None` if there never were any.
    pub age: Option<Duration>,
    /// When the response arrived, or the process started.
    pub heard: Instant,
    /// When the last server was lost, or the process started.
    pub lost: Instant,
    /// The version of the server's pool of datacenters.
    pub pool: u64,
    /// By how much the server's clock differs.
    pub clocks_apart: Duration,
    /// How the last round for another datacenter ended, or that there is none.
    pub following: rutter_core::Following,
    /// Whether gossip has no server of that datacenter as alive.
    pub has_failed: bool,
}

/// What readers and writers want from the follower's next request.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub wanted: BTreeSet<Interest>,
    pub at_least: Index,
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
            Some(age) if self.leader.is_some() => age,
            Some(age) => age + self.heard.elapsed(),
            None => Duration::ZERO,
        }
    }
}

impl Round {
    /// Whether anybody waits for it.
    pub fn is_requested(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn end(self, reached: Reached) {
        // A caller may have given up.
        self.waiting.into_iter().for_each(|waiting| _ = waiting.send(reached));
    }
}

fn too_slow() -> Failure {
    Failure::new(Cause::Unknown, "the server did not respond in time")
}

impl Link {
    /// A link without a server; `age` is that of the rows from the last run.
    pub fn new(route: Route, tokens: Presenter, age: Option<Duration>) -> Link {
        let heard = Instant::now();
        let contact = Contact {
            server: None,
            failure: String::new(),
            leader: None,
            servers: Vec::new(),
            age,
            heard,
            lost: heard,
            pool: 0,
            clocks_apart: Duration::ZERO,
            following: rutter_core::Following::Idle,
            has_failed: false,
        };
        let (next, wake, pages) = Default::default();
        Link { route, tokens, contact: watch::Sender::new(contact), next, wake, pages }
    }

    /// Waits for the end of a round that begins after this call, with what `add` adds to it.
    pub async fn round(&self, add: impl FnOnce(&mut Round)) -> Reached {
        let (sender, reached) = oneshot::channel();
        {
            let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
            add(&mut next);
            next.waiting.push(sender);
        }
        self.wake();
        reached.await.unwrap_or(Reached::Nobody)
    }

    /// Repeats rounds until one reaches `needed`; returns false if the deadline comes first and no rows arrive.
    ///
    /// So callers do not notice a change of the server or of the leader. When no server has responded for longer than
    /// such a change takes, one round is enough to fail.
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
                    Reached::Nobody if self.contact.borrow().lost.elapsed() > TIMEOUT => {
                        return false;
                    }
                    _ => sleep(PAUSE).await,
                }
            }
        };
        let mut attempts = std::pin::pin!(attempts);
        let mut deadline = deadline;
        let mut pages = self.pages.load(Relaxed);
        loop {
            match timeout_at(deadline, &mut attempts).await {
                Ok(is_reached) => return is_reached,
                Err(_) if self.pages.load(Relaxed) == pages => return false,
                Err(_) => (deadline, pages) = (Instant::now() + TIMEOUT, self.pages.load(Relaxed)),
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
        while !self.next.lock().unwrap_or_else(PoisonError::into_inner).is_requested() {
            self.woken().await;
        }
    }

    /// Takes what was requested for the next round.
    pub fn take_round(&self) -> Round {
        std::mem::take(&mut *self.next.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Sends a request to a server. After [`Cause::Unknown`] it may or may not have been executed.
    pub async fn send(
        &self,
        server: &Target,
        operation: Authorized,
        limit: Duration,
    ) -> Result<Response, Failure> {
        let is_patient = operation.0.is_patient();
        self.send_encoded(server, (self.encode(operation), is_patient), limit).await
    }

    /// The bytes of a request.
    pub fn encode(&self, (operation, credential): Authorized) -> bytes::Bytes {
        crate::protocol::agents::encode(operation, self.tokens.statement(&credential))
    }

    /// Sends the bytes of a request. They come with whether the connection may rest meanwhile.
    pub async fn send_encoded(
        &self,
        server: &Target,
        (request, is_patient): (bytes::Bytes, bool),
        limit: Duration,
    ) -> Result<Response, Failure> {
        let peers = match &self.route {
            Route::Direct(peers) => peers,
            #[cfg(test)]
            Route::Simulated(network) => {
                let response = timeout(limit, network.call(server, request)).await;
                return response.map_err(|_elapsed| too_slow())?;
            }
            Route::Through(home, datacenter) => {
                use crate::protocol::federation::{Operation::Relay as Relayed, Relay, Request};
                let own = home.link.contact.borrow().server.clone();
                let own = own.ok_or_else(|| {
                    Failure::new(Cause::Unavailable, "no server of this datacenter responds")
                })?;
                let relay = Relay {
                    datacenter: datacenter.clone(),
                    server: server.address.clone(),
                    request,
                };
                let operation = Operation::Sites(Request { operation: Some(Relayed(relay)) });
                let statement = home.link.tokens.statement(&Credential::OWN);
                let request = (crate::protocol::agents::encode(operation, statement), is_patient);
                return Box::pin(home.link.send_encoded(&own, request, limit)).await;
            }
        };
        let call = if is_patient { Peers::call_patiently } else { Peers::call };
        let bytes = match timeout(limit, call(peers, server.clone(), Kind::Agent as u8, request))
            .await
        {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(error)) => {
                return Err(match error.kind() {
                    ErrorKind::Unsupported => Failure::too_new(),
                    ErrorKind::NotConnected => Failure::new(Cause::Unavailable, error.to_string()),
                    _ => Failure::new(Cause::Unknown, error.to_string()),
                });
            }
            Err(_elapsed) => return Err(too_slow()),
        };
        let response = Response::decode(bytes);
        let mut response =
            response.map_err(|error| Failure::new(Cause::Unknown, error.to_string()))?;
        response.failure.take().map_or(Ok(response), Err)
    }

    /// Sends a request to the server that is followed; waits for one until the deadline.
    pub async fn call(
        &self,
        operation: Authorized,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        self.call_within(operation, deadline, CALL_LIMIT).await
    }

    /// The same with the time that the server may take.
    pub async fn call_within(
        &self,
        operation: Authorized,
        deadline: Instant,
        limit: Duration,
    ) -> Result<Response, Failure> {
        let no_server = || Failure::new(Cause::NoLeader, "");
        let mut contact = self.contact.subscribe();
        if contact.borrow().server.is_none()
            && !self.rounds(Reached::Server, deadline, |_| {}).await
        {
            return Err(no_server());
        }
        let server = contact.borrow().server.clone();
        let server =
            server.ok_or_else(|| Failure::new(Cause::Unavailable, "the server was lost"))?;
        tokio::select! {
            biased;
            response = self.send(&server, operation, limit) => response,
            _ = contact.wait_for(|now| now.server.is_none()) => {
                Err(Failure::new(Cause::Unknown, "the server was lost"))
            }
        }
    }

    /// Sends a request until a server has executed or refused it, or the time for a change of servers is over.
    /// `request` gets whether an earlier attempt may have been executed.
    pub async fn call_repeatedly(
        &self,
        request: impl Fn(bool) -> Authorized,
    ) -> Result<Response, Failure> {
        let deadline = Instant::now() + TIMEOUT;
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
