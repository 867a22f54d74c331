//! Wakes tasks in the order in which they were started, so that a seed always has the same result.
//!
//! tokio's `watch` wakes its receivers in a random order, which no seed determines. So such a task is not woken
//! directly: its waker goes into a sorted list, which the future of the whole world empties.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

thread_local! {
    static WORLD: RefCell<World> = RefCell::default();
}

#[derive(Default)]
struct World {
    waker: Option<Waker>,
    /// The number of tasks so far.
    started: u64,
    /// The tasks to wake, by number.
    woken: BTreeMap<u64, Waker>,
}

/// The waker of a task, with its number.
struct Deferred(u64, Waker);

impl Wake for Deferred {
    fn wake(self: Arc<Self>) {
        let world = WORLD.with_borrow_mut(|world| {
            world.woken.insert(self.0, self.1.clone());
            world.waker.take()
        });
        world.into_iter().for_each(Waker::wake);
    }
}

/// Runs the future of a whole world, and wakes its tasks.
pub(super) async fn world<T>(future: impl Future<Output = T>) -> T {
    let _of_the_last_world = WORLD.take();
    let mut future = pin!(future);
    let polled = poll_fn(|context| {
        let woken = WORLD.with_borrow_mut(|world| {
            world.waker = Some(context.waker().clone());
            std::mem::take(&mut world.woken)
        });
        woken.into_values().for_each(Waker::wake);
        future.as_mut().poll(context)
    });
    polled.await
}

/// Runs a task that may share a `watch` channel with others.
pub(super) async fn task(future: impl Future<Output = ()>) {
    let number = WORLD.with_borrow_mut(|world| {
        world.started += 1;
        world.started
    });
    let mut future = pin!(future);
    let polled = poll_fn(|context| {
        let waker = Waker::from(Arc::new(Deferred(number, context.waker().clone())));
        future.as_mut().poll(&mut Context::from_waker(&waker))
    });
    polled.await;
}
