//! File descriptors that a process gets from its service manager, or from the program that it has replaced.
//!
//! Source: systemd, `sd_listen_fds(3)`.

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// Names the descriptors of [`exec`], as `PID:FD,FD`. systemd's variables need consecutive numbers, which a process with
/// running threads cannot arrange safely.
const OWN_VARIABLE: &str = "RUTTER_INHERITED_FDS";

/// The first descriptor after the standard streams.
const FIRST: RawFd = 3;

/// Takes the descriptors that were passed to this process; later calls return none. Child programs do not inherit them.
pub fn take() -> Vec<OwnedFd> {
    static IS_TAKEN: AtomicBool = AtomicBool::new(false);
    if IS_TAKEN.swap(true, Ordering::Relaxed) {
        return Vec::new();
    }

    let numbers = announced(std::process::id(), |name| std::env::var(name).ok());
    numbers.into_iter().filter_map(adopt).collect()
}

/// The descriptors that the environment names for this process. Children see the same variables, but have another ID.
fn announced(pid: u32, variable: impl Fn(&str) -> Option<String>) -> Vec<RawFd> {
    let own = variable(OWN_VARIABLE).unwrap_or_default();
    if let Some(list) = own.strip_prefix(&format!("{pid}:")) {
        let numbers = list.split(',').filter_map(|number| number.parse().ok());
        return numbers.filter(|number| *number >= FIRST).collect();
    }

    if variable("LISTEN_PID") != Some(pid.to_string()) {
        return Vec::new();
    }
    let count: u16 = variable("LISTEN_FDS").and_then(|count| count.parse().ok()).unwrap_or(0);
    (FIRST..FIRST + RawFd::from(count)).collect()
}

fn adopt(number: RawFd) -> Option<OwnedFd> {
    // SAFETY: this call accesses no memory, and fails if the descriptor is not open.
    let flags = unsafe { libc::fcntl(number, libc::F_GETFD) };
    if flags < 0 || flags & libc::FD_CLOEXEC != 0 {
        return None;
    }

    // SAFETY: the descriptor is open. It has no other owner, because all that this process opens or adopts has FD_CLOEXEC.
    let descriptor = unsafe { OwnedFd::from_raw_fd(number) };
    fcntl(&descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).ok()?;
    Some(descriptor)
}

/// Replaces this process with a program that can [`take`] these descriptors. Returns only if that fails.
///
/// The program ignores `ignored_signals` until it has installed its handlers; otherwise they would end it meanwhile.
pub fn exec(mut command: Command, descriptors: &[OwnedFd], ignored_signals: &[i32]) -> io::Error {
    for descriptor in descriptors {
        if let Err(error) = fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::empty())) {
            return error.into();
        }
    }

    for signal in ignored_signals {
        // SAFETY: ignoring a signal installs no code.
        unsafe { libc::signal(*signal, libc::SIG_IGN) };
    }

    let numbers = Vec::from_iter(descriptors.iter().map(|it| it.as_raw_fd().to_string()));
    command.env(OWN_VARIABLE, format!("{}:{}", std::process::id(), numbers.join(","))).exec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(environment: &str, expected: &[RawFd]) {
        let found = announced(7, |name| {
            let mut pairs = environment.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
        });

        assert_eq!(found, expected);
    }

    #[test]
    fn only_descriptors_for_this_process_count() {
        check("", &[]);
        check("LISTEN_PID=7 LISTEN_FDS=2", &[3, 4]);
        check("LISTEN_PID=8 LISTEN_FDS=2", &[]);
        check("LISTEN_PID=7 LISTEN_FDS=-1", &[]);
        check("RUTTER_INHERITED_FDS=7:9,1,x,12", &[9, 12]);
        check("RUTTER_INHERITED_FDS=77:9", &[]);
        check("RUTTER_INHERITED_FDS=7:9 LISTEN_PID=7 LISTEN_FDS=2", &[9]);
    }

    #[test]
    fn a_descriptor_that_is_closed_or_has_an_owner_is_not_adopted() {
        let file = tempfile::tempfile().unwrap();

        assert!(adopt(file.as_raw_fd()).is_none());
        assert!(adopt(RawFd::MAX).is_none());
    }
}
