//! CPU per DNS query on a server and on an agent while the catalog changes, against Knot with the same names in a
//! static zone.
//!
//! 10,000 services with 3 instances each on 1,000 nodes; 70 % A, 20 % SRV, 10 % NXDOMAIN, with EDNS, in mixed case.
//! Meanwhile 100 registrations and 100 removals a second change the services that are queried. The CPU time of the
//! changes is measured separately, without queries, and subtracted.

use std::fmt::Write;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::agents::fleet::{self, Fleet};
use crate::churn::Churn;
use crate::dns_load;
use crate::load;
use crate::measure::{self, ROUNDS, Spread, Turn};
use crate::metrics::Scrape;
use crate::peers::{self, Peer};
use crate::process::Server;
use crate::queries::{Queries, service_name};

const SERVICES: u64 = 10_000;
const INSTANCES: u64 = 3;
const NODES: u64 = 1_000;
const QUESTIONS: u64 = 1 << 16;
const TURN: Duration = Duration::from_secs(3);

/// Registrations a second, and the same number of removals.
const CHANGES: u32 = 100;

/// The number of records in a response, while a fourth instance may exist.
const RECORDS: RangeInclusive<u16> = 3..=4;

/// The minimal share of responses that the hot path must make.
const HOT: f64 = 0.999;

/// Fills rutter and Knot, then measures the server, Knot and the agent in turn.
pub fn run() -> Result<()> {
    let (fleet, questions) = filled()?;
    let mut knot = Peer::start("knot", peers::KNOT, |settings| {
        let mut knot = Server::knot("consul", &zone(), settings)?;
        dns_load::until_ready(&mut knot, &questions, &RECORDS).map(|()| knot)
    })?;
    let ours = [("server", &fleet.server), ("agent", &fleet.agents[0])];
    let before = ours.map(|(_, node)| Scrape::of(node.http_port));
    let mut our_turns = ours.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        our_turns[0].push(our_turn(&fleet, &fleet.server, &questions)?);
        knot.take_turns(|knot| dns_load::turn(knot, &questions, TURN, &RECORDS))?;
        our_turns[1].push(our_turn(&fleet, &fleet.agents[0], &questions)?);
    }
    let their_turns = knot.best("query");
    for (((name, node), before), turns) in ours.into_iter().zip(before).zip(our_turns) {
        let (turns, costs): (Vec<Turn>, Vec<f64>) = turns.into_iter().unzip();
        let costs = Spread::of(costs).show(0);
        println!(
            "  {name}, {CHANGES} registrations and removals a second each: CPU µs a change {costs}, subtracted"
        );
        measure::compare("query", &turns, "knot", &their_turns);
        hot_path(&before?, &Scrape::of(node.http_port)?)?;
    }
    Ok(())
}

/// A server with all instances, an agent that holds them, and the queries.
pub fn filled() -> Result<(Fleet, Queries)> {
    let fleet = Fleet::start(1, &[])?;
    load::fill(fleet.server.http_port, SERVICES * INSTANCES, registration)?;
    let questions = Queries::mixed(QUESTIONS, SERVICES, service_name);
    // The agent fetches each name at its first query.
    for question in questions.take(0, QUESTIONS as usize) {
        fleet::ask(&fleet.agents[0], question)?;
    }
    Ok((fleet, questions))
}

/// Measures queries during changes. Returns the turn without the CPU time of the changes, and that time for one change
/// in microseconds.
pub fn our_turn(fleet: &Fleet, server: &Server, questions: &Queries) -> Result<(Turn, f64)> {
    let churn = Churn {
        http_port: fleet.server.http_port,
        each: CHANGES,
        register: extra_registration,
        deregister: extra_removal,
    };
    let mut changed = 0;
    let mut queried = measure::turn(server.pid(), || {
        let load = || dns_load::plausible(server, questions, TURN, &RECORDS);
        let (answered, changes) = churn.during(load)?;
        changed = changes;
        Ok(answered)
    })?;
    let quiet = measure::turn(server.pid(), || {
        let load = || {
            std::thread::sleep(TURN);
            Ok(())
        };
        Ok(churn.during(load)?.1)
    })?;
    queried.cpu_seconds -= quiet.cpu_seconds / quiet.operations * changed as f64;
    queried.generator_seconds -= quiet.generator_seconds / quiet.operations * changed as f64;
    Ok((queried, quiet.cpu_us()))
}

/// Prints and checks the share of responses made on the hot path, by the server's own counters.
fn hot_path(before: &Scrape, after: &Scrape) -> Result<()> {
    let by = |path| after.since(before, "rutter_dns_queries_total", &["transport=\"udp\"", path]);
    let (hot, slow) = (by("path=\"hot\""), by("path=\"slow\""));
    let shed = after.since(before, "rutter_dns_events_total", &["event=\"shed\""]);
    let share = hot / (hot + slow + shed);
    println!("  on the hot path {:.4} % of {:.0}", share * 100.0, hot + slow + shed);
    ensure!(share >= HOT, "the slow path answered {slow}, {shed} were shed");
    Ok(())
}

fn node_of(service: u64, instance: u64) -> u64 {
    (service * INSTANCES + instance) % NODES
}

fn address(node: u64) -> String {
    format!("10.0.{}.{}", node / 250, node % 250 + 1)
}

fn registration(number: u64) -> String {
    let (service, instance) = (number / INSTANCES, number % INSTANCES);
    instance_on(node_of(service, instance), service, &instance.to_string(), 20_000 + instance)
}

/// A fourth instance of a service, on a node that does not have one.
fn extra_registration(number: u64) -> String {
    let service = extra_service(number);
    instance_on(node_of(service, INSTANCES), service, &format!("extra-{number}"), 30_000)
}

fn extra_removal(number: u64) -> String {
    let service = extra_service(number);
    let (node, name) = (node_of(service, INSTANCES), service_name(service));
    format!(r#"{{"Node":"node-{node:04}","ServiceID":"{name}-extra-{number}"}}"#)
}

fn extra_service(number: u64) -> u64 {
    number * 7_919 % SERVICES
}

fn instance_on(node: u64, service: u64, id: &str, port: u64) -> String {
    let (address, name) = (address(node), service_name(service));
    format!(
        r#"{{"Node":"node-{node:04}","Address":"{address}","Service":{{"ID":"{name}-{id}","Service":"{name}","Port":{port}}}}}"#
    )
}

/// The same names as a zone file.
fn zone() -> String {
    let mut zone = String::from(
        "$ORIGIN consul.\n$TTL 0\n@ SOA ns hostmaster 1 3600 600 86400 0\n@ NS ns\nns A 127.0.0.1\n",
    );
    let line = "writing to a String cannot fail";
    for node in 0..NODES {
        writeln!(zone, "node-{node:04}.node.dc1 A {}", address(node)).expect(line);
    }
    for service in 0..SERVICES {
        let name = service_name(service);
        for instance in 0..INSTANCES {
            let node = node_of(service, instance);
            writeln!(zone, "{name}.service A {}", address(node)).expect(line);
            let port = 20_000 + instance;
            writeln!(zone, "{name}.service SRV 1 1 {port} node-{node:04}.node.dc1").expect(line);
        }
    }
    zone
}
