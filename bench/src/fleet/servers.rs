//! Three servers of rutter or of Consul, with a token for each agent and twenty instances for each.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::consul;
use crate::http::Connection;
use crate::load;
use crate::measure::{self, Spread};
use crate::metrics::Scrape;
use crate::process::{Server, free_port, private_directory, program, until};

/// The instances on a node, and of a service.
pub const PER_NODE: u64 = 20;

/// The management token, which the servers use for requests without one.
const ROOT: &str = "00000000-0000-4000-8000-000000000001";

/// Whose programs run. Both get the same configuration.
#[derive(Debug, Clone, Copy)]
pub enum System {
    Rutter,
    Consul,
}

/// The servers.
pub struct Servers {
    pub system: System,
    all: Vec<Member>,
    /// The version of `web`, which is the port of its first instance.
    version: u32,
}

struct Member {
    server: Server,
    command: Command,
    is_running: bool,
    gossip: u16,
    port: u16,
}

/// The secret of an agent's token.
pub fn secret(agent: u64) -> String {
    format!("5ec2e700-0000-4000-8000-{agent:012}")
}

/// The ID of a node.
pub fn node_id(number: u64) -> String {
    format!("0000000d-0000-4000-8000-{number:012}")
}

/// Returns the head and the body of a response. With HTTP/1.0 the body is not in chunks.
pub fn get(port: u16, path: &str) -> Result<(String, Value)> {
    let (head, body) = get_text(port, path)?;
    Ok((head, serde_json::from_str(&body)?))
}

/// The same with the body as text.
pub fn get_text(port: u16, path: &str) -> Result<(String, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).context("connect")?;
    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text).context("receive")?;
    let (head, body) = text.split_once("\r\n\r\n").context("the response has no head")?;
    ensure!(head.get(9..12) == Some("200"), "{path}: {body}");
    Ok((head.to_ascii_lowercase(), body.to_owned()))
}

impl System {
    /// Starts a member with these tokens in its configuration, and further arguments.
    pub fn start(
        self,
        name: &str,
        tokens: &str,
        dns_port: Option<u16>,
        arguments: &[String],
    ) -> Result<(Server, Command)> {
        let mut command = match self {
            System::Rutter => program()?,
            System::Consul => consul::command()?,
        };
        let directory = private_directory()?;
        let http = free_port()?;
        let settings = format!(
            r#"disable_update_check = true
            performance {{ raft_multiplier = 1 }}
            limits {{ rpc_max_conns_per_client = 10000 http_max_conns_per_client = 10000 }}
            acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#
        );
        command
            .args(["agent", "-bind=127.0.0.1", "-serf-wan-port=-1", "-retry-interval=1s"])
            .args(["-log-level=warn", "-node", name, "-hcl", &settings])
            .arg(format!("-data-dir={}", directory.path().join("data").display()))
            .arg(format!("-http-port={http}"))
            .arg(format!("-dns-port={}", dns_port.map_or(-1, i32::from)))
            .args(arguments);
        if matches!(self, System::Consul) {
            command.args(consul::flags()?);
        }
        Ok((Server::run(&mut command, directory, http, dns_port.unwrap_or(0))?, command))
    }
}

fn registration(node: u64, service: &str, port: u64) -> String {
    let id = node_id(node);
    let address = format!("10.0.{}.{}", node / 250, node % 250 + 1);
    format!(
        r#"{{"Node":"host-{node}","ID":"{id}","Address":"{address}","Service":{{"Service":"{service}","Port":{port},"Tags":["v1"]}},
        "Check":{{"CheckID":"service:{service}","Name":"up","ServiceID":"{service}","Status":"passing"}}}}"#
    )
}

impl Servers {
    /// Starts them, and writes what this many agents need.
    pub fn start(system: System, agents: u64) -> Result<Servers> {
        Servers::start_with(system, agents, "")
    }

    /// The same with further configuration in HCL.
    pub fn start_with(system: System, agents: u64, settings: &str) -> Result<Servers> {
        let gossip = [free_port()?, free_port()?, free_port()?];
        let tokens = format!(r#"master = "{ROOT}" default = "{ROOT}""#);
        let member = |number: usize| {
            let port = free_port()?;
            let arguments = [
                "-server".to_owned(),
                "-bootstrap-expect=3".to_owned(),
                format!("-hcl={settings}\n"),
                format!("-node-id={}", node_id(u64::from(port) + 1_000_000)),
                format!("-server-port={port}"),
                format!("-serf-lan-port={}", gossip[number]),
                format!("-retry-join=127.0.0.1:{}", gossip[(number + 1) % 3]),
            ];
            let (server, command) =
                system.start(&format!("server-{number}"), &tokens, None, &arguments)?;
            Ok(Member { server, command, is_running: true, gossip: gossip[number], port })
        };
        let servers =
            Servers { system, all: (0..3).map(member).collect::<Result<_>>()?, version: 1 };
        servers.fill(agents).with_context(|| servers.all[0].server.log())?;
        Ok(servers)
    }

    fn fill(&self, agents: u64) -> Result<()> {
        let policy = |name: &str, rules: String| {
            format!(r#"{{"Name":"{name}","Rules":{:?}}}"#, rules.replace('\'', "\""))
        };
        let reader = policy(
            "reader",
            "service_prefix '' { policy = 'read' } node_prefix '' { policy = 'read' }".into(),
        );
        let port = until("the first policy", || {
            let port = self.all[self.leader()?].server.http_port;
            Connection::open(port)?.put("/v1/acl/policy", reader.as_bytes()).map(|()| port)
        })?;
        load::fill_at(port, "/v1/acl/policy", agents, |n| {
            policy(
                &format!("p{n}"),
                format!(
                    "node 'agent-{n}' {{ policy = 'write' }} node 'host-{n}' {{ policy = 'write' }}"
                ),
            )
        })?;
        load::fill_at(port, "/v1/acl/token", agents, |n| {
            format!(
                r#"{{"SecretID":"{}","Policies":[{{"Name":"reader"}},{{"Name":"p{n}"}}]}}"#,
                secret(n)
            )
        })?;
        load::fill(port, agents * PER_NODE, |n| {
            registration(n / PER_NODE, &format!("svc-{}", n % agents), 8000)
        })?;
        load::fill(port, PER_NODE, |n| registration(n, "web", 1))
    }

    fn running(&self) -> impl Iterator<Item = &Server> {
        self.all.iter().filter(|member| member.is_running).map(|member| &member.server)
    }

    /// The place of the leader, once all agree.
    pub fn leader(&self) -> Result<usize> {
        until("a leader", || {
            let all = self.running().map(|it| Ok(get(it.http_port, "/v1/status/leader")?.1));
            let all = all.collect::<Result<Vec<_>>>()?;
            let is_it = |it: &Member| {
                it.is_running && all.iter().all(|one| *one == format!("127.0.0.1:{}", it.port))
            };
            self.all.iter().position(is_it).with_context(|| format!("{all:?}"))
        })
    }

    /// The leader's term.
    pub fn term(&self) -> Result<u64> {
        let (_, own) = get(self.all[self.leader()?].server.http_port, "/v1/agent/self")?;
        Ok(own["Stats"]["raft"]["term"].as_str().context("no term")?.parse()?)
    }

    /// Writes the next version of `web`, and returns it.
    pub fn change(&mut self) -> Result<u32> {
        self.version += 1;
        let body = registration(0, "web", self.version.into());
        let port = self.ports()[0];
        until("a write", || Connection::open(port)?.put("/v1/catalog/register", body.as_bytes()))?;
        Ok(self.version)
    }

    /// The HTTP ports of those that run.
    pub fn ports(&self) -> Vec<u16> {
        self.running().map(|server| server.http_port).collect()
    }

    /// Their process ids.
    pub fn pids(&self) -> Vec<u32> {
        self.running().map(Server::pid).collect()
    }

    /// The argument with which an agent joins them.
    pub fn join(&self) -> String {
        format!("-retry-join=127.0.0.1:{}", self.all[0].gossip)
    }

    /// The node ID and the address for agents of each.
    #[cfg(feature = "fleet")]
    pub fn addresses(&self) -> Result<Vec<(u128, std::net::SocketAddr)>> {
        let one = |member: &Member| {
            let id: model::NodeId = node_id(u64::from(member.port) + 1_000_000).parse()?;
            Ok((id.as_u128(), ([127, 0, 0, 1], member.port).into()))
        };
        self.all.iter().map(one).collect()
    }

    /// The CPU time of all.
    pub fn cpu_seconds(&self) -> Result<f64> {
        self.pids().into_iter().map(measure::exact_seconds).sum()
    }

    /// The megabytes of each.
    pub fn memory(&self) -> Result<Spread> {
        megabytes(self.running())
    }

    /// How many agents follow each.
    pub fn agents(&self) -> Result<Vec<f64>> {
        self.running().map(|it| Ok(Scrape::of(it.http_port)?.sum("rutter_agents", &[]))).collect()
    }

    /// How many agents the catalog has as failed.
    pub fn failed_agents(&self) -> Result<usize> {
        let (_, checks) = get(self.ports()[0], "/v1/health/state/critical")?;
        let nodes =
            checks.as_array().into_iter().flatten().filter_map(|check| check["Node"].as_str());
        Ok(nodes.filter(|node| node.starts_with("agent-")).count())
    }

    /// Kills the leader.
    pub fn kill_leader(&mut self) -> Result<()> {
        let leader = self.leader()?;
        self.all[leader].kill();
        Ok(())
    }

    /// Kills all.
    pub fn kill_all(&mut self) {
        self.all.iter_mut().for_each(Member::kill);
    }

    /// Starts those that were killed, and waits for a leader.
    pub fn start_again(&mut self) -> Result<()> {
        for member in self.all.iter_mut().filter(|member| !member.is_running) {
            member.server.run_again(&mut member.command)?;
            member.is_running = true;
        }
        self.leader().map(drop)
    }
}

impl Member {
    fn kill(&mut self) {
        self.server.end();
        self.is_running = false;
    }
}

/// The memory of processes without the pages of files.
pub fn megabytes<'s>(all: impl Iterator<Item = &'s Server>) -> Result<Spread> {
    let each = all.map(|server| Ok(measure::anonymous_bytes(server.pid())? / 1e6));
    Ok(Spread::of(each.collect::<Result<Vec<_>>>()?))
}
