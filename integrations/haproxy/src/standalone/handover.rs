//! Gives the running worker of HAProxy the new servers before a reload replaces it.
//!
//! Marathon kills an old task within a tenth of a second after its successor has become healthy. Validating and reloading
//! take longer, and a request that the old worker has accepted meanwhile can be retried only at that worker's servers.
//! This is a best effort: the reload follows in any case.

use crate::configuration::{Backend, Configuration, ServerLine};
use crate::process::{master, program, running};
use marathon_lb::app::Condition;
use marathon_lb::commands::Reload;
use marathon_lb::templates::section;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tracing::debug;

/// After this time, the remaining servers are left to the reload.
const LIMIT: Duration = Duration::from_secs(2);

/// How long HAProxy may take to compare its version.
const VERSION_LIMIT: Duration = Duration::from_secs(10);

/// The longest path of a socket. Linux allows 107 bytes, and HAProxy adds a suffix while it opens the socket.
const MAX_SOCKET_PATH: usize = 107 - ".4194304.tmp".len();

/// How commands reach the running worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Channel {
    /// Through the socket of its master.
    Master,
    /// Through a socket that the built-in head opens next to the configuration file.
    Socket(PathBuf),
}

/// Whether the installed HAProxy can add servers at run time.
pub fn is_supported() -> bool {
    let arguments = ["-cc", "version_atleast(2.6)"];

    program::run("haproxy", Path::new("/"), &arguments, VERSION_LIMIT)
        .is_ok_and(|finished| finished.code == Some(0))
}

impl Channel {
    /// The channel to the HAProxy that uses this file; `None` until that HAProxy is known to share our file system.
    ///
    /// A HAProxy in another container may be older, or unable to create the socket. It would then fail to start.
    pub fn find(config: &Path, reload: &Reload) -> Option<Channel> {
        if *reload == Reload::Own {
            return Some(Channel::Master);
        }

        let running = running::find(config)?;
        let process = PathBuf::from(format!("/proc/{}", running.pid));
        if fs::read_link(process.join("ns/mnt")).ok()? != fs::read_link("/proc/self/ns/mnt").ok()? {
            return None;
        }
        if running.master_socket.is_some() {
            return Some(Channel::Master);
        }

        // Unlike a directory below /run, the directory of the file still exists when HAProxy starts after a reboot.
        let socket = PathBuf::from(format!("{}.sock", config.to_str()?));
        let is_usable = fs::metadata(&process).ok()?.uid() == nix::unistd::geteuid().as_raw()
            && is_unconfined(&process)
            && socket.as_os_str().len() <= MAX_SOCKET_PATH;
        is_usable.then_some(Channel::Socket(socket))
    }

    /// Changes the worker's servers from `old` to `new`. Returns whether the worker may now differ from its file.
    pub fn hand_over(&self, config: &Path, old: &Configuration, new: &Configuration) -> bool {
        let changes = changes(old, new);
        if changes.is_empty() {
            return false;
        }

        let worker = match self {
            Channel::Socket(socket) => Worker::new(socket.clone(), ""),
            Channel::Master => match running::find(config).and_then(|found| found.master_socket) {
                Some(socket) => Worker::new(socket, "@1 "),
                None => return false,
            },
        };
        if let Err(error) = changes.iter().try_for_each(|change| worker.apply(change)) {
            debug!(%error, "the running worker does not get the new servers");
        }
        true
    }
}

/// Whether SELinux or AppArmor allow a process as much as they allow us.
fn is_unconfined(process: &Path) -> bool {
    fs::read(process.join("attr/current")).ok() == fs::read("/proc/self/attr/current").ok()
}

/// How the servers of one backend change.
struct Change<'c> {
    backend: &'c Backend,
    added: Vec<&'c ServerLine>,
    removed: Vec<&'c str>,
}

fn changes<'c>(old: &'c Configuration, new: &'c Configuration) -> Vec<Change<'c>> {
    let old: BTreeMap<&str, &Backend> = old.backends().map(|it| (it.name.as_str(), it)).collect();
    let mut changes = Vec::new();

    for backend in new.backends().filter(|backend| !backend.is_static) {
        let Some(old) = old.get(backend.name.as_str()) else { continue };
        let before = ready_names(old);
        let after = ready_names(backend);
        if before == after {
            continue;
        }

        let added =
            ready(backend).filter(|server| !before.contains(server.name.as_str())).collect();
        let removed = before.difference(&after).copied().collect();
        changes.push(Change { backend, added, removed });
    }
    changes
}

fn ready(backend: &Backend) -> impl Iterator<Item = &ServerLine> {
    backend.servers.iter().filter(|server| server.condition == Condition::Ready)
}

fn ready_names(backend: &Backend) -> BTreeSet<&str> {
    ready(backend).map(|server| server.name.as_str()).collect()
}

/// The running worker, for one handover.
struct Worker {
    socket: PathBuf,
    /// What makes a master pass a command on.
    prefix: &'static str,
    deadline: Instant,
}

impl Worker {
    fn new(socket: PathBuf, prefix: &'static str) -> Worker {
        Worker { socket, prefix, deadline: Instant::now() + LIMIT }
    }

    fn apply(&self, change: &Change<'_>) -> std::io::Result<()> {
        let Backend { name: backend, default_words, .. } = change.backend;

        for ServerLine { name, address, words, .. } in &change.added {
            let words = without_cookie(words);
            self.execute(&format!(
                "add server {backend}/{name} {address} {default_words} {words}"
            ))?;

            // This also succeeds for a server that the worker already had.
            if !self.execute(&format!("set server {backend}/{name} state ready"))? {
                debug!(%backend, server = %name, "the running worker does not accept the server");
                return Ok(());
            }
        }

        // Open connections continue, and a request that is being retried moves to another server.
        for name in &change.removed {
            self.execute(&format!("set server {backend}/{name} state maint"))?;
        }
        Ok(())
    }

    /// Returns whether HAProxy has executed the command without a comment.
    fn execute(&self, command: &str) -> std::io::Result<bool> {
        if !crate::runtime::is_plain(command) {
            return Ok(false);
        }

        let limit = self.deadline.saturating_duration_since(Instant::now());
        let reply = master::request(&self.socket, &format!("{}{command}", self.prefix), limit)?;
        Ok(reply.trim().is_empty())
    }
}

/// HAProxy 2.6 refuses a cookie for a server that is added at run time. The client gets it from the next worker.
fn without_cookie(words: &str) -> String {
    let mut words: Vec<&str> = words.split(' ').collect();

    if let Some(at) = words.iter().position(|word| *word == "cookie") {
        words.drain(at..words.len().min(at + 2));
    }
    words.join(" ")
}

/// Makes the HTTP frontends in `text` answer one more request on each idle connection after a reload.
///
/// Otherwise the old worker closes such a connection, possibly while its client is sending. The option cannot be a
/// default, because HAProxy warns about it in mode tcp.
pub fn with_graceful_frontends(text: &str) -> String {
    let mut changed = String::with_capacity(text.len());
    let mut is_frontend = false;

    for line in text.split_inclusive('\n') {
        if section(line).is_some() {
            is_frontend = line.trim_start().starts_with("frontend ");
        }

        changed.push_str(line);
        if is_frontend && line.trim_start() == "mode http\n" {
            changed.push_str("  option idle-close-on-response\n");
        }
    }
    changed
}
