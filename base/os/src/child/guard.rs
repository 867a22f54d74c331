//! The guard of one child program: a process of ours between the agent and the program, in whose group the
//! program runs, and which kills all that the program has started when that or the agent is gone.
//!
//! The agent starts it as a group of its own, with one end of a socket as its standard input. It
//! starts the program, whose words are its own arguments, and writes one message when that ended and
//! nothing of it is left. The other end closes when the agent drops the run, ends, or is killed in
//! whatever way; the guard then kills what the program has started and its group, itself included.
//! There is no moment without a guard: it is there before the program, and a fork cannot slip past a
//! signal to the group.
//!
//! What leaves the group does not leave the guard: it is a child subreaper (prctl(2)), so a process that
//! loses its parent becomes the guard's child. Killing its children until there are none ends them all.

use crate::Process;
use algorithms::sync::lock;
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpid};
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The first word on the command line of a guard; the program's soft limit on open files follows, and then
/// the program's words.
pub const WORD: &str = "check-guard";

/// In place of a limit: the program gets the guard's own.
const INHERITED: &str = "-";

/// The variable with the socket for notifications to the service manager, which child programs must not
/// use: one that does would report to the manager that the agent is ready, or ends.
pub const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

/// How long what a program has started may take to die; what the system holds fast is left.
pub const SWEEP_LIMIT: Duration = Duration::from_secs(1);

/// What a guard reports when its program has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// It exited with this code.
    Exited(i32),
    /// A signal ended it.
    Signalled(i32),
    /// It could not be started: the system's error number.
    NotStarted(i32),
}

impl Message {
    /// As it is written to the agent.
    pub fn to_line(&self) -> String {
        match self {
            Message::Exited(code) => format!("exited {code}\n"),
            Message::Signalled(signal) => format!("signalled {signal}\n"),
            Message::NotStarted(error) => format!("not-started {error}\n"),
        }
    }

    /// Reads what a guard wrote; `None` if it was cut off.
    pub fn read(line: &str) -> Option<Message> {
        let (word, number) = line.strip_suffix('\n')?.split_once(' ')?;
        let number = number.parse().ok()?;
        match word {
            "exited" => Some(Message::Exited(number)),
            "signalled" => Some(Message::Signalled(number)),
            "not-started" => Some(Message::NotStarted(number)),
            _ => None,
        }
    }

    fn ended(status: ExitStatus) -> Message {
        match status.code() {
            Some(code) => Message::Exited(code),
            None => Message::Signalled(status.signal().unwrap_or_default()),
        }
    }
}

/// A soft limit on open files, as an argument of the guard.
pub fn limit_word(open_files: Option<u64>) -> String {
    open_files.map_or(INHERITED.to_owned(), |limit| limit.to_string())
}

/// Gives the guard, and so the program, a soft limit on open files.
fn limit_open_files(word: &OsString) -> io::Result<()> {
    let word = word.to_str().filter(|word| *word != INHERITED);
    let Some(limit) = word.and_then(|word| word.parse::<u64>().ok()) else { return Ok(()) };
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok(setrlimit(Resource::RLIMIT_NOFILE, limit.min(hard), hard)?)
}

/// Runs a program under guard and all that it has started; returns when nothing of it is left and that was
/// reported to the agent.
///
/// To be called by a process that the agent started for this, and at once: it kills its own group.
pub fn run(words: &[OsString]) -> io::Result<()> {
    let [open_files, program, arguments @ ..] = words else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "there is no program to guard"));
    };
    // A program that runs with too many is better than none.
    let _ = limit_open_files(open_files);
    // Where the system refuses it, what leaves the group is lost sight of, and the rest is guarded.
    let _ = prctl::set_child_subreaper(true);
    // The agent goes without huge pages; a program may have them.
    let _ = prctl::set_thp_disable(false);
    let mut agent = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let watched = agent.try_clone()?;
    // Held by who starts or ends children, so that nothing is started once all is to end.
    let children = Arc::new(Mutex::new(()));
    let shared = Arc::clone(&children);
    std::thread::spawn(move || watch(watched, &shared));
    let started = {
        let _held = lock(&children);
        Command::new(program).args(arguments).stdin(Stdio::null()).spawn()
    };
    let message = match started {
        // It is unknown only where the other thread has ended it.
        Ok(mut child) => child.wait().map_or(Message::Signalled(9), Message::ended),
        Err(error) => Message::NotStarted(error.raw_os_error().unwrap_or_default()),
    };
    let _held = lock(&children);
    end_children();
    agent.write_all(message.to_line().as_bytes())
}

/// The agent never writes: the wait ends when the agent ends, or closes its end to stop the program.
fn watch(mut agent: UnixStream, children: &Mutex<()>) {
    while agent.read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::Interrupted) {}
    let _held = lock(children);
    end_children();
    // Group 0 is our own. It cannot fail: the group has at least this process.
    let _ = killpg(Pid::from_raw(0), Signal::SIGKILL);
}

/// Kills and waits for children, those included that become ours by that, until there are none.
fn end_children() {
    let began = Instant::now();
    while began.elapsed() < SWEEP_LIMIT {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) => {
                // One that ended meanwhile keeps its number until it is waited for, so it is no other's.
                for child in children_of(getpid()) {
                    let _ = kill(child, Signal::SIGKILL);
                }
                std::thread::sleep(Duration::from_millis(1));
            }
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => return,
        }
    }
}

/// The children of a process, as `/proc` numbers them. There are none if it is not mounted.
pub fn children_of(parent: Pid) -> impl Iterator<Item = Pid> {
    let children = Process::all().filter(move |(_, process)| process.parent == parent.as_raw());

    children.map(|(id, _)| Pid::from_raw(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written_and_never_in_part() {
        for message in [Message::Exited(0), Message::Signalled(9), Message::NotStarted(2)] {
            let line = message.to_line();
            assert_eq!(Message::read(&line), Some(message));
            for cut in 0..line.len() {
                assert_eq!(Message::read(&line[..cut]), None);
            }
        }
        assert_eq!(Message::read("odd 1\n"), None);
    }

    #[test]
    fn children_are_found_among_all_processes() {
        let mut child = Command::new("sleep").arg("1000").spawn().unwrap();
        let id = Pid::from_raw(i32::try_from(child.id()).unwrap());
        let found = children_of(getpid()).any(|found| found == id);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(found);
    }

    #[test]
    fn a_guard_without_a_program_is_an_error() {
        assert!(run(&[]).is_err());
        assert!(run(&["-".into()]).is_err());
    }
}
