//! The CPU time of one scrape of the gauges of 10,000 services. There is no peer, because Consul has no such gauges.

use anyhow::{Result, ensure};

use crate::http::Connection;
use crate::measure::{Spread, exact_seconds};
use crate::process::Server;
use crate::{health, load};

const SERVICES: u64 = 10_000;
const INSTANCES_EACH: u64 = 3;
const SCRAPES: u64 = 21;

fn registration(number: u64) -> String {
    let node = number % 1000;
    let service = number / INSTANCES_EACH;
    let status = if number.is_multiple_of(499) { "critical" } else { "passing" };
    format!(
        r#"{{"Node":"n{node}","Address":"10.0.0.1","Service":{{"ID":"i{number}","Service":"service-{service}","Port":80}},
            "Check":{{"CheckID":"c{number}","ServiceID":"i{number}","Status":"{status}"}}}}"#
    )
}

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let server = Server::rutter()?;
    load::fill(server.http_port, SERVICES * INSTANCES_EACH, registration)?;

    let mut connection = Connection::open(server.http_port)?;
    let mut costs = Vec::new();
    for scrape in 0..SCRAPES {
        // A real catalog changes between two scrapes, so no cache may help.
        connection.put("/v1/catalog/register", health::registration(0, scrape).as_bytes())?;

        let before = exact_seconds(server.pid())?;
        let (_, text) = connection.read("/v1/rutter/service-metrics")?;
        costs.push((exact_seconds(server.pid())? - before) * 1e3);

        let lines = text.split(|byte| *byte == b'\n').count();
        ensure!(lines as u64 > SERVICES, "the response has only {lines} lines");
    }

    println!("  CPU ms of a scrape: {}", Spread::of(costs).show(1));
    Ok(())
}
