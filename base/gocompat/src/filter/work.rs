//! Counts and limits the work of a search.
//!
//! A step is the time in which a regular expression reads one byte, about five nanoseconds. All
//! other work is counted in steps of about the same duration.

use std::cell::Cell;

/// The most steps of a search, which take two to three seconds of CPU time.
///
/// A typical regular expression can read 100,000 strings of 4 KiB within this limit.
pub const MAX_STEPS: u64 = 1 << 29;

/// The number of steps between calls of the supervisor, which take a third of a millisecond.
pub const STEPS_BETWEEN_QUESTIONS: u64 = 1 << 16;

/// Why a search stopped before it had checked all rows. Its result is incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    /// The step limit was exceeded. The same search on the same rows will fail again.
    #[error("the filter needs more than {MAX_STEPS} steps for these rows")]
    TooMuchWork,
    /// The supervisor stopped it.
    #[error("the search was stopped")]
    Ended,
}

/// Decides periodically whether a search continues.
pub trait Supervisor {
    /// Whether the search continues. Called every [`STEPS_BETWEEN_QUESTIONS`] steps; may block.
    fn goes_on(&self) -> bool;
}

/// Never stops a search.
#[derive(Debug, Clone, Copy)]
pub struct Unsupervised;

impl Supervisor for Unsupervised {
    fn goes_on(&self) -> bool {
        true
    }
}

/// The step count of a search.
pub struct Work<'s> {
    bound: u64,
    done: Cell<u64>,
    next_check: Cell<u64>,
    supervisor: &'s dyn Supervisor,
}

impl<'s> Work<'s> {
    /// Starts at zero, with the limit [`MAX_STEPS`].
    pub fn new(supervisor: &'s dyn Supervisor) -> Work<'s> {
        Work::bounded(MAX_STEPS, supervisor)
    }

    /// Starts at zero, with another limit.
    pub fn bounded(bound: u64, supervisor: &'s dyn Supervisor) -> Work<'s> {
        let next_check = Cell::new(STEPS_BETWEEN_QUESTIONS);
        Work { bound, done: Cell::new(0), next_check, supervisor }
    }

    /// The number of steps so far.
    pub fn done(&self) -> u64 {
        self.done.get()
    }

    /// Adds steps, before or after the work is done. An error stops the search.
    pub fn count(&self, steps: u64) -> Result<(), Halt> {
        let done = self.done.get().saturating_add(steps);
        self.done.set(done);
        if done < self.next_check.get() {
            return Ok(());
        }
        self.check_limit(done)
    }

    #[cold]
    fn check_limit(&self, done: u64) -> Result<(), Halt> {
        if done > self.bound {
            return Err(Halt::TooMuchWork);
        }
        self.next_check.set((done + STEPS_BETWEEN_QUESTIONS).min(self.bound + 1));
        match self.supervisor.goes_on() {
            true => Ok(()),
            false => Err(Halt::Ended),
        }
    }
}
