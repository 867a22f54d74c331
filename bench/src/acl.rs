//! A server with 1,000 policies and 10,000 tokens, and the training load for ACLs: health reads, registrations and DNS.
//!
//! Each request has the next of the tokens, so that the profile is not that of a single cached one.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::agents::member;
use crate::dns_load::{self, Querier};
use crate::http::{self, Connection};
use crate::load::{self, Client, Pool};
use crate::process::{Server, free_port};
use crate::queries::{Queries, service_name};
use crate::register;
use crate::writes::Request;

const POLICIES: u64 = 1_000;
const TOKENS: u64 = 10_000;
const SERVICES: u64 = 1_000;
const CONNECTIONS: u64 = 32;
const RECORDS: RangeInclusive<u16> = 3..=3;

/// A server and its client agent, and whether requests to them have a token.
struct Cluster {
    server: Server,
    agent: Server,
    has_tokens: bool,
}

/// Where requests are sent.
#[derive(Clone, Copy)]
enum Entry {
    Server,
    Agent,
}

/// The secret of one of the tokens.
pub fn secret(number: u64) -> String {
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
fn instance(number: u64) -> String {
    let service = service_name(number / 3);
    format!(
        r#"{{"Node":"host-{0}","Address":"10.9.0.{0}","Service":{{"ID":"i{number}","Service":"{service}","Port":80}}}}"#,
        number % 200 + 1
    )
}

/// Starts a server with all policies and tokens. Its management token is `root`.
pub fn protected(ports: &[String]) -> Result<Server> {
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

impl Cluster {
    fn start(has_tokens: bool, questions: &Queries) -> Result<Cluster> {
        let gossip = free_port()?;
        let ports = ["-bind=127.0.0.1".to_owned(), format!("-serf-lan-port={gossip}")];
        let server = if has_tokens {
            protected(&ports)?
        } else {
            Server::rutter_with(|_| Ok(ports.to_vec()))?
        };

        load::fill_at(server.http_port, "/v1/catalog/register?token=root", SERVICES * 3, instance)?;
        dns_load::until_ready(&server, questions, &RECORDS)?;

        Ok(Cluster { server, agent: start_agent(gossip)?, has_tokens })
    }

    fn port(&self, entry: Entry) -> u16 {
        match entry {
            Entry::Server => self.server.http_port,
            Entry::Agent => self.agent.http_port,
        }
    }

    fn readers(&self, entry: Entry) -> Result<Pool<impl Client + use<>>> {
        let (status, body) = Connection::open(self.port(entry))?.get(&health_path(0))?;
        ensure!(status == 200 && body.len() > 500, "{}", String::from_utf8_lossy(&body));

        let request = |_, out: &mut Vec<u8>| http::get(out, "/v1/health/service/svc-00000?passing");
        self.pool(entry, request, Some(&body.into()))
    }

    fn writers(&self, entry: Entry) -> Result<Pool<impl Client + use<>>> {
        self.pool(entry, register::request, None)?.warmed_by(register::KEYS)
    }

    /// `request` appends a request without a token. The header is inserted after its first line.
    fn pool(
        &self,
        entry: Entry,
        request: Request,
        expected: Option<&Arc<[u8]>>,
    ) -> Result<Pool<impl Client + use<>>> {
        let has_tokens = self.has_tokens;
        let with_token = move |number, out: &mut Vec<u8>| {
            let start = out.len();
            request(number, out);

            if has_tokens {
                let first_line = out[start..].iter().position(|byte| *byte == b'\n');
                let at = start + first_line.expect("a request has a line") + 1;
                out.splice(at..at, format!("X-Consul-Token: {}\r\n", secret(number)).into_bytes());
            }
        };

        let client = |_| match expected {
            Some(body) => http::Pusher::new(with_token).expecting(body),
            None => http::Pusher::new(with_token),
        };
        Pool::open(&[self.port(entry)], (0..CONNECTIONS).map(client))
    }
}

fn health_path(token: u64) -> String {
    format!("/v1/health/service/{}?passing&token={}", service_name(0), secret(token))
}

/// Starts an agent, and uses each token there once, because the first use waits for the server.
fn start_agent(gossip: u16) -> Result<Server> {
    let join = format!("-retry-join=127.0.0.1:{gossip}");
    let agent = member("agent", &["-serf-lan-port=0", &join])?;
    agent.wait(|agent| Ok(Connection::open(agent.http_port)?.get(&health_path(0))?.0 == 200))?;

    let mut connection = Connection::open(agent.http_port)?;
    for token in 0..TOKENS {
        let (status, _) = connection.get(&health_path(token))?;
        ensure!(status == 200, "the agent refuses token {token}");
    }
    Ok(agent)
}

/// Sends each kind of request with tokens and without.
pub fn train(length: Duration) -> Result<()> {
    let questions = Queries::mixed(1 << 14, SERVICES, service_name);

    for has_tokens in [true, false] {
        let cluster = Cluster::start(has_tokens, &questions)?;
        Querier::new(&cluster.server, &questions, RECORDS).push(length)?;

        for entry in [Entry::Server, Entry::Agent] {
            cluster.readers(entry)?.push(length)?;
            cluster.writers(entry)?.push(length)?;
        }
    }
    Ok(())
}
