//! Waits for a program with a time limit, on a thread that may block.
//!
//! The standard library has no such wait, so this one polls. It kills nothing: only the caller knows whether the program,
//! its whole group or neither must end at the limit.

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::io;
use std::process::{Child, ExitStatus};
use std::time::Duration;

/// Checks at each `interval` whether a program has ended. Returns `None` if it still runs when `should_give_up` is true.
pub fn wait_until(
    child: &mut Child,
    interval: Duration,
    should_give_up: impl Fn() -> bool,
) -> io::Result<Option<ExitStatus>> {
    loop {
        match child.try_wait()? {
            Some(status) => return Ok(Some(status)),
            None if should_give_up() => return Ok(None),
            None => std::thread::sleep(interval),
        }
    }
}

/// Kills the process group that a program leads, and reaps the program.
///
/// The program must not have been reaped before, because another group could have its number by now.
pub fn kill_group(child: &mut Child) {
    // Both calls fail only if the program has ended meanwhile.
    let _ = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
    let _ = child.wait();
}
