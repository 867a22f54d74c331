//! Whether a recursor responds, as far as known. Its state changes with every outcome, and each change is logged.

use std::time::{Duration, Instant};

/// How long a recursor that did not respond is only queried after the others.
const SILENT_PENALTY: Duration = Duration::from_secs(10);

/// How long a recursor that sends our queries back is not queried.
const LOOP_PENALTY: Duration = Duration::from_secs(60);

/// Why a recursor is of no use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    /// It does not respond.
    Silent,
    /// It sends our queries back.
    Loop,
}

/// What is known about a recursor.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Its latest trouble, and until when it is avoided for that. Stays until the recursor responds.
    trouble: Option<(Trouble, Instant)>,
}

impl Health {
    /// The reason for which the recursor is avoided now.
    pub fn trouble(&self, now: Instant) -> Option<Trouble> {
        self.trouble.filter(|(_, until)| now < *until).map(|(trouble, _)| trouble)
    }

    /// Notes the outcome of a query; returns whether this is news.
    ///
    /// While the recursor is known to send queries back, outcomes do not count: they are those of queries that went
    /// round, or were not sent at all.
    pub fn note(&mut self, outcome: Option<Trouble>, now: Instant) -> bool {
        if self.trouble(now) == Some(Trouble::Loop) {
            return false;
        }
        let before = self.trouble.map(|(trouble, _)| trouble);
        self.trouble = outcome.map(|trouble| {
            let penalty = match trouble {
                Trouble::Silent => SILENT_PENALTY,
                Trouble::Loop => LOOP_PENALTY,
            };
            (trouble, now + penalty)
        });
        before != outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_news_once_and_queries_that_went_round_change_nothing() {
        let (mut health, begun) = (Health::default(), Instant::now());
        let (silent, looping) = (Some(Trouble::Silent), Some(Trouble::Loop));
        // Second, outcome, whether it is news, and the trouble afterwards.
        let steps = [
            (0, None, false, None),
            (1, silent, true, silent),
            (5, silent, false, silent),
            (16, silent, false, silent),
            (30, None, true, None),
            (31, looping, true, looping),
            (31, None, false, looping),
            (32, silent, false, looping),
            (90, looping, false, looping),
            (91, looping, false, looping),
            (153, None, true, None),
        ];
        for (second, outcome, is_news, after) in steps {
            let now = begun + Duration::from_secs(second);
            assert_eq!(health.note(outcome, now), is_news, "second {second}");
            assert_eq!(health.trouble(now), after, "second {second}");
        }
        assert!(health.note(silent, begun));
        assert_eq!(health.trouble(begun + SILENT_PENALTY), None);
    }
}
