//! When the next reload may begin.
//!
//! Each reload leaves an old worker behind, which lives until its last connection has ended. So changes that follow
//! each other are collected, while a single change after an idle time is loaded at once.

use std::time::{Duration, Instant};

/// How long no change may have come before those that were collected are loaded.
const QUIET: Duration = Duration::from_millis(200);

/// When reloads began and changes came.
#[derive(Debug)]
pub struct Pace {
    interval: Duration,
    began: Option<Instant>,
    /// The first and the last change since the last reload began.
    changes: Option<(Instant, Instant)>,
}

impl Pace {
    /// At most one reload per interval.
    pub fn new(interval: Duration) -> Pace {
        Pace { interval, began: None, changes: None }
    }

    /// Notes a change that needs a reload.
    pub fn changed(&mut self, now: Instant) {
        let first = self.changes.map_or(now, |(first, _)| first);
        self.changes = Some((first, now));
    }

    /// Notes that a reload begins, which includes all changes so far.
    pub fn begin(&mut self, now: Instant) {
        self.began = Some(now);
        self.changes = None;
    }

    /// How long the next reload must still wait.
    pub fn wait(&self, now: Instant) -> Duration {
        let Some(began) = self.began else { return Duration::ZERO };
        let earliest = began + self.interval;
        let due = match self.changes {
            // Changes that never pause are loaded after one interval nevertheless.
            Some((first, last)) if first < earliest => {
                earliest.max((last + QUIET).min(first + self.interval))
            }
            _ => earliest,
        };
        due.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes at these times after a reload began at 0, all in milliseconds; returns when the next one begins.
    #[track_caller]
    fn check(changes: &[u64], expected: u64) {
        let start = Instant::now();
        let at = |milliseconds| start + Duration::from_millis(milliseconds);
        let mut pace = Pace::new(Duration::from_secs(1));
        assert_eq!(pace.wait(start), Duration::ZERO, "the first reload waits");
        pace.begin(start);
        for change in changes {
            pace.changed(at(*change));
        }
        let now = changes.last().copied().unwrap_or_default();
        assert_eq!(pace.wait(at(now)), Duration::from_millis(expected - now), "{changes:?}");
    }

    #[test]
    fn changes_are_collected_and_never_wait_longer_than_an_interval() {
        check(&[], 1000);
        check(&[10], 1000);
        check(&[10, 700], 1000);
        check(&[900], 1100);
        check(&[900, 1000], 1200);
        // A stream of changes.
        check(&[100, 900, 1000], 1100);
        // After an idle time.
        check(&[1500], 1500);
        check(&[60_000], 60_000);
    }
}
