//! Starts the long-lived tasks of a process, and notices when one dies.
//!
//! tokio confines a panic to its task, so the process would go on without that part, and nobody would know. Each task that
//! outlives a request therefore starts as a [`Task`], with a name, a tracing span and a rule for its end:
//!
//! | rule | a panic | a return |
//! |---|---|---|
//! | [`Task::fatal`] | ends the process | ends the process |
//! | [`Task::reported`] | is a finding | is a finding |
//! | either, with [`Task::may_finish`] | as above | is expected |
//!
//! Cancelling a task is always expected. No task is restarted, because a panic may have left its state half changed.
//! Decision 0050.

mod process;
mod task;

pub use process::{Failure, Supervision, TaskNames, failed_tasks};
pub use task::Task;
