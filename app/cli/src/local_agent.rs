//! Finds the agent of a data directory among this machine's processes, and controls it by signals, which need no token.
//!
//! An agent is known by its lock on the data directory: a PID file may be stale, and an address is not an identity.
//! Source: `proc_locks(5)`, `proc_pid_status(5)`.

use crate::progress::holds_within;
use anyhow::{Context, bail, ensure};
use client::{Client, Query};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{major, minor};
use nix::unistd::Pid;
use server::wiring::RESTART_SIGNAL;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The file in the data directory that a running agent keeps locked.
const LOCK: &str = "lock";

const NODE_ID: &str = "node-id";

/// How long an agent may take to end gracefully, or the next program to claim the data directory.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A lock that a process holds on a whole file.
#[derive(Debug, PartialEq, Eq)]
struct HeldLock {
    holder: Pid,
    /// `MAJOR:MINOR`, in hexadecimal.
    device: String,
    inode: u64,
}

/// Restarts the agent that runs with this data directory, without closing its ports. Needs the agent's user, or root.
///
/// Blocks until the next program has claimed the directory; requests then wait for it. The caller should validate the
/// configuration first: a refusal shows only as a timeout, and the agent of a systemd service cannot refuse at all.
pub fn restart(data: &Path) -> anyhow::Result<()> {
    let agent =
        find(data).with_context(|| format!("no agent runs with the data in {}", data.display()))?;
    ensure!(
        handles_restart_signal(agent),
        "the process {agent} cannot restart itself, and keeps running; stop it and start it again"
    );

    let earlier_threads = threads(agent);
    send_restart_signal(agent)?;

    // A restart in place keeps the process ID, but ends all other threads.
    ensure!(
        holds_within(TIMEOUT, || threads(agent).is_disjoint(&earlier_threads)),
        "the agent has not restarted, and keeps running; its log has the cause after `not restarted`"
    );
    ensure!(
        holds_within(TIMEOUT, || find(data).is_some()),
        "the agent has stopped, but has not started again; its log has the cause"
    );
    Ok(())
}

/// Stops the agent of this data directory if one runs, and returns the directory's lock; `None` if no agent ever ran.
pub fn stop(data: &Path) -> anyhow::Result<Option<File>> {
    let path = data.join(LOCK);
    let lock = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.with_context(|| format!("cannot open {}", path.display()))?,
    };

    if let Some(agent) = find(data) {
        // A suspended agent would not act on the first signal.
        for signal in [Signal::SIGTERM, Signal::SIGCONT] {
            match kill(agent, signal) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(error) => bail!("cannot stop the agent, which is the process {agent}: {error}"),
            }
        }
    }

    ensure!(
        holds_within(TIMEOUT, || lock.try_lock().is_ok()),
        "an agent still runs with the data in {}",
        data.display()
    );
    Ok(Some(lock))
}

/// The process that holds the lock of this data directory.
pub fn find(data: &Path) -> Option<Pid> {
    let path = data.join(LOCK).canonicalize().ok()?;
    let lock = path.metadata().ok()?;
    let device = format!("{:02x}:{:02x}", major(lock.dev()), minor(lock.dev()));

    // On Btrfs and overlayfs, the list of locks has another device than `stat`.
    let mut candidates = held_locks().into_iter().filter(|held| held.inode == lock.ino());
    let held =
        candidates.find(|held| held.device == device || open_files(held.holder).contains(&path))?;
    Some(held.holder)
}

/// The data directory of the running agent with this node ID, if it runs on this machine and this user may inspect it.
fn data_of_node(id: &str) -> Option<PathBuf> {
    let mut directories = held_locks().into_iter().filter_map(|held| data_of(held.holder));

    directories.find(|data| fs::read_to_string(data.join(NODE_ID)).is_ok_and(|it| it.trim() == id))
}

/// The data directory of a process, if it is an agent and this user may inspect it.
pub fn data_of(process: Pid) -> Option<PathBuf> {
    let locks = open_files(process).into_iter().filter(|file| file.ends_with(LOCK));
    let mut directories = locks.filter_map(|lock| Some(lock.parent()?.to_owned()));

    directories.find(|data| data.join(NODE_ID).exists())
}

/// The process of the agent that a client talks to, if it runs on this machine and this user may inspect it.
pub async fn behind(client: &Client) -> Option<Pid> {
    let agent = client.get_json("/v1/agent/self", &Query::new()).await.ok()?;

    find(&data_of_node(agent["Config"]["NodeID"].as_str()?)?)
}

fn held_locks() -> Vec<HeldLock> {
    let list = fs::read_to_string("/proc/locks").unwrap_or_default();
    list.lines().filter_map(parse_lock).collect()
}

fn parse_lock(line: &str) -> Option<HeldLock> {
    let words = Vec::from_iter(line.split_whitespace());
    let [_, "FLOCK", _, "WRITE", holder, file, ..] = words[..] else { return None };

    // A holder in another PID namespace can have the ID 0, and a signal to that would reach our own process group.
    let holder = holder.parse().ok().filter(|id| *id > 0)?;
    let (device, inode) = file.rsplit_once(':')?;

    Some(HeldLock {
        holder: Pid::from_raw(holder),
        device: device.to_owned(),
        inode: inode.parse().ok()?,
    })
}

/// The TCP ports on which a process listens; `None` if it is in another network, or this user may not inspect it.
pub fn listening_ports(process: Pid) -> Option<Vec<u16>> {
    const LISTEN: &str = "0A";

    let network_of = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    if network_of(&process.to_string())? != network_of("self")? {
        return None;
    }

    let own = BTreeSet::from_iter(open_files(process));
    let mut ports = Vec::new();
    for table in
        ["tcp", "tcp6"].iter().filter_map(|name| File::open(format!("/proc/net/{name}")).ok())
    {
        for line in BufReader::new(table).lines().skip(1).map_while(Result::ok) {
            let words = Vec::from_iter(line.split_whitespace());
            // The listeners come first, and a busy machine has very many connections after them.
            let [_, address, _, LISTEN, _, _, _, _, _, inode, ..] = words[..] else { break };

            if own.contains(Path::new(&format!("socket:[{inode}]"))) {
                ports.push(u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok()?);
            }
        }
    }
    Some(ports)
}

fn open_files(process: Pid) -> Vec<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok()).collect()
}

/// The IDs of a process's threads besides the main thread.
fn threads(process: Pid) -> BTreeSet<OsString> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    tasks.map(|task| task.file_name()).filter(|id| *id != *process.to_string()).collect()
}

/// The signal would kill any other command that holds the lock.
fn handles_restart_signal(process: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());

    caught.is_some_and(|mask| mask & (1 << (RESTART_SIGNAL - 1)) != 0)
}

/// Uses the shell's `kill`, because `nix` cannot name real-time signals.
fn send_restart_signal(agent: Pid) -> anyhow::Result<()> {
    let kill = format!("kill -{RESTART_SIGNAL} {agent}");
    let result = Command::new("/bin/sh").args(["-c", &kill]).output();
    let result = result.context("cannot run /bin/sh to signal the agent")?;

    ensure!(
        result.status.success(),
        "cannot signal the agent, which keeps running: {}. Run the command as the agent's user, or with sudo",
        String::from_utf8_lossy(&result.stderr).trim()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_visible_holder_of_an_exclusive_lock_counts() {
        for (line, expected) in [
            ("1: FLOCK  ADVISORY  WRITE 359 00:13:11691 0 EOF", Some(359)),
            ("1: -> FLOCK  ADVISORY  WRITE 360 00:13:11691 0 EOF", None),
            ("2: FLOCK  ADVISORY  WRITE 0 00:13:11691 0 EOF", None),
            ("3: FLOCK  ADVISORY  READ 359 00:13:11691 0 EOF", None),
            ("4: POSIX  ADVISORY  WRITE 359 00:13:11691 0 EOF", None),
        ] {
            assert_eq!(parse_lock(line).map(|held| held.holder.as_raw()), expected, "{line}");
        }
    }

    #[test]
    fn a_holder_that_is_no_agent_is_found_but_gets_no_signal() {
        let data = tempfile::tempdir().unwrap();
        let lock = File::create(data.path().join(LOCK)).unwrap();
        let another = tempfile::tempfile().unwrap();
        another.lock().unwrap();
        assert_eq!(find(data.path()), None);

        lock.lock().unwrap();
        assert_eq!(find(data.path()), Some(Pid::this()));

        let refusal = restart(data.path()).unwrap_err().to_string();
        assert!(refusal.contains("cannot restart itself"), "{refusal}");
    }
}
