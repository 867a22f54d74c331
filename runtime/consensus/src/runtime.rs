//! openraft's runtime in production: tokio, with the engine's tasks in one [`Group`].
//!
//! openraft passes each write through a dozen tasks, of which only the state machine computes much. Outside a group,
//! each is an ordinary task of tokio.

use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::{BoxFuture, ErrInto};
use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};
use supervisor::Group;
use tokio::sync::oneshot::{self, error::RecvError};

/// Starts tasks in the current group, and leaves everything else to tokio.
#[derive(Debug)]
pub(crate) struct Grouped(TokioRuntime);

/// A task has ended without a result. Nothing aborts these tasks, so it has panicked.
#[derive(Debug, thiserror::Error)]
#[error("the task panicked")]
pub(crate) struct Panicked(#[from] RecvError);

impl AsyncRuntime for Grouped {
    type JoinError = Panicked;
    type JoinHandle<T: OptionalSend + 'static> = ErrInto<oneshot::Receiver<T>, Panicked>;
    type Sleep = tokio::time::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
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
        let (sender, output) = oneshot::channel();
        let future = Box::pin(future);
        let task: BoxFuture<'static, ()> = Box::pin(async move {
            let output = future.await;
            let _may_be_detached = sender.send(output);
        });

        match Group::current() {
            Some(group) => group.spawn(task),
            None => drop(tokio::spawn(task)),
        }
        output.err_into()
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F>(duration: Duration, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(_: &Panicked) -> bool {
        true
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Grouped {
        Grouped(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
