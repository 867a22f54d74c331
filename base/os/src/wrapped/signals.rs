//! Signals by their numbers, and the signal state that a program inherits.

use nix::errno::Errno;
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal};
use nix::unistd::Pid;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

/// Whether our parent has left SIGPIPE ignored, as systemd and supervisord do.
static WAS_SIGPIPE_IGNORED: AtomicBool = AtomicBool::new(false);

/// Rust's runtime ignores SIGPIPE before `main` begins, so only a constructor can see the inherited disposition.
#[used]
#[unsafe(link_section = ".init_array")]
static RECORD_SIGPIPE: extern "C" fn() = record_sigpipe;

extern "C" fn record_sigpipe() {
    WAS_SIGPIPE_IGNORED.store(SignalNumber(libc::SIGPIPE).is_ignored(), Ordering::Relaxed);
}

/// A standard or real-time signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SignalNumber(pub i32);

/// The receivers of a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// One process.
    Process(Pid),
    /// All members of a process group.
    Group(Pid),
}

impl Target {
    /// The form that kill(2) and fcntl(2) take.
    pub(super) fn as_raw(self) -> i32 {
        match self {
            Target::Process(pid) => pid.as_raw(),
            Target::Group(leader) => -leader.as_raw(),
        }
    }
}

impl SignalNumber {
    /// The signal by its name; `None` for a real-time signal.
    pub fn standard(self) -> Option<Signal> {
        Signal::try_from(self.0).ok()
    }

    /// Sends the signal.
    pub fn send(self, target: Target) -> nix::Result<()> {
        // SAFETY: the call takes only numbers.
        Errno::result(unsafe { libc::kill(target.as_raw(), self.0) }).map(drop)
    }

    /// Whether this process ignores the signal.
    pub fn is_ignored(self) -> bool {
        // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only writes the current one.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(self.0, std::ptr::null(), &raw mut action);
            action.sa_sigaction == libc::SIG_IGN
        }
    }
}

impl From<Signal> for SignalNumber {
    fn from(signal: Signal) -> SignalNumber {
        SignalNumber(signal as i32)
    }
}

impl fmt::Display for SignalNumber {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.standard() {
            Some(signal) => out.write_str(signal.as_str()),
            None => write!(out, "signal {}", self.0),
        }
    }
}

/// The parts of the signal state that this process has changed since it was started.
#[derive(Clone, Copy)]
pub struct InheritedSignals {
    mask: SigSet,
    was_sigchld_ignored: bool,
}

impl InheritedSignals {
    /// Blocks all signals, so that they can be read from a signalfd. Call it before any other thread starts.
    ///
    /// Unlike handlers, a mask leaves ignored signals ignored for children. Blocked signals also reach process 1.
    pub fn block_all() -> io::Result<InheritedSignals> {
        let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let was_sigchld_ignored = SignalNumber(libc::SIGCHLD).is_ignored();

        // While SIGCHLD is ignored, the kernel discards the exit statuses of children.
        set_ignored(Signal::SIGCHLD, false)?;

        Ok(InheritedSignals { mask, was_sigchld_ignored })
    }

    /// Makes a program start with the mask and the dispositions with which this process was started.
    pub fn pass_to(self, command: &mut Command) {
        let restore = move || {
            set_ignored(Signal::SIGCHLD, self.was_sigchld_ignored)?;
            set_ignored(Signal::SIGPIPE, WAS_SIGPIPE_IGNORED.load(Ordering::Relaxed))?;
            Ok(self.mask.thread_set_mask()?)
        };

        // SAFETY: between fork and exec the closure only makes system calls, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(restore) };
    }

    /// Makes a helper process start with all signals blocked.
    pub fn block_all_in(command: &mut Command) {
        // SAFETY: between fork and exec the closure makes one system call, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(|| Ok(SigSet::all().thread_set_mask()?)) };
    }
}

fn set_ignored(which: Signal, is_ignored: bool) -> nix::Result<()> {
    let disposition = if is_ignored { SigHandler::SigIgn } else { SigHandler::SigDfl };

    // SAFETY: neither disposition runs code, and the earlier handler is not used.
    unsafe { signal(which, disposition) }.map(drop)
}
