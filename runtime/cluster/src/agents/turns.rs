//! A queue for work of which only a few jobs may run at a time. Unlike with a semaphore, whoever leaves the queue can
//! return to the same place.

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::oneshot;

/// The queue. Clones share it.
#[derive(Clone)]
pub(super) struct Turns(Arc<Mutex<Queue>>);

struct Queue {
    /// The number of unused turns. Nobody waits while it is above zero.
    free: usize,
    /// The number of the last ticket.
    issued: u64,
    waiting: BTreeMap<Ticket, oneshot::Sender<Turn>>,
}

/// A place in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The permission to work. Dropping it passes it on.
pub(super) struct Turn(Option<Turns>);

impl Turns {
    pub fn new(at_a_time: usize) -> Turns {
        Turns(Arc::new(Mutex::new(Queue { free: at_a_time, issued: 0, waiting: BTreeMap::new() })))
    }

    /// Issues a ticket for the end of the queue.
    pub fn ticket(&self) -> Ticket {
        let mut queue = self.lock();
        queue.issued += 1;
        Ticket(queue.issued)
    }

    /// Waits for a turn. Dropping the future leaves the queue, and holds up nobody.
    pub async fn wait(&self, ticket: Ticket) -> Turn {
        let called = {
            let mut queue = self.lock();
            if queue.free > 0 {
                queue.free -= 1;
                return Turn(Some(self.clone()));
            }

            let (sender, called) = oneshot::channel();
            queue.waiting.insert(ticket, sender);
            called
        };
        called.await.expect("a ticket is used by one waiter at a time")
    }

    /// Gives a finished turn to the waiter with the oldest ticket, or frees it if nobody waits.
    fn pass_on(&self) {
        loop {
            let mut queue = self.lock();
            let Some((_, next)) = queue.waiting.pop_first() else {
                queue.free += 1;
                return;
            };

            // Sending may drop the turn, which takes the lock again.
            drop(queue);
            match next.send(Turn(Some(self.clone()))) {
                Ok(()) => return,
                // That waiter has left. This loop passes the turn on, so dropping it must not.
                Err(mut turn) => turn.0 = None,
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.0)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(turns) = self.0.take() {
            turns.pass_on();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    #[test]
    fn a_waiter_that_has_left_holds_up_nobody_and_returns_to_its_place() {
        let turns = Turns::new(1);
        let [first, leaving, second, third] = [(); 4].map(|()| turns.ticket());
        let turn = turns.wait(first).now_or_never().unwrap();

        assert!(turns.wait(leaving).now_or_never().is_none());
        let mut second = pin!(turns.wait(second));
        let mut third = pin!(turns.wait(third));
        assert!((&mut second).now_or_never().is_none());
        assert!((&mut third).now_or_never().is_none());

        drop(turn);
        let turn = second.now_or_never().expect("the turn of the second");

        let mut returned = pin!(turns.wait(leaving));
        assert!((&mut returned).now_or_never().is_none());
        drop(turn);
        assert!((&mut third).now_or_never().is_none());

        drop(returned.now_or_never().expect("the turn of the one that has returned"));
        assert!(third.now_or_never().is_some());
    }
}
