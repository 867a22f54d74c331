//! A restore into a running cluster: everything that follows the catalog follows it, and it is durable.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::cluster::{eventually, on_three_servers, three_on_loopback_with, while_reading};
use blackbox::expect::{comes_to, resolves};
use blackbox::rng::Rng;
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::json;

use super::{has, put, register_web, save, while_writing};

const SHORT_TTL: &str = r#"session_ttl_min = "1s""#;

fn create_session(at: &Server, ttl: &str) -> Result<String> {
    at.client().create_session(&json!({ "TTL": ttl, "NodeChecks": [] }))
}

fn has_session(at: &Server, id: &str) -> Result<bool> {
    Ok(at.client().get_json(&format!("/v1/session/info/{id}"))?[0].is_object())
}

/// Starts a client agent with a source and a sink.
fn start_agent(server: &Server) -> Result<(Launch, Server)> {
    let blocks = r#"
        source "file" "static" { path = "services.d" }
        sink "template" "colour" { contents = "{{ keyOrDefault \"colour\" \"\" }}" destination = "colour" }"#;
    let join = server.gossip.to_string();
    let launch =
        Launch::client().args(&["-node", "c1", "-join", &join, "-hcl", blocks, "-hcl", SHORT_TTL]);
    fs::create_dir(launch.dir().join("services.d"))?;
    let agent = launch.start_until("the agent's node", |agent| {
        ensure!(agent.client().get_json("/v1/health/node/c1")?[0].is_object(), "no check");
        Ok(())
    })?;
    Ok((launch, agent))
}

/// Restores an archive while each node has a blocking query for a changed key, a removed key and a service.
fn restore_while_waiting(at: &Server, nodes: &[&Server], archive: &[u8]) -> Result<()> {
    let paths = ["/v1/kv/colour?", "/v1/kv/later?", "/v1/kv/?keys", "/v1/health/service/web?stale"];
    std::thread::scope(|scope| {
        let mut waiting = Vec::new();
        for (node, path) in nodes.iter().flat_map(|node| paths.map(|path| (node, path))) {
            let mut http = node.client();
            let before = http.get(path)?;
            waiting.push(scope.spawn(move || {
                let after = http.get(&format!("{path}&index={}&wait=10m", before.index()?))?;
                ensure!(
                    after.index()? > before.index()? && after.body != before.body,
                    "{path}: {after:?}"
                );
                Ok(())
            }));
        }
        at.client().put_ok("/v1/snapshot", archive)?;
        waiting.into_iter().try_for_each(|one| one.join().expect("a query does not panic"))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn queries_dns_sinks_sources_sessions_and_agents_follow_a_restore() -> Result<()> {
    require(&["dig"]);
    let servers = three_on_loopback_with(|launch| launch.hcl(SHORT_TTL))?;
    let (launch, agent) = start_agent(&servers[0])?;
    let nodes = [&servers[0], &servers[1], &agent];
    let register = |at: &Server, name: &str| {
        let service = json!({ "Name": name, "Address": "10.0.0.7" }).to_string();
        at.client().register_service(service)
    };
    put(&agent, "colour", "red")?;
    register_web(&agent, "10.0.0.1")?;
    register(&agent, "removed")?;
    resolves(&servers[1], "removed", &["10.0.0.7"])?;
    let lasting = create_session(&agent, "1h")?;
    let short = create_session(&agent, "1s")?;
    let archive = save(&agent)?;

    put(&agent, "colour", "blue")?;
    put(&agent, "later", "1")?;
    register_web(&agent, "10.0.0.2")?;
    agent.client().deregister_service("removed")?;
    register(&agent, "of-agent")?;
    register(&servers[1], "of-server")?;
    fs::write(launch.dir().join("services.d/list"), "of-source 10.0.0.7:1\n")?;
    for id in [&lasting, &short] {
        agent.client().put_ok(&format!("/v1/session/destroy/{id}"), "")?;
    }
    let later = create_session(&agent, "1h")?;
    resolves(&agent, "of-source", &["10.0.0.7"])?;
    nodes.iter().try_for_each(|node| resolves(node, "web", &["10.0.0.2"]))?;
    comes_to(&launch.dir().join("colour"), "blue")?;

    restore_while_waiting(&agent, &nodes, &archive)?;
    for node in nodes {
        has(node, "colour", Some("red"))?;
        has(node, "later", None)?;
        resolves(node, "web", &["10.0.0.1"])?;
        resolves(node, "removed", &[])?;
        for service in ["of-agent", "of-server", "of-source"] {
            resolves(node, service, &["10.0.0.7"])?;
        }
        ensure!(!has_session(node, &later)?, "a later session is left");
        node.client().put_ok(&format!("/v1/session/renew/{lasting}"), "")?;
        put(node, "own-write", node.http.to_string())?;
        let read = node.client().get("/v1/kv/own-write?raw&stale")?.text();
        ensure!(read == node.http.to_string(), "{read}");
    }
    comes_to(&launch.dir().join("colour"), "red")?;
    eventually("the restored session to expire", || {
        ensure!(!has_session(&agent, &short)?, "it is alive");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_restore_under_load_fails_no_request_and_survives_a_power_failure() -> Result<()> {
    on_three_servers(|cluster| {
        let leader = cluster.settled()?;
        let [follower, other] = cluster.others(leader);
        register_web(cluster.nodes[0].server(), "10.0.0.1")?;
        put(cluster.nodes[0].server(), "colour", "red")?;
        cluster.settled()?;
        while_reading(cluster, &[0, 1, 2], "stale", |cluster| {
            while_writing(cluster, &[0, 1, 2], |cluster| {
                let at = cluster.nodes[follower].server();
                let archive = save(at)?;
                put(at, "colour", "blue")?;
                at.client().put_ok("/v1/snapshot", archive).map(drop)
            })
        })?;
        let index = cluster.nodes[0].http().get("/v1/kv/colour")?.index()?;
        (0..3).try_for_each(|nth| cluster.nodes[nth].lose_power(0))?;
        cluster.start_all()?;
        has(cluster.nodes[other].server(), "colour", Some("red"))?;
        ensure!(cluster.nodes[other].http().get("/v1/kv/colour")?.index()? == index);
        Ok(())
    })
}

#[test]
fn an_archive_above_the_limit_for_bodies_is_restored_into_a_new_cluster() -> Result<()> {
    let old = Launch::dev().start()?;
    let mut random = Rng::new(1);
    let values: Vec<Vec<u8>> =
        (0..11).map(|_| (0..64_000).flat_map(|_| random.next().to_le_bytes()).collect()).collect();
    values.iter().enumerate().try_for_each(|(number, it)| put(&old, &number.to_string(), it))?;
    let archive = save(&old)?;
    let highest = old.client().get("/v1/kv/10")?.index()?;
    ensure!(archive.len() > 5 << 20, "{} bytes", archive.len());
    let new = Launch::dev().start()?;
    new.client().put_ok("/v1/snapshot", archive)?;
    for (number, value) in values.iter().enumerate() {
        ensure!(new.client().get(&format!("/v1/kv/{number}?raw"))?.body == *value, "{number}");
    }
    ensure!(
        new.client().get("/v1/kv/?keys")?.index()? > highest,
        "the index is below the old cluster's"
    );
    Ok(())
}
