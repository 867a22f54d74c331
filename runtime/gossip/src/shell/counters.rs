//! The numbers that only rise, and the limit for log lines.

use crate::counts::Counts;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long no further line is logged about messages without a valid key.
const LOG_PERIOD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
    pub(super) exchanges: AtomicU64,
    pub(super) failed_exchanges: AtomicU64,
    pub(super) dropped_unreadable: AtomicU64,
    pub(super) dropped_malformed: AtomicU64,
    pub(super) dropped_repeated: AtomicU64,
    pub(super) dropped_closed: AtomicU64,
    /// When the next line may be logged, in milliseconds since the start.
    next_log_ms: AtomicU64,
}

impl Counters {
    pub(super) fn add(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn read(&self) -> Counts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counts {
            sent: read(&self.sent),
            received: read(&self.received),
            exchanges: read(&self.exchanges),
            failed_exchanges: read(&self.failed_exchanges),
            dropped_unreadable: read(&self.dropped_unreadable),
            dropped_malformed: read(&self.dropped_malformed),
            dropped_repeated: read(&self.dropped_repeated),
            dropped_closed: read(&self.dropped_closed),
            ..Counts::default()
        }
    }

    /// Returns true at most once in [`LOG_PERIOD`].
    pub(super) fn may_log(&self, now: Duration) -> bool {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let next = self.next_log_ms.load(Ordering::Relaxed);
        let later = ms(now + LOG_PERIOD);
        ms(now) >= next
            && self
                .next_log_ms
                .compare_exchange(next, later, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_is_logged_in_a_minute() {
        let counters = Counters::default();
        let logged = [0, 1, 59, 60, 61, 119, 120]
            .map(|second| counters.may_log(Duration::from_secs(second)));
        assert_eq!(logged, [true, false, false, true, false, false, true]);
    }
}
