//! Limits the rate of an operation, as AWS does.

use algorithms::sync::lock;
use std::sync::Mutex;
use std::time::Instant;

/// A token bucket: how many tokens it had after the last request, and when that was. It is full at first.
#[derive(Default)]
pub struct Bucket(Mutex<Option<(f64, Instant)>>);

impl Bucket {
    /// Takes a token if there is one. `rate` of them are added each second, up to `capacity`; 0 means no limit.
    pub fn try_acquire(&self, rate: u32, capacity: u32, now: Instant) -> bool {
        if rate == 0 {
            return true;
        }
        let mut last = lock(&self.0);
        let (tokens, then) = last.unwrap_or((capacity.into(), now));
        let added = now.saturating_duration_since(then).as_secs_f64() * f64::from(rate);
        let tokens = (tokens + added).min(capacity.into());
        let has_one = tokens >= 1.0;
        *last = Some((tokens - f64::from(has_one), now.max(then)));
        has_one
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_burst_is_followed_by_the_steady_rate() {
        let bucket = Bucket::default();
        let start = Instant::now();
        let taken = |ms| {
            (0..100)
                .filter(|_| bucket.try_acquire(10, 20, start + Duration::from_millis(ms)))
                .count()
        };
        assert_eq!([0, 0, 500, 60_000].map(taken), [20, 0, 5, 20]);
        assert!(bucket.try_acquire(0, 0, start));
    }
}
