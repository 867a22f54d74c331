//! What an agent holds, and how it follows the changes.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{equals, resolves};
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::json;

use super::{client, is_on, server, started};

const INSTANCES: &str = r#"rutter_catalog_rows{table="instances"}"#;

fn holds_instances(agent: &Server, count: u64) -> Result<()> {
    eventually(&format!("{count} instances"), || equals(agent.metric(INSTANCES)?, count))
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_holds_what_is_requested_until_nobody_needs_it() -> Result<()> {
    require(&["dig"]);
    let (_, server) = server()?;
    for (service, address) in [("web", "10.0.0.1"), ("web", "10.0.0.2"), ("db", "10.0.0.3")] {
        server.client().register_instance(service, address)?;
    }
    let agent = started(&client("c1", &server))?;
    let forgetful = started(&client("c2", &server).hcl(r#"replica_idle_time = "1s""#))?;
    let full = started(&client("c3", &server).hcl(r#"replica = "full""#))?;
    holds_instances(&full, 4)?;
    ensure!(agent.metric(INSTANCES)? == 0);
    resolves(&agent, "web", &["10.0.0.1", "10.0.0.2"])?;
    ensure!(agent.metric(INSTANCES)? == 2);

    // Only the rows of the new instance and the service's indexes are sent, and nothing of other services.
    let received = || agent.metric("rutter_replica_rows_received_total");
    let before = received()?;
    server.client().register_instance("db", "10.0.0.4")?;
    server.client().register_instance("web", "10.0.0.5")?;
    resolves(&agent, "web", &["10.0.0.1", "10.0.0.2", "10.0.0.5"])?;
    ensure!((1..=4).contains(&(received()? - before)), "{before}, then {}", received()?);

    // A blocking query keeps its service, however long it waits.
    let index = forgetful.client().get("/v1/health/service/db")?.index()?;
    resolves(&forgetful, "web", &["10.0.0.1", "10.0.0.2", "10.0.0.5"])?;
    std::thread::scope(|scope| {
        let path = format!("/v1/health/service/db?index={index}&wait=60s");
        let mut http = forgetful.client();
        let waiting = scope.spawn(move || http.get_json(&path));
        holds_instances(&forgetful, 2)?;
        agent.client().register_instance("db", "10.0.0.6")?;
        let rows = waiting.join().expect("it does not panic")?;
        ensure!(rows[2].is_object(), "{rows}");
        Ok(())
    })?;
    holds_instances(&forgetful, 0)?;
    resolves(&forgetful, "db", &["10.0.0.3", "10.0.0.4", "10.0.0.6"])
}

#[test]
fn a_default_read_on_one_agent_has_what_another_has_written() -> Result<()> {
    let (_, server) = server()?;
    let agents = [started(&client("c1", &server))?, started(&client("c2", &server))?];
    let [mut writer, mut reader] = agents.each_ref().map(Server::client);
    for round in 0..50 {
        writer.put_ok("/v1/kv/count", round.to_string())?;
        let other = reader.get("/v1/kv/count?raw")?;
        let own = writer.get("/v1/kv/count?raw&stale")?;
        ensure!([other.text(), own.text()] == [round.to_string(), round.to_string()]);
    }
    Ok(())
}

#[test]
fn the_commands_of_an_operator_work_on_an_agent() -> Result<()> {
    let (_, server) = server()?;
    let agent = started(&client("c1", &server))?;
    server.client().register_instance("web", "10.0.0.1")?;
    let cli = agent.cli();
    for (words, expected) in [
        (&["members"][..], "client"),
        (&["info"], "known_servers = 1"),
        (&["operator", "raft", "list-peers"], "leader"),
        (&["catalog", "services"], "web"),
        (&["why", "web"], "registered"),
    ] {
        let output = cli.output(words)?;
        ensure!(output.contains(expected), "{words:?}: {output}");
    }
    let why = |at: &Server| at.client().get_json("/v1/rutter/why/web");
    ensure!(why(&agent)?["Instances"] == why(&server)?["Instances"], "{}", why(&agent)?);
    equals(agent.client().get_json("/v1/status/peers")?, json!([server.server.to_string()]))?;
    agent.client().put_ok("/v1/rutter/drain/web@s1", "")?;
    ensure!(server.client().get_json("/v1/health/service/web?passing")? == json!([]));
    Ok(())
}

/// An agent without and with a source for a directory, which is empty.
fn with_files(server: &Server) -> Result<(Launch, Launch)> {
    let launch = client("c1", server).hcl("leave_on_terminate = false");
    let files = launch.dir().join("services");
    std::fs::create_dir(&files)?;
    let block = format!("source \"file\" \"main\" {{ path = {:?} }}", files.display().to_string());
    Ok((launch.clone(), launch.hcl(&block)))
}

/// Gives that source nine instances on other hosts, and waits until the server has them.
fn list_nine(launch: &Launch, server: &Server) -> Result<()> {
    let service = |host: u8| json!({ "id": format!("far-{host}"), "name": "far", "address": format!("10.9.0.{host}") });
    let services = json!({ "services": Vec::from_iter((1..=9).map(service)) });
    std::fs::write(launch.dir().join("services/far.json"), services.to_string())?;
    eventually("nine instances", || {
        let rows = server.client().get_json("/v1/catalog/service/far")?;
        ensure!(rows[8].is_object(), "{rows}");
        Ok(())
    })
}

#[test]
fn a_source_that_was_removed_is_withdrawn_although_the_saved_rows_are_older() -> Result<()> {
    let (_, server) = server()?;
    let (without, with) = with_files(&server)?;
    started(&with)?.stop()?;
    let held = with.dir().join("data/held");
    let older = std::fs::read(&held)?;
    let agent = started(&with)?;
    list_nine(&with, &server)?;
    agent.kill()?;
    std::fs::write(held, older)?;
    let _agent = started(&without)?;
    is_on(&server, "far", &[])
}

#[test]
fn a_source_that_was_removed_is_withdrawn_although_nobody_read_its_instances() -> Result<()> {
    let (_, server) = server()?;
    server.client().register_instance("web", "10.0.0.1")?;
    let (without, with) = with_files(&server)?;
    let agent = started(&with.clone().hcl(r#"replica_idle_time = "1s""#))?;
    list_nine(&with, &server)?;
    // What is read later is not released earlier.
    eventually("ten instances", || {
        agent.client().get_json("/v1/catalog/service/web")?;
        ensure!(agent.metric(INSTANCES)? == 10);
        Ok(())
    })?;
    holds_instances(&agent, 9)?;
    agent.stop()?;
    let _agent = started(&without)?;
    is_on(&server, "far", &[])
}
