//! Passes the listening sockets to the next process, so that no client notices a restart (decision 0070).
//!
//! At `systemctl restart`, systemd holds the sockets and starts the next process. In any other restart, this process
//! replaces itself and keeps its ID, so its supervisor notices nothing either.

use crate::extensions::Extensions;
use crate::nofile;
use crate::notify::Manager;
use crate::sockets::trial::{self, Needed};
use anyhow::{Context, ensure};
use catalog::format::PREVIOUS_FORMAT;
use config::{Config, Inputs};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal::{SIGHUP, SIGUSR1, SIGUSR2};
use nix::unistd::Pid;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The signal that restarts an agent. It is a real-time signal, whose name differs between C libraries.
pub const SIGNAL: i32 = 40;

/// The exit status that makes the packaged unit start the next process (`EX_TEMPFAIL`).
const EXIT_STATUS: i32 = 75;

/// How long the next program may take to print its version.
const TRIAL_LIMIT: Duration = Duration::from_secs(10);

/// What the previous release prints as its version. It cannot refuse a trial itself.
const PREVIOUS_VERSION: &str = "rutter v0.3.";

/// Makes the service manager close the sockets of the previous process. An agent that cannot start must call this, so that
/// clients are refused and turn elsewhere instead of waiting.
pub fn release_sockets() {
    Manager::from_environment().release_sockets();
}

/// Who starts the next program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Starter {
    /// The service manager does, with the sockets in its store.
    Manager,
    /// This process executes the program again.
    Itself,
}

/// What a restart in place runs.
pub struct Successor {
    program: PathBuf,
    inputs: Inputs,
    /// The addresses of this start.
    addresses: Vec<Needed>,
    /// The soft limit on open files before the agent raised it, which the programs of checks get.
    open_files: Option<u64>,
}

impl Successor {
    /// Must be called at the start, before an upgrade can replace the program's file.
    pub fn find(inputs: &Inputs, addresses: Vec<Needed>) -> Successor {
        Successor {
            program: own_program(),
            inputs: inputs.clone(),
            addresses,
            open_files: nofile::soft_limit(),
        }
    }

    /// Fails if a restart would evidently end the agent or lose its data. Returns the configuration of the next start.
    pub async fn check(&self) -> anyhow::Result<Config> {
        let Successor { program, inputs, .. } = self;

        let loaded = tokio::task::block_in_place(|| inputs.load())?;
        let data = loaded.config.data.as_deref();
        let data = data.context("an agent without data_dir would lose its data")?;

        let allowed = loaded.own.format;
        let stored = consensus::stored_format(data).unwrap_or_default();
        ensure!(
            stored <= allowed,
            "the data has format {stored} already; remove max_format = {allowed}"
        );

        let extensions = Extensions::new(loaded.own.setup(&loaded.config));
        trial::try_new(&self.addresses, &trial::needed(&loaded.config, &extensions))?;

        let version = try_program(program).await;
        let version = version.with_context(|| format!("cannot run {}", program.display()))?;
        ensure!(
            stored <= PREVIOUS_FORMAT || !version.contains(PREVIOUS_VERSION),
            "the data has format {stored} already, which version 0.3 cannot read; put the newer program back"
        );
        Ok(loaded.config)
    }

    /// Ends this process in favour of the next. Returns only if that fails.
    pub fn start(&self, starter: Starter, sockets: &[OwnedFd]) -> anyhow::Error {
        if starter == Starter::Manager {
            std::process::exit(EXIT_STATUS);
        }

        if let Some(soft) = self.open_files
            && let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
        {
            // If this fails, checks get a higher limit than before.
            let _ = setrlimit(Resource::RLIMIT_NOFILE, soft, hard);
        }

        let mut command = Command::new(&self.program);
        command.args(std::env::args_os().skip(1));
        let ignored = [SIGNAL, SIGHUP as i32, SIGUSR1 as i32, SIGUSR2 as i32];
        let error = os::inheritance::exec(command, sockets, &ignored);

        anyhow::anyhow!("the agent has stopped, and cannot run {}: {error}", self.program.display())
    }
}

/// Runs the command that every release has. The next program also loads this agent's configuration then, by its own rules.
///
/// Returns what it prints.
async fn try_program(program: &Path) -> anyhow::Result<String> {
    let trial = os::child::Unguarded::start(tokio::process::Command::new(program).arg("version"))?;
    let output = tokio::time::timeout(TRIAL_LIMIT, trial.output()).await??;

    let cause = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "its command `version` ended with {}: {}",
        output.status,
        cause.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The path by which this program was started. Links are not resolved, because an upgrade may redirect them.
pub fn own_program() -> PathBuf {
    let name = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let Ok(running) = std::env::current_exe() else { return name };

    let candidates = if name.components().count() > 1 {
        vec![name]
    } else {
        let search_path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&search_path).map(|directory| directory.join(&name)).collect()
    };

    let mut candidates = candidates.into_iter();
    candidates.find(|path| path.canonicalize().is_ok_and(|it| it == running)).unwrap_or(running)
}

/// Waits in the background for the children of the replaced program, such as interrupted checks, so that they do not stay
/// zombies. Must be called before this program starts children of its own.
pub fn reap_inherited_children() {
    let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();

    for child in children.split_whitespace().filter_map(|id| id.parse().ok()) {
        // Each gets a thread, because some, such as HAProxy, may never end.
        let wait = move || nix::sys::wait::waitpid(Pid::from_raw(child), None);
        let _detached = std::thread::Builder::new().spawn(wait);
    }
}
