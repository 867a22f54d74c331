//! One supervised task: its name, and what its end means.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use tracing::{Instrument, Span, debug, debug_span};

use crate::process;

/// In a build with debug assertions, the task that this variable names panics at its start.
const PANIC_VARIABLE: &str = "RUTTER_PANIC_IN_TASK";

/// What follows when a task fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consequence {
    Exit,
    Report,
}

/// A long-lived task that has not started yet.
///
/// Write its name as a literal. A black-box test finds all names in the sources, and makes each task panic.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct Task {
    name: &'static str,
    consequence: Consequence,
    may_finish: bool,
}

impl Task {
    /// A task without which the node would give wrong answers or none. The process exits if it fails.
    pub const fn fatal(name: &'static str) -> Task {
        Task { name, consequence: Consequence::Exit, may_finish: false }
    }

    /// A task whose failure costs only its own feature. The node goes on, and reports a finding.
    pub const fn reported(name: &'static str) -> Task {
        Task { name, consequence: Consequence::Report, may_finish: false }
    }

    /// Expects the task to return, because its work can be done or its input can close. Only a panic is then a failure.
    pub const fn may_finish(self) -> Task {
        Task { may_finish: true, ..self }
    }

    /// Starts the task on the current tokio runtime.
    pub fn spawn(self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.spawn_boxed(Box::pin(work))
    }

    /// Returns the supervised work, for a caller that spawns it in a set or on another runtime.
    pub fn supervise<'w>(self, work: impl Future<Output = ()> + Send + 'w) -> BoxFuture<'w, ()> {
        self.supervise_boxed(Box::pin(work))
    }

    /// Runs the task on the calling thread, which was started for it.
    pub fn run(self, work: impl FnOnce()) {
        let _span = self.span().entered();

        self.on_end(catch_unwind(AssertUnwindSafe(|| {
            self.on_start();
            work();
        })));
    }

    /// This is not generic, so that tokio's code for a task is compiled once and not for each caller.
    fn spawn_boxed(self, work: BoxFuture<'static, ()>) -> JoinHandle<()> {
        tokio::spawn(self.supervise_boxed(work))
    }

    fn supervise_boxed(self, mut work: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
        let supervised = async move {
            let running = async {
                self.on_start();
                work.as_mut().await;
            };
            self.on_end(AssertUnwindSafe(running).catch_unwind().await);
        };

        Box::pin(supervised.instrument(self.span()))
    }

    /// The span has no parent, because the task outlives the request that may have started it.
    fn span(self) -> Span {
        debug_span!(parent: None, "task", task = self.name)
    }

    fn on_start(self) {
        debug!("task started");

        if cfg!(debug_assertions)
            && std::env::var(PANIC_VARIABLE).is_ok_and(|name| name == self.name)
        {
            panic!("{PANIC_VARIABLE} names this task");
        }
    }

    fn on_end(self, outcome: std::thread::Result<()>) {
        match outcome {
            Ok(()) if self.may_finish => debug!("task finished"),
            Ok(()) => process::record(self.name, self.consequence, "it has returned"),
            Err(panic) => {
                process::record(self.name, self.consequence, message_of(panic.as_ref()));
                // Whoever joins the task must not take it for finished.
                resume_unwind(panic);
            }
        }
    }
}

/// `panic!` carries a `String` if it formats its message, and otherwise a `&str`.
fn message_of(panic: &(dyn Any + Send)) -> &str {
    match panic.downcast_ref::<String>() {
        Some(formatted) => formatted,
        None => panic.downcast_ref::<&str>().copied().unwrap_or("a panic without a message"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Failure, Supervision, TaskNames, failed_tasks};

    /// This is one test, because a process has one supervisor.
    #[tokio::test]
    async fn each_end_of_a_task_has_the_consequence_of_its_rule() {
        let supervision = Supervision::begin();

        Task::fatal("finishes").may_finish().spawn(async {}).await.unwrap();
        let cancelled = Task::fatal("cancelled").spawn(std::future::pending());
        tokio::task::yield_now().await;
        cancelled.abort();
        assert!(cancelled.await.unwrap_err().is_cancelled());

        Task::reported("returns").spawn(async {}).await.unwrap();
        let panics = Task::reported("panics").may_finish().spawn(async { panic!("planted") });
        assert!(panics.await.unwrap_err().is_panic());
        assert_eq!(supervision.fatal().now_or_never(), None);

        std::thread::spawn(|| Task::fatal("first").run(|| panic!("planted"))).join().unwrap_err();
        Task::fatal("second").spawn(async {}).await.unwrap();
        assert_eq!(supervision.fatal().await, Failure { task: "first", detail: "planted".into() });

        drop(supervision);
        Task::reported("stops").spawn(async {}).await.unwrap();
        assert_eq!(*failed_tasks().borrow(), TaskNames::from(["panics", "returns"]));
    }
}
