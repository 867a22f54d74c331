//! Decides whether the target of a switch fails clearly more often than the former. Pure.

use model::route::{Sample, Verdict};
use rutter_core::traffic::{Counts, RouteTraffic, Tally, clearly_above, patience};

/// A target is not given up for fewer failures, nor for less evidence. See [`Tally::evidence_against`].
const MIN_FAILURES: u64 = 8;
const MIN_EVIDENCE: f64 = 20.0;

/// On a busy site any difference is significant. One below this share of the requests is not worth going back.
const MIN_DIFFERENCE: f64 = 0.01;

/// A former target with fewer requests is taken to have had so many, and to have answered the missing ones.
const MIN_BASELINE: u64 = 100;

/// Fewer requests say nothing about a target.
const MIN_REQUESTS: u64 = 20;

pub fn sample(counts: Counts) -> Sample {
    let Tally { requests, failures } = counts.tally();

    Sample { requests, failures, response_time: counts.response_time() }
}

/// The verdict with its requests; `None` while the watch goes on. The caller checks that there is a way back.
pub fn decide(
    baseline: Sample,
    traffic: Option<&RouteTraffic>,
    is_over: bool,
) -> Option<(Verdict, Sample)> {
    if let Some(Tally { requests, failures }) =
        traffic.and_then(|traffic| failing(baseline, traffic))
    {
        return Some((Verdict::Undone, Sample { requests, failures, ..Sample::default() }));
    }
    if !is_over {
        return None;
    }

    let seen = traffic.map(|traffic| sample(traffic.present.total)).unwrap_or_default();
    Some((if seen.requests < MIN_REQUESTS { Verdict::Unjudged } else { Verdict::Passed }, seen))
}

/// The last requests, if they have failed clearly more often. A release can begin to fail at any time.
fn failing(baseline: Sample, traffic: &RouteTraffic) -> Option<Tally> {
    let former =
        Tally { requests: baseline.requests.max(MIN_BASELINE), failures: baseline.failures };
    let rate = former.rate();
    let least_rate = clearly_above(rate).max(rate + MIN_DIFFERENCE);

    // Requests that hang count as failed long before their timeout.
    let patience = patience(baseline.response_time);
    let silent = traffic
        .instances
        .iter()
        .filter(|instance| instance.is_present && instance.silent_for >= patience);
    let hanging = silent.map(|instance| instance.unanswered).sum();

    let periods = traffic.present.periods.iter().scan(Tally::default(), |sum, period| {
        *sum = *sum + period.tally();
        Some(*sum)
    });
    let mut spans = periods
        .chain([traffic.present.total.tally()])
        .map(|it| it + Tally { requests: hanging, failures: hanging });

    spans.find(|it| {
        it.failures >= MIN_FAILURES
            && it.rate() >= least_rate
            && it.evidence_against(former) >= MIN_EVIDENCE
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::NodeKey;
    use fastrand::Rng;
    use model::{Folded, Tenant};
    use rutter_core::traffic::{Figures, InstanceTraffic};
    use std::time::Duration;

    fn counts(failures: u64, requests: u64) -> Counts {
        Counts { requests, failures: [failures, 0, 0, 0, 0], millis: 0 }
    }

    fn traffic(periods: &[Counts]) -> RouteTraffic {
        let mut present = Figures { periods: periods.to_vec(), ..Figures::default() };
        present.total = present.recent();

        RouteTraffic {
            route: "a.example".parse().unwrap(),
            service: Folded::new("web"),
            all: Figures::default(),
            present,
            watch: None,
            instances: Vec::new(),
        }
    }

    #[test]
    fn only_a_target_that_fails_clearly_more_often_is_given_up() {
        use Verdict::{Passed, Undone, Unjudged};

        for (before, after, expected) in [
            (counts(0, 1000), vec![counts(8, 8)], Undone),
            (counts(0, 0), vec![counts(8, 8)], Undone),
            (counts(600, 1000), vec![counts(30, 30)], Undone),
            (counts(30, 30_000), vec![counts(50, 1000)], Undone),
            (counts(30, 30_000), vec![counts(50, 1000), counts(0, 20_000)], Undone),
            (counts(0, 1000), vec![counts(7, 7)], Unjudged),
            (counts(0, 1000), vec![counts(0, 20)], Passed),
            (counts(0, 1_000_000), vec![counts(500, 100_000)], Passed),
            (counts(200, 1000), vec![counts(300, 1000)], Passed),
            (counts(1000, 1000), vec![counts(100, 100)], Passed),
        ] {
            let after = traffic(&after);
            let verdict =
                |is_over| decide(sample(before), Some(&after), is_over).map(|(verdict, _)| verdict);

            assert_eq!(verdict(true), Some(expected), "{:?} after {before:?}", after.present);
            assert_eq!(verdict(false).is_some(), expected == Undone);
        }
    }

    #[test]
    fn requests_that_hang_count_once_they_take_ten_times_as_long_as_before() {
        let mut hanging = traffic(&[]);
        hanging.instances.push(InstanceTraffic {
            key: NodeKey::new(Tenant::DEFAULT, &"n1".into()).instance(&"web-1".into()),
            recent: Counts::default(),
            last_failure: None,
            is_present: true,
            ejection: None,
            unanswered: 30,
            silent_for: Duration::from_secs(4),
        });

        // The standby of a pair of load balancers knows the instance, and has sent it nothing.
        let mut standby = hanging.clone();
        standby.instances[0] = InstanceTraffic {
            unanswered: 0,
            silent_for: Duration::ZERO,
            ..standby.instances[0].clone()
        };
        hanging.add(standby);

        for (millis, is_undone) in [(20, true), (900, false)] {
            let baseline = Sample {
                requests: 1000,
                failures: 0,
                response_time: Duration::from_millis(millis),
            };
            assert_eq!(decide(baseline, Some(&hanging), false).is_some(), is_undone);
        }
    }

    /// Whether a watch of two minutes goes back. It is judged every second.
    fn goes_back(random: &mut Rng, per_second: u64, former_rate: f64, new_rate: f64) -> bool {
        let mut draw = |requests, rate| {
            counts((0..requests).map(|_| u64::from(random.f64() < rate)).sum(), requests)
        };
        let baseline = sample(draw(300 * per_second, former_rate));
        let mut periods = Vec::new();

        (0..120).any(|second| {
            if second % 10 == 0 {
                periods.insert(0, Counts::default());
            }
            periods[0] += draw(per_second, new_rate);
            decide(baseline, Some(&traffic(&periods)), false).is_some()
        })
    }

    /// Decision 0106 quotes these rates.
    #[test]
    fn sound_releases_stay_and_broken_ones_do_not() {
        let mut random = Rng::with_seed(1);

        for per_second in [1, 10, 50] {
            for rate in [0.001, 0.01, 0.05] {
                assert!(
                    !(0..100).any(|_| goes_back(&mut random, per_second, rate, rate)),
                    "{rate} at {per_second}/s"
                );
            }
            assert!(
                (0..100).all(|_| goes_back(&mut random, per_second, 0.01, 0.3)),
                "at {per_second}/s"
            );
        }
    }
}
