//! One recursor: sends it queries, and remembers whether it responds.

use super::health::{Health, Trouble};
use super::message::{Query, Response};
use super::transport;
use dnswire::rcode;
use std::fmt;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The beginning of the label that shows whether a query comes back; sixteen digits follow.
pub(super) const PROBE: &[u8] = b"rutter-";

/// How long to wait for a query to come back. If it takes longer, the loop is noted then.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// The shortest time between two such queries.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// A recursor.
#[derive(Debug)]
pub(crate) struct Recursor {
    pub address: SocketAddr,
    state: Mutex<State>,
    /// Held while a query is sent to see whether it comes back.
    probing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    health: Health,
    /// The number of the latest query that was sent to see whether it comes back, and when the next one may be.
    probe: Option<(Instant, u64)>,
}

/// Why a recursor gave no usable response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// None arrived in time.
    Silent,
    /// The system could not send the query, or reported that nothing listens there.
    Unreachable,
    /// It reports an error.
    Rejected(u8),
    /// It sent something else.
    Malformed,
    /// It would send the query back.
    Loop,
}

impl Failure {
    /// The value of the metric's `result` label.
    pub fn name(self) -> &'static str {
        match self {
            Failure::Silent => "timeout",
            Failure::Unreachable => "unreachable",
            Failure::Rejected(_) => "rejected",
            Failure::Malformed => "malformed",
            Failure::Loop => "loop",
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Silent => f.write_str("no response in time"),
            Failure::Unreachable => f.write_str("unreachable"),
            Failure::Rejected(rcode::SERVFAIL) => f.write_str("SERVFAIL"),
            Failure::Rejected(rcode::REFUSED) => f.write_str("REFUSED"),
            Failure::Rejected(code) => write!(f, "response code {code}"),
            Failure::Malformed => f.write_str("malformed response"),
            Failure::Loop => f.write_str("forwards queries to this server"),
        }
    }
}

impl Recursor {
    pub fn new(address: SocketAddr) -> Recursor {
        Recursor { address, state: Mutex::default(), probing: tokio::sync::Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why it should be queried after the others, or not at all.
    pub fn trouble(&self, now: Instant) -> Option<Trouble> {
        self.state().health.trouble(now)
    }

    /// Sends a query and waits for the response.
    pub async fn exchange(&self, query: &Query, timeout: Duration) -> Result<Response, Failure> {
        if self.loops() {
            return Err(Failure::Loop);
        }
        let sent = tokio::time::timeout(timeout, transport::exchange(self.address, query));
        let received = sent.await.unwrap_or(Err(Failure::Silent))?;
        let response = Response::read(received, query).ok_or(Failure::Malformed)?;
        match response.rcode() {
            rcode::NOERROR | rcode::NXDOMAIN => Ok(response),
            code => Err(Failure::Rejected(code)),
        }
    }

    /// Notes whether the recursor responded, and logs each change.
    pub fn note(&self, failure: Option<Failure>) {
        let trouble = match failure {
            Some(Failure::Silent | Failure::Unreachable) => Some(Trouble::Silent),
            Some(Failure::Loop) => Some(Trouble::Loop),
            None | Some(Failure::Rejected(_) | Failure::Malformed) => None,
        };
        let (recursor, mut state) = (self.address, self.state());
        if !state.health.note(trouble, Instant::now()) {
            return;
        }
        match trouble {
            Some(Trouble::Silent) => tracing::warn!(%recursor, "dns recursor does not respond"),
            Some(Trouble::Loop) => {
                tracing::warn!(%recursor, "dns recursor forwards queries to this server and is not used");
            }
            None => tracing::info!(%recursor, "dns recursor responds again"),
        }
    }

    /// Whether the recursor sends our queries back. Unless this is known, it gets a query for a unique name below the
    /// queried one.
    pub async fn sends_back(&self, query: &Query) -> bool {
        let _probing = self.probing.lock().await;
        let number = RandomState::new().build_hasher().finish();
        let label = [PROBE, format!("{number:016x}").as_bytes()].concat();
        let name = [&[label.len() as u8], &label[..], query.name()].concat();
        if !self.loops() && name.len() <= dnswire::MAX_NAME && self.begin_probe(number) {
            // The response does not matter, only whether the query comes back.
            let _ = self.exchange(&Query::own(&name, query.qtype()), PROBE_TIMEOUT).await;
        }
        self.loops()
    }

    fn loops(&self) -> bool {
        self.trouble(Instant::now()) == Some(Trouble::Loop)
    }

    /// Takes the number of a query that shows whether the recursor sends queries back. Returns false if there was
    /// such a query lately.
    fn begin_probe(&self, number: u64) -> bool {
        let (now, mut state) = (Instant::now(), self.state());
        let is_due = state.probe.is_none_or(|(next, _)| now >= next);
        if is_due {
            state.probe = Some((now + PROBE_INTERVAL, number));
        }
        is_due
    }

    /// Notes that the query with this number came back; returns whether it was this recursor's.
    pub fn came_back(&self, number: u64) -> bool {
        let is_ours = self.state().probe.is_some_and(|(_, probe)| probe == number);
        if is_ours {
            self.note(Some(Failure::Loop));
        }
        is_ours
    }
}
