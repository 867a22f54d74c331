//! Keeps a child from running on unnoticed after this process was killed.

use std::os::unix::process::CommandExt;
use std::process::Command;

/// Has the kernel send SIGTERM to the program when the thread that starts it ends.
pub fn end_with_this_thread(command: &mut Command) {
    let request = || Ok(nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGTERM)?);

    // SAFETY: between fork and exec the closure makes one system call, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(request) };
}
