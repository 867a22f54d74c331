//! The guard: a watchdog process that ends the program of `rutter lock` in time if `rutter lock` fails to.
//!
//! `rutter lock` itself may be stopped, starved or killed, and its program would then still run when another holder
//! gets the lock. So it reports each renewal of its session to the guard, through a pipe. If renewals stop or the pipe
//! closes, the guard ends the program. Once the program has exited, `rutter lock` kills the guard.

use super::lease::{self, CLOCK_INTERVAL, GRACE, Lease};
use client::child::ProcessTree;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::convert::Infallible;
use std::future::pending;
use std::io::{self, BufRead};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};

/// The internal subcommand that runs a guard.
pub const SUBCOMMAND: &str = "lock-guard";

/// The running executable, even if its file has been replaced.
const OWN_EXECUTABLE: &str = "/proc/self/exe";

/// How much later than `rutter lock` the guard acts, so that it only acts if that does not.
const DELAY: Duration = Duration::from_millis(500);

/// The interval at which the guard checks whether the program has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Message to the guard, one per line: `program PID` names the program.
const PROGRAM: &str = "program";

/// Message `renewed TIME`: the session was renewed at this time, in milliseconds since boot.
const RENEWED: &str = "renewed";

/// Message `ending`: `rutter lock` is ending the program itself.
const ENDING: &str = "ending";

/// A running guard; killed when dropped.
pub struct Guard {
    // Must be dropped before the pipe: a guard whose pipe closes ends the program.
    _process: Child,
    messages: ChildStdin,
}

impl Guard {
    /// Starts a guard. Called before the program is started, so that it is guarded almost from its start.
    pub fn start() -> io::Result<Guard> {
        let mut command = Command::new(OWN_EXECUTABLE);
        command.arg0("rutter").arg(SUBCOMMAND).stdin(Stdio::piped());
        // Its own process group, so that a terminal's signals to `rutter lock` do not reach it.
        command.stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).kill_on_drop(true);
        let mut process = command.spawn()?;
        let messages = process.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(Guard { _process: process, messages })
    }

    /// Reports the process id of the program.
    pub async fn report_program(&mut self, program: u32) {
        self.send_line(&format!("{PROGRAM} {program}\n")).await;
    }

    /// Reports every renewal; never returns.
    pub async fn report_renewals(&mut self, lease: &Lease) -> Infallible {
        let mut renewals = lease.renewals();
        while renewals.changed().await.is_ok() {
            let renewed = renewals.borrow_and_update().as_millis();
            self.send_line(&format!("{RENEWED} {renewed}\n")).await;
        }
        pending().await
    }

    /// Reports that SIGTERM is about to be sent to the program.
    pub async fn report_ending(&mut self) {
        self.send_line(&format!("{ENDING}\n")).await;
    }

    async fn send_line(&mut self, line: &str) {
        // Errors are ignored: the loss of the guard matters only if this process fails too.
        let _ = self.messages.write_all(line.as_bytes()).await;
    }
}

/// The guard's process: ends the program once renewals stop, unless it is killed before.
pub fn run() -> io::Result<()> {
    let (sender, messages) = channel();
    std::thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        lines.for_each(|line| drop(sender.send(line)));
    });
    let state = watch(&messages);
    let Some(mut program) = state.program else { return Ok(()) };
    if !state.is_ending {
        program.signal(Signal::SIGTERM);
    }
    let deadline = lease::now() + lease::grace(state.renewed, lease::now());
    while program.is_running() && lease::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    program.signal(Signal::SIGKILL);
    Ok(())
}

/// The state of a guard, built from the messages.
struct State {
    program: Option<ProcessTree>,
    /// When the session was last renewed.
    renewed: Duration,
    /// Whether `rutter lock` is ending the program itself.
    is_ending: bool,
}

impl State {
    fn apply(&mut self, line: &str) {
        match line.split_once(' ') {
            Some((PROGRAM, id)) => {
                self.program = id.parse().ok().map(|id| ProcessTree::of(Pid::from_raw(id)));
            }
            Some((RENEWED, time)) => {
                self.renewed = time.parse().map_or(self.renewed, Duration::from_millis);
            }
            _ => self.is_ending = line == ENDING,
        }
    }

    /// The time until the guard has to act.
    fn time_left(&self, now: Duration) -> Duration {
        let until = if self.is_ending { self.renewed + GRACE } else { self.renewed };
        lease::time_left(until, now.saturating_sub(DELAY))
    }
}

/// Processes messages until the program has to end.
fn watch(messages: &Receiver<String>) -> State {
    let mut state = State { program: None, renewed: lease::now(), is_ending: false };
    loop {
        let left = state.time_left(lease::now());
        if left.is_zero() {
            return state;
        }
        match messages.recv_timeout(left.min(CLOCK_INTERVAL)) {
            Ok(line) => state.apply(&line),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guard_acts_after_its_delay_and_allows_the_grace_period() {
        let mut state = State { program: None, renewed: Duration::ZERO, is_ending: false };
        state.apply("renewed 100000");
        let left = |state: &State, now| state.time_left(Duration::from_secs(now)).as_millis();
        assert_eq!((left(&state, 100), left(&state, 109), left(&state, 110)), (9500, 500, 0));
        state.apply("ending");
        assert_eq!((left(&state, 109), left(&state, 115)), (5500, 0));
    }

    #[test]
    fn a_guard_ends_the_program_when_its_pipe_closes() {
        let (sender, messages) = channel();
        for line in [format!("program {}", std::process::id()), format!("renewed {}", 1_u64 << 50)]
        {
            sender.send(line).expect("the receiver exists");
        }
        drop(sender);
        let state = watch(&messages);
        assert!(state.program.is_some_and(|mut program| program.is_running()) && !state.is_ending);
    }
}
