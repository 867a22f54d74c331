//! Polls a future again at once if it has woken itself.
//!
//! A connection and its streams share a task, and wake each other for every message. tokio puts a task that wakes itself
//! at the end of its queue. When a change wakes thousands of connections, each would have left the processor's caches
//! before its second turn.

use futures_util::task::AtomicWaker;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};

/// The most polls in one turn of the task, so that a busy connection does not hold up the others.
const MAX_POLLS: usize = 4;

/// Passes a wake-up on to the task, unless the task is running and will notice it by itself.
#[derive(Default)]
struct Relay {
    is_running: AtomicBool,
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Relay {
    fn wake(self: Arc<Relay>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Relay>) {
        self.is_woken.store(true, SeqCst);
        if !self.is_running.load(SeqCst) {
            self.task.wake();
        }
    }
}

/// Like [`poll_fn`], but calls `poll` again in the same turn if it was woken while it ran.
pub(super) fn poll_eagerly(
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<()>,
) -> impl Future<Output = ()> {
    let relay = Arc::new(Relay::default());
    let waker = Waker::from(Arc::clone(&relay));

    poll_fn(move |context| {
        relay.task.register(context.waker());
        relay.is_running.store(true, SeqCst);

        for _ in 0..MAX_POLLS {
            relay.is_woken.store(false, SeqCst);
            if poll(&mut Context::from_waker(&waker)).is_ready() {
                return Poll::Ready(());
            }
            if !relay.is_woken.load(SeqCst) {
                break;
            }
        }

        // Both sides write their own flag before they read the other's, so at least one of them wakes the task.
        relay.is_running.store(false, SeqCst);
        if relay.is_woken.load(SeqCst) {
            relay.task.wake();
        }
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;

    /// Gives `poll` one turn. The returned relay stands in for the task, and records whether that was woken.
    fn one_turn(poll: impl FnMut(&mut Context<'_>) -> Poll<()>) -> Arc<Relay> {
        let task = Arc::new(Relay::default());
        let waker = Waker::from(Arc::clone(&task));

        assert!(pin!(poll_eagerly(poll)).poll(&mut Context::from_waker(&waker)).is_pending());
        task
    }

    #[test]
    fn the_task_needs_another_turn_only_beyond_the_limit() {
        for wake_ups in 0..2 * MAX_POLLS {
            let mut polls = 0;
            let task = one_turn(|context| {
                if polls < wake_ups {
                    context.waker().wake_by_ref();
                }
                polls += 1;
                Poll::Pending
            });

            assert_eq!(polls, MAX_POLLS.min(wake_ups + 1));
            assert_eq!(task.is_woken.load(SeqCst), wake_ups >= MAX_POLLS);
        }
    }

    #[test]
    fn a_wake_up_between_turns_reaches_the_task() {
        let mut kept = None;
        let task = one_turn(|context| {
            kept = Some(context.waker().clone());
            Poll::Pending
        });

        kept.unwrap().wake();
        assert!(task.is_woken.load(SeqCst));
    }
}
