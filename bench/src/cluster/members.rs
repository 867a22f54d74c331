//! Starts clusters of three servers: rutter and etcd.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::http::Connection;
use crate::peers;
use crate::process::{Server, found_in_sbin, free_port, is_healthy, private_directory, program};

/// The number of servers.
pub const COUNT: usize = 3;

/// How long an election may take before the benchmark gives up.
const LIMIT: Duration = Duration::from_secs(60);

const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// The servers of a cluster.
pub struct Members {
    /// In the order in which they were started.
    pub all: Vec<Member>,
    /// The ports at which rutter's first servers are joined.
    gossip: Vec<u16>,
}

/// A server, and how it is started again.
pub struct Member {
    /// The running server.
    pub server: Server,
    command: Command,
    peer_port: u16,
}

impl Members {
    /// Three durable rutter servers that have elected a leader, with Consul's shortest timeouts.
    pub fn rutter() -> Result<Self> {
        let gossip = (0..COUNT).map(|_| free_port()).collect::<Result<Vec<u16>>>()?;
        let start = |(number, port): (usize, &u16)| Member::rutter(number, *port, &gossip);
        let all = gossip.iter().enumerate().map(start).collect::<Result<_>>()?;
        let members = Self { all, gossip };
        members.leader()?;
        Ok(members)
    }

    /// Starts a further rutter server, which joins the others. Does not wait for it.
    pub fn add(&mut self) -> Result<&Server> {
        let number = self.all.len();
        self.all.push(Member::rutter(number, free_port()?, &self.gossip)?);
        Ok(&self.all[number].server)
    }

    /// Three etcd members with their default durability, on the same disk.
    pub fn etcd(settings: peers::Etcd) -> Result<Self> {
        let peers = (0..COUNT).map(|_| free_port()).collect::<Result<Vec<u16>>>()?;
        let cluster = peers.iter().enumerate();
        let cluster: Vec<_> = cluster
            .map(|(number, port)| format!("bench{number}=http://127.0.0.1:{port}"))
            .collect();
        let mut all = Vec::new();
        for (number, peer) in peers.iter().enumerate() {
            let directory = private_directory()?;
            let http = free_port()?;
            let client = format!("http://127.0.0.1:{http}");
            let peer_url = format!("http://127.0.0.1:{peer}");
            let mut command = Command::new(found_in_sbin("etcd"));
            command.envs(settings.iter().copied());
            command
                .args(["--logger=zap", "--log-level=error"])
                .arg(format!("--name=bench{number}"))
                .arg(format!("--data-dir={}", directory.path().join("data").display()))
                .arg(format!("--listen-client-urls={client}"))
                .arg(format!("--advertise-client-urls={client}"))
                .arg(format!("--listen-peer-urls={peer_url}"))
                .arg(format!("--initial-advertise-peer-urls={peer_url}"))
                .arg(format!("--initial-cluster={}", cluster.join(",")));
            let server = Server::run(&mut command, directory, http, 0)?;
            all.push(Member { server, command, peer_port: *peer });
        }
        for member in &all {
            member.server.wait(|server| is_healthy(server.http_port))?;
        }
        Ok(Self { all, gossip: Vec::new() })
    }

    /// The process ids.
    pub fn pids(&self) -> Vec<u32> {
        self.all.iter().map(|member| member.server.pid()).collect()
    }

    /// The ports for clients.
    pub fn http_ports(&self) -> Vec<u16> {
        self.all.iter().map(|member| member.server.http_port).collect()
    }

    /// Waits until all rutter servers have the same leader, and returns its place.
    pub fn leader(&self) -> Result<usize> {
        let found = until("a leader on whom all agree", || {
            let leaders = self.all.iter().map(|member| leader_port(member.server.http_port));
            let leaders = leaders.collect::<Result<Vec<_>>>()?;
            ensure!(leaders.iter().all(|other| *other == leaders[0]), "{leaders:?}");
            let place = self.all.iter().position(|member| member.peer_port == leaders[0]);
            place.with_context(|| format!("{leaders:?}"))
        });
        found.with_context(|| {
            let logs = self.all.iter().map(|member| member.server.log());
            logs.collect::<Vec<_>>().join("\n--\n")
        })
    }
}

impl Member {
    fn rutter(number: usize, gossip_port: u16, others: &[u16]) -> Result<Member> {
        let directory = private_directory()?;
        let http = free_port()?;
        let dns = free_port()?;
        let peer = free_port()?;
        let mut command = program()?;
        command
            .args(["agent", "-server", "-bootstrap-expect=3", "-bind=127.0.0.1"])
            .args(["-retry-interval=1s", "-hcl", "performance { raft_multiplier = 1 }"])
            .arg(format!("-node=bench{number}"))
            .arg(format!("-data-dir={}", directory.path().join("data").display()))
            .arg(format!("-http-port={http}"))
            .arg(format!("-dns-port={dns}"))
            .arg(format!("-server-port={peer}"))
            .arg(format!("-serf-lan-port={gossip_port}"));
        for other in others.iter().filter(|other| **other != gossip_port) {
            command.arg(format!("-retry-join=127.0.0.1:{other}"));
        }
        let server = Server::run(&mut command, directory, http, dns)?;
        Ok(Member { server, command, peer_port: peer })
    }

    /// Starts the killed server again, with the same data and ports.
    pub fn restart(&mut self) -> Result<()> {
        self.server.run_again(&mut self.command)
    }
}

/// The port of the leader for other servers.
fn leader_port(http_port: u16) -> Result<u16> {
    let (_, body) = Connection::open(http_port)?.get("/v1/status/leader")?;
    let text = String::from_utf8(body)?;
    let port = text.trim().trim_matches('"').rsplit(':').next().unwrap_or_default();
    port.parse().with_context(|| format!("no leader: {text}"))
}

/// Repeats `probe` until it succeeds.
pub fn until<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    testkit::wait::until_every(what, LIMIT, LOOK_AGAIN, probe)
}
