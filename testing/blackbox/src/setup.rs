//! Secured clusters as users make them: with `rutter init` and `rutter join`, on machines that each have their own
//! network, host name and home directory.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::binary::rutter;
use crate::cluster::eventually;
use crate::commands::Cli;
use crate::expect::contains;
use crate::netns::{Host, Network};
use crate::pebble::{self, Pebble};
use crate::server::Process;
use crate::several_servers;
use crate::tools::{printed, require, run};

/// What `init` and `join` print when the node is a full member.
const READY: &str = " is ready as ";

/// The network 10.0.0.0/24, without a default route.
pub struct Site {
    network: Network,
}

impl Site {
    /// A network without machines.
    pub fn new() -> Result<Site> {
        require(&["ip", "nsenter", "unshare"]);
        Ok(Site { network: Network::new()? })
    }

    /// Gives the test itself the address 10.0.0.`number`, so that the machines reach its servers. Only for a test on a
    /// machine of its own.
    pub fn connect_this_process(&self, number: u8) -> Result<Ipv4Addr> {
        let address = Ipv4Addr::new(10, 0, 0, number);
        self.network.connect_this_process(address)?;
        Ok(address)
    }

    /// Starts a CA at 10.0.0.`number`.
    pub fn pebble(&self, number: u8, settings: pebble::Settings) -> Result<Pebble> {
        let address = Ipv4Addr::new(10, 0, 0, number);

        Pebble::start(self.network.host("ca", address)?, address, settings)
    }

    /// The machine `s1` at 10.0.0.1, on which `rutter init` has run.
    pub fn first_server(&self) -> Result<Machine> {
        let mut server = self.machine("s1", 1)?;
        server.init(&[])?;
        Ok(server)
    }

    /// An empty machine at 10.0.0.`number`.
    pub fn machine(&self, name: &str, number: u8) -> Result<Machine> {
        let host = self.network.host(name, Ipv4Addr::new(10, 0, 0, number))?;
        Ok(Machine { host, home: TempDir::with_prefix("rutter-home-")?, agent: None })
    }
}

/// A machine with at most one node. That node and its HAProxy end when the machine is dropped.
pub struct Machine {
    agent: Option<Process>,
    /// Runs other programs there.
    pub host: Host,
    home: TempDir,
}

impl Machine {
    /// The home directory of its user.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// The directory of `-dir`.
    pub fn dir(&self) -> PathBuf {
        self.home().join("node")
    }

    /// A command of rutter in the user's home directory, with no variables but `HOME` and `PATH`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        several_servers::note_command(arguments);

        let mut command = self.host.command(&["env", "--chdir"]);
        command.arg(self.home()).arg(rutter()).args(arguments).stdin(Stdio::null());

        command.env_clear().env("HOME", self.home());
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command
    }

    /// The command line of its user, for the helpers that take one.
    pub fn cli(&self) -> Cli {
        Cli::through(&self.command(&[]))
            .env("HOME", &self.home().to_string_lossy())
            .env("XDG_CONFIG_HOME", "")
    }

    /// The standard output of a command that must succeed, without its last line break.
    pub fn rutter(&self, arguments: &[&str]) -> Result<String> {
        Ok(printed(self.command(arguments))?.trim_end().to_owned())
    }

    /// Runs a command, and returns its exit code with all that it has printed.
    pub fn outcome(&self, line: &str) -> Result<String> {
        let output = self.command(&Vec::from_iter(line.split_whitespace())).output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;

        Ok(format!("{}\n{printed}", output.status))
    }

    /// Runs `rutter init`, and waits until the server is ready.
    pub fn init(&mut self, flags: &[&str]) -> Result<()> {
        self.spawn(&[&["init"], flags].concat())?;
        self.wait_until_ready()
    }

    /// Runs `rutter join`, and waits until the node is a full member.
    pub fn join(&mut self, invitation: &str, flags: &[&str]) -> Result<()> {
        self.spawn(&[&["join", invitation], flags].concat())?;
        self.wait_until_ready()
    }

    /// Kills the node if it runs, and starts `init` or `join` with `-dir` and a new log.
    pub fn spawn(&mut self, arguments: &[&str]) -> Result<()> {
        self.kill();

        let mut command = self.command(arguments);
        command.arg("-dir=node");

        self.agent = Some(Process::log_to(&mut command, &self.home().join("rutter.log"))?);
        Ok(())
    }

    /// Waits until the command of [`Machine::spawn`] is ready. If it ends instead, the error has its output.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        let status = eventually("a ready node", || {
            let status = self.agent.as_mut().context("nothing was started")?.ended()?;
            ensure!(status.is_some() || self.log().contains(READY), "{}", self.log());
            Ok(status)
        })?;

        match status {
            Some(status) => anyhow::bail!("{status}\n{}", self.log()),
            None => Ok(()),
        }
    }

    /// Replaces the machine's address, as a DHCP client would.
    pub fn change_address(&self, number: u8) -> Result<()> {
        self.host.change_address(Ipv4Addr::new(10, 0, 0, number))
    }

    /// The process id of the node.
    pub fn pid(&self) -> Result<u32> {
        Ok(self.agent.as_ref().context("no node runs")?.pid())
    }

    /// Ends the node with SIGKILL.
    pub fn kill(&mut self) {
        self.agent = None;
    }

    /// Ends the HAProxy of a load balancer, which outlives its agent.
    pub fn stop_haproxy(&self) {
        let Ok(pid) = fs::read_to_string(self.dir().join("run/haproxy.pid")) else { return };
        let pid = pid.trim();

        // If HAProxy has ended already, another process can have got its id.
        let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        if command.contains(&*self.home().to_string_lossy()) {
            let _has_ended = run(&["kill", pid]);
        }
    }

    /// All that the last `init` or `join` and its agent have printed.
    pub fn log(&self) -> String {
        fs::read_to_string(self.home().join("rutter.log")).unwrap_or_default()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
        self.stop_haproxy();
    }
}

/// The recovery secret in the output of `rutter init`.
pub fn recovery_secret(output: &str) -> Option<String> {
    output.lines().find_map(|line| line.strip_prefix("Recovery secret: ")).map(str::to_owned)
}

/// Requires that a command of a machine has ended with code 1, and has named this cause.
pub fn refused<T>(result: Result<T>, cause: &str) -> Result<()> {
    let error = result.err().with_context(|| format!("no refusal with {cause:?}"))?;
    contains(&format!("{error:#}"), &["exit status: 1", cause])
}
