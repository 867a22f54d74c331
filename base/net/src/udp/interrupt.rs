//! Wakes a thread that waits for packets.
//!
//! `shutdown` would wake it too, but cannot be undone, and the next process may need the socket. Polling a second
//! descriptor would cost a system call for each batch. So the thread gets a signal.

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use std::os::unix::thread::JoinHandleExt;
use std::thread::JoinHandle;
use std::time::Duration;

/// The time between two signals. A signal is lost if it arrives just before the thread begins to wait.
const RETRY: Duration = Duration::from_millis(1);

extern "C" fn do_nothing(_: libc::c_int) {}

/// Joins a thread that has been told to end, and meanwhile interrupts its calls of [`super::Socket::receive`].
pub fn interrupt_and_join<T>(thread: JoinHandle<T>) -> std::thread::Result<T> {
    // SIGURG is ignored by default, so the handler changes nothing for the rest of the process. A socket with a receive
    // timeout is interrupted in spite of SA_RESTART (signal(7)).
    let action =
        SigAction::new(SigHandler::Handler(do_nothing), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the handler does nothing. If it cannot be installed, the thread ends after its receive timeout.
    let _ = unsafe { sigaction(Signal::SIGURG, &action) };

    while !thread.is_finished() {
        // SAFETY: the thread is neither joined nor detached, so its ID is valid.
        unsafe { libc::pthread_kill(thread.as_pthread_t() as _, libc::SIGURG) };
        std::thread::sleep(RETRY);
    }

    thread.join()
}
