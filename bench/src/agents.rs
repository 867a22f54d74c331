//! Starts members of a cluster, and a server with a client agent.

use anyhow::Result;

use crate::http::Connection;
use crate::process::{Server, free_port, private_directory, program};

/// A server and its client agent.
pub struct Pair {
    pub server: Server,
    pub agent: Server,
}

/// Starts a member with these arguments.
pub fn member(name: &str, arguments: &[&str]) -> Result<Server> {
    let directory = private_directory()?;
    let http = free_port()?;
    let dns = free_port()?;
    let mut command = program()?;
    command
        .args(["agent", "-bind=127.0.0.1", "-node", name])
        .arg(format!("-data-dir={}", directory.path().join("data").display()))
        .arg(format!("-http-port={http}"))
        .arg(format!("-dns-port={dns}"))
        .args(arguments);
    Server::run(&mut command, directory, http, dns)
}

fn is_alive(at: &Server, node: &str) -> Result<bool> {
    let (status, body) = Connection::open(at.http_port)?.get(&format!("/v1/health/node/{node}"))?;
    Ok(status == 200 && body.windows(7).any(|part| part == b"passing"))
}

impl Pair {
    /// Starts both, and waits until the catalog has them.
    pub fn start() -> Result<Pair> {
        Pair::with_agent_flags(&[])
    }

    /// The same with further flags for the agent.
    pub fn with_agent_flags(flags: &[&str]) -> Result<Pair> {
        let gossip = free_port()?.to_string();
        let port = free_port()?.to_string();
        let of_server = ["-server", "-bootstrap", "-serf-lan-port", &gossip, "-server-port", &port];
        let server = member("server", &of_server)?;
        server.wait(|server| is_alive(server, "server"))?;

        let join = format!("-retry-join=127.0.0.1:{gossip}");
        let agent = member("agent-0", &[&["-serf-lan-port=0", &join], flags].concat())?;
        agent.wait(|agent| is_alive(agent, "agent-0"))?;

        Ok(Pair { server, agent })
    }
}
