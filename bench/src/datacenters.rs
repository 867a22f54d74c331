//! CPU per DNS query for 10,000 names of another datacenter, compared with the same names at that datacenter's server.

use std::ops::RangeInclusive;

use anyhow::Result;

use crate::agents::fleet;
use crate::contest::Contest;
use crate::dns_load::{self, Querier};
use crate::process::{Server, free_port};
use crate::queries::{Queries, service_name};
use crate::{entrants, load};

const SERVICES: u64 = 10_000;
const QUESTIONS: u64 = 1 << 16;
const RECORDS: RangeInclusive<u16> = 3..=3;

/// The servers of two datacenters, of which only the first has instances.
struct Federation {
    home: Server,
    distant: Server,
}

/// Sends the same queries to both datacenters in turns.
pub fn run() -> Result<()> {
    let questions = Queries::of_names(QUESTIONS, SERVICES, |service, _| {
        let name = service.map_or_else(|absent| format!("absent-{absent}"), service_name);
        format!("{name}.service.dc1.consul")
    });
    let federations = entrants::rutters(|| Federation::start(&questions))?;

    let side = |server| Querier::new(server, &questions, RECORDS).into_side();
    Contest::new("query in the other datacenter")
        .with_rutters(&federations, |federation| side(&federation.distant))?
        .with_peer("the home datacenter", side(&federations[0].process.home)?)?
        .run()
}

impl Federation {
    fn start(questions: &Queries) -> Result<Federation> {
        let port = free_port()?;
        let mut home = Server::rutter_with(|_| {
            Ok(vec![format!("-serf-wan-port={port}"), "-bind=127.0.0.1".into()])
        })?;
        let mut distant = Server::rutter_with(|_| {
            let join = format!("-retry-join-wan=127.0.0.1:{port}");
            Ok(vec!["-datacenter=dc2".into(), "-bind=127.0.0.1".into(), join])
        })?;

        load::fill(home.http_port, SERVICES * 3, crate::acl::instance)?;
        dns_load::until_ready(&mut home, questions, &RECORDS)?;
        dns_load::until_ready(&mut distant, questions, &RECORDS)?;

        // The distant server fetches each name at its first query.
        for question in questions.batch(0, QUESTIONS as usize) {
            fleet::ask(&distant, question)?;
        }
        Ok(Federation { home, distant })
    }
}
