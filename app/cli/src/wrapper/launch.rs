//! Prepares the program's command, so that the program starts as it would without the wrapper.

use super::ports::Ports;
use nix::unistd::getpgrp;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The variable with which systemd names the process that may use its listening sockets.
const LISTEN_PID: &str = "LISTEN_PID";

/// The command for a program and its arguments, which is told to listen at this host and these ports.
pub fn command(words: &[OsString], host: &str, ports: &Ports) -> Command {
    let mut command;
    if is_socket_activated() {
        // The program's id is known only after the fork, where setting a variable is not safe.
        command = Command::new("/bin/sh");
        command.args(["-c", &format!("{LISTEN_PID}=$$; exec \"$@\""), "rutter run"]).args(words);
    } else {
        command = Command::new(&words[0]);
        command.args(&words[1..]);
    }

    command.env("HOST", host);
    for (variable, port) in ports.variables() {
        command.env(variable, port.to_string());
    }

    // A supervisor may signal our whole group, which would stop the program before it is drained. But only one group can
    // read from a terminal, and it may also contain the rest of a pipeline or the calling script.
    if !may_use_terminal() {
        command.process_group(0);
    }
    command
}

/// Whether our parent has opened the program's listening sockets, and passes them on.
pub fn is_socket_activated() -> bool {
    std::env::var(LISTEN_PID).is_ok_and(|pid| pid == std::process::id().to_string())
}

/// Whether there is a controlling terminal, and we are not a background job whose streams are all redirected.
fn may_use_terminal() -> bool {
    if File::open("/dev/tty").is_err() {
        return false;
    }

    io::stdin().is_terminal()
        || io::stdout().is_terminal()
        || io::stderr().is_terminal()
        || os::Process::read("self").is_some_and(|own| own.foreground_group == getpgrp().as_raw())
}
