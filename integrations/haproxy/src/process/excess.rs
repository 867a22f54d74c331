//! Ends the oldest workers when too many are left from reloads, so that no change has to wait for them.
//!
//! HAProxy's own `mworker-max-reloads` counts the reloads that a worker has survived, and then cuts its connections however
//! few workers there are. So the configuration sets it high.

use super::{Process, reload, running};
use algorithms::sync::lock;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rutter_core::Finding;
use std::cmp::Reverse;
use std::time::{Duration, Instant};
use tracing::warn;

/// The most old workers. Each keeps its memory until its last connection has ended.
pub const MAX_OLD_WORKERS: usize = 20;

/// Together they may have the machine's memory divided by this.
const MEMORY_DIVISOR: u64 = 4;

/// How long it is reported that a worker was ended.
const REPORTED_FOR: Duration = Duration::from_secs(3600);

/// An old worker.
#[derive(Debug, Clone, Copy)]
struct Worker {
    pid: i32,
    bytes: u64,
}

impl Process {
    /// Ends the old workers beyond the limits. Returns the finding about the last that was ended, for a while. Blocks.
    pub fn limit_old_workers(&self) -> Option<Finding> {
        let machine = nix::sys::sysinfo::sysinfo().map_or(u64::MAX, |it| it.ram_total());
        let workers = self.old_workers();

        for Worker { pid, .. } in excess(&workers, machine / MEMORY_DIVISOR) {
            let result = match kill(Pid::from_raw(*pid), Signal::SIGTERM) {
                Ok(()) => "was ended, and its connections were closed".to_owned(),
                Err(error) => format!("cannot be ended: {}", error.desc()),
            };
            warn!(pid, result, "HAProxy has too many old workers");

            let detail = format!(
                "they exceeded {MAX_OLD_WORKERS} processes or a quarter of the memory, so the oldest {result}"
            );
            let finding = Finding::failure("HAProxy has too many old workers", detail)
                .with_remedy("`rutter haproxy status` shows why it reloads; labels, ports, protections and pages need a reload for each change");
            lock(&self.0.state).excess = Some((finding, Instant::now()));
        }

        let (finding, since) = lock(&self.0.state).excess.clone()?;
        (since.elapsed() < REPORTED_FOR).then_some(finding)
    }

    /// The newest comes first.
    fn old_workers(&self) -> Vec<Worker> {
        let running = running::find(&self.0.launch.config);
        let processes = running.and_then(|running| reload::processes(&running).ok()?);
        let mut old = processes.map(|it| it.old_workers).unwrap_or_default();

        // HAProxy counts ages in seconds, and there can be several reloads in one.
        old.sort_by_cached_key(|worker| {
            Reverse(os::Process::read(worker.pid).map(|it| it.started))
        });
        old.iter()
            .map(|it| Worker { pid: it.pid, bytes: own_memory(it.pid).unwrap_or(0) })
            .collect()
    }
}

/// The workers to end. The newest stays whatever its size, because it has the requests from just before the reload.
fn excess(newest_first: &[Worker], max_bytes: u64) -> &[Worker] {
    let mut total = 0;
    let fitting = newest_first.iter().take(MAX_OLD_WORKERS).take_while(|worker| {
        total += worker.bytes;
        total <= max_bytes
    });

    newest_first.get(fitting.count().max(1)..).unwrap_or_default()
}

/// The resident bytes of a process, without those of its program and libraries.
fn own_memory(pid: i32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;

    Some(line.split_ascii_whitespace().next()?.parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_workers_go_until_the_rest_fits() {
        for (sizes, expected) in [
            (vec![], vec![]),
            (vec![1; MAX_OLD_WORKERS], vec![]),
            (vec![1; MAX_OLD_WORKERS + 2], vec![20, 21]),
            (vec![60, 40, 1], vec![2]),
            (vec![500, 1], vec![1]),
        ] {
            let workers =
                Vec::from_iter((0..).zip(&sizes).map(|(pid, &bytes)| Worker { pid, bytes }));

            let ended = Vec::from_iter(excess(&workers, 100).iter().map(|worker| worker.pid));

            assert_eq!(ended, expected, "{sizes:?}");
        }
    }
}
