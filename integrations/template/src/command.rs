//! Runs a shell command within a time limit.
//!
//! A command that reloads a proxy may start a process that must stay. So its process group is only killed at the limit,
//! and its output is read for as long as any process writes it, but not waited for.

use algorithms::sync::lock;
use os::SecretCommand;
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

/// How much of the end of the output is reported.
const MAX_OUTPUT: usize = 2048;

/// How long the rest of a failed command's output is waited for.
const LAST_OUTPUT: Duration = Duration::from_secs(1);

/// How often the end of a command is looked for.
const POLL: Duration = Duration::from_millis(5);

/// The error has the command's program, how it ended, and its output.
pub fn run(command: &SecretCommand, limit: Duration) -> Result<(), String> {
    let output = Arc::new(Mutex::new(Vec::new()));
    let (open, closed) = mpsc::channel::<()>();
    let mut child = start(command, Arc::clone(&output), open)
        .map_err(|error| format!("`{command}` cannot be started: {error}"))?;

    let began = Instant::now();
    let ending = match os::child::wait_until(&mut child, POLL, || began.elapsed() >= limit) {
        Ok(Some(status)) if status.success() => return Ok(()),
        Ok(Some(status)) => format!("ended with {status}"),
        Ok(None) | Err(_) => {
            os::child::kill_group(&mut child);
            format!("did not end within {limit:?} and was killed")
        }
    };

    let _ = closed.recv_timeout(LAST_OUTPUT);
    let output =
        String::from_utf8_lossy(&lock(&output)).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(format!("`{command}` {ending}{}{output}", if output.is_empty() { "" } else { ": " }))
}

/// `open` is dropped at the end of the output.
fn start(
    command: &SecretCommand,
    output: Arc<Mutex<Vec<u8>>>,
    open: mpsc::Sender<()>,
) -> std::io::Result<Child> {
    let (mut pipe, written) = std::io::pipe()?;
    std::thread::Builder::new().name("command-output".into()).spawn(move || {
        let mut part = [0; MAX_OUTPUT];
        while let Ok(length @ 1..) = pipe.read(&mut part) {
            let mut output = lock(&output);
            output.extend_from_slice(&part[..length]);
            let excess = output.len().saturating_sub(MAX_OUTPUT);
            output.drain(..excess);
        }
        drop(open);
    })?;
    Command::new("/bin/sh")
        .args(["-c", command.expose()])
        .env_remove(os::child::NOTIFY_SOCKET)
        .stdin(Stdio::null())
        .stdout(written.try_clone()?)
        .stderr(written)
        .process_group(0)
        .spawn()
}
