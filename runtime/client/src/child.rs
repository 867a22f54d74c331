//! Child processes of `lock` and `watch`: started with or without a shell, with signals forwarded.

mod process_tree;

pub use process_tree::ProcessTree;

use super::failure::CommandFailure;
use crate::signals::Stop;
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;
use std::process::ExitStatus;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};

/// What a shell adds to the number of a signal that has ended a program.
const SIGNALLED: i32 = 128;

/// Why a child process did not run to a successful end, worded as in Go.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChildError {
    /// The command line is empty.
    #[error("need an executable to run")]
    NoProgram,
    /// It exited with a status other than 0.
    #[error("exit status {0}")]
    Exited(i32),
    /// A signal ended it.
    #[error("signal: {}", go_name(*.0))]
    Signalled(Signal),
    /// It has neither an exit code nor a known signal.
    #[error("unknown exit status")]
    UnknownStatus,
    /// Waiting for it has failed.
    #[error("{0}")]
    NotAwaited(String),
}

impl ChildError {
    /// The exit code with which a shell would pass this on.
    pub fn exit_code(&self) -> u8 {
        let code = match self {
            ChildError::Exited(code) => *code,
            ChildError::Signalled(signal) => SIGNALLED + *signal as i32,
            ChildError::NoProgram | ChildError::UnknownStatus | ChildError::NotAwaited(_) => 1,
        };

        u8::try_from(code).unwrap_or(1)
    }
}

/// The command for a program and its arguments; with `shell` they are joined into one shell command line.
pub fn command(command_line: &[String], shell: bool) -> Result<Command, ChildError> {
    let mut command = match command_line {
        [] => return Err(ChildError::NoProgram),
        [program, arguments @ ..] if !shell => {
            let mut command = Command::new(program);
            command.args(arguments);
            command
        }
        command_line => {
            let given = std::env::var_os("SHELL").filter(|shell| !shell.is_empty());
            let mut command = Command::new(given.unwrap_or_else(|| "/bin/sh".into()));
            command.arg("-c").arg(command_line.join(" "));
            command
        }
    };
    command.kill_on_drop(false);
    Ok(command)
}

/// Sends a signal to a child that has not been reaped.
fn send(child: &Child, signal: Signal) -> Result<(), String> {
    let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()) else { return Ok(()) };
    signal::kill(Pid::from_raw(id), signal).map_err(|error| error.to_string())
}

/// Converts an exit status; the error is worded as in Go.
pub fn check_status(status: ExitStatus) -> Result<(), ChildError> {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal().and_then(|n| Signal::try_from(n).ok())) {
        (Some(0), _) => Ok(()),
        (Some(code), _) => Err(ChildError::Exited(code)),
        (None, Some(signal)) => Err(ChildError::Signalled(signal)),
        (None, None) => Err(ChildError::UnknownStatus),
    }
}

fn go_name(signal: Signal) -> String {
    match signal {
        Signal::SIGTERM => "terminated".to_owned(),
        Signal::SIGKILL => "killed".to_owned(),
        Signal::SIGINT => "interrupt".to_owned(),
        Signal::SIGHUP => "hangup".to_owned(),
        other => other.as_str().to_owned(),
    }
}

/// Receives SIGINT and SIGTERM, which end a command.
pub fn listen_for_stop() -> Result<Stop, CommandFailure> {
    Stop::listen().map_err(|error| format!("cannot listen for signals: {error}").into())
}

/// Receives the signals that are forwarded to a child.
pub struct Forwarded {
    hangup: Signals,
    user1: Signals,
    user2: Signals,
    quit: Signals,
}

impl Forwarded {
    /// Installs the handlers.
    pub fn listen() -> Result<Forwarded, CommandFailure> {
        let of = |kind| signal(kind).map_err(|error| format!("cannot listen for signals: {error}"));
        Ok(Forwarded {
            hangup: of(SignalKind::hangup())?,
            user1: of(SignalKind::user_defined1())?,
            user2: of(SignalKind::user_defined2())?,
            quit: of(SignalKind::quit())?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.hangup.recv() => Signal::SIGHUP,
            _ = self.user1.recv() => Signal::SIGUSR1,
            _ = self.user2.recv() => Signal::SIGUSR2,
            _ = self.quit.recv() => Signal::SIGQUIT,
        }
    }
}

/// Waits for a child to exit and forwards signals to it.
pub async fn wait(child: &mut Child, forwarded: &mut Forwarded) -> Result<(), ChildError> {
    loop {
        tokio::select! {
            status = child.wait() => {
                return status.map_err(|error| ChildError::NotAwaited(error.to_string())).and_then(check_status);
            }
            signal = forwarded.next() => {
                if let Err(error) = send(child, signal) {
                    super::output::eprint(&format!("Warning, could not forward signal: {error}"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn an_exit_status_is_worded_as_in_go() {
        let check_status = |status| check_status(status).map_err(|error| error.to_string());
        assert_eq!(check_status(ExitStatus::from_raw(0)), Ok(()));
        assert_eq!(check_status(ExitStatus::from_raw(3 << 8)), Err("exit status 3".to_owned()));
        assert_eq!(check_status(ExitStatus::from_raw(15)), Err("signal: terminated".to_owned()));
    }
}
