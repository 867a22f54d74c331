//! Starts and reloads of HAProxy, each of which waits until the new worker responds.

use super::candidate::Files;
use super::master::{self, Processes};
use super::ports;
use super::program;
use super::running::{self, Running};
use super::validate::{messages, quote};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tracing::warn;

/// How long a master may take to respond before it counts as hung.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// How long HAProxy may take for a new worker; with 5,000 backends on a busy machine it needs two seconds.
const WORKER_LIMIT: Duration = Duration::from_secs(30);

/// How long an old worker may take to close its ports before it is checked whether it hangs.
const STOPPING: Duration = Duration::from_secs(1);

/// How long a master that was started may have no worker yet.
const STARTING: Duration = Duration::from_secs(5);

/// How often the processes are looked at.
const POLL: Duration = Duration::from_millis(10);

/// For so long after its worker is there, a master can lose a reload.
const SETTLE: Duration = Duration::from_millis(100);

/// After this time, a reload of which the master shows nothing was lost and is requested again.
const LOST: Duration = Duration::from_secs(3);

/// How HAProxy is started.
#[derive(Debug, Clone)]
pub struct Launch {
    /// The program.
    pub program: String,
    /// The configuration file.
    pub config: PathBuf,
    /// The directory for the sockets and the process id.
    pub run_directory: PathBuf,
}

impl Launch {
    /// The socket of the master's commands.
    pub fn master_socket(&self) -> PathBuf {
        self.run_directory.join("master.sock")
    }

    /// The directory where relative paths of the configuration begin.
    pub fn directory(&self) -> &Path {
        self.config.parent().unwrap_or(Path::new("/"))
    }

    /// Makes HAProxy load the file: reloads its master, replaces a process without one, or starts it. `previous` are the
    /// files with which it runs.
    pub fn load(&self, running: Option<&Running>, previous: Option<&Files>) -> Result<(), String> {
        match running {
            Some(master) if master.is_master => reload(master),
            // Without a socket that passes on its open ports, new connections can fail for an instant.
            single => self.start(single, previous.and_then(|files| socket_with_ports(&files.text))),
        }
    }

    /// Starts a master in the background. It is no child of this process, and lives on after it.
    fn start(&self, replaced: Option<&Running>, with_ports: Option<PathBuf>) -> Result<(), String> {
        let socket = self.master_socket();
        let own_pid_file = self.run_directory.join("haproxy.pid");
        let pid_file = replaced.and_then(|old| old.pid_file.clone()).unwrap_or(own_pid_file);
        let mut arguments = vec![
            "-W".to_owned(),
            "-D".into(),
            "-S".into(),
            format!("{},mode,600", socket.display()),
            "-f".into(),
            self.config.display().to_string(),
            "-p".into(),
            pid_file.display().to_string(),
        ];
        if let Some(old) = replaced {
            let passed =
                with_ports.iter().flat_map(|socket| ["-x".into(), socket.display().to_string()]);
            arguments.extend(passed);
            arguments.extend(["-sf".into(), old.pid.to_string()]);
        }
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let finished = program::run(&self.program, self.directory(), &arguments, WORKER_LIMIT)?;
        if finished.code != Some(0) {
            let words: Vec<String> = messages(&finished.output).collect();
            return Err(quote(words.iter().map(String::as_str)));
        }
        let replaced = replaced.map(|old| old.pid);
        let runs = || running::find(&self.config).is_some_and(|found| Some(found.pid) != replaced);
        wait(&runs, || {
            let processes = master::processes(&socket, RESPONSE_LIMIT).ok()?;
            responding(&socket, &processes).then_some(Ok(()))
        })
    }
}

/// The socket of a configuration that passes on open ports.
fn socket_with_ports(text: &str) -> Option<PathBuf> {
    let mut lines = text.lines().map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
    let line = lines
        .find(|words| words.starts_with(&["stats", "socket"]) && words.contains(&"expose-fd"))?;
    line.get(2).map(PathBuf::from).filter(|socket| socket.exists())
}

/// The HAProxy that runs with the file.
///
/// A master that was just started is waited for: it has no socket yet, its process id changes once, and a signal would
/// end it.
pub fn find_started(config: &Path) -> Option<Running> {
    loop {
        let running = running::find(config)?;
        let has_worker = || {
            let found = master::processes(running.master_socket.as_deref()?, RESPONSE_LIMIT);
            found.ok().filter(|found| !found.workers.is_empty())
        };
        if !running.is_master || running.age > STARTING || has_worker().is_some() {
            return Some(running);
        }
        std::thread::sleep(POLL);
    }
}

/// The processes of a master; the error is that it does not respond.
pub fn processes(running: &Running) -> Result<Option<Processes>, String> {
    let Some(socket) = running.master_socket.as_ref().filter(|socket| socket.exists()) else {
        return Ok(None);
    };
    match master::processes(socket, RESPONSE_LIMIT) {
        Ok(processes) => Ok(Some(processes)),
        // The socket may be an old one in whose place nothing was opened: signals remain.
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => Ok(None),
        Err(error) => Err(format!("{}: {error}", socket.display())),
    }
}

/// Reloads a master and waits for its new worker.
fn reload(running: &Running) -> Result<(), String> {
    match processes(running)?.zip(running.master_socket.as_deref()) {
        Some((before, socket)) => {
            by_command(running.pid, socket, &before)?;
            before.workers.iter().for_each(|old| end_if_hung(socket, old.pid));
            Ok(())
        }
        None => by_signal(running),
    }
}

fn by_command(master: i32, socket: &Path, before: &Processes) -> Result<(), String> {
    if before.workers.iter().any(|worker| worker.age < Duration::from_secs(1)) {
        std::thread::sleep(SETTLE);
    }
    // The master closes the connection while it reloads; whether it does is seen below.
    let request = || drop(master::request(socket, "reload", RESPONSE_LIMIT));
    request();
    let mut requested = Instant::now();
    wait(&|| running::is_alive(master), || {
        let now = master::processes(socket, RESPONSE_LIMIT).ok()?;
        if now.failed > before.failed {
            return Some(Err(
                "HAProxy accepts the configuration, but cannot open a port or socket of it or needs more open files".into(),
            ));
        }
        let is_new =
            now.workers.iter().any(|worker| before.workers.iter().all(|old| old.pid != worker.pid));
        if is_new && responding(socket, &now) {
            return Some(Ok(()));
        }
        if now.reloads == before.reloads && requested.elapsed() > LOST {
            request();
            requested = Instant::now();
        }
        None
    })
}

/// Ends an old worker that hangs. It would not close its ports, and the kernel would go on giving it connections.
fn end_if_hung(socket: &Path, worker: i32) {
    let began = Instant::now();
    while ports::listens(worker) == Some(true) {
        if began.elapsed() > STOPPING {
            if master::connections(socket, worker, RESPONSE_LIMIT).is_err() {
                warn!(pid = worker, "HAProxy's old worker does not respond and is killed");
                let _ = kill(Pid::from_raw(worker), Signal::SIGKILL);
            }
            return;
        }
        std::thread::sleep(POLL);
    }
}

/// For a master without a socket. Only its new worker shows that it was reloaded.
fn by_signal(running: &Running) -> Result<(), String> {
    let before = running::children(running.pid);
    std::thread::sleep(SETTLE);
    let signal = || {
        kill(Pid::from_raw(running.pid), Signal::SIGUSR2).map_err(|error| match error {
            Errno::EPERM => format!(
                "process {} belongs to another user, and has no socket for commands",
                running.pid
            ),
            error => format!("process {}: {}", running.pid, error.desc()),
        })
    };
    signal()?;
    wait(&|| running::is_alive(running.pid), || {
        let now = running::children(running.pid);
        let mut new = now.iter().filter(|pid| !before.contains(pid));
        new.next().map(|_| Ok(()))
    })
}

/// Whether the newest worker answers.
fn responding(socket: &Path, processes: &Processes) -> bool {
    let newest = processes.workers.iter().min_by_key(|worker| worker.age);
    newest.is_some_and(|worker| {
        master::connections(socket, worker.pid, RESPONSE_LIMIT).is_ok_and(|found| found.is_some())
    })
}

/// Waits until the condition has a result, or the master no longer runs.
fn wait(
    runs: &dyn Fn() -> bool,
    mut condition: impl FnMut() -> Option<Result<(), String>>,
) -> Result<(), String> {
    let began = Instant::now();
    while began.elapsed() < WORKER_LIMIT {
        if let Some(result) = condition() {
            return result;
        }
        if !runs() {
            return Err("HAProxy accepts the configuration, but ends when it loads it".into());
        }
        std::thread::sleep(POLL);
    }
    Err(format!("HAProxy has no new worker after {WORKER_LIMIT:?}"))
}
