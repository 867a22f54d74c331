//! Has the kernel signal a program when this process dies, even by SIGKILL.
//!
//! `PR_SET_PDEATHSIG` reaches only one process, and is cleared when that process changes its user. Signal-driven I/O
//! reaches a whole process group: when one end of a pipe closes, the kernel signals the owner of the other end
//! (`F_SETOWN` in fcntl(2)). This process holds both ends, so the program inherits no descriptor.

use super::{SignalNumber, Target};
use nix::errno::Errno;
use nix::unistd::{getpgrp, getpid};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;

/// The same on all architectures for which Rust builds Linux programs.
const F_SETSIG: i32 = 10;

/// Sends a signal when it is dropped, or when this process dies.
#[derive(Clone)]
pub struct Lifeline {
    /// Both ends are armed, because the kernel may close them in either order. Only the first closing sends a signal.
    ends: Arc<[OwnedFd; 2]>,
}

impl Lifeline {
    /// Ties a program to this process, with its process group if it is started as the leader of one.
    ///
    /// The command holds the lifeline too, so drop it after the start.
    pub fn attach(command: &mut Command, signal: SignalNumber) -> io::Result<Lifeline> {
        let (reader, writer) = io::pipe()?;
        let lifeline = Lifeline { ends: Arc::new([reader.into(), writer.into()]) };
        lifeline.set_signal(signal)?;
        lifeline.control(libc::F_SETFL, libc::O_ASYNC)?;

        // The child names itself, so that there is no moment in which it runs without the lifeline.
        let in_child = lifeline.clone();
        let take_ownership = move || {
            let pid = getpid();
            let target = if pid == getpgrp() { Target::Group(pid) } else { Target::Process(pid) };
            in_child.control(libc::F_SETOWN, target.as_raw())
        };

        // SAFETY: between fork and exec the closure only makes system calls, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(take_ownership) };
        Ok(lifeline)
    }

    /// Changes the signal that will be sent.
    pub fn set_signal(&self, signal: SignalNumber) -> io::Result<()> {
        self.control(F_SETSIG, signal.0)
    }

    /// Lets the program's processes outlive this one.
    pub fn disarm(&self) -> io::Result<()> {
        self.control(libc::F_SETOWN, 0)
    }

    fn control(&self, operation: i32, argument: i32) -> io::Result<()> {
        for end in self.ends.iter() {
            // SAFETY: the descriptor is open, and all operations of this file take a number.
            Errno::result(unsafe { libc::fcntl(end.as_raw_fd(), operation, argument) })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Stdio;

    #[test]
    fn the_whole_group_gets_the_latest_signal() {
        let mut command = Command::new("sh");
        command.args(["-c", "(echo; sleep 30; echo survived); true"]);
        command.process_group(0).stdout(Stdio::piped());
        let lifeline = Lifeline::attach(&mut command, SignalNumber(libc::SIGTERM)).unwrap();
        let mut child = command.spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();

        lifeline.set_signal(SignalNumber(libc::SIGKILL)).unwrap();
        drop(command);
        drop(lifeline);

        let output = child.wait_with_output().unwrap();
        assert_eq!(output.status.signal(), Some(libc::SIGKILL));
        assert_eq!(output.stdout, b"");
    }
}
