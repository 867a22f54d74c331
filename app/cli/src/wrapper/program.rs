//! The program of `rutter run`, which gets each signal once, as it would without the wrapper (decision 0072).
//!
//! | a signal was sent to | the program has its own group | the program shares our group, on a terminal |
//! |---|---|---|
//! | the wrapper | it goes to the program | it goes to the program |
//! | the wrapper's group | it goes to the program's group | the program has it already |

use super::children::{self, Child};
use super::signals::{self, Received, Signals};
use super::warn;
use super::witness::Witness;
use crate::failure::{CommandFailure, Outcome};
use nix::sys::prctl;
use nix::sys::signal::Signal::{
    self, SIGCHLD, SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGSTOP, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU,
};
use nix::unistd::{Pid, getpgid, getpgrp, getpid, getsid};
use os::wrapped::{ChildChange, Lifeline, SignalNumber, Target, next_child_change};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The exit statuses with which a shell reports the same cases.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const KILLED_BY_SIGNAL: u8 = 128;

/// How often the processes that the program has left are listed. No signal announces an adopted child.
const ORPHAN_POLL: Duration = Duration::from_millis(50);

/// How long killed processes may take to go. A process in uninterruptible sleep, or of another user, is then left.
const KILL_LIMIT: Duration = Duration::from_secs(2);

/// A program that was started.
pub struct Program {
    pid: Pid,
    signals: Signals,
    /// Without a witness, only the signals of a terminal count as sent to the group.
    witness: Option<Witness>,
    lifeline: Lifeline,
    stop_signal: Option<SignalNumber>,
    /// The children that this process had before, such as the `tee` of a shell's `>(tee log)`. They are never signalled.
    earlier_children: BTreeSet<Pid>,
    /// The signals that came for the program. It is no surprise if one of them ends it.
    expected: BTreeSet<SignalNumber>,
    /// The stop signal that a whole group has got, and whose members need no second one.
    group_stop: Option<GroupStop>,
    is_stop_requested: bool,
    is_suspension_requested: bool,
    has_terminal_interrupted: bool,
}

#[derive(Clone, Copy)]
struct GroupStop {
    group: Pid,
    signal: SignalNumber,
}

/// A signal for the program, and how it was addressed.
#[derive(Clone, Copy)]
pub struct Request {
    signal: SignalNumber,
    is_for_group: bool,
}

#[derive(Clone, Copy)]
pub enum Event {
    /// The caller passes the request to [`Program::stop`] once the instance is drained.
    StopRequested(Request),
    Ended(Exit),
}

/// How the program has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Code(u8),
    Signal(SignalNumber),
}

impl Request {
    /// Merges two arrivals of one signal, as the kernel does while a signal is pending. `None` if they differ.
    pub fn merge(self, other: Request) -> Option<Request> {
        let is_for_group = self.is_for_group || other.is_for_group;
        (self.signal == other.signal).then_some(Request { is_for_group, ..self })
    }
}

impl Exit {
    /// The result of the command.
    pub fn outcome(self) -> Outcome {
        match self {
            Exit::Code(0) => Ok(()),
            Exit::Code(code) => Err(CommandFailure::silent(code)),
            Exit::Signal(signal) => Err(CommandFailure::silent(KILLED_BY_SIGNAL + signal.0 as u8)),
        }
    }
}

impl Program {
    pub fn start(
        mut command: Command,
        signals: Signals,
        stop_signal: Option<SignalNumber>,
    ) -> Result<Program, CommandFailure> {
        let name = command.get_program().display().to_string();
        let earlier_children = children::list().iter().map(|child| child.pid).collect();

        // Where a sandbox refuses this, the lifeline still ends the program's group.
        let _ = prctl::set_child_subreaper(true);
        signals.inherited.pass_to(&mut command);
        let lifeline = Lifeline::attach(&mut command, stop_signal.unwrap_or(SIGTERM.into()))
            .map_err(|error| format!("cannot start {name}: {error}"))?;

        // Our allocator turns huge pages off, which the program must not inherit.
        let _ = prctl::set_thp_disable(false);
        let spawned = command.spawn();
        let _ = prctl::set_thp_disable(true);

        let child = spawned.map_err(|error| CommandFailure {
            text: format!("cannot start {name}: {error}"),
            code: if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE },
        })?;

        // Both need `/proc`. The witness starts second, so that it never sees a signal that the program has missed.
        let _ = os::wrapped::release_inherited_pipes();
        let witness = Witness::start().ok();

        Ok(Program {
            pid: Pid::from_raw(child.id().cast_signed()),
            signals,
            witness,
            lifeline,
            stop_signal,
            earlier_children,
            expected: BTreeSet::new(),
            group_stop: None,
            is_stop_requested: false,
            is_suspension_requested: false,
            has_terminal_interrupted: false,
        })
    }

    /// Passes on the signals that do not ask for a stop, until something else happens. Nothing is lost if it is dropped.
    pub async fn next_event(&mut self) -> Event {
        loop {
            // Signals come first, because they explain an exit or a suspension that they have caused.
            while let Some(received) = self.signals.take() {
                if let Some(request) = self.handle_signal(received) {
                    return Event::StopRequested(request);
                }
            }

            match next_child_change() {
                Some(change) => {
                    if let Some(exit) = self.handle_change(&change) {
                        return Event::Ended(exit);
                    }
                }
                None => self.signals.arrival().await,
            }
        }
    }

    /// Gives the program its stop signal.
    pub fn stop(&mut self, request: Request) {
        let signal = self.stop_signal.unwrap_or(request.signal);

        if let Some(Target::Group(group)) = self.deliver(request, signal) {
            self.group_stop = Some(GroupStop { group, signal });
        }
    }

    /// Whether the program has ended because somebody asked the wrapper for it.
    pub fn is_planned(&self, exit: Exit) -> bool {
        self.is_stop_requested
            || matches!(exit, Exit::Signal(signal) if self.expected.contains(&signal))
    }

    /// After a stop, ends all that the program has left running, with SIGKILL once `limit` has passed.
    pub async fn clean_up(&mut self, exit: Exit, limit: Duration) {
        if let Some(witness) = self.witness.take() {
            witness.dismiss();
        }

        // A program that ends by itself may leave a daemon on purpose, and so may one whose terminal hangs up.
        let is_hang_up = !self.is_stop_requested && exit == Exit::Signal(SIGHUP.into());
        if !self.is_planned(exit) || is_hang_up {
            let _ = self.lifeline.disarm();
            return;
        }

        if timeout(limit, self.end_orphans(|orphan| self.signal_for(orphan))).await.is_err() {
            let names = Vec::from_iter(self.orphans().into_iter().map(|orphan| orphan.name));
            warn(&format!(
                "killing what the program has left running ({}); -stop-timeout gives it more time",
                names.join(", ")
            ));
            let _ = timeout(KILL_LIMIT, self.end_orphans(|_| Some(SIGKILL.into()))).await;
        }
    }

    /// Returns the result of the command, or dies of the Ctrl-C that has killed the program.
    ///
    /// A shell reports 130 in both cases, but abandons its script or loop only if its child has died of the signal.
    pub fn finish(self, exit: Exit) -> Outcome {
        let has_calling_shell = getsid(None) != Ok(getpid());
        if self.has_terminal_interrupted && has_calling_shell && exit == Exit::Signal(SIGINT.into())
        {
            signals::submit_to(SIGINT);
        }

        exit.outcome()
    }

    /// Passes a signal on, or returns it if it asks for a stop.
    fn handle_signal(&mut self, received: Received) -> Option<Request> {
        let signal = received.signal;
        match signal.standard() {
            Some(SIGCHLD) => return None,
            Some(SIGTSTP | SIGTTIN | SIGTTOU) => self.is_suspension_requested = true,
            Some(SIGCONT) => self.is_suspension_requested = false,
            Some(SIGINT) if received.is_from_kernel => self.has_terminal_interrupted = true,
            _ => {}
        }

        let request = Request { signal, is_for_group: self.was_sent_to_group(received) };
        if !self.asks_for_stop(signal) {
            self.deliver(request, signal);
            return None;
        }

        self.is_stop_requested = true;
        self.expected.insert(signal);
        if request.is_for_group && self.shares_our_group() {
            self.group_stop = Some(GroupStop { group: getpgrp(), signal });
        }

        // A supervisor that kills the wrapper from now on has run out of patience with the program.
        let _ = self.lifeline.set_signal(SIGKILL.into());
        Some(request)
    }

    fn was_sent_to_group(&mut self, received: Received) -> bool {
        let Some(mut witness) = self.witness.take() else { return received.is_from_kernel };

        match witness.has_seen(received) {
            Ok(has_seen) => {
                self.witness = Some(witness);
                has_seen
            }
            Err(_) => {
                witness.dismiss();
                received.is_from_kernel
            }
        }
    }

    fn asks_for_stop(&self, signal: SignalNumber) -> bool {
        if !matches!(signal.standard(), Some(SIGTERM | SIGINT)) && Some(signal) != self.stop_signal
        {
            return false;
        }
        if !signal.is_ignored() {
            return true;
        }

        // A script starts its background jobs with SIGINT ignored, but the program may have installed a handler since.
        children::list().iter().any(|child| child.pid == self.pid && !child.ignores(signal))
    }

    /// Sends `signal` to the processes that the request would have reached without the wrapper, and returns them.
    fn deliver(&mut self, request: Request, signal: SignalNumber) -> Option<Target> {
        self.expected.insert(signal);
        if request.is_for_group && self.shares_our_group() && signal == request.signal {
            return None;
        }

        let target = if request.is_for_group && getpgid(Some(self.pid)) == Ok(self.pid) {
            Target::Group(self.pid)
        } else {
            Target::Process(self.pid)
        };

        if let Err(error) = signal.send(target) {
            warn(&format!("{signal} cannot be passed to the program: {error}"));
        }
        Some(target)
    }

    fn shares_our_group(&self) -> bool {
        getpgid(Some(self.pid)) == Ok(getpgrp())
    }

    /// Returns the program's exit, if that is what has happened. Adopted orphans are only reaped.
    fn handle_change(&mut self, &ChildChange { pid, status }: &ChildChange) -> Option<Exit> {
        if let Some(number) = status.stopped_signal() {
            if pid == self.pid {
                self.follow_suspension(Signal::try_from(number).ok()?);
            }
            return None;
        }

        if pid != self.pid {
            // The id is free for other processes now.
            self.witness.take_if(|witness| witness.pid() == pid);
            self.earlier_children.remove(&pid);
            return None;
        }

        let Some(signal) = status.signal().map(SignalNumber) else {
            return status.code().map(|code| Exit::Code(code as u8));
        };

        // Like a shell, we take SIGPIPE for the normal end of a pipeline.
        if !self.expected.contains(&signal) && signal != Signal::SIGPIPE.into() {
            warn(&format!("the program was killed by {signal}"));
        }
        Some(Exit::Signal(signal))
    }

    /// Suspends the wrapper too, because the shell waits for that before it takes its terminal back.
    fn follow_suspension(&self, signal: Signal) {
        // Whoever suspends only the program will continue only the program, and would leave the wrapper suspended.
        let is_job_control =
            self.is_suspension_requested || (self.shares_our_group() && signal != SIGSTOP);

        if is_job_control {
            signals::submit_to(signal);
        }
    }

    /// Signals each orphan once, and waits until none is left.
    ///
    /// A process with a living parent is left to that parent, so that a master can stop its workers in its own way.
    async fn end_orphans(&self, choose_signal: impl Fn(&Child) -> Option<SignalNumber>) {
        let mut signalled = BTreeSet::new();

        loop {
            while next_child_change().is_some() {}
            let orphans = self.orphans();
            if orphans.is_empty() {
                return;
            }

            for orphan in orphans.iter().filter(|orphan| !signalled.contains(&orphan.pid)) {
                if let Some(signal) = choose_signal(orphan) {
                    let _ = signal.send(Target::Process(orphan.pid));
                }
            }
            signalled = orphans.iter().map(|orphan| orphan.pid).collect();
            sleep(ORPHAN_POLL).await;
        }
    }

    fn orphans(&self) -> Vec<Child> {
        let mut orphans = children::list();
        orphans.retain(|child| !self.earlier_children.contains(&child.pid));
        orphans
    }

    /// The signal that asks an orphan to stop; `None` if it has got one with its group.
    fn signal_for(&self, orphan: &Child) -> Option<SignalNumber> {
        if let Some(stop) = self.group_stop
            && getpgid(Some(orphan.pid)) == Ok(stop.group)
            && !orphan.ignores(stop.signal)
        {
            return None;
        }

        // The background jobs of a script ignore SIGINT and SIGQUIT.
        let chosen = self.stop_signal.filter(|signal| !orphan.ignores(*signal));
        Some(chosen.unwrap_or(SIGTERM.into()))
    }
}
