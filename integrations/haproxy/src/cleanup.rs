//! Stops the HAProxy that a sink has started, which outlives the agent by design.
//!
//! A HAProxy that the sink has only adopted belongs to whoever started it, and keeps running with its files.

use crate::process::running::{self, Running};
use crate::settings::{CONFIG, RUN_DIR};
use crate::sites::Store;
use gocompat::settings::Settings;
use integration::sink_review::{Cleanup, CleanupError};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long HAProxy may take to end after each signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Deletes the keys of sites, stops the block's HAProxy, and lists its files.
pub fn clean_up(settings: &Settings) -> Result<Cleanup, CleanupError> {
    let config = Path::new(settings.text(&CONFIG));
    let configured =
        Some(settings.text(&RUN_DIR)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let mut cleanup = Cleanup::default();
    cleanup.files.extend(configured.clone());

    // The other files are only moved aside, or even stay.
    let sites = Store::beside(config);
    let had_keys = sites.delete_keys().map_err(|error| {
        let directory = sites.directory().display();
        CleanupError(format!("cannot delete the private keys in {directory}: {error}; delete them"))
    })?;
    if had_keys {
        cleanup.notes.push("Deleted the private keys of the sites.".to_owned());
    }

    if let Some(haproxy) = running::find(config) {
        let Some(run_directory) = own_run_directory(&haproxy, configured.as_deref()) else {
            let note = format!(
                "HAProxy (process {}) keeps running with {}, because the agent did not start it.",
                haproxy.pid,
                config.display()
            );
            cleanup.notes.push(note);
            return Ok(Cleanup { files: Vec::new(), ..cleanup });
        };

        stop(&haproxy)?;
        cleanup.notes.push("Stopped HAProxy.".to_owned());

        // The next sink with this file would take these for its own routes. They are only a cache of the catalog.
        if configured.is_none() {
            let _ = std::fs::remove_file(run_directory.join("routes.json"));
        }
    }

    cleanup.files.extend(written_files(config));
    Ok(cleanup)
}

/// The directory of a master's socket, if a sink has started that master.
fn own_run_directory<'r>(haproxy: &'r Running, configured: Option<&Path>) -> Option<&'r Path> {
    let socket =
        haproxy.master_socket.as_deref().filter(|socket| socket.ends_with("master.sock"))?;
    let directory = socket.parent()?;

    let is_default = directory.file_name()?.to_str()?.starts_with("haproxy-");
    (is_default || configured == Some(directory)).then_some(directory)
}

/// Lets running requests finish, and then closes the connections that remain.
fn stop(haproxy: &Running) -> Result<(), CleanupError> {
    let processes = haproxy.processes();
    let alive = || processes.iter().copied().filter(|pid| running::is_alive(*pid));

    for signal in [Signal::SIGUSR1, Signal::SIGTERM] {
        for pid in alive() {
            // A process that cannot be signalled is reported below.
            let _ = kill(Pid::from_raw(pid), signal);
        }

        let deadline = Instant::now() + STOP_TIMEOUT;
        while alive().next().is_some() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    match alive().next() {
        Some(pid) => Err(CleanupError(format!("HAProxy (process {pid}) does not stop; end it"))),
        None => Ok(()),
    }
}

/// The configuration file, the copies beside it, and its maps.
fn written_files(config: &Path) -> Vec<PathBuf> {
    let name = config.file_name().unwrap_or_default().to_string_lossy();
    let entries = config.parent().and_then(|directory| directory.read_dir().ok());

    let is_written = |other: &str| {
        other.strip_prefix(&*name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            || ["domain2backend.map", "app2backend.map"].contains(&other)
            || (["routes-", "paths-", "cookies-", "health-"].iter().any(|it| other.starts_with(it))
                && other.contains(".map"))
    };
    let entries = entries.into_iter().flatten().flatten();
    entries
        .filter(|entry| is_written(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect()
}
