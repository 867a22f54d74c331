//! Tells a signal to the wrapper from a signal to its whole process group.
//!
//! The kernel does not say how a signal was addressed. So an idle process, the witness, stays in the wrapper's group with
//! all signals blocked, and the wrapper asks it whether the same signal is pending there. Linux signals the newest member
//! of a group first, so the witness has its copy before the wrapper asks.

use super::signals::{Received, open_queue};
use nix::sys::signal::SigSet;
use nix::unistd::Pid;
use os::wrapped::InheritedSignals;
use std::collections::VecDeque;
use std::ffi::CStr;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The hidden subcommand that runs a witness.
pub const SUBCOMMAND: &str = "signal-witness";

/// Neither the name nor the command line contains "rutter", or `pkill rutter` would look like a signal to the group.
const PROCESS_NAME: &CStr = c"signal-witness";

/// After this time without an answer, the wrapper does without its witness.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// How many signals the witness remembers until it is asked for them. It forgets the oldest first.
const MAX_REMEMBERED: usize = 1024;

/// The wrapper's handle of its witness.
pub struct Witness {
    process: Child,
    socket: UnixStream,
}

impl Witness {
    /// Starts the process. This fails where `/proc` is not mounted.
    pub fn start() -> io::Result<Witness> {
        let (socket, theirs) = UnixStream::pair()?;
        socket.set_read_timeout(Some(ANSWER_LIMIT))?;

        let mut command = Command::new(os::child::OURSELVES);
        command.arg(SUBCOMMAND);
        command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null());
        command.arg0("run");
        InheritedSignals::block_all_in(&mut command);

        Ok(Witness { process: command.spawn()?, socket })
    }

    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.process.id().cast_signed())
    }

    /// Whether the witness has got this signal too. Ask once for each arrival.
    pub fn has_seen(&mut self, received: Received) -> io::Result<bool> {
        self.socket.write_all(&question(received.signal.0.cast_unsigned(), received.sender))?;

        let mut answer = [0];
        self.socket.read_exact(&mut answer)?;
        Ok(answer == [1])
    }

    /// Ends the process, which must not have been reaped yet.
    pub fn dismiss(mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Answers the wrapper's questions on standard input, until the wrapper is gone.
pub fn run() -> io::Result<()> {
    nix::sys::prctl::set_name(PROCESS_NAME)?;
    let mut wrapper = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let queue = open_queue(&SigSet::all())?;
    os::release_program_pages();

    let mut seen = VecDeque::new();
    let mut asked = [0; 8];
    while wrapper.read_exact(&mut asked).is_ok() {
        while let Some(info) = queue.read_signal()? {
            if seen.len() == MAX_REMEMBERED {
                seen.pop_front();
            }
            seen.push_back(question(info.ssi_signo, info.ssi_pid));
        }

        let position = seen.iter().position(|signal| *signal == asked);
        if let Some(position) = position {
            seen.remove(position);
        }
        wrapper.write_all(&[u8::from(position.is_some())])?;
    }
    Ok(())
}

fn question(signal: u32, sender: u32) -> [u8; 8] {
    (u64::from(signal) << 32 | u64::from(sender)).to_ne_bytes()
}
