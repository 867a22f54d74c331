//! Finds what needs attention in the traffic of a route, for the findings and the webhook alike. Pure.

use super::{
    Counts, Ejection, FailureKind, InstanceTraffic, RouteTraffic, Selection, Survey, Tally,
};
use crate::Proxies;
use catalog::{InstanceKey, View};
use model::Folded;
use model::route::RouteName;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// The share of failed requests above which a route needs attention.
const TOLERATED_RATE: f64 = 0.01;

/// Fewer requests or failures than these are the few errors of a quiet site.
const MIN_REQUESTS: u64 = 100;
const MIN_FAILURES: u64 = 10;

/// In so many periods the rate must have been too high. One burst has passed before anyone could act.
const MIN_BAD_PERIODS: usize = 3;

/// Whether a route still fails is judged by its last requests: so many, from at least 2 and at most 6 periods.
const LAST_REQUESTS: u64 = 300;
const LAST_PERIODS: std::ops::RangeInclusive<usize> = 2..=6;

/// A route hangs if none of its instances has answered any of so many requests for this time, or for ten times as long as usual.
const MIN_UNANSWERED: u64 = 10;
const MIN_SILENCE: Duration = Duration::from_secs(30);

/// What is wrong with the traffic of a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// The route.
    pub route: RouteName,
    /// Its service.
    pub service: Folded,
    /// What is wrong.
    pub kind: TroubleKind,
    /// The instance that is ejected, or that has most of the failures.
    pub instance: Option<InstanceTraffic>,
}

/// The kinds of [`Trouble`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TroubleKind {
    /// A load balancer avoids the instance.
    Ejected(Ejection),
    /// The route keeps failing, as these requests show.
    Failing(Tally),
    /// No instance responds, and so many requests have waited. They fail only at the route's timeout.
    Silent(u64),
}

impl Trouble {
    /// The troubles of all routes, as the load balancers see them now. The caller checks the permissions.
    pub async fn all(proxies: &dyn Proxies) -> Vec<Trouble> {
        let troubled = Survey::take(proxies, Selection::Troubled).await;
        let mut routes = Vec::from_iter(
            troubled.hosts.iter().flat_map(|it| &it.routes).map(|it| it.route.clone()),
        );
        routes.sort();
        routes.dedup();

        // The rate of a route includes the load balancers that see no failure.
        let whole = if routes.is_empty() || troubled.hosts.len() == 1 {
            troubled
        } else {
            Survey::take(proxies, Selection::Named(routes)).await
        };
        let mut troubles = Vec::from_iter(whole.summed().iter().flat_map(Trouble::of));

        // Routes with one target share their ejections. The one that has suffered most stands for all.
        let mut ejected = BTreeSet::new();
        troubles.sort_by_key(|it| {
            Reverse(it.instance.as_ref().map(|instance| instance.recent.failed()))
        });
        troubles.retain(|it| match (it.kind, &it.instance) {
            (TroubleKind::Ejected(_), Some(instance)) => ejected.insert(instance.key.clone()),
            _ => true,
        });
        troubles
    }

    /// The troubles of one route.
    pub fn of(traffic: &RouteTraffic) -> Vec<Trouble> {
        let trouble = |kind, instance: Option<&InstanceTraffic>| Trouble {
            route: traffic.route.clone(),
            service: traffic.service.clone(),
            kind,
            instance: instance.cloned(),
        };
        let present = || traffic.instances.iter().filter(|instance| instance.is_present);
        let mut troubles = Vec::from_iter(
            present().filter_map(|it| Some(trouble(TroubleKind::Ejected(it.ejection?), Some(it)))),
        );

        let patience = MIN_SILENCE.max(super::patience(traffic.all.total.response_time()));
        let unanswered = present().map(|it| it.unanswered).sum();
        if unanswered >= MIN_UNANSWERED && present().all(|it| it.silent_for >= patience) {
            troubles.push(trouble(TroubleKind::Silent(unanswered), None));
        } else if let Some(tally) = lasting_failures(&traffic.present.periods) {
            // The tally also has the failures of instances that have gone, for which the remaining ones are not to blame.
            let failures = tally.failures.max(present().map(|it| it.recent.failed()).sum());
            let culprit = present().find(|it| 3 * it.recent.failed() > 2 * failures);

            // The ejection says all that there is to say about that instance.
            if culprit.is_none_or(|it| it.ejection.is_none()) {
                troubles.push(trouble(TroubleKind::Failing(tally), culprit));
            }
        }
        troubles
    }

    /// The trouble as a sentence. `view` has the spelling of the instance's names.
    pub fn describe(&self, view: &View) -> String {
        let Trouble { route, service, .. } = self;
        let instance = self.instance.as_ref().map(|it| name_of(&it.key, view));
        let last = self.instance.as_ref().and_then(|it| it.last_failure);
        let cause = last.map(|failure| format!(" ({failure})")).unwrap_or_default();

        match (self.kind, instance) {
            (TroubleKind::Ejected(ejection), instance) => {
                let instance = instance.unwrap_or_else(|| format!("an instance of {service}"));
                let reason = match ejection {
                    Ejection::Failing => format!("fails requests that its peers answer{cause}"),
                    Ejection::Hanging => "does not respond, although its peers do".to_owned(),
                };
                format!("{instance} is ejected from the route {route}, because it {reason}")
            }
            (TroubleKind::Silent(requests), _) => {
                format!(
                    "the route {route} hangs: no instance of {service} has answered any of its last {requests} requests"
                )
            }
            (TroubleKind::Failing(tally), instance) => {
                let place = match instance {
                    Some(instance) => format!("mostly at {instance}{cause}"),
                    None => format!("at the instances of {service}"),
                };
                let percent = 100.0 * tally.rate();
                format!(
                    "the route {route} has failed {percent:.1} % of its last {} requests, {place}",
                    tally.requests
                )
            }
        }
    }
}

fn name_of(key: &InstanceKey, view: &View) -> String {
    match view.instance(key) {
        Ok(Some(row)) => format!("{} on {}", row.id, row.node),
        _ => format!("{} on {}", key.id, key.node),
    }
}

/// The last requests, if too many of them have failed for some time, and still do.
fn lasting_failures(periods: &[Counts]) -> Option<Tally> {
    let mut sum = Tally::default();
    let mut bad_periods = 0;
    let mut is_ongoing = false;

    for (length, period) in (1..).zip(periods.iter().map(without_outages)) {
        sum = sum + period;
        if period.rate() > TOLERATED_RATE {
            bad_periods += 1;
        }

        let has_last_requests = LAST_PERIODS.contains(&length) && sum.requests >= LAST_REQUESTS;
        if !is_ongoing && (has_last_requests || length == *LAST_PERIODS.end()) {
            if sum.rate() <= TOLERATED_RATE {
                return None;
            }
            is_ongoing = true;
        }

        let is_enough = sum.requests >= MIN_REQUESTS
            && sum.failures >= MIN_FAILURES
            && bad_periods >= MIN_BAD_PERIODS;
        if is_enough && sum.rate() > TOLERATED_RATE {
            return Some(sum);
        }
    }
    None
}

/// A route without an instance has a finding of its own, which ends as soon as an instance is back.
fn without_outages(period: &Counts) -> Tally {
    let Tally { requests, failures } = period.tally();
    let unserved = period.failed_by(FailureKind::NoInstance);

    Tally { requests: requests - unserved, failures: failures - unserved }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::Figures;

    /// Periods such as `2/100`, the present one first. `*N` repeats one.
    fn periods(text: &str) -> Vec<Counts> {
        let period = |word: &str| {
            let (counts, times) = word.split_once('*').unwrap_or((word, "1"));
            let (failures, requests) = counts.split_once('/').unwrap();
            let failures = [failures.parse().unwrap(), 0, 0, 0, 0];

            vec![
                Counts { requests: requests.parse().unwrap(), failures, millis: 0 };
                times.parse().unwrap()
            ]
        };
        text.split(' ').flat_map(period).collect()
    }

    #[test]
    fn an_instance_is_not_blamed_for_the_failures_of_those_that_have_gone() {
        for (own_failures, is_blamed) in [("120/400", true), ("40/400", false)] {
            let instance = InstanceTraffic {
                key: catalog::NodeKey::new(model::Tenant::DEFAULT, &"n".into())
                    .instance(&"web".into()),
                recent: periods(own_failures)[0],
                last_failure: None,
                is_present: true,
                ejection: None,
                unanswered: 0,
                silent_for: Duration::ZERO,
            };
            let figures = Figures { periods: periods("40/133*3"), ..Figures::default() };
            let traffic = RouteTraffic {
                route: "shop.example".parse().unwrap(),
                service: Folded::new("web"),
                all: figures.clone(),
                present: figures,
                watch: None,
                instances: vec![instance],
            };

            let blamed =
                Vec::from_iter(Trouble::of(&traffic).iter().map(|it| it.instance.is_some()));
            assert_eq!(blamed, [is_blamed], "{own_failures}");
        }
    }

    #[test]
    fn only_failures_that_are_many_and_last_need_attention() {
        for (text, expected, why) in [
            ("20/1000*3 0/1000*27", true, "2 % for half a minute, after a calm time"),
            ("1/40*10", true, "the same on a small site"),
            ("9/1000*30", false, "below the tolerated rate"),
            ("1/3*9", false, "a few errors on a quiet site"),
            ("0/100 900/1000 0/1000*5", false, "one burst"),
            ("0/1000*2 500/1000*20", false, "it has been repaired"),
            ("0/0*6 500/1000*20", false, "nobody asks any more"),
        ] {
            assert_eq!(lasting_failures(&periods(text)).is_some(), expected, "{why}");
        }
    }
}
