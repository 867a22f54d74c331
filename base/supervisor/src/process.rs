//! The failed tasks of this process.
//!
//! The state is global, because its subject is the process: any task can end it, and it is one node to its operator.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::sync::watch;
use tracing::error;

use crate::task::Consequence;

/// Names of tasks. They are constants of the program, so the set is bounded.
pub type TaskNames = BTreeSet<&'static str>;

static IS_SUPERVISED: AtomicBool = AtomicBool::new(false);
static FATAL: LazyLock<watch::Sender<Option<Failure>>> = LazyLock::new(watch::Sender::default);
static REPORTED: LazyLock<watch::Sender<TaskNames>> = LazyLock::new(watch::Sender::default);

/// The death of a task that the process cannot work without.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the task {task} has failed because of a bug in rutter ({detail}); acknowledged writes are kept: start rutter again, and report the bug with its log"
)]
pub struct Failure {
    /// The name of the task.
    pub task: &'static str,
    /// The message of its panic, or that it has returned.
    pub detail: String,
}

/// Failures of tasks count for as long as this value exists.
///
/// Drop it before an orderly stop, in which tasks end because their neighbours do.
#[derive(Debug)]
#[must_use]
pub struct Supervision(());

impl Supervision {
    /// Begins to supervise the tasks of this process. Call it once, before the first task starts.
    pub fn begin() -> Supervision {
        IS_SUPERVISED.store(true, Relaxed);
        Supervision(())
    }

    /// Waits for the first failure after which the process must exit.
    pub async fn fatal(&self) -> Failure {
        let mut fatal = FATAL.subscribe();

        loop {
            if let Some(failure) = fatal.borrow_and_update().clone() {
                return failure;
            }
            fatal.changed().await.expect("the sender is static");
        }
    }
}

impl Drop for Supervision {
    fn drop(&mut self) {
        IS_SUPERVISED.store(false, Relaxed);
    }
}

/// The tasks without which this process goes on, and the changes of that set.
pub fn failed_tasks() -> watch::Receiver<TaskNames> {
    REPORTED.subscribe()
}

/// Logs the failure of a task, and applies its consequence.
pub(crate) fn record(task: &'static str, consequence: Consequence, detail: &str) {
    if !IS_SUPERVISED.load(Relaxed) {
        return;
    }

    // A panic can quote any data. `rutter debug` leaves the field `detail` out of its archive.
    error!(task, detail, "task failed");
    match consequence {
        // Later failures are usually caused by the first.
        Consequence::Exit => FATAL.send_modify(|first| {
            first.get_or_insert_with(|| Failure { task, detail: detail.to_owned() });
        }),
        Consequence::Report => REPORTED.send_modify(|failed| {
            failed.insert(task);
        }),
    }
}
