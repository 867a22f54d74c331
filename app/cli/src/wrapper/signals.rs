//! The signals that the wrapper receives.
//!
//! All signals are blocked and read from a signalfd. No handler is installed, so a signal that `nohup` or a shell has
//! set to be ignored is still ignored in the program.

use nix::libc::{SI_KERNEL, SIGRTMAX};
use nix::sys::signal::{SigSet, Signal, raise};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use os::wrapped::{InheritedSignals, SignalNumber};
use std::io;
use tokio::io::unix::AsyncFd;

/// The queue of this process's signals.
pub struct Signals {
    queue: AsyncFd<SignalFd>,
    pub inherited: InheritedSignals,
}

/// One arrival of a signal.
#[derive(Clone, Copy)]
pub struct Received {
    pub signal: SignalNumber,
    /// The sender's process id; 0 for the kernel, and for a process outside of our container.
    pub sender: u32,
    /// Whether the kernel has sent it, as it does for a terminal.
    pub is_from_kernel: bool,
}

impl Signals {
    /// From now on, no signal but SIGKILL ends this process. Call it before any other thread starts.
    pub fn listen() -> io::Result<Signals> {
        let inherited = InheritedSignals::block_all()?;
        let queue = watch_queue(&SigSet::all())?;

        Ok(Signals { queue, inherited })
    }

    /// Takes the next pending signal.
    pub fn take(&self) -> Option<Received> {
        loop {
            let info = self.queue.get_ref().read_signal().ok()??;

            // A write of ours to a closed pipe raises SIGPIPE in our name, which is not meant for the program.
            if info.ssi_pid != std::process::id() {
                return Some(Received {
                    signal: SignalNumber(info.ssi_signo.cast_signed()),
                    sender: info.ssi_pid,
                    is_from_kernel: info.ssi_code == SI_KERNEL,
                });
            }
        }
    }

    /// Waits until a signal may be pending. Call it only after [`Signals::take`] has returned `None`.
    pub async fn arrival(&self) {
        self.queue.readable().await.expect("the runtime outlives the command").clear_ready();
    }
}

/// Waits for a signal that cancels the start. All other signals stay pending, and later reach the program.
pub async fn cancellation() -> io::Result<SignalNumber> {
    let cancelling = [Signal::SIGTERM, Signal::SIGINT]
        .into_iter()
        .filter(|signal| !SignalNumber::from(*signal).is_ignored());
    let queue = watch_queue(&cancelling.collect())?;

    loop {
        if let Some(info) = queue.get_ref().read_signal()? {
            return Ok(SignalNumber(info.ssi_signo.cast_signed()));
        }
        queue.readable().await?.clear_ready();
    }
}

#[expect(
    deprecated,
    reason = "the successor is unsafe; this call is sound, because the queue owns its descriptor"
)]
fn watch_queue(signals: &SigSet) -> io::Result<AsyncFd<SignalFd>> {
    AsyncFd::new(open_queue(signals)?)
}

/// Opens a non-blocking queue of these signals, which must be blocked.
pub fn open_queue(signals: &SigSet) -> nix::Result<SignalFd> {
    SignalFd::with_flags(signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
}

/// Lets a signal have its usual effect on this process. If it suspends the process, the call returns at SIGCONT.
pub fn submit_to(signal: Signal) {
    let only = SigSet::from(signal);

    // These calls fail only for an invalid signal.
    let _ = raise(signal);
    let _ = only.thread_unblock();
    let _ = only.thread_block();
}

/// Parses the value of `-stop-signal`, as kill(1) does.
pub fn parse_stop_signal(text: &str) -> Result<SignalNumber, &'static str> {
    use Signal::{SIGCHLD, SIGCONT, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU};

    let name = text.to_ascii_uppercase();
    let name = format!("SIG{}", name.strip_prefix("SIG").unwrap_or(&name));
    let signal = match (name.parse::<Signal>(), text.parse()) {
        (Ok(signal), _) => signal.into(),
        (_, Ok(number)) if (1..=SIGRTMAX()).contains(&number) => SignalNumber(number),
        _ => return Err("it must be the name or number of a signal, such as QUIT, SIGINT or 15"),
    };

    match signal.standard() {
        Some(SIGCHLD | SIGCONT | SIGSTOP | SIGTSTP | SIGTTIN | SIGTTOU) => {
            Err("this signal is for job control, and does not end a program")
        }
        _ => Ok(signal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_signal_is_a_name_or_a_number() {
        for text in ["QUIT", "SIGQUIT", "quit", "SigQuit", "3"] {
            assert_eq!(parse_stop_signal(text), Ok(Signal::SIGQUIT.into()), "{text}");
        }
        assert_eq!(parse_stop_signal("37"), Ok(SignalNumber(37)));

        for text in ["", "SIG", "QIUT", "0", "-3", "200", "STOP", "CHLD"] {
            assert!(parse_stop_signal(text).is_err(), "{text}");
        }
    }
}
