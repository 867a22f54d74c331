//! Lets a slow test do a part of its work for each change, and all of it in `make scheduled`.
//!
//! The usual run has fixed seeds, so that a rare finding does not fail an unrelated change. The scheduled run sets
//! `RUTTER_SCHEDULED` to a new seed each time, and prints it.

use std::ops::Range;

/// Selects a number of rounds, a size or a list of cases.
pub fn size<T>(usual: T, scheduled: T) -> T {
    if first_seed().is_some() { scheduled } else { usual }
}

/// Every `nth` of many cases that exercise one mechanism, or all of them.
pub fn sample<I: IntoIterator>(nth: usize, cases: I) -> impl Iterator<Item = I::Item> {
    cases.into_iter().step_by(size(nth, 1))
}

/// The `usual` seeds of a test, or as many new seeds as `scheduled` says.
pub fn seeds(usual: Range<u64>, scheduled: u64) -> Range<u64> {
    let Some(first) = first_seed() else { return usual };

    let seeds = first..first + scheduled;
    eprintln!("seeds {seeds:?}; RUTTER_SCHEDULED={first} repeats them");
    seeds
}

/// The `usual` seed of a test that has only one, or a new seed.
pub fn seed(usual: u64) -> u64 {
    seeds(usual..usual + 1, 1).start
}

fn first_seed() -> Option<u64> {
    let text = std::env::var("RUTTER_SCHEDULED").ok()?;
    Some(text.parse().expect("RUTTER_SCHEDULED is a number"))
}
