//! A server with 1,000 policies and 10,000 tokens compared with one without ACLs: health reads, registrations and DNS.
//!
//! Each request to the first has the next of its tokens, so it is not helped by few being used. Through a client agent,
//! the CPU time is that of both processes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::agents::fleet::member;
use crate::http::{self, Connection};
use crate::measure::{self, ROUNDS, Turn};
use crate::process::{Server, free_port};
use crate::queries::{Queries, service_name};
use crate::{dns_load, load, register};

const POLICIES: u64 = 1_000;
const TOKENS: u64 = 10_000;
const SERVICES: u64 = 1_000;
const CONNECTIONS: u64 = 32;
const TURN: Duration = Duration::from_secs(3);

/// A server, its client agent once that gets the requests, and whether they have a token.
struct Side {
    server: Server,
    gossip: u16,
    agent: Option<Server>,
    has_tokens: bool,
}

fn secret(number: u64) -> String {
    format!("5ec2e700-0000-4000-8000-{:012}", number % TOKENS)
}

/// A policy with rules of the usual kinds.
fn policy(number: u64) -> String {
    let rules = format!(
        "key_prefix 'team-{number}/' {{ policy = 'write' }} service 'secret-{number}' {{ policy = 'deny' }} \
         service_prefix '' {{ policy = 'read' }} service_prefix 'web-' {{ policy = 'write' }} \
         node_prefix '' {{ policy = 'read' }} node_prefix 'node-' {{ policy = 'write' }}"
    );
    format!(r#"{{"Name":"p{number}","Rules":{:?}}}"#, rules.replace('\'', "\""))
}

/// The body that registers one of three instances of a service.
pub fn instance(number: u64) -> String {
    let service = service_name(number / 3);
    format!(
        r#"{{"Node":"host-{0}","Address":"10.9.0.{0}","Service":{{"ID":"i{number}","Service":"{service}","Port":80}}}}"#,
        number % 200 + 1
    )
}

fn protected(ports: &[String]) -> Result<Server> {
    let tokens = format!(r#"initial_management = "root" dns = "{}""#, secret(0));
    let block =
        format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#);
    let server = Server::rutter_with(|_| Ok([ports, std::slice::from_ref(&block)].concat()))?;
    load::fill_at(server.http_port, "/v1/acl/policy?token=root", POLICIES, policy)?;
    load::fill_at(server.http_port, "/v1/acl/token?token=root", TOKENS, |number| {
        format!(
            r#"{{"SecretID":"{}","Policies":[{{"Name":"p{}"}}]}}"#,
            secret(number),
            number % POLICIES
        )
    })?;
    Ok(server)
}

impl Side {
    fn start(has_tokens: bool) -> Result<Side> {
        let gossip = free_port()?;
        let ports = ["-bind=127.0.0.1".to_owned(), format!("-serf-lan-port={gossip}")];
        let server = if has_tokens {
            protected(&ports)?
        } else {
            Server::rutter_with(|_| Ok(ports.to_vec()))?
        };
        load::fill_at(server.http_port, "/v1/catalog/register?token=root", SERVICES * 3, instance)?;
        Ok(Side { server, gossip, agent: None, has_tokens })
    }

    /// Starts the agent, and uses each token there once, as the first use waits for the server.
    fn add_agent(&mut self) -> Result<()> {
        let (mut agent, _) = member(
            "agent",
            &["-serf-lan-port=0", &format!("-retry-join=127.0.0.1:{}", self.gossip)],
        )?;
        let path =
            |number| format!("/v1/health/service/{}?token={}", service_name(0), secret(number));
        agent.wait(|it| Ok(Connection::open(it.http_port)?.get(&path(0))?.0 == 200))?;
        let mut connection = Connection::open(agent.http_port)?;
        for number in 0..TOKENS {
            ensure!(connection.get(&path(number))?.0 == 200, "the agent refuses token {number}");
        }
        self.agent = Some(agent);
        Ok(())
    }

    fn port(&self) -> u16 {
        self.agent.as_ref().unwrap_or(&self.server).http_port
    }

    /// Runs requests. `write` appends one without a token; the header is inserted after its first line.
    fn turn(
        &self,
        body: Option<&Arc<[u8]>>,
        write: impl Fn(u64, &mut Vec<u8>) + Copy,
    ) -> Result<Turn> {
        let has_tokens = self.has_tokens;
        let with_token = move |number, out: &mut Vec<u8>| {
            let start = out.len();
            write(number, out);
            if has_tokens {
                let at = start
                    + out[start..].iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
                out.splice(at..at, format!("X-Consul-Token: {}\r\n", secret(number)).into_bytes());
            }
        };
        let client = |_| match body {
            Some(body) => http::Pusher::new(with_token).expecting(body),
            None => http::Pusher::new(with_token),
        };
        let pids: Vec<_> = self.agent.iter().chain([&self.server]).map(Server::pid).collect();
        measure::turn_of(&pids, || load::push(self.port(), (0..CONNECTIONS).map(client), TURN))
    }
}

/// Fills both servers, then measures them alternately.
pub fn run() -> Result<()> {
    in_rounds(ROUNDS)
}

/// The same with this number of turns for each.
pub fn in_rounds(rounds: usize) -> Result<()> {
    let mut sides = [Side::start(true)?, Side::start(false)?];
    let questions = Queries::mixed(1 << 14, SERVICES, service_name);
    for side in &mut sides {
        dns_load::until_ready(&mut side.server, &questions, &(3..=3))?;
    }
    let rounds = rounds as u64;
    let compare =
        |sides: &[Side; 2], operation: &str, turn: &dyn Fn(&Side, u64) -> Result<Turn>| {
            let (mut with, mut without) = (Vec::new(), Vec::new());
            for round in 0..rounds {
                with.push(turn(&sides[0], round)?);
                without.push(turn(&sides[1], round)?);
            }
            measure::compare(operation, &with, "no ACLs", &without);
            anyhow::Ok(())
        };
    let path = format!("/v1/health/service/{}?passing", service_name(0));
    let read = |side: &Side, _| {
        let (status, body) =
            Connection::open(side.port())?.get(&format!("{path}&token={}", secret(0)))?;
        ensure!(status == 200 && body.len() > 500, "{}", String::from_utf8_lossy(&body));
        side.turn(Some(&body.into()), |_, out| http::get(out, &path))
    };
    let write =
        |side: &Side, round| side.turn(None, |number, out| register::request(round, number, out));
    compare(&sides, "read", &read)?;
    compare(&sides, "query", &|side, _| dns_load::turn(&side.server, &questions, TURN, &(3..=3)))?;
    compare(&sides, "write", &write)?;
    sides.iter_mut().try_for_each(Side::add_agent)?;
    compare(&sides, "read at an agent", &read)?;
    compare(&sides, "write at an agent", &|side, round| write(side, rounds + round))
}
