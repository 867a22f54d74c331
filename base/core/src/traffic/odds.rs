//! Tells whether one group of requests fails more often than another, or whether chance explains the difference. Pure.

use std::ops::Add;

/// A number of requests, and how many of them have failed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// All requests.
    pub requests: u64,
    /// The failed ones among them.
    pub failures: u64,
}

impl Tally {
    /// The share that has failed; 0 without requests.
    pub fn rate(self) -> f64 {
        self.failures as f64 / self.requests.max(1) as f64
    }

    /// The strength of the evidence that these requests fail more often than the `others`: the statistic of a G-test.
    ///
    /// If both fail equally often, chance makes it exceed 20 about once in 250,000 comparisons.
    pub fn evidence_against(self, others: Tally) -> f64 {
        if self.rate() <= others.rate() {
            return 0.0;
        }

        2.0 * (self.log_likelihood() + others.log_likelihood() - (self + others).log_likelihood())
    }

    /// How well its own rate explains these outcomes.
    fn log_likelihood(self) -> f64 {
        let outcomes = [self.failures, self.requests.saturating_sub(self.failures)];

        let present = outcomes.into_iter().filter(|count| *count > 0).map(|count| count as f64);
        present.map(|count| count * (count / self.requests as f64).ln()).sum()
    }
}

/// The least failure rate that is clearly worse than `usual`.
///
/// That is twice as much, but at most halfway to 100 %, so that failing everything is always clearly worse.
pub fn clearly_above(usual: f64) -> f64 {
    (2.0 * usual).min(0.5 + usual / 2.0)
}

impl Add for Tally {
    type Output = Tally;

    fn add(self, other: Tally) -> Tally {
        Tally { requests: self.requests + other.requests, failures: self.failures + other.failures }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_evidence_is_that_of_a_g_test_in_one_direction() {
        let of = |failures, requests| Tally { requests, failures };

        for (own, others, expected) in [
            // 2 × 16 × ln 2
            (of(8, 8), of(0, 8), 22.18),
            (of(30, 100), of(10, 100), 12.97),
            (of(10, 100), of(30, 100), 0.0),
            (of(8, 8), of(0, 0), 0.0),
            (of(0, 0), of(0, 0), 0.0),
        ] {
            let evidence = own.evidence_against(others);
            assert!((evidence - expected).abs() < 0.01, "{own:?} against {others:?}: {evidence}");
        }
    }
}
