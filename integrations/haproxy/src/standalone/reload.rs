//! The reload of a HAProxy that something else has started: by a command, or by the system's service manager.

use crate::process::candidate::Files;
use crate::process::reload::{self, Launch};
use crate::process::run_directory;
use crate::process::running::{self, Running};
use marathon_lb::commands::{Outcome, Reload, Retries};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use os::SecretCommand;
use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// How often the end of a command is looked for.
const POLL: Duration = Duration::from_millis(5);

/// How often a new process of HAProxy is looked for.
const POLL_PROCESSES: Duration = Duration::from_millis(100);

/// How long HAProxy may take to end.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// Makes HAProxy load the file. `previous` are the files with which it runs.
pub fn load(how: &Reload, config: &Path, previous: Option<&Files>) -> Result<Outcome, String> {
    let by_ourselves = || {
        let launch = Launch {
            program: "haproxy".to_owned(),
            config: config.to_owned(),
            run_directory: run_directory::create(None, config)?,
        };
        launch.load(reload::find_started(config).as_ref(), previous)
    };

    match how {
        Reload::None => return Ok(Outcome::Written),
        Reload::IfRunning if processes(config).is_empty() => return Ok(Outcome::Written),
        Reload::IfRunning | Reload::Own => by_ourselves()?,
        Reload::Command(words, retries) => {
            let shown = SecretCommand::new(words.join(" ")).to_string();
            by_command(words, &shown, *retries, config)?;
        }
        Reload::Service(words, retries) => {
            let is_by_hand = is_started_by_hand(words, config);
            match by_command(words, &words.join(" "), *retries, config) {
                Err(why) if is_by_hand => by_ourselves().map_err(|own| format!("{why}; {own}"))?,
                done => done?,
            }
        }
    }
    Ok(Outcome::Reloaded)
}

/// The service can be installed while an operator has started HAProxy by hand.
fn is_started_by_hand(service: &[String], config: &Path) -> bool {
    let has_pid_file =
        service.first().is_some_and(|it| it == "/etc/init.d/haproxy" || it.ends_with("/systemctl"));
    let is_of_system = |file: &Path| file.starts_with("/run") || file.starts_with("/var/run");

    has_pid_file
        && running::find(config).is_some_and(|it| !it.pid_file.as_deref().is_some_and(is_of_system))
}

/// The ids of all processes of HAProxy that run with this file: masters, workers, and old ones.
pub fn processes(config: &Path) -> BTreeSet<i32> {
    running::find(config).iter().flat_map(Running::processes).collect()
}

/// Ends the HAProxy that runs with this file.
pub fn stop(config: &Path) {
    let Some(running) = running::find(config) else { return };
    // Fails only if it has just ended.
    let _ = kill(Pid::from_raw(running.pid), Signal::SIGTERM);
    within(STOP_LIMIT, || !running::is_alive(running.pid));
}

/// Runs the command until HAProxy has a new process. If none runs here, for example because it is in another
/// container, the exit status decides. `command` is what messages show.
fn by_command(
    words: &[String],
    command: &str,
    retries: Retries,
    config: &Path,
) -> Result<(), String> {
    let old = processes(config);
    let is_new = || !processes(config).is_subset(&old);
    for attempt in 1.. {
        info!(%command, "reloading");
        run(words, retries.timeout, is_new).map_err(|why| format!("`{command}` {why}"))?;
        if retries.attempts == 0 || old.is_empty() || within(retries.interval, is_new) {
            return Ok(());
        }
        if attempt == retries.attempts {
            break;
        }
        warn!(attempt, "HAProxy has no new process yet");
    }
    Err(format!("it has no new process after {} runs of `{command}`", retries.attempts))
}

/// Runs a command to its end. It writes to this process's own output, because a HAProxy that it starts would keep a pipe
/// open.
fn run(words: &[String], limit: Duration, is_reloaded: impl Fn() -> bool) -> Result<(), String> {
    let (program, arguments) = words.split_first().ok_or("is empty")?;
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .process_group(0)
        .spawn()
        .map_err(|error| format!("cannot be started: {error}"))?;

    let began = Instant::now();
    match os::child::wait_until(&mut child, POLL, || began.elapsed() >= limit) {
        Ok(Some(status)) if status.success() => Ok(()),
        Ok(Some(status)) => Err(format!("failed with {status}")),
        // The command is the new HAProxy itself if that does not go to the background.
        Ok(None) if is_reloaded() => {
            std::thread::spawn(move || child.wait());
            Ok(())
        }
        Ok(None) => {
            os::child::kill_group(&mut child);
            Err(format!("did not end within {limit:?} and was killed"))
        }
        Err(error) => Err(format!("cannot be waited for: {error}")),
    }
}

/// Whether a condition becomes true within a time.
fn within(limit: Duration, holds: impl Fn() -> bool) -> bool {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() >= limit {
            return false;
        }
        std::thread::sleep(POLL_PROCESSES);
    }
    true
}
