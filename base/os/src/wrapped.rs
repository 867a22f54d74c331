//! The system calls with which `rutter run` stands between a program and its parent without either noticing.
//!
//! Signals are plain numbers here, because `nix` can neither send real-time signals nor report a death by one.

mod descriptors;
mod lifeline;
mod signals;

pub use descriptors::{release_inherited_pipes, stderr_has_room};
pub use lifeline::Lifeline;
pub use signals::{InheritedSignals, SignalNumber, Target};

use nix::unistd::Pid;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// A child that has ended or was suspended.
pub struct ChildChange {
    /// The child's process id.
    pub pid: Pid,
    /// What has happened to the child.
    pub status: ExitStatus,
}

/// Collects the next change of any child, without waiting for one.
pub fn next_child_change() -> Option<ChildChange> {
    let mut status = 0;

    // SAFETY: the pointer is valid during the call.
    let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG | libc::WUNTRACED) };

    (pid > 0).then(|| ChildChange { pid: Pid::from_raw(pid), status: ExitStatus::from_raw(status) })
}
