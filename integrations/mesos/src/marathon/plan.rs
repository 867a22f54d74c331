//! Which reads are due. Pure: the caller has the clock.
//!
//! Apps, pods and the name are read independently, each with one read at a time.
//! An app is read at most once a second, and so are all apps; while that takes long,
//! less often. When many apps changed, all are read instead.

use super::known::{LANES, Scope};
use sources::deadline::RETRY;
use sources::upstream::Backoff;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long the first full read waits for the stream of events: a read before it would have to be repeated.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The least time between two reads of the same.
const REST: Duration = Duration::from_secs(1);
/// After a read that took long, the rest is so many times as long.
const REST_FACTOR: u32 = 5;
/// The most apps and groups that are read one by one.
const MAX_SINGLE: usize = 10;
/// The waits before everything is read again after tasks were missing without a reason. Many that are missing together
/// are held by the loss guard until two reads, half a minute apart, have confirmed it.
const CONFIRMATIONS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(30)];

/// The reads that are due, and when.
#[derive(Debug)]
pub struct Plan {
    resync: Duration,
    due: BTreeMap<Scope, Instant>,
    /// Until when something that was read is not read again.
    resting: BTreeMap<Scope, Instant>,
    /// How many of [`CONFIRMATIONS`] were planned since the last loss.
    confirmations: usize,
    backoff: [Backoff; LANES],
    /// Whether a read is under way.
    pub is_busy: [bool; LANES],
}

impl Plan {
    /// Everything is due soon, and again after each `resync`.
    pub fn new(resync: Duration, now: Instant) -> Plan {
        let soon = now + TIMEOUT;
        Plan {
            resync,
            due: [(Scope::Info, now), (Scope::All, soon), (Scope::Pods, soon)].into(),
            resting: BTreeMap::new(),
            confirmations: CONFIRMATIONS.len(),
            backoff: Default::default(),
            is_busy: [false; LANES],
        }
    }

    /// Has this read at this time, or as soon as it may be after that.
    pub fn schedule(&mut self, scope: Scope, at: Instant) {
        let from = self.resting.get(&scope).map_or(at, |until| at.max(*until));
        let due = self.due.entry(scope).or_insert(from);
        *due = from.min(*due);
    }

    /// Takes the next read that is due; the error is when to call again.
    pub fn next(&mut self, now: Instant) -> Result<Scope, Instant> {
        self.resting.retain(|_, until| *until > now);
        if self.due.keys().filter(|scope| scope.is_single()).count() > MAX_SINGLE {
            self.due.retain(|scope, _| !scope.is_single());
            self.schedule(Scope::All, now);
        }
        let next = self
            .due
            .iter()
            .filter(|(scope, _)| !self.is_busy[scope.lane()])
            .min_by_key(|(scope, at)| (**at, *scope));
        let Some((scope, at)) = next else { return Err(now + self.resync) };
        if *at > now {
            return Err(*at);
        }
        let scope = scope.clone();
        self.due.retain(|due, _| *due != scope && !(scope == Scope::All && due.is_single()));
        Ok(scope)
    }

    /// Plans what follows a complete read, in which `lost` tasks were missing without a reason.
    pub fn succeeded(&mut self, scope: &Scope, began: Instant, now: Instant, lost: usize) {
        self.backoff[scope.lane()].reset();
        let rest = REST.max((now - began) * REST_FACTOR);
        self.resting.insert(scope.clone(), began + rest);
        if lost > 0 {
            self.confirmations = 0;
        }
        if lost > 0 || *scope == Scope::All {
            let confirmation = CONFIRMATIONS.get(self.confirmations).copied();
            self.confirmations += usize::from(confirmation.is_some());
            let again = (now + confirmation.unwrap_or(self.resync)).min(began + self.resync);
            self.schedule(Scope::All, again);
            self.schedule(Scope::Pods, again);
        } else if *scope == Scope::Pods {
            self.schedule(Scope::Pods, began + self.resync);
        }
    }

    /// Plans the repetition of a read that failed, in place of a single app's that of all. No other app is read
    /// before it, because it would fail, too.
    pub fn failed(&mut self, scope: Scope, now: Instant) {
        let lane = scope.lane();
        let again = now + self.backoff[lane].next_wait().min(RETRY);
        self.due.insert(if scope.is_single() { Scope::All } else { scope }, again);
        self.due
            .iter_mut()
            .filter(|(scope, _)| scope.lane() == lane)
            .for_each(|(_, due)| *due = (*due).max(again));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Takes everything that is due.
    fn due(plan: &mut Plan, now: Instant) -> Vec<Scope> {
        std::iter::from_fn(|| plan.next(now).ok()).collect()
    }

    fn app(number: usize) -> Scope {
        Scope::App(format!("/{number}").into())
    }

    #[test]
    fn everything_is_read_at_the_start_and_periodically() {
        let start = Instant::now();
        let mut plan = Plan::new(SECOND * 60, start);
        assert_eq!(due(&mut plan, start), [Scope::Info]);
        assert_eq!(plan.next(start), Err(start + TIMEOUT));
        // The stream of events is open.
        plan.schedule(Scope::All, start);
        assert_eq!(due(&mut plan, start), [Scope::All]);
        assert_eq!(due(&mut plan, start + TIMEOUT), [Scope::Pods]);
        let both = [Scope::All, Scope::Pods];
        both.iter().for_each(|scope| plan.succeeded(scope, start, start, 0));
        assert_eq!(plan.next(start), Err(start + SECOND * 60));
        assert_eq!(due(&mut plan, start + SECOND * 60), both);
    }

    #[test]
    fn a_loss_is_confirmed_by_two_more_reads() {
        let mut now = Instant::now();
        let mut plan = Plan::new(SECOND * 60, now);
        due(&mut plan, now + TIMEOUT);
        plan.succeeded(&app(1), now, now, 3);
        for wait in [CONFIRMATIONS[0], CONFIRMATIONS[1], SECOND * 60, SECOND * 60] {
            assert_eq!(plan.next(now), Err(now + wait));
            now += wait;
            assert_eq!(due(&mut plan, now), [Scope::All, Scope::Pods]);
            plan.succeeded(&Scope::All, now, now, 0);
        }
    }

    #[test]
    fn the_same_is_read_once_a_second_and_less_often_if_that_takes_long() {
        let start = Instant::now();
        let mut plan = Plan::new(SECOND * 60, start);
        due(&mut plan, start + TIMEOUT);
        plan.succeeded(&Scope::All, start, start + SECOND, 0);
        plan.succeeded(&app(1), start, start, 0);
        let now = start + SECOND;
        [app(1), app(2), Scope::All].into_iter().for_each(|scope| plan.schedule(scope, start));
        assert_eq!(due(&mut plan, start), [app(2)]);
        assert_eq!(due(&mut plan, now), [app(1)]);
        assert_eq!(due(&mut plan, start + SECOND * REST_FACTOR), [Scope::All]);
    }

    #[test]
    fn many_changed_apps_are_read_together() {
        let start = Instant::now();
        let mut plan = Plan::new(SECOND * 60, start);
        due(&mut plan, start + TIMEOUT);
        (0..MAX_SINGLE).for_each(|number| plan.schedule(app(number), start));
        assert_eq!(due(&mut plan, start).len(), MAX_SINGLE);
        (0..=MAX_SINGLE).for_each(|number| plan.schedule(app(number), start));
        assert_eq!(due(&mut plan, start), [Scope::All]);
    }

    #[test]
    fn a_read_that_failed_is_repeated_soon() {
        let start = Instant::now();
        let mut plan = Plan::new(SECOND * 60, start);
        assert_eq!(plan.next(start), Ok(Scope::Info));
        plan.failed(Scope::Info, start);
        assert!(plan.next(start + SECOND / 4).is_err());
        let everything = due(&mut plan, start + SECOND);
        assert_eq!(everything.len(), 3);
        plan.failed(app(1), start);
        assert_eq!(due(&mut plan, start + SECOND * 2), [Scope::All]);
    }
}
