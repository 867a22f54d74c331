//! Random choices that repeat with the seed of a day.

use std::ops::Range;
use std::time::Duration;

use blackbox::rng::Rng;

/// The random numbers of one purpose.
///
/// Each mishap has dice of its own, so it keeps its target and its times when other mishaps are left out of the day.
pub struct Dice(Rng);

impl Dice {
    pub fn new(seed: u64, purpose: &str) -> Dice {
        let mixed =
            purpose.bytes().fold(seed, |mixed, byte| Rng::new(mixed ^ u64::from(byte)).next());
        Dice(Rng::new(mixed))
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.0.below(limit)
    }

    /// True in one of so many cases.
    pub fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    pub fn seconds(&mut self, range: Range<u64>) -> Duration {
        let milliseconds = self.below((range.end - range.start) * 1000);
        Duration::from_secs(range.start) + Duration::from_millis(milliseconds)
    }
}
