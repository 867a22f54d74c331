//! Starts a cluster of three servers.

use anyhow::{Context, Result, ensure};

use crate::http::Connection;
use crate::process::{Server, free_port, private_directory, program, until};

const COUNT: usize = 3;

/// The servers of a cluster.
pub struct Members {
    all: Vec<Member>,
}

struct Member {
    server: Server,
    peer_port: u16,
}

impl Members {
    /// Starts durable servers with Consul's shortest timeouts, and waits until they have elected a leader.
    pub fn start() -> Result<Self> {
        let gossip = (0..COUNT).map(|_| free_port()).collect::<Result<Vec<u16>>>()?;
        let start = |(number, port): (usize, &u16)| Member::start(number, *port, &gossip);
        let members = Self { all: gossip.iter().enumerate().map(start).collect::<Result<_>>()? };

        members.leader()?;
        Ok(members)
    }

    /// The ports for clients.
    pub fn http_ports(&self) -> Vec<u16> {
        self.all.iter().map(|member| member.server.http_port).collect()
    }

    /// Waits until all servers have the same leader, and returns its place.
    fn leader(&self) -> Result<usize> {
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
    fn start(number: usize, gossip_port: u16, others: &[u16]) -> Result<Member> {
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
        Ok(Member { server, peer_port: peer })
    }
}

/// The port of the leader for other servers.
fn leader_port(http_port: u16) -> Result<u16> {
    let (_, body) = Connection::open(http_port)?.get("/v1/status/leader")?;
    let text = String::from_utf8(body)?;
    let port = text.trim().trim_matches('"').rsplit(':').next().unwrap_or_default();
    port.parse().with_context(|| format!("no leader: {text}"))
}
