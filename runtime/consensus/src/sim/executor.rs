//! Runs the tasks of one simulated world on the current thread, in virtual time.
//!
//! The clock stands still while any task can run, and then jumps to the next timer. tokio's paused clock does the same,
//! but rounds timers to milliseconds and wakes the receivers of a `watch` channel in an order that no seed determines.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use algorithms::sync::lock;
use futures_util::future::BoxFuture;

/// Tasks are numbered in the order of their start.
type TaskId = u64;

/// The future that was passed to [`block_on`].
const ROOT: TaskId = 0;

thread_local! {
    static WORLD: RefCell<World> = RefCell::default();
}

/// It is never borrowed while a task is polled or dropped, because both can start tasks and change timers.
#[derive(Default)]
struct World {
    now: Duration,
    tasks: BTreeMap<TaskId, Task>,
    last_task: TaskId,
    timers: BTreeMap<TimerKey, Waker>,
    last_timer: u64,
    /// The tasks that the latest poll has woken.
    woken: Arc<Mutex<Vec<TaskId>>>,
    ready: VecDeque<TaskId>,
}

struct Task {
    future: BoxFuture<'static, ()>,
    waker: Waker,
}

/// Timers fire by their deadline, and then in the order of their creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    deadline: Duration,
    number: u64,
}

struct TaskWaker {
    task: TaskId,
    woken: Arc<Mutex<Vec<TaskId>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        lock(&self.woken).push(self.task);
    }
}

impl World {
    /// Schedules the first poll of a task, and returns its waker.
    fn schedule(&self, task: TaskId) -> Waker {
        lock(&self.woken).push(task);
        Waker::from(Arc::new(TaskWaker { task, woken: Arc::clone(&self.woken) }))
    }

    /// The task to poll next; `None` if none is ready.
    fn next_ready(&mut self) -> Option<TaskId> {
        let mut woken = lock(&self.woken);

        // Sorting hides the random order in which a channel has woken its receivers.
        woken.sort_unstable();
        for task in woken.drain(..) {
            if !self.ready.contains(&task) {
                self.ready.push_back(task);
            }
        }

        self.ready.pop_front()
    }

    /// Moves the clock to the earliest timer, and returns its waker.
    fn advance(&mut self) -> Option<Waker> {
        let (timer, waker) = self.timers.pop_first()?;
        self.now = timer.deadline;
        Some(waker)
    }
}

/// Drops the tasks of a world, also after a panic, so that the thread can run another world.
struct Cleanup;

impl Drop for Cleanup {
    fn drop(&mut self) {
        while let Some(task) = WORLD.with_borrow_mut(|world| world.tasks.pop_first()) {
            drop(task);
        }

        drop(WORLD.take());
    }
}

/// Runs a new world until this future completes. Panics if all tasks wait and no timer is left.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let _cleanup = Cleanup;
    let mut future = pin!(future);
    let waker = WORLD.with_borrow(|world| world.schedule(ROOT));

    loop {
        match WORLD.with_borrow_mut(World::next_ready) {
            Some(ROOT) => {
                if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return value;
                }
            }
            Some(task) => poll_task(task),
            None => match WORLD.with_borrow_mut(World::advance) {
                Some(timer) => timer.wake(),
                None => panic!("deadlock: all simulated tasks wait, and no timer is left"),
            },
        }
    }
}

fn poll_task(id: TaskId) {
    // A waker can outlive its task.
    let Some(mut task) = WORLD.with_borrow_mut(|world| world.tasks.remove(&id)) else { return };

    if task.future.as_mut().poll(&mut Context::from_waker(&task.waker)).is_pending() {
        WORLD.with_borrow_mut(|world| world.tasks.insert(id, task));
    }
}

/// Adds a task to the world of this thread.
pub(super) fn spawn(future: BoxFuture<'static, ()>) {
    WORLD.with_borrow_mut(|world| {
        world.last_task += 1;
        let waker = world.schedule(world.last_task);
        world.tasks.insert(world.last_task, Task { future, waker });
    });
}

/// The virtual time since the start of the world.
pub fn now() -> Duration {
    WORLD.with_borrow(|world| world.now)
}

/// A future that completes at a virtual time.
pub(crate) struct Timer(TimerKey);

impl Timer {
    /// The deadline counts from the start of the world.
    pub(super) fn at(deadline: Duration) -> Timer {
        WORLD.with_borrow_mut(|world| {
            world.last_timer += 1;
            Timer(TimerKey { deadline, number: world.last_timer })
        })
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if now() >= self.0.deadline {
            return Poll::Ready(());
        }

        WORLD.with_borrow_mut(|world| world.timers.insert(self.0, context.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        WORLD.with_borrow_mut(|world| world.timers.remove(&self.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_receivers_of_a_channel_run_in_the_order_of_their_start() {
        let order = Arc::new(Mutex::new(Vec::new()));

        block_on(async {
            let (sender, receiver) = tokio::sync::watch::channel(());
            for number in 0..20 {
                let mut receiver = receiver.clone();
                let order = Arc::clone(&order);
                spawn(Box::pin(async move {
                    receiver.changed().await.unwrap();
                    lock(&order).push(number);
                }));
            }

            Timer::at(Duration::from_micros(1)).await;
            sender.send_replace(());
            Timer::at(Duration::from_micros(2)).await;
        });

        assert_eq!(*lock(&order), Vec::from_iter(0..20));
    }

    #[test]
    #[should_panic(expected = "deadlock")]
    fn a_world_that_cannot_go_on_fails() {
        block_on(std::future::pending::<()>());
    }
}
