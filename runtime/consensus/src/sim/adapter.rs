//! Presents the simulation's executor to openraft as a runtime.
//!
//! Only tasks and time are our own. tokio's channels work on any executor, and openraft's wrapper seeds the random
//! numbers. openraft's conformance suite is the judge.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::{AsyncRuntime, Instant, OptionalSend, TokioRuntime};
use tokio::sync::oneshot;

use super::executor::{self, Timer};

/// The runtime of simulated servers.
pub(crate) type SimRuntime = DeterministicRng<VirtualTime>;

/// The instant at which a world starts. It is not zero, because openraft computes instants in the past.
const START: VirtualInstant = VirtualInstant(Duration::from_secs(1 << 30));

/// The executor without seeded random numbers.
#[derive(Debug)]
pub(crate) struct VirtualTime;

impl AsyncRuntime for VirtualTime {
    type JoinError = oneshot::error::RecvError;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = Timer;
    type Instant = VirtualInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, receiver) = oneshot::channel();

        // As in tokio, a panic ends only its own task. It drops the sender, which the handle reports.
        let task = AssertUnwindSafe(future).catch_unwind().map(|result| {
            if let Ok(output) = result {
                let _the_task_may_be_detached = sender.send(output);
            }
        });
        executor::spawn(Box::pin(task));

        receiver
    }

    /// No task is cancelled while its world runs.
    fn is_panic(_: &Self::JoinError) -> bool {
        true
    }

    fn sleep(duration: Duration) -> Timer {
        Timer::at(executor::now().saturating_add(duration))
    }

    fn sleep_until(deadline: VirtualInstant) -> Timer {
        Timer::at(deadline - START)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(limit: Duration, future: F) -> Timeout<F> {
        Timeout::new(Self::sleep(limit), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: VirtualInstant,
        future: F,
    ) -> Timeout<F> {
        Timeout::new(Self::sleep_until(deadline), future)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        unreachable!("the wrapper in `SimRuntime` provides the random numbers")
    }

    fn new(_threads: usize) -> VirtualTime {
        VirtualTime
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        executor::block_on(future)
    }

    /// Runs the work at once, because no seed determines when a thread finishes.
    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = std::io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Self::spawn(async move { work() }).map(|result| result.map_err(std::io::Error::other))
    }
}

/// The error of a [`Timeout`].
#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub(crate) struct Elapsed;

/// A future with a deadline in virtual time.
pub(crate) struct Timeout<F> {
    future: Pin<Box<F>>,
    timer: Timer,
}

impl<F> Timeout<F> {
    pub(super) fn new(timer: Timer, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), timer }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }

        self.timer.poll_unpin(context).map(|()| Err(Elapsed))
    }
}

/// A reading of the virtual clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VirtualInstant(Duration);

impl Instant for VirtualInstant {
    fn now() -> Self {
        START + executor::now()
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(VirtualInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(VirtualInstant)
    }
}

impl Add<Duration> for VirtualInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        VirtualInstant(self.0 + duration)
    }
}

impl AddAssign<Duration> for VirtualInstant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl Sub<Duration> for VirtualInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        VirtualInstant(self.0 - duration)
    }
}

impl SubAssign<Duration> for VirtualInstant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

impl Sub for VirtualInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runtime_passes_the_conformance_suite_of_openraft() {
        openraft::rt::testing::Suite::<SimRuntime>::test_all_on(&mut SimRuntime::new(1));
    }
}
