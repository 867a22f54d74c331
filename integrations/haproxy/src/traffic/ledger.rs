//! The figures of each route and instance. They belong to the agent, and so outlive HAProxy's workers. Pure.

use super::layout::Origin;
use catalog::InstanceKey;
use model::route::RouteName;
use model::{Folded, Index};
use rutter_core::traffic::{Counts, Failure, Figures, PERIOD, PERIODS};
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

/// The most pairs of a route and an instance that have figures, each up to 2 KB. Further ones count only for their route.
const MAX_INSTANCES: usize = 20_000;

/// The number of a period.
pub type Period = u64;

#[derive(Default)]
pub struct Ledger {
    /// When the first period has begun.
    epoch: Option<Instant>,
    pub accounts: BTreeMap<(RouteName, Folded), Account>,
    instances: usize,
}

/// The requests that one route has led to one service.
#[derive(Default)]
pub struct Account {
    /// See [`Source::id`](crate::routes::Source::id).
    pub route_id: String,
    pub all: Series,
    /// The requests since the route leads to `target`.
    present: Series,
    target: Target,
    pub instances: BTreeMap<InstanceKey, InstanceAccount>,
}

/// A watched switch back to an earlier selector is a new target, or its failures would condemn it again.
#[derive(Default)]
struct Target {
    selector: String,
    watch: Option<Index>,
}

#[derive(Default)]
pub struct InstanceAccount {
    pub series: Series,
    pub last_failure: Option<Failure>,
}

/// Counts by period.
#[derive(Default)]
pub struct Series {
    total: Counts,
    /// Only those with requests, the newest first.
    periods: VecDeque<(Period, Counts)>,
}

impl Ledger {
    pub fn period(&self, now: Instant) -> Period {
        self.epoch.map_or(0, |epoch| (now - epoch).as_secs() / PERIOD.as_secs())
    }

    /// Adds requests, of which the last has ended with `failure`.
    pub fn record(
        &mut self,
        origin: Origin<'_>,
        instance: Option<&InstanceKey>,
        counts: Counts,
        failure: Option<Failure>,
        now: Instant,
    ) {
        self.epoch.get_or_insert(now);
        let period = self.period(now);
        let Origin { source, service, present_selector } = origin;

        let new = || Account { route_id: source.id.clone(), ..Account::default() };
        let account = self.accounts.entry((source.route.clone(), service)).or_insert_with(new);
        account.all.add(counts, period);

        if let Some(selector) = present_selector {
            if !account.leads_to(selector, source.watch) {
                account.target = Target { selector: selector.to_owned(), watch: source.watch };
                account.present = Series::default();
            }
            account.present.add(counts, period);
        }

        let Some(key) = instance else { return };
        if !account.instances.contains_key(key) {
            if self.instances == MAX_INSTANCES {
                return;
            }
            self.instances += 1;
        }
        let own = account.instances.entry(key.clone()).or_default();
        own.series.add(counts, period);
        own.last_failure = failure.or(own.last_failure);
    }

    /// Forgets what has had no requests for some minutes. The totals of a route stay while it `leads_to` their service.
    pub fn prune(&mut self, leads_to: impl Fn(&Account, &Folded) -> bool, now: Instant) {
        let period = self.period(now);

        self.accounts.retain(|(_, service), account| {
            account.instances.retain(|_, own| own.series.is_recent(period));
            account.all.is_recent(period) || leads_to(account, service)
        });
        self.instances = self.accounts.values().map(|account| account.instances.len()).sum();
    }
}

impl Account {
    fn leads_to(&self, selector: &str, watch: Option<Index>) -> bool {
        self.target.selector == selector && self.target.watch == watch
    }

    /// The figures since the route has got this selector under this watch.
    pub fn since_switch(&self, selector: &str, watch: Option<Index>, now: Period) -> Figures {
        if self.leads_to(selector, watch) { self.present.figures(now) } else { Figures::default() }
    }
}

impl Series {
    fn add(&mut self, counts: Counts, now: Period) {
        self.total += counts;

        match self.periods.front_mut() {
            Some((period, sum)) if *period == now => *sum += counts,
            _ => {
                self.periods.truncate(PERIODS - 1);
                self.periods.push_front((now, counts));
            }
        }
    }

    fn is_recent(&self, now: Period) -> bool {
        self.with_ages(now).next().is_some()
    }

    fn with_ages(&self, now: Period) -> impl Iterator<Item = (usize, Counts)> {
        let aged = self
            .periods
            .iter()
            .map(move |(period, counts)| (now.saturating_sub(*period) as usize, *counts));

        aged.take_while(|(age, _)| *age < PERIODS)
    }

    /// The sum of the last minutes.
    pub fn recent(&self, now: Period) -> Counts {
        let mut sum = Counts::default();

        for (_, counts) in self.with_ages(now) {
            sum += counts;
        }
        sum
    }

    /// The total, and one period for the sum of all.
    pub fn sums(&self, now: Period) -> Figures {
        Figures { total: self.total, periods: vec![self.recent(now)] }
    }

    pub fn figures(&self, now: Period) -> Figures {
        let mut periods = Vec::new();

        for (age, counts) in self.with_ages(now) {
            periods.resize(age, Counts::default());
            periods.push(counts);
        }
        Figures { total: self.total, periods }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_keeps_its_total_and_the_last_minutes() {
        let mut series = Series::default();
        for period in [0, 0, 28, 30] {
            series.add(Counts { requests: 1, ..Counts::default() }, period);
        }

        let figures = series.figures(31);
        assert_eq!(Vec::from_iter(figures.periods.iter().map(|it| it.requests)), [0, 1, 0, 1]);
        assert_eq!(figures.total.requests, 4);
        assert!(!series.is_recent(60));
    }
}
