//! Agents that leave, fail and return, also under another name or on a new machine.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use blackbox::wait::SOON;
use nix::sys::signal::Signal;
use serde_json::json;

use super::{client, has_liveness, is_on, lone_client, server, started};

fn joined(launch: &Launch, server: &Server) -> Result<Server> {
    let agent = launch.listen()?;
    agent.client().put_ok(&format!("/v1/agent/join/{}", server.gossip), "")?;
    Ok(agent)
}

#[test]
fn an_agent_that_leaves_is_removed_and_returns_only_with_rejoin() -> Result<()> {
    let (_, server) = server()?;
    let launch = lone_client("c1");
    let agent = joined(&launch, &server)?;
    agent.client().register_instance("web", "10.0.0.1")?;
    is_on(&server, "web", &["c1"])?;
    agent.stop()?;
    has_liveness(&server, "c1", None)?;
    ensure!(server.client().get_json("/v1/catalog/node/c1")?.is_null());

    let mut agent = launch.clone().args(&["-rejoin"]).listen()?;
    is_on(&server, "web", &["c1"])?;
    agent.cli().output(&["leave"])?;
    ensure!(agent.process.wait_end(SOON)?.success());
    is_on(&server, "web", &[])?;

    let agent = launch.listen()?;
    ensure!(std::fs::read_to_string(launch.dir().join("data/members"))?.is_empty());
    ensure!(agent.client().get_json("/v1/agent/members")?[1].is_null());
    agent.client().put_ok(&format!("/v1/agent/join/{}", server.gossip), "")?;
    is_on(&server, "web", &["c1"])
}

#[test]
fn a_killed_agent_is_critical_until_it_returns_by_itself() -> Result<()> {
    let (_, server) = server()?;
    let launch = lone_client("c1");
    let agent = joined(&launch, &server)?;
    agent.client().register_instance("web", "10.0.0.1")?;
    is_on(&server, "web", &["c1"])?;
    agent.kill()?;
    has_liveness(&server, "c1", Some("critical"))?;
    ensure!(server.client().get_json("/v1/health/service/web?passing")? == json!([]));
    let mut agent = launch.listen()?;
    has_liveness(&server, "c1", Some("passing"))?;
    is_on(&server, "web", &["c1"])?;
    agent.process.signal(Signal::SIGINT)?;
    ensure!(agent.process.wait_end(SOON)?.success());
    has_liveness(&server, "c1", None)
}

#[test]
fn a_renamed_host_keeps_its_services_and_leaves_no_rows_behind() -> Result<()> {
    let (_, server) = server()?;
    let launch = client("before", &server);
    let agent = started(&launch)?;
    agent.client().register_instance("web", "10.0.0.1")?;
    is_on(&server, "web", &["before"])?;
    agent.kill()?;
    let _renamed = started(&launch.args(&["-node", "after"]))?;
    is_on(&server, "web", &["after"])?;
    ensure!(server.client().get_json("/v1/catalog/node/before")?.is_null());
    Ok(())
}

#[test]
fn a_new_machine_takes_over_the_name_of_a_dead_one() -> Result<()> {
    let (_, server) = server()?;
    let old = started(&client("c1", &server))?;
    old.client().register_instance("old", "10.0.0.1")?;
    is_on(&server, "old", &["c1"])?;
    old.kill()?;
    let new = client("c1", &server).args(&["-retry-interval", "1s"]).listen()?;
    new.client().register_instance("new", "10.0.0.2")?;
    is_on(&server, "new", &["c1"])?;
    is_on(&server, "old", &[])?;
    has_liveness(&server, "c1", Some("passing"))?;
    let id = new.client().get_json("/v1/agent/self")?["Config"]["NodeID"].take();
    ensure!(server.client().get_json("/v1/catalog/node/c1")?["Node"]["ID"] == id);
    Ok(())
}

#[test]
fn an_agent_that_is_killed_between_two_saves_keeps_the_latest_change() -> Result<()> {
    let (_, server) = server()?;
    let launch = client("c1", &server);
    let agent = started(&launch)?;
    let path = "/v1/kv/color?raw&stale";
    let journal = launch.dir().join("data/held-changes");

    // A change may fall into a save of all rows, so the test goes on until one is only in the journal.
    let mut changes = 0;
    let mut latest = String::new();
    eventually("the latest change is in the journal", || {
        let appended = std::fs::read(&journal).unwrap_or_default();
        if changes > 0 && String::from_utf8_lossy(&appended).contains(&latest) {
            return Ok(());
        }

        changes += 1;
        latest = format!("<color {changes}>");
        agent.client().put_ok("/v1/kv/color", &latest)?;
        agent.client().get(path)?;
        anyhow::bail!("{changes} changes were made")
    })?;

    server.kill()?;
    agent.kill()?;
    ensure!(launch.listen()?.client().get(path)?.body == latest.as_bytes());
    Ok(())
}
