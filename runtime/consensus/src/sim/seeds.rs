//! Random numbers, and running many seeds in parallel.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// A random number generator (SplitMix64).
#[derive(Debug, Clone)]
pub struct Random(pub u64);

impl Random {
    /// Any number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `limit`.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.next_u64() % limit
    }

    /// Whether an event occurs that has this probability.
    pub fn one_in(&mut self, many: u64) -> bool {
        self.below(many) == 0
    }

    /// An independent generator.
    pub fn split(&mut self) -> Random {
        Random(self.next_u64())
    }
}

/// Prints the seed if a test panics: the variable that runs it alone, and its value.
pub struct Guard(pub &'static str, pub u64);

impl Drop for Guard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with seed {1}: {0}={1} runs it alone", self.0, self.1);
        }
    }
}

/// A number from the environment.
pub fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Runs the seeds in their order on all processors, until `one` returns false for one of them.
///
/// A world runs on a single thread, so a seed has the same result whatever else runs.
pub fn in_parallel(seeds: Range<u64>, one: impl Fn(u64) -> bool + Sync) {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| {
                while !stop.load(Relaxed) {
                    let seed = next.fetch_add(1, Relaxed);
                    if seed >= seeds.end || !one(seed) {
                        stop.store(true, Relaxed);
                    }
                }
            });
        }
    });
}
