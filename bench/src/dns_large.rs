//! DNS of one service with 5,000 instances while it changes, compared with the same server without changes.
//!
//! There are five instances on each of 1,000 nodes; the queries are as in `dns`, all for this service. Each turn of
//! 100 ms begins with a registration or a removal, whose CPU time is included. How long it takes to publish a view is
//! read from the server's histogram, and measured again with all instances on one node, which then changes without
//! a pause. The largest responses are also measured over TCP.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::Result;

use crate::churn::Churn;
use crate::contest::{Contest, Side};
use crate::dns_load::{self, Querier};
use crate::metrics::Scrape;
use crate::process::Server;
use crate::queries::{self, A, Queries, SRV};
use crate::{entrants, load, measure};

const INSTANCES: u64 = 5_000;
const NODES: u64 = 1_000;
const QUESTIONS: u64 = 1 << 12;

/// A turn has one change, so that there are ten a second.
const TURN: Duration = Duration::from_millis(100);
const ROUNDS: usize = 80;

/// The number of changes on the node that has all instances.
const CROWD_CHANGES: u32 = 600;

/// The number of records that fit into the 1,232 bytes that queries offer.
const RECORDS: RangeInclusive<u16> = 10..=100;

/// Queries over TCP for each type.
const TCP_QUESTIONS: u64 = 2_000;

const PUBLISH: &str = "rutter_publish_seconds";

/// Fills the servers, then measures them in turns with and without changes.
pub fn run() -> Result<()> {
    let questions = Queries::mixed(QUESTIONS, 1, |_| "large".into());
    let filled = || {
        let server = Server::rutter()?;
        load::fill(server.http_port, INSTANCES, registration)?;
        dns_load::until_ready(&server, &questions, &RECORDS)?;
        Ok(server)
    };
    let changing = entrants::rutters(filled)?;
    let unchanged = filled()?;

    let server = &changing[0].process;
    over_tcp(server)?;

    let before = Scrape::of(server.http_port)?;
    Contest::new("query")
        .in_turns_of(TURN)
        .in_rounds(ROUNDS)
        .with_rutters(&changing, |server| changing_side(server, &questions))?
        .with_peer(
            "rutter without changes",
            Querier::new(&unchanged, &questions, RECORDS).into_side()?,
        )?
        .run()?;
    publishes("with queries", server, &before)?;

    on_one_node(server)
}

/// Prints how long it took to publish a view since an earlier scrape.
fn publishes(when: &str, server: &Server, before: &Scrape) -> Result<()> {
    let below = Scrape::of(server.http_port)?.below(before, PUBLISH)?;
    let ms = |seconds: f64| seconds * 1e3;
    println!(
        "  {when}: {:.0} publishes, 99 % took at most {:.1} ms, all at most {:.1} ms ({PUBLISH})",
        below.count,
        ms(below.p99),
        ms(below.all)
    );
    Ok(())
}

/// The CPU time of the largest responses, one after another on one connection.
fn over_tcp(server: &Server) -> Result<()> {
    for kind in [A, SRV] {
        let question =
            queries::question(1, &["large", "service", "consul"].map(String::from), kind);
        let mut bytes = 0;
        let turn = measure::turn(server.pid(), || {
            bytes = dns_load::over_tcp(server.dns_port, &question, TCP_QUESTIONS)?;
            Ok(TCP_QUESTIONS)
        })?;
        let name = if kind == A { "A" } else { "SRV" };
        let each = bytes / TCP_QUESTIONS;
        println!("  TCP {name}: {each} bytes a response, CPU µs/query {:.0}", turn.cpu_us());
    }
    Ok(())
}

/// The same number of instances of another service on one node, while some of them change.
fn on_one_node(server: &Server) -> Result<()> {
    fn instance(number: u64) -> String {
        format!(
            r#"{{"Node":"node-0000","Address":"10.0.0.1","Service":{{"ID":"crowd-{number}","Service":"crowd","Port":{}}}}}"#,
            20_000 + number % 10_000
        )
    }

    let before = Scrape::of(server.http_port)?;
    load::fill(server.http_port, INSTANCES, instance)?;
    publishes("filling one node", server, &before)?;

    let mut churn = Churn::open(
        server.http_port,
        |number| instance(INSTANCES + number),
        |number| format!(r#"{{"Node":"node-0000","ServiceID":"crowd-{}"}}"#, INSTANCES + number),
    )?;
    let before = Scrape::of(server.http_port)?;
    churn.change(CROWD_CHANGES)?;
    publishes("all on one node", server, &before)
}

fn changing_side<'a>(server: &'a Server, questions: &'a Queries) -> Result<Side<'a>> {
    let mut churn =
        Churn::open(server.http_port, |number| registration(INSTANCES + number), removal)?;
    let mut querier = Querier::new(server, questions, RECORDS);

    Ok(Side::new(server.cpu_clock()?, move |length| {
        churn.change(1)?;
        querier.push(length)
    }))
}

fn registration(number: u64) -> String {
    let node = number % NODES;
    let port = 20_000 + number % 10_000;
    format!(
        r#"{{"Node":"node-{node:04}","Address":"10.0.{}.{}","Service":{{"ID":"large-{number}","Service":"large","Port":{port}}}}}"#,
        node / 250,
        node % 250 + 1
    )
}

fn removal(number: u64) -> String {
    let number = INSTANCES + number;
    format!(r#"{{"Node":"node-{:04}","ServiceID":"large-{number}"}}"#, number % NODES)
}
