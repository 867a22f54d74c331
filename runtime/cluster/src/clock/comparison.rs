//! Reads the clocks of the other servers that have a vote.
//!
//! The request is empty. The response is two big-endian `u64` values, in milliseconds since 1970:
//! the server's wall clock, and its time of day. The second is 0 until the server has settled on a
//! time.

use super::Clock;
use super::agreement::{Own, Sample, agree};
use crate::network::{Handler, Kind, Messenger};
use bytes::{Buf, Bytes};
use consensus::planted::{self, Bug};
use consensus::{Consensus, Server};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Timestamp;
use rutter_core::{BoxFuture, Finding, FindingKind};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// The time between two comparisons.
const INTERVAL: Duration = Duration::from_secs(5);

/// The time between two comparisons until the first has succeeded.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);

/// The time for a response.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// If the time of the log differs from the time of day by this much, the operator is told about it.
const LOG_TOLERANCE_MS: u64 = 60_000;

/// The task of a server that compares its clock.
pub(crate) struct Comparison {
    clock: Arc<Clock>,
    consensus: Consensus,
    messenger: Arc<dyn Messenger>,
    /// The last sample of each server.
    samples: BTreeMap<u64, Sample>,
}

/// Whether more responses may arrive in a round of requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    InProgress,
    Complete,
}

impl Comparison {
    /// Marks the clock as unconfirmed until it has been compared, so this must be called before the
    /// server appends an entry.
    pub fn new(
        clock: Arc<Clock>,
        consensus: Consensus,
        messenger: Arc<dyn Messenger>,
    ) -> Comparison {
        let comparison = Comparison { clock, consensus, messenger, samples: BTreeMap::new() };
        if !planted::is(Bug::TrustedClock) {
            comparison.clock.doubt();
            // A sole voter is a majority by itself, and can trust its clock at once.
            comparison.conclude(Round::Complete);
        }

        comparison
    }

    /// Compares until the log stops.
    pub async fn run(mut self) {
        let mut leadership = self.consensus.leadership();
        let mut was_wrong = false;

        // The condition is always true, except in a simulation that plants this bug on purpose.
        while !planted::is(Bug::TrustedClock) {
            self.compare().await;

            let error = describe(self.clock.wall(), self.clock.time_of_day(), super::TOLERANCE_MS);
            match &error {
                Some(error) if !was_wrong => warn!(
                    error,
                    "this clock differs from those of the other servers; theirs are used"
                ),
                None if was_wrong => {
                    info!("this clock agrees with those of the other servers again")
                }
                _ => {}
            }
            was_wrong = error.is_some();

            let interval = if self.clock.is_known() { INTERVAL } else { FIRST_INTERVAL };
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                () = self.consensus.sleep(interval) => {}
            }
        }
    }

    async fn compare(&mut self) {
        let status = self.consensus.status();
        self.samples.retain(|id, _| status.voters.iter().any(|voter| voter.id == *id));

        let others = status.voters.into_iter().filter(|voter| voter.id != status.node_id);
        let mut requests: FuturesUnordered<_> = others.map(|server| self.read(server)).collect();
        while let Some(response) = requests.next().await {
            self.samples.extend(response);
            self.conclude(Round::InProgress);
        }

        self.conclude(Round::Complete);
    }

    /// Requests the clock of a server. Returns its entry for `samples`, or `None` without a valid response in time.
    fn read(&self, server: Server) -> BoxFuture<'static, Option<(u64, Sample)>> {
        let id = server.id;
        let clock = Arc::clone(&self.clock);
        let sent = self.clock.monotonic();
        let call = self.messenger.call(server, Kind::Clock, Bytes::new());
        let end = self.consensus.sleep(TIMEOUT);

        Box::pin(async move {
            // The timeout is checked first. After a stall of this process both futures are ready,
            // and the time in the response is outdated.
            let mut response = tokio::select! {
                biased;
                () = end => return None,
                response = call => response.ok()?,
            };

            // The server has read its clock about half a round trip ago.
            let age = super::milliseconds(clock.monotonic().saturating_sub(sent) / 2);
            let offset = |time| clock.offset(Timestamp(time)).saturating_add(age);
            let wall = response.try_get_u64().ok()?;
            let settled = response.try_get_u64().ok()?;

            let sample =
                Sample { wall: offset(wall), settled: (settled > 0).then(|| offset(settled)) };
            Some((id, sample))
        })
    }

    /// Applies the samples if they cover a majority of the voters. An uncertain result waits for the end of the round.
    fn conclude(&self, round: Round) {
        let clock = &self.clock;
        let status = self.consensus.status();
        let is_read = |it: &&Server| it.id == status.node_id || self.samples.contains_key(&it.id);
        if status.voters.iter().filter(is_read).count() <= status.voters.len() / 2 {
            return;
        }

        let wall = clock.offset(clock.wall());
        let log = clock.offset(clock.now());
        let samples = Vec::from_iter(self.samples.values().copied());
        let agreement = agree(Own { wall, log, is_settled: clock.is_settled() }, &samples);

        if round == Round::Complete || agreement.is_certain {
            clock.agree(agreement);
        }
    }
}

impl Handler for Clock {
    fn answer(&self, _: Kind, _: Bytes) -> BoxFuture<'static, Bytes> {
        let settled = if self.is_settled() { self.time_of_day().0 } else { 0 };
        let response = [self.wall().0, settled].map(u64::to_be_bytes).concat();

        Box::pin(std::future::ready(response.into()))
    }
}

impl Clock {
    /// What is wrong with the times of this node.
    pub fn findings(&self, node: &str, is_leader: bool) -> impl Iterator<Item = Finding> {
        let day = self.time_of_day();

        let of_wall = describe(self.wall(), day, super::TOLERANCE_MS).map(|error| {
            let text =
                format!("the clock of {node} is {error}; it uses the time of the servers instead");
            FindingKind::Clock.about(node, text)
        });

        let of_log = match describe(self.now(), day, LOG_TOLERANCE_MS) {
            Some(error) if is_leader && self.is_known() => {
                let text =
                    format!("the cluster's time is {error}, compared with the servers' clocks");
                Some(FindingKind::LogTime.about(node, text))
            }
            _ => None,
        };

        of_wall.into_iter().chain(of_log)
    }
}

/// How a time differs from the right one; `None` if by less than the tolerance.
fn describe(time: Timestamp, right: Timestamp, tolerance_ms: u64) -> Option<String> {
    let apart = time.0.abs_diff(right.0);
    let side = if time > right { "ahead" } else { "behind" };
    (apart >= tolerance_ms).then(|| format!("{} s {side}", apart.saturating_add(500) / 1000))
}
