//! The child process of `rutter run`: it gets our standard streams and our signals.

use crate::failure::CommandFailure;
use nix::sys::signal::Signal::{
    self, SIGALRM, SIGCHLD, SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH,
};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::task::Poll;
use tokio::signal::unix::{self, SignalKind};

/// The exit statuses with which a shell reports the same cases.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const KILLED_BY_SIGNAL: u8 = 128;

const HANDLED: [Signal; 10] =
    [SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM, SIGCONT, SIGWINCH];

/// The signals that this process receives. Process 1 of a container gets only those for which it has a handler.
pub struct Signals(BTreeMap<Signal, unix::Signal>);

/// A program that runs.
pub struct Program {
    pid: Pid,
    signals: Signals,
    /// The signals that the program got from us. It is no surprise if one of them ends it.
    passed_on: BTreeSet<Signal>,
    _lifeline: os::wrapped::Lifeline,
}

#[derive(Clone, Copy)]
pub enum Event {
    /// This signal has arrived, and the program has not got it yet.
    StopRequested(Signal),
    /// The program has ended with this exit status.
    Ended(u8),
}

impl Signals {
    pub fn listen() -> io::Result<Signals> {
        let mut receivers = BTreeMap::new();
        for signal in HANDLED {
            receivers.insert(signal, unix::signal(SignalKind::from_raw(signal as i32))?);
        }
        Ok(Signals(receivers))
    }

    async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            for (signal, receiver) in &mut self.0 {
                if receiver.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

impl Program {
    pub fn start(mut command: Command, signals: Signals) -> Result<Program, CommandFailure> {
        let lifeline = os::wrapped::Lifeline::attach(&mut command, SIGTERM.into())
            .map_err(|error| format!("Cannot create a pipe: {error}"))?;

        // A supervisor may signal our whole group, which would stop the program before it is drained. But on a terminal
        // the program must stay in the group, or it could not read from there.
        let has_terminal = std::fs::File::open("/dev/tty").is_ok();
        if !has_terminal {
            command.process_group(0);
        }

        let child = command.spawn().map_err(|error| CommandFailure {
            text: format!("Error starting {}: {error}", command.get_program().display()),
            code: if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE },
        })?;

        let pid = Pid::from_raw(child.id().cast_signed());
        Ok(Program { pid, signals, passed_on: BTreeSet::new(), _lifeline: lifeline })
    }

    /// Passes on the signals that do not ask for a stop, until something else happens. Nothing is lost if it is dropped.
    pub async fn next_event(&mut self) -> Event {
        loop {
            match self.signals.next().await {
                signal @ (SIGTERM | SIGINT) => return Event::StopRequested(signal),
                SIGCHLD => {
                    if let Some(code) = self.reap() {
                        return Event::Ended(code);
                    }
                }
                signal => self.send(signal),
            }
        }
    }

    pub fn send(&mut self, signal: Signal) {
        self.passed_on.insert(signal);

        if let Err(error) = nix::sys::signal::kill(self.pid, signal) {
            super::warn(&format!("{signal} cannot be passed to the program: {error}"));
        }
    }

    /// Returns the program's exit status if it has ended. As process 1 we inherit all orphans, so any child is collected.
    fn reap(&self) -> Option<u8> {
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) if pid == self.pid => return Some(code as u8),
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == self.pid => {
                    if !self.passed_on.contains(&signal) {
                        super::warn(&format!("the program was killed by {signal}"));
                    }
                    return Some(KILLED_BY_SIGNAL + signal as u8);
                }
                Ok(WaitStatus::StillAlive) => return None,
                // The library collects a child that a real-time signal has ended, but cannot report it.
                Err(nix::Error::ECHILD) => {
                    super::warn("the program was killed by a real-time signal");
                    return Some(KILLED_BY_SIGNAL);
                }
                _ => {}
            }
        }
    }
}
