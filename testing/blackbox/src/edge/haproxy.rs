//! A HAProxy that an agent controls, reached without the agent: by its own sockets and signals.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regex::Regex;

use crate::tools::{find, run};
use crate::wait::{SOON, until};

/// How long it may take to respond.
const LIMIT: Duration = Duration::from_secs(10);

/// The HAProxy of the sink.
#[derive(Debug, Clone)]
pub struct Haproxy {
    /// The directory for its sockets.
    pub directory: PathBuf,
}

impl Default for Haproxy {
    fn default() -> Haproxy {
        Haproxy { directory: "/run/edge".into() }
    }
}

impl Haproxy {
    /// The response of its worker to a command.
    pub fn command(&self, command: &str) -> Result<String> {
        request(&self.directory.join("haproxy.sock"), command)
    }

    /// The process id of the master, which removes and writes its file at each reload.
    pub fn pid(&self) -> Result<Pid> {
        until("the file with HAProxy's process id", SOON, || {
            let text = std::fs::read_to_string(self.directory.join("haproxy.pid"))?;
            Ok(Pid::from_raw(text.trim().parse()?))
        })
    }

    /// The process id of the worker that accepts connections. Each reload starts another one.
    pub fn worker(&self) -> Result<Pid> {
        let info = self.command("show info")?;
        let pid = info.lines().find_map(|line| line.strip_prefix("Pid: "));
        Ok(Pid::from_raw(pid.with_context(|| info.clone())?.trim().parse()?))
    }

    /// How many times it was reloaded.
    pub fn reloads(&self) -> Result<u64> {
        // The master closes its connections when a reload begins.
        until("a response of the master", SOON, || {
            let processes = request(&self.directory.join("master.sock"), "show proc")?;
            let master =
                processes.lines().find(|line| line.split_whitespace().nth(1) == Some("master"));
            let reloads = master.and_then(|line| line.split_whitespace().nth(2)?.parse().ok());
            reloads.with_context(|| format!("no master in {processes:?}"))
        })
    }

    /// The servers of a backend that get requests, as `ADDRESS:PORT`, sorted.
    pub fn servers(&self, backend: &str) -> Result<Vec<String>> {
        let text = self.command(&format!("show servers state {backend}"))?;
        let rows = text.lines().filter(|line| !line.starts_with('#'));
        let used = rows.filter_map(|line| {
            let fields: Vec<&str> = line.split(' ').collect();
            let state = fields.get(5)?;
            let admin = fields.get(6)?;
            // Running, and neither in maintenance nor drained.
            let is_used = *state == "2" && *admin == "0";
            is_used.then(|| Some(format!("{}:{}", fields.get(4)?, fields.get(18)?)))?
        });
        let mut used: Vec<String> = used.collect();
        used.sort();
        Ok(used)
    }

    /// Sends a signal to the master.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(self.pid()?, signal)?)
    }

    /// Ends all its processes, and waits until they are gone.
    pub fn end(&self) -> Result<()> {
        for pid in [self.worker()?, self.pid()?] {
            end(pid)?;
        }
        Ok(())
    }
}

/// The name of the frontend that leads to this backend. Since 3.3, HAProxy refuses the same name for both.
pub fn frontend_of(backend: &str) -> Result<String> {
    if installed_version()? >= (3, 3) {
        return Ok(format!("{backend}_in"));
    }
    Ok(backend.to_owned())
}

/// The major and the minor version of the first HAProxy in `PATH`.
fn installed_version() -> Result<(u32, u32)> {
    let program = find("haproxy").context("HAProxy is not installed")?;
    let banner = run(&[&program.to_string_lossy(), "-v"])?;

    let pattern = Regex::new(r"version (\d+)\.(\d+)")?;
    let numbers = pattern.captures(&banner).with_context(|| format!("no version in {banner}"))?;
    Ok((numbers[1].parse()?, numbers[2].parse()?))
}

/// Kills a process that is no child of the test, and waits until it is gone.
pub fn end(pid: Pid) -> Result<()> {
    match kill(pid, Signal::SIGKILL) {
        Err(Errno::ESRCH) | Ok(()) => {}
        Err(error) => return Err(error.into()),
    }
    until("the end of a process", SOON, || {
        ensure!(kill(pid, None) == Err(Errno::ESRCH), "{pid} runs");
        Ok(())
    })
}

/// The response to a command that is sent to a socket. The master does not listen while it loads a new configuration.
fn request(socket: &Path, command: &str) -> Result<String> {
    let what = format!("{}", socket.display());
    let mut stream = until(&what, SOON, || Ok(UnixStream::connect(socket)?))?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(format!("{command}\n").as_bytes())?;
    stream.shutdown(std::net::Shutdown::Write)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
