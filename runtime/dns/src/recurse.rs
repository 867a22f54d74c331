//! Recursors: other resolvers, which answer for names outside our zones.
//!
//! ```text
//! query ─► cache ─► a flight for the same query ─► recursor 1 ─► recursor 2 ─► … ─► an expired response ─► SERVFAIL
//! ```
//!
//! | module | contains |
//! |---|---|
//! | `routes` | which recursors a name goes to, and in which order |
//! | `recursor`, `transport` | one recursor; the exchange |
//! | `health` | whether a recursor responds |
//! | `message` | the query and the response as they are passed on |
//! | `cache` | responses, for their TTL |
//! | `hosts` | the addresses of instances that are registered with a host name |
//! | `srv` | the agent's own lookups of SRV records, over the same transport |
//! | `metrics` | the metrics |
//!
//! NOERROR and NXDOMAIN are passed on; after any other response the next recursor is queried. Identical queries share
//! a flight. So a recursor that forwards a query back to us waits for its own query. `recursor` finds that out, and only
//! that query fails.

mod cache;
mod health;
mod hosts;
mod message;
mod metrics;
mod recursor;
mod routes;
mod srv;
mod transport;

pub(crate) use hosts::{Hosts, NameRecord, Resolution};
pub(crate) use metrics::Metrics;
pub(crate) use routes::{Route, Routes};
pub use srv::{NoTargets, SrvResolver};

use crate::answer::{Channel, Reply};
use crate::config::Limits;
use algorithms::sync::lock;
use cache::{Cache, Found};
use dnswire::{ExtendedError, Head, Name, Question, Writer};
use message::{Age, Key, Query, Response};
use metrics::Result as Counted;
use net::connections::Connections;
use recursor::PROBE;
use std::collections::HashMap;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};

/// How long a client waits if there is an expired response for it (RFC 8767 §5).
const TIMEOUT: Duration = Duration::from_millis(1800);

/// The size of a response that every client accepts.
const SMALL: usize = 512;

/// Why there is no response.
type Reason = Arc<str>;

type Outcome = Result<Arc<Response>, Reason>;

/// A query that is under way: its outcome, once it is known.
type Flight = watch::Sender<Option<Outcome>>;

/// Forwards queries to recursors.
#[derive(Debug)]
pub(crate) struct Recursion {
    cache: Mutex<Cache>,
    /// Queries under way, by transport, size and question.
    flights: Mutex<HashMap<(Option<u16>, Key), Flight>>,
    /// Queries that wait for recursors.
    waiting: Connections,
    /// Permits for queries to recursors.
    sent: Semaphore,
    metrics: Metrics,
}

/// Why a forwarded query has no response.
pub(crate) struct Unanswered {
    pub reason: Reason,
    /// Whether all recursors send the query back, and so take us for the authority.
    pub is_loop: bool,
}

/// A query to forward.
pub(crate) struct Forwarding<'q> {
    pub channel: Channel,
    pub packet: &'q [u8],
    pub question: &'q Question<'q>,
    pub client: IpAddr,
    /// The longest TTL in the response.
    pub max_ttl: Option<u32>,
}

/// A response for a client.
pub(crate) struct Forwarded {
    pub message: Vec<u8>,
    pub is_truncated: bool,
    pub rcode: u8,
}

impl Recursion {
    pub fn new(limits: &Limits, metrics: Metrics) -> Recursion {
        Recursion {
            cache: Mutex::new(Cache::new(limits.recursor_cache_bytes)),
            flights: Mutex::default(),
            waiting: Connections::new(limits.waiting_per_client, limits.waiting_for_recursors),
            sent: Semaphore::new(limits.sent_to_recursors),
            metrics,
        }
    }

    /// Drops the responses for names that other recursors answer from now on.
    pub fn reroute(&self, before: &Routes, now: &Routes) {
        if now.is_same(before) {
            return;
        }
        let stays =
            |key: &Key| Name::parse(&key.question).is_ok_and(|name| now.is_same_for(&name, before));
        lock(&self.cache).retain(stays);
    }

    /// Obtains the response to a query. `None` if queries of its kind are not forwarded.
    pub async fn forward(
        self: &Arc<Self>,
        route: Route,
        forwarding: Forwarding<'_>,
    ) -> Option<Result<Forwarded, Unanswered>> {
        let Forwarding { channel, packet, question, client, max_ttl } = forwarding;
        let query = Query::new(channel, packet, question)?;

        let (response, age) = match self.obtain(route.clone(), &query, client).await {
            Ok(obtained) => obtained,
            Err(reason) => {
                let is_loop = route.recursors.iter().all(|recursor| recursor.loops(&query));
                return Some(Err(Unanswered { reason, is_loop }));
            }
        };

        let (mut message, is_truncated) = response.for_client(&query, age);
        if let Some(max_ttl) = max_ttl {
            response.limit_ttls(&mut message, max_ttl);
        }
        Some(Ok(Forwarded { message, is_truncated, rcode: response.rcode() }))
    }

    /// The response to a query, from the cache or from a recursor.
    async fn obtain(
        self: &Arc<Self>,
        route: Route,
        query: &Query,
        client: IpAddr,
    ) -> Result<(Arc<Response>, Age), Reason> {
        let found = match query.may_be_cached() {
            true => lock(&self.cache).find(&query.key, Instant::now()),
            false => Found::Nothing(None),
        };
        let stale = match found {
            Found::Fresh(response, age) => {
                self.metrics.count(Counted::Cached);
                return Ok((response, age));
            }
            Found::Failed(reason, stale) => return self.or_stale(stale, reason),
            Found::Nothing(stale) => stale,
        };
        let Ok(_permit) = self.waiting.acquire(client) else {
            self.metrics.count(Counted::Shed);
            return Err("too many queries are waiting for recursors".into());
        };
        let mut flight = self.join(route, query);
        let landed =
            async { flight.wait_for(Option::is_some).await.ok().and_then(|done| done.clone()) };
        let outcome = match &stale {
            None => landed.await,
            Some(_) => tokio::time::timeout(TIMEOUT, landed).await.unwrap_or_default(),
        };
        match outcome.unwrap_or_else(|| Err("no recursor responded in time".into())) {
            Ok(response) => {
                self.metrics.count(Counted::Forwarded);
                Ok((response, Age::New))
            }
            Err(reason) => self.or_stale(stale, reason),
        }
    }

    fn or_stale(
        &self,
        stale: Option<Arc<Response>>,
        reason: Reason,
    ) -> Result<(Arc<Response>, Age), Reason> {
        self.metrics.count(if stale.is_some() { Counted::Stale } else { Counted::Failed });
        stale.map(|response| (response, Age::Stale)).ok_or(reason)
    }

    /// Joins the flight of an identical query, or starts one. It continues without the client.
    fn join(self: &Arc<Self>, route: Route, query: &Query) -> watch::Receiver<Option<Outcome>> {
        let key = (query.udp_size, query.key.clone());
        let mut flights = lock(&self.flights);
        if let Some(flight) = flights.get(&key) {
            return flight.subscribe();
        }
        let (flight, outcome) = watch::channel(None);
        flights.insert(key.clone(), flight.clone());
        let landing = Landing { recursion: Arc::clone(self), key };
        let query = query.clone();
        tokio::spawn(async move {
            let recursion = &landing.recursion;
            let outcome = recursion.query_in_order(route, &query).await;
            if query.may_be_cached() {
                let mut cache = lock(&recursion.cache);
                let now = Instant::now();
                match &outcome {
                    Ok(response) => cache.keep(&query.key, response, now),
                    Err(reason) => cache.fail(&query.key, reason, now),
                }
            }
            drop(landing);
            flight.send_replace(Some(outcome));
        });
        outcome
    }

    /// Queries the recursors one after the other until one has a response.
    async fn query_in_order(self: &Arc<Self>, route: Route, query: &Query) -> Outcome {
        let Ok(_permit) = tokio::time::timeout(route.timeout, self.sent.acquire()).await else {
            return Err("too many queries were sent to recursors".into());
        };
        let mut reasons = String::new();
        for recursor in &route.recursors {
            let begun = Instant::now();
            let received =
                recursor.exchange(query, route.timeout, || self.is_queried_twice(query)).await;
            let result = received.as_ref().map_or_else(|failure| failure.name(), |_| "answered");
            self.metrics.responded(recursor.address, result, begun.elapsed());
            let failure = match received {
                Ok(response) => return Ok(Arc::new(response)),
                Err(failure) => failure,
            };

            tracing::debug!(recursor = %recursor.address, error = %failure, "dns query failed");
            let separator = if reasons.is_empty() { "" } else { "; " };
            let _ = write!(reasons, "{separator}{}: {failure}", recursor.address);
        }
        match reasons.is_empty() {
            true => Err("no recursors for this name".into()),
            false => Err(reasons.into()),
        }
    }

    /// Whether more than one client waits for the response to this question: perhaps the recursor is one of them.
    fn is_queried_twice(&self, query: &Query) -> bool {
        let flights = lock(&self.flights);
        let same = flights.iter().filter(|((_, key), _)| key.question == query.key.question);
        same.map(|(_, flight)| flight.receiver_count()).sum::<usize>() > 1
    }
}

/// Removes a flight from the list, also after a panic.
struct Landing {
    recursion: Arc<Recursion>,
    key: (Option<u16>, Key),
}

impl Drop for Landing {
    fn drop(&mut self) {
        lock(&self.recursion.flights).remove(&self.key);
    }
}

/// A response without records, with the reason for clients that send EDNS.
pub(crate) fn failure(question: &Question<'_>, code: u8, reason: &str) -> (Reply, Vec<u8>) {
    let mut message = vec![0; SMALL];
    let mut writer = Writer::new(&mut message, question, SMALL);
    if let Some(edns) = &question.edns {
        let text = reason.as_bytes();
        let error = ExtendedError { code: ExtendedError::NO_REACHABLE_AUTHORITY, text };
        // Question, subnet and error code fit in any response.
        let _ = writer.opt(edns, code, Some(error));
    }
    let head = Head { rcode: code, recursion_available: true, ..Head::default() };
    let length = writer.finish(head);
    message.truncate(length);
    (Reply { qtype: question.qtype, ..Reply::error(length, code) }, message)
}

/// The number in the name of a query that shows whether queries come back.
pub(crate) fn probe_number(name: &Name) -> Option<u64> {
    let digits = name.labels().checked_sub(1).and_then(|_| name.label(0).strip_prefix(PROBE))?;
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}
