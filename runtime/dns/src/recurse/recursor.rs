//! One recursor: sends it queries, and finds out why one gets no response.
//!
//! | suspicion | test |
//! |---|---|
//! | it forwards the question back to us, where it waits for itself | a query for a unique name below the queried one |
//! | it is down, and not only slow for this name | a query for `localhost`, which resolvers answer themselves |

use super::health::Health;
use super::message::{Query, Response};
use super::transport;
use algorithms::sync::lock;
use dnswire::{Name, rcode, rtype};
use rutter_core::{Finding, FindingKind};
use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The beginning of the label that shows whether a query comes back; sixteen digits follow.
pub(super) const PROBE: &[u8] = b"rutter-";

/// How often a query without a response checks whether it may have come back.
const SUSPICION_PERIOD: Duration = Duration::from_millis(50);

/// After a probe that did not come back, no other is sent for this time. A slow and popular name looks like a loop too.
const PROBE_PAUSE: Duration = Duration::from_secs(1);

/// How long [`Recursor::examine`] waits for a silent recursor.
const RETEST_TIMEOUT: Duration = Duration::from_secs(2);

const LOCALHOST: &[u8] = b"\x09localhost\0";

/// A recursor.
#[derive(Debug)]
pub(crate) struct Recursor {
    pub address: SocketAddr,
    state: Mutex<State>,
    /// Held during the query for `localhost`.
    testing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    health: Health,
    /// The probes that may still come back, by their numbers.
    probes: HashMap<u64, oneshot::Sender<()>>,
    /// When a probe last got a response without coming back.
    cleared: Option<Instant>,
}

/// Why a recursor gave no usable response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecursorFailure {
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

impl RecursorFailure {
    /// The value of the metric's `result` label.
    pub fn name(self) -> &'static str {
        match self {
            RecursorFailure::Silent => "timeout",
            RecursorFailure::Unreachable => "unreachable",
            RecursorFailure::Rejected(_) => "rejected",
            RecursorFailure::Malformed => "malformed",
            RecursorFailure::Loop => "loop",
        }
    }
}

impl fmt::Display for RecursorFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecursorFailure::Silent => f.write_str("no response in time"),
            RecursorFailure::Unreachable => f.write_str("unreachable"),
            RecursorFailure::Rejected(rcode::SERVFAIL) => f.write_str("SERVFAIL"),
            RecursorFailure::Rejected(rcode::REFUSED) => f.write_str("REFUSED"),
            RecursorFailure::Rejected(code) => write!(f, "response code {code}"),
            RecursorFailure::Malformed => f.write_str("malformed response"),
            RecursorFailure::Loop => f.write_str("forwards this query back to this server"),
        }
    }
}

impl Recursor {
    pub fn new(address: SocketAddr) -> Recursor {
        Recursor { address, state: Mutex::default(), testing: tokio::sync::Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Whether it should be queried after the others.
    pub fn is_avoided(&self, now: Instant) -> bool {
        self.state().health.is_avoided(now)
    }

    /// Whether it has recently sent this question back.
    pub(super) fn loops(&self, query: &Query) -> bool {
        self.state().health.loops(&query.key.question, Instant::now())
    }

    /// Returns a finding if it is silent, or sends queries back.
    pub async fn examine(&self) -> Option<Finding> {
        // Without this query, the finding would last until a client happens to need this recursor.
        let is_silent = self.state().health.is_silent();
        if is_silent && !self.is_avoided(Instant::now()) {
            drop(timeout(RETEST_TIMEOUT, self.send(&Query::own(LOCALHOST, rtype::A))).await);
        }

        let address = self.address;
        let health = &self.state().health;
        if health.is_silent() {
            let detail = format!("the recursor {address} does not respond");
            let remedy =
                "start that resolver and allow DNS to it, or name another recursor and reload";
            return Some(FindingKind::RecursorDown.finding(detail).with_remedy(remedy));
        }

        health.has_loops(Instant::now()).then(|| {
            FindingKind::RecursorDown
                .finding(format!("the recursor {address} forwards some queries back to this node"))
                .with_remedy("make that resolver forward only rutter's own domains to rutter")
                .into_note()
        })
    }

    /// Sends a query and waits for the response. `is_repeated` says whether the same question has arrived again meanwhile.
    pub(super) async fn exchange(
        &self,
        query: &Query,
        limit: Duration,
        is_repeated: impl Fn() -> bool,
    ) -> Result<Response, RecursorFailure> {
        if self.loops(query) {
            return Err(RecursorFailure::Loop);
        }

        let sent = Instant::now();
        let result = tokio::select! {
            biased;
            result = timeout(limit, self.send(query)) => result.unwrap_or(Err(RecursorFailure::Silent)),
            () = self.find_loop(query, is_repeated) => Err(RecursorFailure::Loop),
            never = self.test_after(limit / 2, sent) => match never {},
        };

        if matches!(result, Err(RecursorFailure::Silent | RecursorFailure::Unreachable))
            && self.state().health.on_silence(sent, Instant::now())
        {
            tracing::warn!(recursor = %self.address, "dns recursor does not respond");
        }
        result
    }

    async fn send(&self, query: &Query) -> Result<Response, RecursorFailure> {
        let received = transport::exchange(self.address, query).await?;
        if self.state().health.on_response(Instant::now()) {
            tracing::info!(recursor = %self.address, "dns recursor responds again");
        }

        let response = Response::read(received, query).ok_or(RecursorFailure::Malformed)?;
        match response.rcode() {
            rcode::NOERROR | rcode::NXDOMAIN => Ok(response),
            code => Err(RecursorFailure::Rejected(code)),
        }
    }

    /// Gives the recursor a chance to show that it is alive, if it has responded to nothing since `sent`.
    async fn test_after(&self, delay: Duration, sent: Instant) -> std::convert::Infallible {
        sleep(delay).await;

        let testing = self.testing.lock().await;
        if !self.state().health.has_responded_since(sent) {
            // Any response will do, also an error.
            drop(self.send(&Query::own(LOCALHOST, rtype::A)).await);
        }
        drop(testing);

        std::future::pending().await
    }

    /// Returns once it is known that the recursor sends this question back.
    async fn find_loop(&self, query: &Query, is_repeated: impl Fn() -> bool) {
        // Another query for the same question may find that out first.
        let found_by_other = async {
            while !self.loops(query) {
                sleep(SUSPICION_PERIOD).await;
            }
        };
        let found_by_probe = async {
            loop {
                sleep(SUSPICION_PERIOD).await;
                let may_probe = self.state().cleared.is_none_or(|at| at.elapsed() >= PROBE_PAUSE);

                // dnsmasq does not forward a question again while it waits for the response, so no repetition shows its loop.
                let is_suspect = || query.qtype() == rtype::PTR || is_repeated();
                if may_probe && is_suspect() && self.probe_comes_back(query).await {
                    return self.on_loop(query);
                }
            }
        };

        tokio::select! {
            () = found_by_other => {}
            () = found_by_probe => {}
        }
    }

    async fn probe_comes_back(&self, query: &Query) -> bool {
        let number = RandomState::new().build_hasher().finish();
        let label = [PROBE, format!("{number:016x}").as_bytes()].concat();
        let name = [&[label.len() as u8], &label[..], query.name()].concat();
        if name.len() > dnswire::MAX_NAME {
            return false;
        }

        let (sender, came_back) = oneshot::channel();
        {
            let probes = &mut self.state().probes;
            probes.retain(|_, earlier| !earlier.is_closed());
            probes.insert(number, sender);
        }

        let probe = Query::own(&name, query.qtype());
        let is_loop = arrives_before(came_back, self.send(&probe)).await;

        if !is_loop {
            self.state().cleared = Some(Instant::now());
        }
        is_loop
    }

    fn on_loop(&self, query: &Query) {
        if self.state().health.on_loop(&query.key.question, Instant::now()) {
            let name =
                Name::parse(query.name()).map(|name| format!("{name:?}")).unwrap_or_default();
            tracing::warn!(
                recursor = %self.address,
                name,
                "dns recursor forwards queries to this server; it is still used for other names"
            );
        }
    }

    /// Notes that the probe with this number came back; returns whether it was this recursor's.
    pub fn came_back(&self, number: u64) -> bool {
        let Some(probe) = self.state().probes.remove(&number) else { return false };

        // Its query may have ended meanwhile.
        let _ = probe.send(());
        true
    }
}

/// Whether a probe arrives at this node before its response does.
async fn arrives_before(mut came_back: oneshot::Receiver<()>, response: impl Future) -> bool {
    tokio::select! {
        biased;
        Ok(()) = &mut came_back => true,
        // On a busy machine, the probe can make its whole round between the polls of these two branches.
        _ = response => came_back.try_recv().is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_that_comes_back_just_before_its_response_is_noticed() {
        let (sender, came_back) = oneshot::channel();
        let response = async { sender.send(()) };

        assert!(arrives_before(came_back, response).await);
    }

    #[tokio::test]
    async fn a_probe_that_only_gets_a_response_has_not_come_back() {
        let (_sender, came_back) = oneshot::channel();

        assert!(!arrives_before(came_back, std::future::ready(())).await);
    }
}
