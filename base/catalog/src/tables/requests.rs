//! The outcomes of recent requests, which retries get instead of being applied again (invariant 6).
//!
//! Their number and age (in log time) are limited; the oldest are dropped first. The size of
//! transaction results is limited too ([`RESULTS_KEPT`]): a retry of a transaction whose results were
//! dropped is refused with [`Rejection::TooLateToKnow`]. The limits decide which entries are applied, so
//! changing one is a change of the format.
//!
//! **A request is never applied twice**, also if its outcome was dropped. The log time of the newest
//! dropped outcome is kept. Each entry has a lower bound of the log time at which an earlier attempt can
//! have been applied. If the dropped outcome is not older than this bound, it may be that of an earlier
//! attempt, and the entry is refused. The bound is
//!
//! | the retry was | bound | why no earlier attempt was applied before it |
//! |---|---|---|
//! | proposed again by the same leader | [`Entry::time`](crate::Entry::time) | the bytes are the same, and the log's time is at least that of an entry |
//! | sent to a leader, which gave it a new time | [`Entry::first_tried`](crate::Entry::first_tried), the same in all attempts | the log's time is raised to it when the entry is applied |
//!
//! **New requests are not refused.** The leader's clock is never behind the state's time, so an outcome
//! that is dropped by age is a minute older than a new entry. For an outcome to be dropped by number,
//! [`REQUESTS_KEPT`] other entries must be applied after the new entry got its bound and before it is
//! applied, but fewer than half as many proposals can be in flight. A server that forwards a request
//! sets the bound to one millisecond after the time of its newest view (or to its clock, if that is
//! earlier). It must be later than the view's time: in an idle cluster, the last outcomes are dropped by
//! the next entry, and a bound equal to their time would refuse that. If the view is so old that
//! [`REQUESTS_KEPT`] entries are missing from it, about a second under full load, the request is refused
//! without need. Its outcome is then reported as unknown, and it was not applied.

use crate::Rejection;
use crate::entry::{Outcome, Reply};
use imbl::OrdMap;
use model::{RequestKey, Timestamp};
use std::sync::{Arc, LazyLock};

/// How long an outcome is kept, in milliseconds of log time.
pub const REQUEST_WINDOW: u64 = 60_000;

/// The maximum number of outcomes that are kept. Must be larger than the number of proposals in flight.
pub const REQUESTS_KEPT: usize = 16_384;

/// The maximum estimated size in bytes of the transaction results and failures that are kept. Without a
/// limit, a client could fill the memory with transactions that return whole trees of keys.
pub const RESULTS_KEPT: u64 = 8 << 20;

/// How many of the newest outcomes are searched for one that equals that of a batch.
const RECENT_OUTCOMES: usize = 32;

/// The outcomes "every command was applied", indexed by the number of commands. Nearly all entries share one of
/// these: a registration has one command for its node, one for its instance and one for each check.
static DONE: LazyLock<[Arc<Outcome>; 8]> = LazyLock::new(|| {
    std::array::from_fn(|commands| Arc::new(Outcome::Done(vec![Reply::Done; commands])))
});

/// Stands in for transaction results that were dropped or were too large to keep.
static TOO_LATE: LazyLock<Arc<Outcome>> =
    LazyLock::new(|| Arc::new(Outcome::Refused(Rejection::TooLateToKnow)));

/// Recent outcomes by request. Common outcomes share one allocation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    outcomes: OrdMap<RequestKey, (Timestamp, Arc<Outcome>)>,
    /// The keys of `outcomes`, oldest first.
    order: OrdMap<(Timestamp, RequestKey), ()>,
    /// The transactions whose results are still kept, oldest first, with the estimated size of the results in bytes.
    results: OrdMap<(Timestamp, RequestKey), u64>,
    /// The sum of the sizes in `results`.
    results_bytes: u64,
    /// The time of the newest outcome that was dropped.
    pub forgotten: Option<Timestamp>,
}

impl Requests {
    /// The outcome of a request, if it is still kept.
    pub fn outcome(&self, request: &RequestKey) -> Option<&Outcome> {
        self.outcomes.get(request).map(|(_, outcome)| &**outcome)
    }

    /// Whether the outcome of an earlier attempt may have been dropped. `first_tried` is the earliest log time at which
    /// such an attempt can have been applied.
    pub fn may_have_forgotten(&self, first_tried: Timestamp) -> bool {
        self.forgotten.is_some_and(|forgotten| first_tried <= forgotten)
    }

    /// Adds an outcome, and drops the oldest ones if there are too many.
    pub fn remember(&mut self, request: RequestKey, time: Timestamp, outcome: &Outcome) {
        let weight = outcome.weight_v1();
        let outcome = match DONE.iter().find(|done| ***done == *outcome) {
            Some(done) => Arc::clone(done),
            None if weight > RESULTS_KEPT => Arc::clone(&TOO_LATE),
            None => self.share_with_recent(outcome),
        };
        self.outcomes.insert(request, (time, outcome));
        self.order.insert((time, request), ());

        // The weight is the estimated size of a transaction's results, and 0 for all other outcomes.
        if (1..=RESULTS_KEPT).contains(&weight) {
            self.results.insert((time, request), weight);
            self.results_bytes += weight;
            self.forget_results();
        }

        // At time zero nothing has expired, so this only enforces the limit on the number.
        self.forget(Timestamp(0));
    }

    /// A copy of an outcome. The batches of a source have hundreds of commands each, and mostly the same outcome, so
    /// equal ones share their memory.
    fn share_with_recent(&self, outcome: &Outcome) -> Arc<Outcome> {
        let is_batch = matches!(outcome, Outcome::Done(replies) if replies.len() >= DONE.len());
        if is_batch {
            let recent = self.order.keys().rev().take(RECENT_OUTCOMES);
            let mut recent = recent.filter_map(|(_, request)| self.outcomes.get(request));
            if let Some((_, equal)) = recent.find(|(_, known)| **known == *outcome) {
                return Arc::clone(equal);
            }
        }

        Arc::new(outcome.clone())
    }

    /// Drops the oldest transaction results until the rest is within its limit. Their requests are still
    /// recognised.
    fn forget_results(&mut self) {
        while self.results_bytes > RESULTS_KEPT
            && let Some(((time, request), weight)) = self.results.get_min().cloned()
        {
            self.results.remove(&(time, request));
            self.results_bytes -= weight;
            self.outcomes.insert(request, (time, Arc::clone(&TOO_LATE)));
        }
    }

    /// Drops the outcomes that are too old or too many; returns their number.
    pub fn forget(&mut self, now: Timestamp) -> usize {
        let mut dropped = 0;
        while let Some(((time, request), ())) = self.order.get_min().cloned() {
            let is_expired = time.0.saturating_add(REQUEST_WINDOW) <= now.0;
            if !is_expired && self.outcomes.len() <= REQUESTS_KEPT {
                break;
            }

            self.order.remove(&(time, request));
            if let Some(weight) = self.results.remove(&(time, request)) {
                self.results_bytes -= weight;
            }
            self.outcomes.remove(&request);

            self.forgotten = self.forgotten.max(Some(time));
            dropped += 1;
        }
        dropped
    }

    /// The same outcomes after the log's time was set back to `now`. They are kept for the whole window again.
    pub fn set_back(&self, now: Timestamp) -> Requests {
        // It must stay before `now`, or new requests would be refused as possible retries.
        let forgotten = self.forgotten.min(Some(Timestamp(now.0.saturating_sub(1))));
        let mut moved = Requests { forgotten, ..Requests::default() };
        for (request, time, outcome) in self.iter() {
            moved.remember(*request, time.min(now), outcome);
        }
        moved
    }

    /// All outcomes, by request.
    pub fn iter(&self) -> impl Iterator<Item = (&RequestKey, Timestamp, &Outcome)> {
        self.outcomes.iter().map(|(request, (time, outcome))| (request, *time, &**outcome))
    }
}

impl crate::View {
    /// The outcome of a request that was applied, if it is still kept.
    pub fn outcome_of(&self, request: &RequestKey) -> Option<&Outcome> {
        self.state().requests.outcome(request)
    }
}
