//! The simulated runtime, and the violations that its tasks report.

use algorithms::sync::lock;
use std::future::Future;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use openraft::AsyncRuntime;

use super::Random;
use super::adapter::{SimRuntime, Timeout};
use super::executor::now;
use crate::engine::Host;

/// The environment of simulated servers. Blocking work takes little virtual time.
pub(crate) struct Sim;

impl Host for Sim {
    type Runtime = SimRuntime;

    /// So openraft reports a server that has lost entries which it had acknowledged.
    const RESTORES_DISKS: bool = false;

    async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
        sleep(Duration::from_micros(150)).await;
        work()
    }
}

/// Runs a world on the current thread until its future completes.
///
/// The result is an error if that takes longer than `limit` of virtual time.
pub fn run<T>(random: &mut Random, limit: Duration, world: impl Future<Output = T>) -> Option<T> {
    let mut runtime = SimRuntime::new(1);
    runtime.set_seed(random.next_u64());

    runtime.block_on(within(limit, world))
}

/// Waits in virtual time.
pub async fn sleep(time: Duration) {
    SimRuntime::sleep(time).await;
}

/// Waits for a future for at most this virtual time.
pub async fn within<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    Timeout::new(SimRuntime::sleep(limit), future).await.ok()
}

/// Starts a task. A panic in it ends only the task, so it must report to [`Violations`].
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    let _detached = SimRuntime::spawn(task);
}

/// Prints an event with its virtual time if `RUTTER_SIM_EVENTS` is set, to understand a seed.
pub fn note(event: impl FnOnce() -> String) {
    static IS_ON: OnceLock<bool> = OnceLock::new();
    if *IS_ON.get_or_init(|| std::env::var_os("RUTTER_SIM_EVENTS").is_some()) {
        eprintln!("{:>12.6} {}", now().as_secs_f64(), event());
    }
}

/// The violations of invariants in one world. Clones refer to the same list.
///
/// An invariant reports here instead of panicking, because openraft and the runtime catch the
/// panics of their tasks.
#[derive(Debug, Clone, Default)]
pub struct Violations(Arc<Mutex<Vec<String>>>);

impl Violations {
    /// Reports a violation unless the condition is true.
    pub fn check(&self, is_true: bool, problem: impl FnOnce() -> String) {
        if !is_true {
            self.report(problem());
        }
    }

    /// Reports a violation.
    pub fn report(&self, problem: String) {
        note(|| format!("VIOLATION {problem}"));
        lock(&self.0).push(problem);
    }

    /// The first violation, if there is one.
    pub fn first(&self) -> Option<String> {
        lock(&self.0).first().cloned()
    }
}
