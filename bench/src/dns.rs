//! CPU per DNS query on a server and on an agent while the catalog changes, against Knot with the same names in a
//! static zone.
//!
//! 10,000 services with 3 instances each on 1,000 nodes; 70 % A, 20 % SRV, 10 % NXDOMAIN, with EDNS, in mixed case.
//! Before each of rutter's turns, three registrations and three removals change the services that are queried, which is
//! 200 changes for each second of queries. The CPU time of these changes does not count.

use std::fmt::Write;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::agents::Pair;
use crate::churn::Churn;
use crate::contest::{Contest, Side};
use crate::dns_load::{self, Querier};
use crate::lookup::Resolver;
use crate::metrics::Scrape;
use crate::process::Server;
use crate::queries::{Queries, service_name};
use crate::{entrants, load, peers};

const SERVICES: u64 = 10_000;
const INSTANCES: u64 = 3;
const NODES: u64 = 1_000;
const QUESTIONS: u64 = 1 << 16;

/// The changes before each turn.
const CHANGES: u32 = 6;

/// The number of records in a response, while a fourth instance may exist.
const RECORDS: RangeInclusive<u16> = 3..=4;

/// The minimal share of responses that the hot path must make.
const HOT: f64 = 0.999;

/// Selects the node of a pair that is queried.
type Place = fn(&Pair) -> &Server;

const PLACES: [(&str, Place); 2] =
    [("query at a server", |pair| &pair.server), ("query at an agent", |pair| &pair.agent)];

/// Fills rutter and Knot, then compares first the server and then the agent with Knot.
pub fn run() -> Result<()> {
    let questions = questions();
    let pairs = entrants::rutters(|| filled(&questions))?;
    let knots = entrants::peers("knot", peers::KNOT, |settings| {
        let knot = Server::knot("consul", &zone(), settings)?;
        dns_load::until_ready(&knot, &questions, &RECORDS)?;
        Ok(knot)
    })?;

    for (operation, place) in PLACES {
        let measured = place(&pairs[0].process);
        let before = Scrape::of(measured.http_port)?;

        Contest::new(operation)
            .with_rutters(&pairs, |pair| our_side(pair, place, &questions))?
            .with_peers(&knots, |knot| Querier::new(knot, &questions, RECORDS).into_side())?
            .run()?;

        hot_path(&before, &Scrape::of(measured.http_port)?)?;
    }
    Ok(())
}

/// Queries a server and an agent between changes, without a peer.
pub fn train(length: Duration) -> Result<()> {
    let questions = questions();
    let pair = filled(&questions)?;

    for (_, place) in PLACES {
        let mut churn = churn(&pair)?;
        let mut querier = Querier::new(place(&pair), &questions, RECORDS);

        let began = Instant::now();
        while began.elapsed() < length {
            churn.change(CHANGES)?;
            querier.push(Duration::from_millis(30))?;
        }
    }
    Ok(())
}

fn questions() -> Queries {
    Queries::mixed(QUESTIONS, SERVICES, service_name)
}

/// A server with all instances, and an agent that holds them.
fn filled(questions: &Queries) -> Result<Pair> {
    let pair = Pair::start()?;
    load::fill(pair.server.http_port, SERVICES * INSTANCES, registration)?;

    // Each name is encoded at its first query, for which the agent also fetches it.
    for question in questions.batch(0, QUESTIONS as usize) {
        Resolver::of(&pair.server)?.ask(question)?;
        Resolver::of(&pair.agent)?.ask(question)?;
    }
    Ok(pair)
}

fn churn(pair: &Pair) -> Result<Churn> {
    Churn::open(pair.server.http_port, extra_registration, extra_removal)
}

fn our_side<'a>(pair: &'a Pair, place: Place, questions: &'a Queries) -> Result<Side<'a>> {
    let mut churn = churn(pair)?;
    let side = Querier::new(place(pair), questions, RECORDS).into_side()?;
    Ok(side.prepared_by(move || churn.change(CHANGES)))
}

/// Prints and checks the share of responses made on the hot path, by the server's own counters.
fn hot_path(before: &Scrape, after: &Scrape) -> Result<()> {
    let by = |path| after.since(before, "rutter_dns_queries_total", &["transport=\"udp\"", path]);
    let hot = by("path=\"hot\"");
    let slow = by("path=\"slow\"");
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
    let service = number / INSTANCES;
    let instance = number % INSTANCES;
    instance_on(node_of(service, instance), service, &instance.to_string(), 20_000 + instance)
}

/// A fourth instance of a service, on a node that does not have one.
fn extra_registration(number: u64) -> String {
    let service = extra_service(number);
    instance_on(node_of(service, INSTANCES), service, "extra", 30_000)
}

fn extra_removal(number: u64) -> String {
    let service = extra_service(number);
    let node = node_of(service, INSTANCES);
    let name = service_name(service);
    format!(r#"{{"Node":"node-{node:04}","ServiceID":"{name}-extra"}}"#)
}

fn extra_service(number: u64) -> u64 {
    number * 7_919 % SERVICES
}

fn instance_on(node: u64, service: u64, id: &str, port: u64) -> String {
    let address = address(node);
    let name = service_name(service);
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
