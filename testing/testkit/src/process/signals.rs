//! Lets the programs of a test start with default signals, whatever the test's caller ignores or blocks.
//!
//! `nohup` ignores SIGHUP, and `&` in a script SIGINT and SIGQUIT. Programs inherit that, and a shell cannot even trap such
//! a signal. The reset happens before `main` of each executable that uses this crate, so that it reaches all threads, and
//! also the programs that a test starts without the launcher.

#![expect(unsafe_code, reason = "there is no safe way to set a handler, or to run before `main`")]

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = reset;

extern "C" fn reset() {
    // With this handler the test itself still survives the signal, as its caller wants. Unlike an ignored signal, a handled
    // one gets its default action back when a program is executed.
    let handled =
        SigAction::new(SigHandler::Handler(do_nothing), SaFlags::SA_RESTART, SigSet::empty());

    for signal in Signal::iterator() {
        // SAFETY: The handler does nothing, and no other thread exists yet.
        let Ok(inherited) = (unsafe { sigaction(signal, &handled) }) else {
            // SIGKILL and SIGSTOP cannot be handled.
            continue;
        };

        if !matches!(inherited.handler(), SigHandler::SigIgn) {
            // SAFETY: This restores the action that the kernel has just returned.
            let _ = unsafe { sigaction(signal, &inherited) };
        }
    }

    let _ = SigSet::empty().thread_set_mask();
}

extern "C" fn do_nothing(_signal: i32) {}

#[cfg(test)]
mod tests {
    use std::process::Command;

    /// The bits of the signals that have names. The C library ignores some of the others for itself.
    const STANDARD_SIGNALS: u64 = (1 << 31) - 1;

    #[test]
    fn a_program_starts_with_default_signals() {
        let status = Command::new("cat").arg("/proc/self/status").output().unwrap().stdout;
        let status = String::from_utf8(status).unwrap();

        for field in ["SigIgn:", "SigBlk:"] {
            let mask = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
            let mask = u64::from_str_radix(mask.trim(), 16).unwrap();
            assert_eq!(mask & STANDARD_SIGNALS, 0, "{field}");
        }
    }

    #[test]
    fn the_signals_that_the_caller_ignores_or_blocks_make_no_difference() {
        let mut caller = Command::new("env");
        caller.args(["--ignore-signal=HUP,INT", "--block-signal=USR1"]);
        caller.arg(std::env::current_exe().unwrap()).arg("a_program_starts_with_default_signals");

        let report = String::from_utf8(caller.output().unwrap().stdout).unwrap();

        assert!(report.contains("ok. 1 passed"), "{report}");
    }
}
