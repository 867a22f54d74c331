//! The way to the leader: where a request is executed, and how long it waits for that.
//!
//! The leader is looked up for each attempt, because it may change between two of them. While there is
//! none, a request waits instead of failing, so that clients do not notice most elections.

use crate::network::{Kind, Messenger};
use crate::protocol::leader::{self as wire, Done, LeaderFailure};
use algorithms::Backoff;
use consensus::{Leadership, Log, ProposeError, Server};
use model::Timestamp;
use rutter_core::BoxFuture;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// How long a request waits for a leader and its response, after a first attempt that failed.
///
/// A longer time hides longer outages from clients, whose own timeouts are often about ten seconds.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// The first and the longest delay between two attempts.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(250));

/// The way of one server to the leader.
pub(crate) struct Route {
    pub log: Arc<dyn Log>,
    leadership: watch::Receiver<Leadership>,
    /// `None` if this server is configured to be alone.
    messenger: Option<Arc<dyn Messenger>>,
    newest_time: AtomicU64,
    /// Makes delays differ between servers and attempts.
    jitter: AtomicU64,
}

/// The server that executes a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Leader {
    Here,
    There(Server),
    Unknown,
}

impl Route {
    /// `seed` must differ between servers.
    pub fn new(log: Arc<dyn Log>, messenger: Option<Arc<dyn Messenger>>, seed: u64) -> Route {
        let leadership = log.leadership();
        let newest_time = AtomicU64::new(0);
        let jitter = AtomicU64::new(seed);
        Route { log, leadership, messenger, newest_time, jitter }
    }

    /// Whether another server may become the leader.
    pub fn has_others(&self) -> bool {
        self.messenger.is_some()
    }

    /// The current leader. A server that is configured to be alone counts as the leader even before
    /// it is elected, because its log makes requests wait for the election.
    pub fn leader(&self) -> Leader {
        if self.messenger.is_none() {
            return Leader::Here;
        }

        let now = self.leadership.borrow();
        match &now.leader {
            _ if now.is_leader => Leader::Here,
            // The address is unknown until this server has the entry that added the leader.
            Some(server) if !server.address.is_empty() => Leader::There(server.clone()),
            _ => Leader::Unknown,
        }
    }

    /// Whether a leader is known.
    pub fn knows_leader(&self) -> bool {
        self.leadership.borrow().leader.is_some()
    }

    /// The leader, as the log reports it.
    pub fn leadership(&self) -> Leadership {
        self.leadership.borrow().clone()
    }

    /// Sends a request to another server and waits for its response as long as that server leads.
    ///
    /// If the request was certainly not delivered, the error is `NoLeader`; if it may have been, `Unknown`.
    pub async fn call(&self, to: Server, kind: Kind, body: &[u8]) -> Result<Done, LeaderFailure> {
        let Some(messenger) = &self.messenger else { return Err(ProposeError::NoLeader.into()) };

        let id = to.id;
        let mut leadership = self.leadership.clone();
        let is_other = |now: &Leadership| now.leader.as_ref().is_none_or(|leader| leader.id != id);
        let response = tokio::select! {
            biased;
            response = messenger.call(to, kind, wire::request(id, body)) => response,
            _ = leadership.wait_for(is_other) => return Err(ProposeError::Unknown.into()),
        };

        let done = match response {
            Ok(response) => wire::result(response)?,
            Err(error) if error.kind() == io::ErrorKind::NotConnected => {
                return Err(ProposeError::NoLeader.into());
            }
            Err(_) => return Err(ProposeError::Unknown.into()),
        };

        self.newest_time.store(done.time.0, Ordering::Relaxed);
        Ok(done)
    }

    /// The time of the catalog that the leader reported last, which may be newer than this server's view.
    pub fn newest_time(&self) -> Timestamp {
        Timestamp(self.newest_time.load(Ordering::Relaxed))
    }

    /// The attempts to execute one request; their time begins now.
    pub fn attempts(&self) -> Attempts<'_> {
        let end = Some(self.log.sleep(TIMEOUT));
        let tried = leader_in_term(&self.leadership.borrow());
        Attempts { route: self, end, tried, pause: PAUSES }
    }
}

/// The attempts to execute one request.
pub(crate) struct Attempts<'r> {
    route: &'r Route,
    /// The timer for all attempts together; `None` once it has fired.
    end: Option<BoxFuture<'static, ()>>,
    /// The leader of the last attempt.
    tried: Option<LeaderInTerm>,
    pause: Backoff,
}

/// Identifies a leader. A server that is elected again counts as another leader.
#[derive(Clone, Copy, PartialEq, Eq)]
struct LeaderInTerm {
    term: u64,
    id: u64,
}

fn leader_in_term(now: &Leadership) -> Option<LeaderInTerm> {
    now.leader.as_ref().map(|leader| LeaderInTerm { term: now.term, id: leader.id })
}

impl Attempts<'_> {
    /// Runs an attempt; returns `None` if the time is over first.
    pub async fn run<T>(&mut self, attempt: impl Future<Output = T>) -> Option<T> {
        let end = self.end.as_mut()?;
        tokio::select! {
            biased;
            done = attempt => return Some(done),
            () = end => {}
        }

        // A future that has completed must not be polled again.
        self.end = None;
        None
    }

    /// Waits before the next attempt: for another leader or, if the last one stays, for a growing time.
    /// Returns false if the time is over first, or if this server stops.
    pub async fn pause(&mut self) -> bool {
        let route = self.route;
        let tried = self.tried;
        let seed = route.jitter.fetch_add(1, Ordering::Relaxed);
        let pause = route.log.sleep(self.pause.seeded_wait(seed));

        let mut leadership = route.leadership.clone();
        let mut others = route.leadership.clone();
        let is_other = |now: &Leadership| now.leader.is_some() && leader_in_term(now) != tried;
        let waited = self.run(async move {
            tokio::select! {
                biased;
                _ = others.wait_for(is_other) => {}
                () = pause => {}
            }
            // An error means that the log has stopped, so that there will be no leader.
            leadership.wait_for(|now| now.leader.is_some()).await.is_ok()
        });
        let may_repeat = waited.await == Some(true);

        self.tried = leader_in_term(&route.leadership.borrow());
        may_repeat
    }
}
