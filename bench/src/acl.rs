//! A server with 1,000 policies and 10,000 tokens compared with one without ACLs: health reads, registrations and DNS.
//!
//! Each request to the first has the next of its tokens, so it is not helped by few being used.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::http::{self, Connection};
use crate::measure::{self, ROUNDS, Turn};
use crate::process::Server;
use crate::queries::{Queries, service_name};
use crate::{dns_load, load, register};

const POLICIES: u64 = 1_000;
const TOKENS: u64 = 10_000;
const SERVICES: u64 = 1_000;
const CONNECTIONS: u64 = 32;
const TURN: Duration = Duration::from_secs(3);

/// A server, and whether requests to it have a token.
struct Side(Server, bool);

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

fn protected() -> Result<Server> {
    let tokens = format!(r#"initial_management = "root" dns = "{}""#, secret(0));
    let block =
        format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#);
    let server = Server::rutter_with(|_| Ok(vec![block.clone()]))?;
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
    /// Runs requests. `write` appends one without a token; the header is inserted after its first line.
    fn turn(
        &self,
        body: Option<&Arc<[u8]>>,
        write: impl Fn(u64, &mut Vec<u8>) + Copy,
    ) -> Result<Turn> {
        let Side(server, has_tokens) = self;
        let with_token = move |number, out: &mut Vec<u8>| {
            let start = out.len();
            write(number, out);
            if *has_tokens {
                let at = start
                    + out[start..].iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
                out.splice(at..at, format!("X-Consul-Token: {}\r\n", secret(number)).into_bytes());
            }
        };
        let client = |_| match body {
            Some(body) => http::Pusher::new(with_token).expecting(body),
            None => http::Pusher::new(with_token),
        };
        measure::turn(server.pid(), || {
            load::push(server.http_port, (0..CONNECTIONS).map(client), TURN)
        })
    }
}

/// Fills both servers, then measures them alternately.
pub fn run() -> Result<()> {
    in_rounds(ROUNDS)
}

/// The same with this number of turns for each.
pub fn in_rounds(rounds: usize) -> Result<()> {
    let mut sides = [Side(protected()?, true), Side(Server::rutter()?, false)];
    let questions = Queries::mixed(1 << 14, SERVICES, service_name);
    for Side(server, _) in &mut sides {
        load::fill_at(server.http_port, "/v1/catalog/register?token=root", SERVICES * 3, instance)?;
        dns_load::until_ready(server, &questions, &(3..=3))?;
    }
    let compare = |operation: &str, turn: &dyn Fn(&Side, u64) -> Result<Turn>| -> Result<()> {
        let (mut with, mut without) = (Vec::new(), Vec::new());
        for round in 0..rounds as u64 {
            with.push(turn(&sides[0], round)?);
            without.push(turn(&sides[1], round)?);
        }
        measure::compare(operation, &with, "no ACLs", &without);
        Ok(())
    };
    let path = format!("/v1/health/service/{}?passing", service_name(0));
    compare("read", &|side, _| {
        let (status, body) =
            Connection::open(side.0.http_port)?.get(&format!("{path}&token=root"))?;
        ensure!(status == 200 && body.len() > 500, "{}", String::from_utf8_lossy(&body));
        side.turn(Some(&body.into()), |_, out| http::get(out, &path))
    })?;
    compare("query", &|side, _| dns_load::turn(&side.0, &questions, TURN, &(3..=3)))?;
    compare("write", &|side, round| {
        side.turn(None, |number, out| register::request(round, number, out))
    })
}
