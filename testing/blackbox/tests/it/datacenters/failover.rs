//! A prepared query that has failed over: its explanation, and its answers while servers are away.

use super::requests::join;
use super::{instance, knows, resolves, server_in};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::wait::let_pass;
use serde_json::json;
use std::time::Duration;

fn create_query(at: &Server, service: &str) -> Result<()> {
    let query = json!({ "Name": service, "Service": { "Service": service, "Failover": { "NearestN": 1 } } });
    at.client()
        .send("POST", "/v1/query", query.to_string().as_bytes())?
        .expect_status(200)
        .map(drop)
}

/// `why` comes first, so that it must fetch the rows itself.
fn why_agrees_with_dns(at: &Server) -> Result<()> {
    for (name, status, explanation) in [
        ("db.query.consul", "NOERROR", "NOERROR with 1 record (the query has failed over to dc2)"),
        (
            "web.query.dc2.consul",
            "NOERROR",
            "NOERROR with 1 record (the query has failed over to dc1)",
        ),
        ("db.service.dc2.consul", "NOERROR", "DNS   serves 1 of 1"),
        ("_db._tcp.service.DC2.consul.", "NOERROR", "DNS   serves 1 of 1"),
        ("of-db.node.dc2.consul", "NOERROR", "NOERROR with 1 record"),
        ("web.service.dc2.consul", "NXDOMAIN", "DNS   serves 0 of 0"),
        ("db.service.dc9.consul", "NXDOMAIN", "no such datacenter"),
        ("none.query.consul", "NXDOMAIN", "NXDOMAIN with 0 records"),
    ] {
        eventually(name, || {
            contains(&at.cli().run(&["why", name])?.out, &[explanation])?;
            at.dig(name)?.has_status(status)
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_failover_is_explained_and_is_never_denied_for_lack_of_a_server() -> Result<()> {
    let home = server_in("dc1", "n1").start()?;
    let far = server_in("dc2", "f1").start()?;
    join(&home, &far)?;
    home.client().register_in_catalog(instance("web", "10.1.0.1"))?;
    far.client().register_in_catalog(instance("db", "10.2.0.1"))?;
    for (at, service) in [(&home, "db"), (&home, "none"), (&far, "web")] {
        create_query(at, service)?;
    }

    let agent = Launch::client_of(&home, "c1").start()?;
    knows(&agent, &["dc1", "dc2"])?;
    why_agrees_with_dns(&home)?;
    why_agrees_with_dns(&agent)?;

    far.kill()?;
    never_denies(&home)?;
    home.client().get("/v1/query/db/execute")?.expect_status(500)?;
    let why = |name| home.cli().run(&["why", name]);
    contains(&why("db.query.consul")?.out, &["the last known instances of dc2"])?;
    contains(&why("none.query.consul")?.out, &["SERVFAIL", "dc2, which does not respond"])?;

    home.kill()?;
    never_denies(&agent)
}

fn never_denies(at: &Server) -> Result<()> {
    eventually("the loss", || at.client().get("/v1/query/none/execute?stale")?.expect_status(500))?;
    ensure!(at.dig("none.query.consul")?.status == "SERVFAIL");

    resolves(at, "db.query.consul", "10.2.0.1")?;
    contains(&at.client().get("/v1/query/db/execute?stale")?.text(), &["10.2.0.1"])
}

#[test]
#[ignore = "full tier: other programs"]
fn a_new_agent_denies_no_datacenter_before_it_has_learned_them() -> Result<()> {
    let home = server_in("dc1", "n1").start()?;
    let agent = Launch::client().args(&["-node=c1"]).listen()?;
    let name = "db.service.dc2.consul";
    ensure!(agent.dig(name)?.status == "SERVFAIL");

    agent.cli().output(&["join", &home.gossip.to_string()])?;
    eventually("a denial", || agent.dig(name)?.has_status("NXDOMAIN"))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_new_server_knows_a_datacenter_that_is_down_until_it_is_given_up() -> Result<()> {
    let home = server_in("dc1", "n1").start()?;
    let far = server_in("dc2", "f1").start()?;
    join(&home, &far)?;
    far.kill()?;
    eventually("the failure", || contains(&home.cli().output(&["members", "-wan"])?, &["failed"]))?;

    let flags = ["-bootstrap-expect=2", "-join", &home.gossip.to_string()];
    let new = server_in("dc1", "n2").args(&flags).start()?;
    eventually("the join", || contains(&new.cli().output(&["members", "-wan"])?, &["n1.dc1"]))?;

    // A server revises what it has borrowed a quarter of a second after it has joined.
    let_pass(Duration::from_secs(1));
    knows(&new, &["dc1", "dc2"])?;
    ensure!(new.dig("db.service.dc2.consul")?.status == "SERVFAIL");

    home.cli().output(&["force-leave", "-wan", "f1.dc2"])?;
    knows(&new, &["dc1"])
}
