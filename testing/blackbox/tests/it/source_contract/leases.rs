//! The rules for a source that one node reads for the whole cluster. The server has no block for it.

use super::stage::{numbers, report, serves, with_source};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::relay::Relay;
use blackbox::server::{Launch, Server};
use fakes::systems::State::Ready;
use fakes::systems::{self, System, tasks};
use std::net::SocketAddr;

/// Waits until the output of a command has these texts.
fn says(node: &Server, command: &[&str], texts: &[&str]) -> Result<()> {
    eventually(command[0], || contains(&node.cli().run(command)?.out, texts))
}

/// The systems of two agents, of which only the first one fails.
enum Systems {
    Separate {
        first: Box<dyn System>,
        second: Box<dyn System>,
    },
    /// A lease does not move to another cluster of Kubernetes. So there is one, and the first agent has a relay to it.
    Shared {
        system: Box<dyn System>,
        address: SocketAddr,
        relay: Relay,
    },
}

impl Systems {
    /// The first agent finds two tasks.
    fn start(kind: &str) -> Result<Systems> {
        let mut system = systems::start(kind)?;
        system.apply(&tasks("web", 0..2, Ready));
        if kind != "kubernetes" {
            return Ok(Systems::Separate { first: system, second: systems::start(kind)? });
        }

        let keys = system.keys(1);
        let address = keys
            .split('"')
            .find_map(|value| value.strip_prefix("https://"))
            .context("no URL")?
            .parse()?;
        Ok(Systems::Shared { system, address, relay: Relay::start(address)? })
    }

    fn keys_of_first(&self) -> String {
        match self {
            Systems::Separate { first, .. } => first.keys(1),
            Systems::Shared { system, address, relay } => {
                system.keys(1).replace(&address.to_string(), &relay.addr.to_string())
            }
        }
    }

    fn hang_first(&self, hangs: bool) {
        match self {
            Systems::Separate { first, .. } => first.hang(hangs),
            Systems::Shared { relay, .. } if hangs => relay.fall_silent(),
            Systems::Shared { relay, .. } => relay.resume(),
        }
    }

    fn second(&mut self) -> &mut dyn System {
        let (Systems::Separate { second: system, .. } | Systems::Shared { system, .. }) = self;
        &mut **system
    }
}

pub fn a_failing_holder_is_reported_everywhere_and_hands_over(kind: &str) -> Result<()> {
    let name = format!("{kind}/main");
    let mut systems = Systems::start(kind)?;

    let server = Launch::durable().start()?;
    let first =
        with_source(Launch::client_of(&server, "r1"), kind, &systems.keys_of_first()).start()?;
    serves(&server, "web", 0..2)?;

    // Nobody could do better, so the holder keeps the lease.
    systems.hang_first(true);
    systems.second().apply(&tasks("web", 0..3, Ready));
    report(&server, |report| report["Holder"] == "r1" && report["HolderState"] == "failing")?;
    says(&server, &["doctor"], &[&name, "its holder fails"])?;
    let finding = Finding::wait_for(&server.cli(), "failing", &[&name, "r1"])?;
    serves(&server, "web", 0..2)?;

    let second = finding.ends_by("see `rutter sources`", || {
        says(&server, &["sources"], &[&name, "its holder fails", "r1"])?;
        with_source(Launch::client_of(&server, "r2"), kind, &systems.second().keys(1)).start()
    })?;
    serves(&server, "web", 0..3)?;
    for node in [&server, &first, &second] {
        report(node, |report| report["Holder"] == "r2" && report["HolderState"] == "working")?;
    }

    systems.hang_first(false);
    Ok(())
}

pub fn rows_without_a_holder_age_and_can_be_removed(kind: &str) -> Result<()> {
    let name = format!("{kind}/main");
    let remove = ["sources", "remove", &name];
    let mut system = systems::start(kind)?;
    system.apply(&tasks("web", 0..2, Ready));

    let server = Launch::durable().start()?;
    let keys = format!(r#"{} stale_after = "3s""#, system.keys(1));
    let launch = with_source(Launch::client_of(&server, "r1"), kind, &keys);
    let reader = launch.start()?;
    serves(&server, "web", 0..2)?;
    contains(&server.cli().run(&remove)?.err, &["runs on r1, so nothing was removed"])?;

    reader.stop()?;
    serves(&server, "web", 0..0)?;
    ensure!(numbers(&server, "web")? == [0, 1], "rows that have aged stay in the catalog");

    let abandoned = || Finding::wait_for(&server.cli(), "abandoned", &[&name]);
    let reader = abandoned()?.ends_by("start a node with its block", || launch.start())?;
    serves(&server, "web", 0..2)?;

    reader.stop()?;
    abandoned()?.ends_by_its_command()?;
    let left = server.client().get_json("/v1/catalog/services")?;
    ensure!(left.as_object().is_some_and(|services| services.keys().eq(["consul"])), "{left}");
    report(&server, |report| report.is_null()).map(drop)
}
