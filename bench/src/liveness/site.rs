//! A cluster in a network namespace of the calling thread. Each node has a loopback address of its own.

use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use testkit::wait::poll;

use crate::measure::exact_seconds;
use crate::process::{Server, found_in_sbin, private_directory};

/// The first nodes are servers. Each further node is a client agent with one instance of `web`.
pub const SERVERS: usize = 3;

const FIRST_HTTP_PORT: u16 = 9000;
const WAIT_LIMIT: Duration = Duration::from_secs(300);

/// The processes of one program.
pub struct Site {
    program: PathBuf,
    nodes: Vec<Server>,
    /// These are only frozen, because their end would close their connections.
    powered_off: Vec<Server>,
}

impl Site {
    /// Moves this thread, and so all programs that it starts, into a new network namespace.
    pub fn new(program: &Path) -> Result<Site> {
        unshare(CloneFlags::CLONE_NEWNET)
            .context("create a network namespace, which needs root")?;
        run("ip", &["link", "set", "lo", "up"])?;
        run("nft", &["table ip faults { chain input { type filter hook input priority 0; }; }"])?;

        Ok(Site { program: program.to_owned(), nodes: Vec::new(), powered_off: Vec::new() })
    }

    /// Starts nodes until there are so many, and waits until all are served.
    pub fn grow_to(&mut self, count: usize) -> Result<()> {
        for index in self.nodes.len()..count {
            self.nodes.push(self.start(index)?);
        }

        self.wait_until_right()
    }

    /// Waits until exactly the living agents are served. An error, as during an election, counts as a wrong answer.
    pub fn wait_until_right(&self) -> Result<()> {
        let is_right = || Ok(self.serves_the_living().unwrap_or(false));
        poll("right answers", WAIT_LIMIT, super::POLL, is_right)
            .with_context(|| self.nodes[0].log())
    }

    fn start(&self, index: usize) -> Result<Server> {
        let directory = private_directory()?;
        let http = FIRST_HTTP_PORT + u16::try_from(index)?;

        let mut command = Command::new(&self.program);
        command
            .env("RUTTER_INSECURE", "1")
            .args(["agent", "-dns-port=-1", "-serf-wan-port=-1", "-retry-interval=1s"])
            .args(["-log-level=warn", "-hcl", "disable_update_check = true"])
            .args([format!("-node=n{index}"), format!("-bind={}", address(index))])
            .args([format!("-http-port={http}"), format!("-retry-join={}", address(0))])
            .arg(format!("-data-dir={}", directory.path().join("data").display()));
        if index < SERVERS {
            command.args(["-server", "-bootstrap-expect=3"]);
        } else {
            command.args(["-hcl", r#"service { name = "web" port = 80 }"#]);
        }

        Server::run(&mut command, directory, http, 0)
    }

    /// Whether all servers and the first agent serve as many instances as there are living agents.
    fn serves_the_living(&self) -> Result<bool> {
        for node in self.nodes.iter().take(SERVERS + 1) {
            if list(node, "/v1/health/service/web?passing")?.len() != self.nodes.len() - SERVERS {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The nodes with a critical check, according to the first server.
    pub fn failed(&self) -> Result<Vec<String>> {
        let checks = list(&self.nodes[0], "/v1/health/state/critical?stale")?;
        Ok(checks.iter().map(|check| check["Node"].to_string()).collect())
    }

    /// The CPU seconds of all servers.
    pub fn server_seconds(&self) -> Result<f64> {
        self.nodes[..SERVERS].iter().map(|server| exact_seconds(server.pid())).sum()
    }

    /// Sends a signal to the nodes with these indexes.
    pub fn signal(&self, nodes: &[usize], signal: Signal) -> Result<()> {
        for index in nodes {
            kill(Pid::from_raw(self.nodes[*index].pid().cast_signed()), signal)?;
        }
        Ok(())
    }

    /// Silences the last agents, and their addresses.
    pub fn power_off(&mut self, count: usize) -> Result<()> {
        let first = self.nodes.len() - count;
        let victims = Vec::from_iter(first..self.nodes.len());

        let addresses = Vec::from_iter(victims.iter().copied().map(address));
        drop_packets(&format!("ip daddr {{ {} }}", addresses.join(", ")))?;
        self.signal(&victims, Signal::SIGSTOP)?;

        self.powered_off.extend(self.nodes.drain(first..));
        Ok(())
    }
}

/// Drops this share of all packets between the nodes of this thread's site.
pub fn lose_packets(percent: u8) -> Result<()> {
    let http = format!("{FIRST_HTTP_PORT}-{}", FIRST_HTTP_PORT + 255);
    let between_nodes =
        format!("meta l4proto {{ tcp, udp }} th sport != {http} th dport != {http}");

    drop_packets(&format!("{between_nodes} numgen random mod 100 < {percent}"))
}

/// Ends the loss of packets.
pub fn heal() -> Result<()> {
    run("nft", &["flush chain ip faults input"])
}

fn drop_packets(matches: &str) -> Result<()> {
    run("nft", &[&format!("add rule ip faults input {matches} drop")])
}

fn address(index: usize) -> String {
    format!("127.0.1.{}", index + 1)
}

/// Reads a list with HTTP/1.0, because Consul would send a long one in chunks.
fn list(node: &Server, path: &str) -> Result<Vec<Value>> {
    let mut stream = TcpStream::connect(("127.0.0.1", node.http_port))?;
    stream.set_read_timeout(Some(WAIT_LIMIT))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").as_bytes())?;

    let response = std::io::read_to_string(stream)?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    serde_json::from_str(body).with_context(|| format!("{path}: {head}"))
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let status = Command::new(found_in_sbin(program)).args(arguments).status()?;
    ensure!(status.success(), "{program} {arguments:?}: {status}");
    Ok(())
}
