//! What an agent holds for a read whose rows are many.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::equals;
use blackbox::server::Server;
use serde_json::json;

use super::{client, cut_off, server, started};

const KEYS: &str = r#"rutter_catalog_rows{table="kv"}"#;
const INSTANCES: &str = r#"rutter_catalog_rows{table="instances"}"#;

fn value(number: u8) -> Vec<u8> {
    vec![b'a' + number; 500 << 10]
}

fn put_values(at: &Server, prefix: &str, numbers: std::ops::Range<u8>) -> Result<()> {
    let mut http = at.client();
    numbers
        .into_iter()
        .try_for_each(|it| http.put_ok(&format!("/v1/kv/{prefix}{it}"), value(it)).map(drop))
}

#[test]
fn names_of_keys_come_from_a_server_and_outlive_it() -> Result<()> {
    let (_, server) = server()?;
    put_values(&server, "vault/logical/", 0..4)?;
    let agent = started(&client("c1", &server))?;
    let mut http = agent.client();
    let path = "/v1/kv/vault/?keys&separator=/";
    let first = http.get(path)?;
    ensure!(first.text().trim() == r#"["vault/logical/"]"#, "{}", first.text());
    let index = first.index()?;
    let mut other = agent.client();
    let waiting =
        std::thread::spawn(move || other.get_json(&format!("{path}&index={index}&wait=60s")));
    server.client().put_ok("/v1/kv/vault/core/lock", "1")?;
    let both = json!(["vault/core/", "vault/logical/"]);
    ensure!(waiting.join().expect("it does not panic")? == both);
    ensure!(agent.metric(KEYS)? == 0);

    cut_off(&agent, server)?;
    let last = http.get(&format!("{path}&stale"))?;
    ensure!(
        serde_json::from_str::<serde_json::Value>(&last.text())? == both
            && last.header("x-rutter-age").is_some(),
        "{last:?}"
    );
    let unchanged = http.get(&format!("{path}&stale&index={}&wait=300ms", last.index()?))?;
    ensure!(unchanged.index()? == last.index()?);
    ensure!(http.get("/v1/kv/vault/?keys&stale")?.status == 500, "it was never read");
    Ok(())
}

#[test]
fn a_large_prefix_is_held_from_its_second_read_on() -> Result<()> {
    let (_, server) = server()?;
    put_values(&server, "large/", 0..6)?;
    let agent = started(&client("c1", &server))?;
    let mut http = agent.client();
    let path = "/v1/kv/large/?recurse";
    let expected = server.client().get(path)?;
    for held in [0, 6] {
        let read = http.get(path)?;
        ensure!(read.text() == expected.text() && read.index()? == expected.index()?);
        ensure!(read.header("content-type") == expected.header("content-type"));
        ensure!(agent.metric(KEYS)? == held);
    }
    put_values(&agent, "large/", 6..7)?;
    cut_off(&agent, server)?;
    for number in [0, 5, 6] {
        let read = http.get(&format!("/v1/kv/large/{number}?raw&stale"))?;
        ensure!(read.text().as_bytes() == value(number), "key {number}");
    }
    Ok(())
}

#[test]
fn keys_that_an_agent_blocks_or_denies_are_not_listed_by_its_server_either() -> Result<()> {
    let (_, server) = server()?;
    put_values(&server, "app/secret/", 0..3)?;
    server.client().put_ok("/v1/kv/app/open", "1")?;
    let blocks = r#"http_config { block_endpoints = ["/v1/kv/app/secret"] }"#;
    let agent = started(&client("c1", &server).hcl(blocks))?;
    ensure!(agent.client().get_json("/v1/kv/app/?keys")? == json!(["app/open"]));
    let denies = r#"acl { enabled = true default_policy = "deny" }"#;
    let stricter = client("c2", &server).hcl(denies).listen()?;
    eventually("no key", || {
        let read = stricter.client().get("/v1/kv/app/?keys")?;
        assert!(!read.text().contains("app/"), "{}", read.text());
        ensure!(read.status < 500, "{read:?}");
        Ok(())
    })?;
    Ok(())
}

#[test]
fn beyond_its_limit_an_agent_releases_the_largest_rows_and_servers_answer() -> Result<()> {
    let (_, server) = server()?;
    put_values(&server, "large/", 0..3)?;
    let agent = started(&client("c1", &server).hcl("replica_max_bytes = 4194304"))?;
    let mut http = agent.client();
    let mut count =
        |path| Ok::<_, anyhow::Error>(http.get_json(path)?.as_array().map_or(0, Vec::len));
    agent.client().put_ok("/v1/kv/small", "1")?;
    ensure!(count("/v1/kv/small")? == 1 && count("/v1/kv/large/?recurse&stale")? == 3);
    ensure!(agent.metric(KEYS)? == 4);
    put_values(&server, "large/", 3..10)?;
    eventually("only the small key", || {
        ensure!(agent.metric(KEYS)? == 1 && agent.metric("rutter_replica_bytes")? < 1 << 20);
        Ok(())
    })?;
    ensure!(count("/v1/kv/large/?recurse&stale")? == 10 && agent.metric(KEYS)? == 1);
    ensure!(agent.process.output().contains("raise replica_max_bytes"));
    Ok(())
}

/// APISIX reads the instances again when this index moves.
#[test]
fn a_query_for_the_list_of_services_returns_after_a_change_of_an_instance() -> Result<()> {
    let (_, server) = server()?;
    server.client().register_instance("web", "10.0.0.1")?;
    let agent = started(&client("c1", &server))?;
    let before = agent.client().get("/v1/catalog/services")?;

    let path = format!("/v1/catalog/services?index={}&wait=10m", before.index()?);
    let mut http = agent.client();
    let waiting = std::thread::spawn(move || http.get(&path));
    eventually("the wait", || equals(agent.metric("rutter_http_blocked_queries")?, 1))?;
    server.client().register_instance("web", "10.0.0.2")?;

    let after = waiting.join().expect("it does not panic")?;
    ensure!(after.body == before.body && after.index()? > before.index()?);
    Ok(())
}

#[test]
fn the_list_of_services_needs_no_instance_and_outlives_a_restart_without_a_server() -> Result<()> {
    let (_, server) = server()?;
    server.client().register_instance("web", "10.0.0.1")?;
    let launch = client("c1", &server).hcl("leave_on_terminate = false");
    let agent = started(&launch)?;
    let mut http = agent.client();
    let path = "/v1/catalog/services";
    ensure!(http.get_json(path)? == json!({ "consul": [], "web": [] }));

    let received = || agent.metric("rutter_replica_rows_received_total");
    let before = received()?;
    server.client().register_instance("web", "10.0.0.2")?;
    let index = http.get(path)?.index()?;
    ensure!(index == server.client().get(path)?.index()? && received()? == before);
    let waiting =
        std::thread::spawn(move || http.get_json(&format!("{path}?index={index}&wait=60s")));
    let tagged = json!({ "ID": "web-3", "Name": "web", "Tags": ["v2", "a"] });
    server.client().register_service(&tagged)?;
    let expected = json!({ "consul": [], "web": ["v2", "a"] });
    ensure!(waiting.join().expect("it does not panic")? == expected);
    ensure!(agent.metric(INSTANCES)? == 0);

    server.kill()?;
    agent.stop()?;
    ensure!(launch.listen()?.client().get_json(&format!("{path}?stale"))? == expected);
    Ok(())
}
