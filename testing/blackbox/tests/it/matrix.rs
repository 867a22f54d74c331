//! Every way in through every way out, on three servers and two client agents with ACLs and TLS.
//!
//! Each way in registers a service of its own, and each way out looks for all of them, at a server and at a client agent
//! that took no part in the registration. The results are compared with `matrix/table.golden`.

mod clients;
mod site;
mod ways_in;
mod ways_out;

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::golden;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::installed;
use clients::{Caller, Client};
use site::{Node, READERS, Site};
use ways_in::{Service, WAYS_IN};
use ways_out::{WAYS_OUT, WayOut};

/// The rules of the tokens that read. They always show some instances: without any, a sink would keep what it has, and
/// Mesos-DNS would respond with SERVFAIL.
const FINDS_OTHERS: &str =
    r#"service_prefix "mesos-" { policy = "read" } node_prefix "" { policy = "read" }"#;
const FINDS_ALL: &str = r#"service_prefix "by-" { policy = "read" }"#;

/// One way in and one way out, at one node.
#[derive(Clone, Copy)]
struct Cell<'s> {
    service: &'s Service,
    way_out: &'static WayOut,
    node: Node,
}

impl Cell<'_> {
    fn is_shown(&self) -> bool {
        self.way_out.shows.contains(&self.service.way.kind)
    }

    fn is_first_of_its_kind(&self) -> bool {
        let own = self.service.way;
        WAYS_IN.iter().find(|way| way.kind == own.kind).is_some_and(|way| way.title == own.title)
    }

    /// Requires that a caller finds exactly these endpoints.
    fn finds(&self, site: &Site, caller: Caller, expected: &[SocketAddr]) -> Result<()> {
        let found = (self.way_out.find)(&Client { site, node: self.node, caller }, self.service);
        let compared = found.and_then(|found| {
            ensure!(found == expected, "{found:?} instead of {expected:?}");
            Ok(())
        });
        let way_in = self.service.way.title;
        let way_out = self.way_out.title;
        compared
            .with_context(|| format!("{way_in} through {way_out} at {:?}, {caller:?}", self.node))
    }
}

/// Waits until the check has passed once for each cell. The error lists all cells for which it has not.
fn for_all(what: &str, cells: &[Cell<'_>], check: impl Fn(&Cell<'_>) -> Result<()>) -> Result<()> {
    let mut open = cells.to_vec();
    let mut pass = || {
        let mut failures = String::new();
        open.retain(|cell| check(cell).map_err(|why| failures += &format!("\n{why:#}")).is_err());
        ensure!(open.is_empty(), "{failures}");
        Ok(())
    };
    // The time limit begins after the first pass, which takes long on a busy machine.
    pass().or_else(|_| eventually(what, pass))
}

/// The results as a table. Each cell has been found to be as `Cell::is_shown` says.
fn table(cells: &[Cell<'_>]) -> String {
    let titles: String = WAYS_IN.iter().map(|way| format!(" {} |", way.title)).collect();
    let mut table = format!("| way out |{titles}\n|---|{}\n", ":-:|".repeat(WAYS_IN.len()));
    let at_one_node: Vec<_> = cells.iter().filter(|cell| cell.node == Node::ReadingAgent).collect();
    for row in at_one_node.chunks(WAYS_IN.len()) {
        let results = row.iter().map(|cell| if cell.is_shown() { " yes |" } else { " – |" });
        table += &format!("| {} |{}\n", row[0].way_out.title, results.collect::<String>());
    }
    table
}

fn run(site: &Site) -> Result<String> {
    let services = Service::all(site)?;
    let mut cells = Vec::new();
    for node in READERS {
        for way_out in WAYS_OUT {
            cells.extend(services.iter().map(|service| Cell { service, way_out, node }));
        }
    }
    // A server shares its code for reading with the agent, so it tries all ways in only in the scheduled run.
    let at_server = testkit::scheduled::size(&WAYS_IN[..1], WAYS_IN);
    cells.retain(|cell| {
        cell.node == Node::ReadingAgent
            || at_server.iter().any(|way| way.title == cell.service.way.title)
    });

    let (shown, hidden): (Vec<_>, Vec<_>) = cells.iter().partition(|cell| cell.is_shown());
    let is_found = |cell: &Cell<'_>| cell.finds(site, Caller::READER, &[cell.service.endpoint]);
    let is_absent = |cell: &Cell<'_>| cell.finds(site, Caller::READER, &[]);

    services.iter().try_for_each(|service| service.register(site))?;
    for_all("the registered instances", &shown, is_found)?;
    // These are not repeated: all instances have arrived, and one that is shown even once is a failure.
    hidden.iter().try_for_each(is_absent)?;
    let refuses = |cells: &[Cell<'_>], caller| {
        let mut with_tokens = cells.iter().filter(|cell| cell.way_out.has_tokens);
        with_tokens.try_for_each(|cell| cell.finds(site, caller, &[]))
    };

    // Rules name only services and nodes, so one way in of each kind is enough for them.
    let samples: Vec<_> = shown.iter().copied().filter(Cell::is_first_of_its_kind).collect();
    refuses(testkit::scheduled::size(&samples, &shown).as_slice(), Caller::ANONYMOUS)?;
    refuses(&samples, Caller::STRANGER)?;
    site.set_rules(Caller::READER, FINDS_OTHERS)?;
    for_all("the loss of the right to read", &samples, is_absent)?;
    site.set_rules(Caller::READER, &format!("{FINDS_OTHERS} {FINDS_ALL}"))?;
    for_all("the return of the right to read", &samples, is_found)?;

    services.iter().try_for_each(|service| service.withdraw(site))?;
    for_all("the withdrawal", &shown, is_absent)?;
    Ok(table(&cells))
}

#[test]
#[ignore = "full tier: other programs"]
fn every_way_in_is_found_through_every_way_out() -> Result<()> {
    installed("aws");
    installed("kubernetes");
    let xds_client = blackbox::golang::program("xds")?;
    on_own_machine(&["curl", "dig", "haproxy", "nsenter", "python3"], || {
        let mut site = Site::start(xds_client)?;
        let table = site.prepare().and_then(|()| run(&site)).with_context(|| site.report())?;
        golden::file("testing/blackbox/tests/it/matrix/table.golden", &table)
    })
}
