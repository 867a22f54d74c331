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
        self.0.one_in(cases)
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.0.pick(choices)
    }

    pub fn seconds(&mut self, range: Range<u64>) -> Duration {
        let milliseconds = self.below((range.end - range.start) * 1000);
        Duration::from_secs(range.start) + Duration::from_millis(milliseconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: bad days"]
    fn recorded_days_keep_their_choices() {
        for (seed, purpose, choice, milliseconds) in [
            (671995, "protection", 3, 46481),
            (671995, "kill-server", 1, 53140),
            (986078, "protection", 4, 49878),
            (986078, "takeover", 3, 39549),
            (986078, "disks-slow", 0, 14954),
        ] {
            let mut dice = Dice::new(seed, purpose);

            assert_eq!(dice.pick(&[0, 1, 2, 3, 4]), choice);
            assert_eq!(dice.seconds(5..60), Duration::from_millis(milliseconds));
        }
    }
}
