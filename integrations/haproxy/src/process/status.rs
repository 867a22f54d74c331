//! The state of HAProxy, for operators.

use super::reload;
use super::running;
use super::{Inner, Process, master};
use algorithms::sync::lock;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// How long a worker may take to respond.
const LIMIT: Duration = Duration::from_secs(1);

/// The most workers that are queried.
const MAX_WORKERS: usize = 50;

/// The HAProxy that runs with the configuration file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    /// The configuration file.
    pub config: PathBuf,
    /// Its process id; `None` if it does not run.
    pub pid: Option<i32>,
    /// Whether rutter has started it. Another one is used too.
    pub is_started_by_us: bool,
    /// Its version; empty if it is unknown.
    pub version: String,
    /// How many times it was reloaded.
    pub reloads: u64,
    /// Its workers, the newest first; all but the first end with their last connection.
    pub workers: Vec<WorkerStatus>,
    /// The last start or reload by this agent.
    pub last: Option<LastReload>,
    /// Why the workers are unknown.
    pub problem: Option<String>,
}

/// A worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerStatus {
    /// Its process id.
    pub pid: i32,
    /// Whether it accepts no new connections.
    pub is_old: bool,
    /// How long it has been running.
    pub age: Duration,
    /// The connections of its clients, if it responds.
    pub connections: Option<u64>,
}

/// A start or reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastReload {
    /// Why it was necessary.
    pub reason: String,
    /// When it ended.
    pub at: SystemTime,
    /// How long it took.
    pub took: Duration,
    /// Why it failed.
    pub outcome: Result<(), String>,
}

impl Process {
    /// The state of HAProxy. Blocks for some milliseconds, or for seconds if HAProxy hangs.
    pub fn status(&self) -> Status {
        self.0.status()
    }

    pub fn has_last_reload_failed(&self) -> bool {
        lock(&self.0.state).last.as_ref().is_some_and(|last| last.outcome.is_err())
    }

    /// Sends a command to the newest worker.
    pub fn query(&self, command: &str) -> std::io::Result<String> {
        master::request(&self.socket(), command, LIMIT)
    }

    /// Sends a command to each old worker. `None` for one that does not respond; empty if there is no master to pass it on.
    pub fn query_old_workers(&self, command: &str) -> Vec<Option<String>> {
        let mut replies = Vec::new();

        self.visit_old_workers(|query| replies.push(query(command)));
        replies
    }

    /// Calls `visit` for each old worker, with a function that sends it a command and returns the reply.
    ///
    /// A master that does not respond counts as one worker that does not. That happens for a moment after each reload,
    /// when the master executes itself again while the new worker serves already.
    pub fn visit_old_workers(&self, mut visit: impl FnMut(&dyn Fn(&str) -> Option<String>)) {
        let running = running::find(&self.0.launch.config);
        let Some(socket) = running.as_ref().and_then(|running| running.master_socket.as_ref())
        else {
            return;
        };
        let Ok(master::Processes { old_workers: old, .. }) = master::processes(socket, LIMIT)
        else {
            return visit(&|_| None);
        };

        for master::Worker { pid, .. } in old.iter().take(MAX_WORKERS) {
            visit(&|command| master::request(socket, &format!("@!{pid} {command}"), LIMIT).ok());
        }
    }
}

impl Inner {
    fn status(&self) -> Status {
        let last = lock(&self.state).last.clone();
        let mut status = Status { config: self.launch.config.clone(), last, ..Status::default() };
        let Some(running) = running::find(&self.launch.config) else { return status };
        status.pid = Some(running.pid);
        status.is_started_by_us =
            running.master_socket.as_deref() == Some(&self.launch.master_socket());
        match reload::processes(&running) {
            Ok(Some(found)) => {
                status.version = found.version;
                status.reloads = found.reloads;
                let old = found.old_workers.into_iter().map(|worker| (worker, true));
                let workers = found.workers.into_iter().map(|worker| (worker, false)).chain(old);
                let socket = running.master_socket.unwrap_or_default();
                let query = |(worker, is_old): (master::Worker, bool)| WorkerStatus {
                    pid: worker.pid,
                    is_old,
                    age: worker.age,
                    connections: master::connections(&socket, worker.pid, LIMIT).ok().flatten(),
                };
                status.workers = workers.take(MAX_WORKERS).map(query).collect();
            }
            Ok(None) => {
                let why = "it was started without `-S`, so its workers are unknown";
                status.problem = running.is_master.then(|| why.into());
            }
            Err(why) => status.problem = Some(why),
        }
        status
    }
}
