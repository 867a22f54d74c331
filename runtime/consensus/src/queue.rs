//! Limits the number and size of proposals in progress.
//!
//! The last eighth is reserved for urgent proposals, so that many usual ones cannot block them.
//!
//! If a proposer is cancelled, its command is still in the engine. So both hold the ticket, and its
//! space is released when the last of them drops it.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::error::ProposeError;

/// Whether a command may use the reserved part of the queue, and the reserve of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// It may use both, and overtakes the commands that wait.
    Urgent,
    /// It may use the reserve of the disk, and keeps its place in the queue.
    Withdrawal,
    /// It may use neither.
    Usual,
}

/// One of this many entries, and the same part of the bytes, is reserved for urgent proposals.
const RESERVE: usize = 8;

/// Counts the proposals in progress.
#[derive(Debug)]
pub(crate) struct Queue {
    most_entries: usize,
    most_bytes: usize,
    held: Mutex<(usize, usize)>,
    refused: AtomicUsize,
}

/// Space for a proposal in the queue, which is released when dropped.
#[derive(Debug)]
pub(crate) struct Ticket {
    queue: Arc<Queue>,
    bytes: usize,
}

impl Queue {
    pub(crate) fn new(most_entries: usize, most_bytes: usize) -> Arc<Queue> {
        Arc::new(Queue {
            most_entries,
            most_bytes,
            held: Mutex::default(),
            refused: AtomicUsize::new(0),
        })
    }

    /// Reserves space for a command of this size, or returns `QueueFull`.
    ///
    /// If the queue is empty, a usual command may also use the reserved bytes.
    pub(crate) fn admit(
        self: &Arc<Queue>,
        bytes: usize,
        priority: Priority,
    ) -> Result<Arc<Ticket>, ProposeError> {
        let kept = |all: usize| match priority {
            Priority::Urgent => 0,
            Priority::Withdrawal | Priority::Usual => all / RESERVE,
        };
        let entries = kept(self.most_entries);
        let most = kept(self.most_bytes);
        let mut held = self.lock();
        let crowded = held.1 > 0 && held.1 + bytes + most > self.most_bytes;
        if held.0 + 1 + entries > self.most_entries || crowded || held.1 + bytes > self.most_bytes {
            self.refused.fetch_add(1, Relaxed);
            return Err(ProposeError::QueueFull);
        }
        *held = (held.0 + 1, held.1 + bytes);
        Ok(Arc::new(Ticket { queue: self.clone(), bytes }))
    }

    /// Number and total size of the proposals in progress.
    pub(crate) fn held(&self) -> (usize, usize) {
        *self.lock()
    }

    /// Number of proposals that were rejected because the queue was full.
    pub(crate) fn refused(&self) -> usize {
        self.refused.load(Relaxed)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, (usize, usize)> {
        self.held.lock().expect("nothing panics while counting")
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut held = self.queue.lock();
        *held = (held.0 - 1, held.1 - self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Urgent, Usual};
    use super::*;

    #[test]
    fn space_is_released_when_the_last_holder_drops_the_ticket() {
        let queue = Queue::new(2, 100);
        let first = queue.admit(60, Usual).unwrap();
        let also_first = first.clone();
        assert_eq!(queue.admit(60, Usual).unwrap_err(), ProposeError::QueueFull, "bytes");
        let second = queue.admit(40, Urgent).unwrap();
        assert_eq!(queue.admit(0, Usual).unwrap_err(), ProposeError::QueueFull, "entries");
        drop(first);
        assert_eq!(queue.held(), (2, 100));
        drop((also_first, second));
        assert_eq!((queue.held(), queue.refused()), ((0, 0), 2));
    }

    #[test]
    fn the_last_part_is_reserved_for_urgent_proposals() {
        let queue = Queue::new(16, 1600);
        let usual: Vec<_> = std::iter::from_fn(|| queue.admit(10, Usual).ok()).collect();
        assert_eq!(usual.len(), 14, "two of sixteen are reserved");
        let urgent: Vec<_> = std::iter::from_fn(|| queue.admit(10, Urgent).ok()).collect();
        assert_eq!(urgent.len(), 2);
        drop((usual, urgent));
        let large = queue.admit(1600, Usual).unwrap();
        assert_eq!(queue.admit(1, Urgent).unwrap_err(), ProposeError::QueueFull);
        drop(large);
        let _some = queue.admit(100, Usual).unwrap();
        assert_eq!(queue.admit(1400, Usual).unwrap_err(), ProposeError::QueueFull);
        queue.admit(1400, Urgent).unwrap();
    }
}
