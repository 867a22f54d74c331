//! Agents that are configured wrongly are refused with the reason, and change nothing.

use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::server::Launch;

use super::{client, is_on, lone_client, nodes_of, server, started};

#[test]
fn an_agent_that_does_not_fit_is_refused_and_keeps_its_registrations() -> Result<()> {
    let (_, server) = server()?;
    let first = started(&client("c1", &server))?;
    first.client().register_instance("web", "10.0.0.1")?;
    is_on(&server, "web", &["c1"])?;
    let key = "MDEyMzQ1Njc4OWFiY2RlZg==";
    for (launch, reason) in [
        (lone_client("c2").args(&["-datacenter", "other"]), "datacenter"),
        (lone_client("c3").args(&["-encrypt", key]), "key"),
        (lone_client("c1"), "name"),
    ] {
        let agent = launch.listen()?;
        agent.client().register_instance("web", "10.0.0.2")?;
        let path = format!("/v1/agent/join/{}", server.gossip);
        contains(&agent.client().put(&path, "")?.expect_status(500)?.text(), &[reason])?;
        ensure!(agent.client().get_json("/v1/agent/services")?["web-10.0.0.2"].is_object());
        ensure!(agent.client().get_json("/v1/status/leader")? == "");
    }
    ensure!(nodes_of(&server, "web")? == serde_json::json!(["c1"]));
    Ok(())
}

#[test]
fn an_agent_refuses_the_directory_of_a_server_or_of_another_agent() -> Result<()> {
    let (of_server, server) = server()?;
    let of_agent = client("c1", &server);
    let _agent = started(&of_agent)?;
    server.stop()?;
    for (launch, reason) in [(of_server, "add -server"), (of_agent, "another process")] {
        let (status, output) =
            Launch::client().args(&["-data-dir"]).args(&[launch.dir().join("data")]).run()?;
        ensure!(status.code() == Some(1) && output.contains(reason), "{status}: {output}");
    }
    let (status, output) = Launch::client().hcl(r#"replica = "half""#).run()?;
    ensure!(status.code() == Some(1) && output.contains(r#"use "partial" or "full""#), "{output}");
    Ok(())
}

#[test]
fn damaged_saved_rows_are_fetched_again() -> Result<()> {
    let (_, server) = server()?;
    server.client().register_instance("web", "10.0.0.1")?;
    let launch = client("c1", &server).hcl("leave_on_terminate = false");
    let agent = started(&launch)?;
    is_on(&agent, "web", &["s1"])?;
    agent.stop()?;
    let file = launch.dir().join("data/held");
    let mut bytes = std::fs::read(&file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes)?;
    let agent = started(&launch)?;
    agent.process.wait_for_output(&["saved rows ignored"])?;
    is_on(&agent, "web", &["s1"])
}
