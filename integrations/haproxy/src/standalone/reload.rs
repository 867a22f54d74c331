//! The reload of a HAProxy that something else has started: by a command, or by the system's service manager.

use super::Outcome;
use crate::process::program::find_program;
use crate::process::reload::{self, Launch, Replaced};
use crate::process::run_directory;
use crate::process::running::{self, Running};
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

/// The files of systemd's service, below the root.
const UNITS: [&str; 3] = [
    "usr/lib/systemd/system/haproxy.service",
    "lib/systemd/system/haproxy.service",
    "etc/systemd/system/haproxy.service",
];

/// How HAProxy is reloaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reload {
    /// Not at all.
    None,
    /// By the operator's command, in words.
    Command(Vec<String>, Retries),
    /// By the command of a service manager.
    Service(Vec<String>, Retries),
    /// By this process, if one runs with the file.
    IfRunning,
    /// By this process, which also starts it.
    Own,
}

/// The limits of a reload by a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retries {
    /// How long the command may run.
    pub timeout: Duration,
    /// How often it is run until HAProxy has a new process; with 0 once, and its exit status decides.
    pub attempts: u64,
    /// How long a new process is waited for each time.
    pub interval: Duration,
}

impl Reload {
    /// The reload by the service manager that has HAProxy's service below this root: upstart, systemd or init.
    pub fn of_system(root: &Path, retries: Retries) -> Option<Reload> {
        let has = |path: &str| root.join(path).is_file();
        let script = root.join("etc/init.d/haproxy");
        let by = |program: &str, arguments: &[&str]| {
            let program = find_program(program)?.to_string_lossy().into_owned();
            let words =
                [program].into_iter().chain(arguments.iter().map(|word| (*word).to_owned()));
            Some(Reload::Service(words.collect(), retries))
        };
        let upstart = (has("etc/init/haproxy.conf") && !root.join("run/systemd/system").is_dir())
            .then(|| by("reload", &["haproxy"]));
        // As sd_booted(3). Below another root nothing runs, and the files decide.
        let is_booted = root != Path::new("/") || root.join("run/systemd/system").is_dir();
        let systemd = || {
            (is_booted && UNITS.into_iter().any(has))
                .then(|| by("systemctl", &["reload", "haproxy"]))
        };
        let init = || by(&std::path::absolute(script).ok()?.to_string_lossy(), &["reload"]);
        upstart.flatten().or_else(|| systemd().flatten()).or_else(init)
    }

    /// Makes HAProxy load the file.
    pub(super) fn run(&self, config: &Path) -> Result<Outcome, String> {
        match self {
            Reload::None => return Ok(Outcome::Written),
            Reload::IfRunning if processes(config).is_empty() => return Ok(Outcome::Written),
            Reload::IfRunning | Reload::Own => by_ourselves(config)?,
            Reload::Command(words, retries) => {
                let shown = SecretCommand::new(words.join(" ")).to_string();
                by_command(words, &shown, *retries, config)?;
            }
            Reload::Service(words, retries) => {
                // The service can be installed while an operator has started HAProxy by hand.
                let is_by_hand = words
                    .first()
                    .is_some_and(|it| it == "/etc/init.d/haproxy" || it.ends_with("/systemctl"))
                    && running::find(config).is_some_and(|it| {
                        !it.pid_file.is_some_and(|file| {
                            file.starts_with("/run") || file.starts_with("/var/run")
                        })
                    });
                match by_command(words, &words.join(" "), *retries, config) {
                    Err(why) if is_by_hand => {
                        by_ourselves(config).map_err(|own| format!("{why}; {own}"))?
                    }
                    done => done?,
                }
            }
        }
        Ok(Outcome::Reloaded)
    }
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

fn by_ourselves(config: &Path) -> Result<(), String> {
    let running = reload::find_started(config);
    if let Some(master) = running.as_ref().filter(|running| running.is_master) {
        return reload::reload(master);
    }
    let program = find_program("haproxy").ok_or("there is no program haproxy; install it")?;
    let launch = Launch {
        program: program.to_string_lossy().into_owned(),
        config: config.to_owned(),
        run_directory: run_directory::create(None, config)?,
    };
    let replaced =
        running.map(|single| Replaced { pid: single.pid, pid_file: single.pid_file, socket: None });
    launch.start(replaced.as_ref())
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
