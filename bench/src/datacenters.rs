//! CPU per DNS query for 10,000 names of another datacenter, compared with the same names at that datacenter's server.

use std::time::Duration;

use anyhow::Result;

use crate::measure::{self, ROUNDS};
use crate::process::{Server, free_port};
use crate::queries::{Queries, service_name};
use crate::{dns_load, load};

const SERVICES: u64 = 10_000;
const TURN: Duration = Duration::from_secs(3);

/// Fills dc1, joins dc2 to it, and sends the same queries to both in turns.
pub fn run() -> Result<()> {
    let port = free_port()?;
    let mut home = Server::rutter_with(|_| {
        Ok(vec![format!("-serf-wan-port={port}"), "-bind=127.0.0.1".into()])
    })?;
    let flags = [
        "-datacenter=dc2".into(),
        "-bind=127.0.0.1".into(),
        format!("-retry-join-wan=127.0.0.1:{port}"),
    ];
    let mut distant = Server::rutter_with(|_| Ok(flags.to_vec()))?;
    load::fill(home.http_port, SERVICES * 3, crate::acl::instance)?;
    let questions = Queries::of_names(1 << 16, SERVICES, |service, _| {
        format!(
            "{}.service.dc1.consul",
            service.map_or_else(|absent| format!("absent-{absent}"), service_name)
        )
    });
    dns_load::until_ready(&mut home, &questions, &(3..=3))?;
    dns_load::until_ready(&mut distant, &questions, &(3..=3))?;
    // The first queries make it fetch the rows.
    let _warming = dns_load::turn(&distant, &questions, TURN, &(3..=3));
    let (mut far, mut near) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        far.push(dns_load::turn(&distant, &questions, TURN, &(3..=3))?);
        near.push(dns_load::turn(&home, &questions, TURN, &(3..=3))?);
    }
    measure::compare("query", &far, "local", &near);
    Ok(())
}
