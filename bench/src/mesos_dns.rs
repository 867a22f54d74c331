//! CPU per DNS query for the names of tasks in a Mesos cluster, against Knot with the same names in a static zone.
//!
//! The 10,000 tasks of the benchmark `mesos`, five with each name; 70 % A, 20 % SRV, 10 % NXDOMAIN, with EDNS, in mixed
//! case.

use std::fmt::Write;
use std::ops::RangeInclusive;

use anyhow::Result;

use crate::contest::Contest;
use crate::dns_load::{self, Querier};
use crate::mesos::{self, Master, PER_SERVICE, TASKS};
use crate::process::Server;
use crate::queries::{Queries, SRV};
use crate::{entrants, peers};

const QUESTIONS: u64 = 1 << 16;
const RECORDS: RangeInclusive<u16> = PER_SERVICE as u16..=PER_SERVICE as u16;

/// Starts both servers with the same names, then measures them alternately.
pub fn run() -> Result<()> {
    let (master, url) = Master::start()?;
    master.show(mesos::state(TASKS, 0));
    let blocks = format!(
        "mesos_dns {{ http_port = -1 }} source \"mesos\" \"bench\" {{ masters = [\"{url}\"] }}"
    );

    let apps = (TASKS / PER_SERVICE) as u64;
    let queries = Queries::of_names(QUESTIONS, apps, |app, kind| match (app, kind) {
        (Ok(app), SRV) => format!("_app-{app}._tcp.marathon.mesos"),
        (Ok(app), _) => format!("app-{app}.marathon.mesos"),
        (Err(absent), _) => format!("absent-{absent}.marathon.mesos"),
    });

    let when_ready = |server: Server| {
        dns_load::until_ready(&server, &queries, &RECORDS)?;
        Ok(server)
    };
    let rutters = entrants::rutters(|| {
        when_ready(Server::rutter_with(|_| Ok(vec![format!("-hcl={blocks}")]))?)
    })?;
    let knots = entrants::peers("knot", peers::KNOT, |settings| {
        when_ready(Server::knot("mesos", &zone(), settings)?)
    })?;

    let side = |server| Querier::new(server, &queries, RECORDS).into_side();
    Contest::new("query").with_rutters(&rutters, side)?.with_peers(&knots, side)?.run()
}

/// The names that are queried and the targets of their SRV records. The hash in a target is replaced by a number of the
/// same length.
fn zone() -> String {
    let mut zone = String::from(
        "$ORIGIN mesos.\n$TTL 60\n@ SOA ns1 root.ns1 1 60 600 86400 60\n@ NS ns1\nns1 A 127.0.0.1\n",
    );
    let line = "writing to a String cannot fail";
    for number in 0..TASKS {
        let (app, agent, port) = mesos::place(number);
        let address = mesos::address(agent);
        let own = format!("app-{app}-{number:05}-s{agent}");
        writeln!(zone, "app-{app}.marathon A {address}").expect(line);
        writeln!(zone, "{own}.marathon A {address}").expect(line);
        writeln!(zone, "_app-{app}._tcp.marathon SRV 0 1 {port} {own}.marathon").expect(line);
    }
    zone
}
