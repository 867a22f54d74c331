//! The waits between failed attempts.

use std::time::Duration;

const FIRST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(30);

/// Waits that double from 1 to 30 seconds, each shortened at random by up to a half, so that the clients of a server
/// that failed do not all return at once.
#[derive(Debug)]
pub struct Backoff(Duration);

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff(FIRST)
    }
}

impl Backoff {
    /// The wait after one more failure.
    pub fn next_wait(&mut self) -> Duration {
        // Without random numbers, the wait is the longest.
        self.after(getrandom::u32().unwrap_or(u32::MAX))
    }

    /// Begins anew after a success.
    pub fn reset(&mut self) {
        *self = Backoff::default();
    }

    fn after(&mut self, random: u32) -> Duration {
        let wait = self.0;
        self.0 = (wait * 2).min(LONGEST);
        wait / 2 + (wait / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_thirty_seconds_and_begin_anew_after_a_success() {
        let mut backoff = Backoff::default();
        let longest: Vec<u64> = (0..7).map(|_| backoff.after(u32::MAX).as_secs()).collect();
        assert_eq!(longest, [1, 2, 4, 8, 16, 30, 30]);
        assert_eq!(backoff.after(0), LONGEST / 2);
        backoff.reset();
        let next = backoff.next_wait();
        assert!(FIRST / 2 <= next && next <= FIRST, "{next:?}");
    }
}
