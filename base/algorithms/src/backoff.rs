//! The waits between failed attempts, and random delays.

use crate::hash::mix;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// Waits that double up to a limit. The default, from 1 to 30 seconds, is for the servers of other systems.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    next: Duration,
}

const FIRST: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_secs(30);

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff::new(FIRST, MAX_WAIT)
    }
}

impl Backoff {
    /// Waits from `first` to `max`.
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, next: first }
    }

    /// The wait after so many further failures, without jitter.
    pub fn peek(&self, failures: u32) -> Duration {
        self.next.saturating_mul(1 << failures.min(31)).min(self.max)
    }

    /// The wait after one more failure, without jitter.
    pub fn step(&mut self) -> Duration {
        let wait = self.peek(0);
        self.next = self.peek(1);
        wait
    }

    /// The same, shortened at random by up to a half, so that the clients of a server do not all return at once.
    pub fn next_wait(&mut self) -> Duration {
        self.after(Jitter::default().next())
    }

    /// The same, shortened or lengthened by up to a half. The seed decides, so that a simulation can repeat it.
    pub fn seeded_wait(&mut self, seed: u64) -> Duration {
        let wait = self.step();
        wait / 2 + wait * (mix(seed) % 1024) as u32 / 1024
    }

    /// Begins anew after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    fn after(&mut self, random: u32) -> Duration {
        let half = self.step() / 2;
        half + share(half, random)
    }
}

/// Random delays, so that timers that started together spread out. The default has a random seed.
#[derive(Debug)]
pub struct Jitter(u64);

impl Default for Jitter {
    fn default() -> Jitter {
        Jitter(RandomState::new().hash_one(()))
    }
}

impl Jitter {
    /// Any seed is valid.
    pub fn new(seed: u64) -> Jitter {
        Jitter(seed)
    }

    /// A random delay of up to `limit`.
    pub fn below(&mut self, limit: Duration) -> Duration {
        share(limit, self.next())
    }

    fn next(&mut self) -> u32 {
        self.0 = mix(self.0);
        self.0 as u32
    }
}

/// A random duration between half of `time` and all of it.
pub fn jittered(time: Duration) -> Duration {
    Backoff::new(time, time).next_wait()
}

fn share(time: Duration, random: u32) -> Duration {
    time.mul_f64(f64::from(random) / f64::from(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_thirty_seconds_and_begin_anew_after_a_success() {
        let mut backoff = Backoff::default();
        let longest: Vec<u64> = (0..7).map(|_| backoff.after(u32::MAX).as_secs()).collect();
        assert_eq!(longest, [1, 2, 4, 8, 16, 30, 30]);
        assert_eq!(backoff.after(0), MAX_WAIT / 2);
        backoff.reset();
        let next = backoff.next_wait();
        assert!(FIRST / 2 <= next && next <= FIRST, "{next:?}");
    }

    #[test]
    fn random_delays_stay_below_their_limit_and_differ() {
        let mut jitter = Jitter::new(7);
        let limit = Duration::from_secs(10);
        let delays: Vec<Duration> = (0..1000).map(|_| jitter.below(limit)).collect();
        assert!(delays.iter().all(|delay| *delay < limit));
        assert!(delays.iter().filter(|delay| **delay < limit / 2).count() > 400);
        assert_eq!(jitter.below(Duration::ZERO), Duration::ZERO);
    }
}
