//! Starts a cluster of three servers.

use anyhow::{Context, Result, ensure};

use crate::agents::member;
use crate::http::Connection;
use crate::process::{Server, free_port, until};

/// Starts durable servers with Consul's shortest timeouts, and waits until they have elected a leader.
pub fn start() -> Result<Vec<Server>> {
    let gossip = [free_port()?, free_port()?, free_port()?];
    let servers = (0..gossip.len()).map(|number| start_one(number, &gossip));
    let servers = servers.collect::<Result<Vec<_>>>()?;

    let elected = until("a leader on whom all agree", || {
        let leaders = servers.iter().map(leader_port).collect::<Result<Vec<_>>>()?;
        ensure!(leaders.iter().all(|other| *other == leaders[0]), "{leaders:?}");
        Ok(())
    });
    elected.with_context(|| Vec::from_iter(servers.iter().map(Server::log)).join("\n--\n"))?;

    Ok(servers)
}

/// `gossip` has the ports of all servers, by their numbers.
fn start_one(number: usize, gossip: &[u16]) -> Result<Server> {
    let server_port = format!("-server-port={}", free_port()?);
    let gossip_port = format!("-serf-lan-port={}", gossip[number]);
    let others = gossip.iter().filter(|other| **other != gossip[number]);
    let joins = Vec::from_iter(others.map(|other| format!("-retry-join=127.0.0.1:{other}")));

    let mut arguments = vec!["-server", "-bootstrap-expect=3", &server_port, &gossip_port];
    arguments.extend(["-retry-interval=1s", "-hcl", "performance { raft_multiplier = 1 }"]);
    arguments.extend(joins.iter().map(String::as_str));

    member(&format!("bench{number}"), &arguments)
}

/// The port of the leader for other servers.
fn leader_port(server: &Server) -> Result<u16> {
    let (_, body) = Connection::open(server.http_port)?.get("/v1/status/leader")?;
    let text = String::from_utf8(body)?;
    let port = text.trim().trim_matches('"').rsplit(':').next().unwrap_or_default();
    port.parse().with_context(|| format!("no leader: {text}"))
}
