//! Starts a server with client agents, and queries their DNS.

use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::wait::poll;

use crate::http::Connection;
use crate::process::{Server, free_port, private_directory, program};
use crate::queries::{self, A};

/// How long the server is away when it restarts: long enough for all agents to notice.
const AWAY: Duration = Duration::from_secs(3);

/// How long an address may take to reach all agents before the benchmark gives up.
const LIMIT: Duration = Duration::from_secs(60);

/// A server and its agents.
pub struct Fleet {
    pub server: Server,
    command: Command,
    pub agents: Vec<Server>,
}

/// Starts a member with these arguments.
pub fn member(name: &str, arguments: &[&str]) -> Result<(Server, Command)> {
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
    Ok((Server::run(&mut command, directory, http, dns)?, command))
}

fn is_alive(at: &Server, node: &str) -> Result<bool> {
    let (status, body) = Connection::open(at.http_port)?.get(&format!("/v1/health/node/{node}"))?;
    Ok(status == 200 && body.windows(7).any(|part| part == b"passing"))
}

impl Fleet {
    /// Starts the server, then the agents with these arguments, and waits until the catalog has all.
    pub fn start(agents: usize, arguments: &[&str]) -> Result<Fleet> {
        let gossip = free_port()?.to_string();
        let port = free_port()?.to_string();
        let of_server = ["-server", "-bootstrap", "-serf-lan-port", &gossip, "-server-port", &port];
        let (server, command) = member("server", &of_server)?;
        server.wait(|server| is_alive(server, "server"))?;
        let join = format!("-retry-join=127.0.0.1:{gossip}");
        let arguments = [&["-serf-lan-port=0", &join], arguments].concat();
        let agent = |number: usize| {
            let name = format!("agent-{number}");
            let (agent, _) = member(&name, &arguments)?;
            agent.wait(|agent| is_alive(agent, &name))?;
            Ok(agent)
        };
        Ok(Fleet { server, command, agents: (0..agents).map(agent).collect::<Result<_>>()? })
    }

    /// Kills the server, starts it again, and waits until it leads.
    pub fn restart_server(&mut self) -> Result<()> {
        self.server.end();
        std::thread::sleep(AWAY);
        self.server.run_again(&mut self.command)?;
        self.server.wait(|server| is_alive(server, "server"))
    }
}

/// The response to a query.
pub fn ask(at: &Server, question: &[u8]) -> Result<Vec<u8>> {
    let socket = UdpSocket::bind("127.0.0.1:0").context("bind")?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    socket.send_to(question, ("127.0.0.1", at.dns_port)).context("send a query")?;
    let mut answer = vec![0; 1232];
    let length = socket.recv(&mut answer).context("receive a response")?;
    answer.truncate(length);
    Ok(answer)
}

/// Waits until each has the address with this number for `web`.
pub fn until_all_have(all: &[Server], number: u16) -> Result<()> {
    let question = queries::question(1, &["web", "service", "consul"].map(String::from), A);
    let [high, low] = number.to_be_bytes();
    let data = [0, 4, 10, 1, high, low];
    let what = format!("the address 10.1.{high}.{low}");

    for one in all {
        let has_it = || Ok(ask(one, &question)?.windows(data.len()).any(|part| part == data));
        poll(&what, LIMIT, Duration::from_micros(200), has_it).with_context(|| one.log())?;
    }
    Ok(())
}
