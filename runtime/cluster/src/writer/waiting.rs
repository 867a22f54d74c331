//! Limits the writes that wait for another server: for its response, or for its election.
//!
//! The leader has its own limit for the writes that have reached it.

use consensus::Priority;
use rutter_core::WriteError;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The most bytes of waiting writes. Further writes are rejected as busy.
const MAX_BYTES: usize = 32 << 20;

/// Added to the size of each write, so that at most 8,192 small ones wait.
const OVERHEAD: usize = 4 << 10;

/// The part of [`MAX_BYTES`] that only urgent writes may use.
const RESERVED_BYTES: usize = MAX_BYTES / 8;

/// The space for waiting writes.
pub(crate) struct Waiting(Semaphore);

impl Default for Waiting {
    fn default() -> Waiting {
        Waiting(Semaphore::new(MAX_BYTES))
    }
}

impl Waiting {
    /// Takes space for a write of this size until the result is dropped.
    pub fn admit(
        &self,
        bytes: usize,
        priority: Priority,
    ) -> Result<SemaphorePermit<'_>, WriteError> {
        // Capped, so that even the largest write is admitted when no other waits.
        let weight = (bytes + OVERHEAD).min(MAX_BYTES - RESERVED_BYTES);
        let reserved = if priority == Priority::Urgent { 0 } else { RESERVED_BYTES };
        if self.0.available_permits() < weight + reserved {
            return Err(WriteError::Busy);
        }

        let weight = u32::try_from(weight).expect("the limit is below 4 GiB");
        self.0.try_acquire_many(weight).map_err(|_| WriteError::Busy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Priority::{Urgent, Usual};

    #[test]
    fn a_part_of_the_space_is_reserved_for_urgent_writes() {
        let waiting = Waiting::default();
        let usual: Vec<_> = std::iter::from_fn(|| waiting.admit(1, Usual).ok()).collect();
        assert!((7000..8192).contains(&usual.len()), "{}", usual.len());
        let urgent: Vec<_> = std::iter::from_fn(|| waiting.admit(1, Urgent).ok()).collect();
        assert!((900..1100).contains(&urgent.len()), "{}", urgent.len());
        drop(usual);
        assert!(waiting.admit(1 << 20, Usual).is_ok(), "space is released");
        drop(urgent);
        assert!(waiting.admit(usize::MAX >> 1, Usual).is_ok(), "the largest write fits alone");
    }
}
