//! Decides from the times of the log's syncs whether the disk is slow. It reads no clock.
//!
//! All moments count from the start of the server.

use std::collections::VecDeque;
use std::time::Duration;

/// A sync that takes this long is slow. A busy hard disk needs a tenth of it.
const SLOW_SYNC: Duration = Duration::from_millis(250);

/// The disk is slow when consecutive slow syncs have taken this long together, so that one hiccup is not reported.
const SLOW_TOGETHER: Duration = Duration::from_secs(2);

/// Without a further sync, nothing is known about the disk after this time.
const REMEMBERED: Duration = Duration::from_secs(20);

/// The recent syncs of one log.
#[derive(Debug, Default)]
pub(super) struct Latency {
    /// When each unfinished sync was requested. They finish in this order.
    pending: VecDeque<Duration>,
    last_ended: Duration,
    last_took: Duration,
    /// The time spent in slow syncs since the last fast sync.
    slow_for: Duration,
}

impl Latency {
    /// Records that a sync was requested.
    pub(super) fn begin(&mut self, now: Duration) {
        self.slow_for = self.remembered(now);
        self.pending.push_back(now);
    }

    /// Records the end of the oldest pending sync, and returns how long it has taken.
    pub(super) fn end(&mut self, now: Duration) -> Duration {
        let began = self.pending.pop_front().unwrap_or(now);
        let took = now.saturating_sub(began);

        if took >= SLOW_SYNC {
            self.slow_for += self.uncounted(began, now);
        } else {
            self.slow_for = Duration::ZERO;
        }

        self.last_ended = now;
        self.last_took = took;
        took
    }

    /// How long a sync takes if the disk is slow. A sync that hangs counts with its time so far.
    pub(super) fn slow_sync(&self, now: Duration) -> Option<Duration> {
        let began = self.pending.front().copied().unwrap_or(now);
        let slow_for = self.remembered(now) + self.uncounted(began, now);

        (slow_for >= SLOW_TOGETHER).then(|| self.last_took.max(now.saturating_sub(began)))
    }

    /// Several requests can wait for the same sync, and their common time counts once.
    fn uncounted(&self, began: Duration, now: Duration) -> Duration {
        now.saturating_sub(began.max(self.last_ended))
    }

    fn remembered(&self, now: Duration) -> Duration {
        let is_idle = self.pending.is_empty() && now >= self.last_ended + REMEMBERED;
        if is_idle { Duration::ZERO } else { self.slow_for }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In `events`, `+T` begins a sync at T milliseconds and `-T` ends the oldest.
    #[track_caller]
    fn check(events: &str, now_ms: u64, expected_ms: Option<u64>) {
        let mut latency = Latency::default();
        for event in events.split_whitespace() {
            let at = Duration::from_millis(event[1..].parse().unwrap());
            if event.starts_with('+') {
                latency.begin(at);
            } else {
                latency.end(at);
            }
        }

        let verdict = latency.slow_sync(Duration::from_millis(now_ms));
        assert_eq!(verdict, expected_ms.map(Duration::from_millis));
    }

    #[test]
    fn repeated_and_hanging_syncs_are_slow() {
        check("+0 -1000 +3000 -4000", 5000, Some(1000));
        check("+0", 2500, Some(2500));
        check("+0", 90_000, Some(90_000));
    }

    #[test]
    fn hiccups_are_not_slow() {
        check("", 5000, None);
        check("+0 -1500", 1600, None);
        check("+0 +1 +2 -1500 -1500 -1500", 1600, None);
        check("+0 -1500 +2000 -2005 +3000 -4500", 4600, None);
        check("+0 -1500 +60000 -61500", 61_600, None);
    }

    #[test]
    fn the_verdict_ends_with_a_fast_sync_or_without_further_syncs() {
        check("+0 -3000 +4000 -4005", 4100, None);
        check("+0 -3000", 23_000, None);
    }
}
