//! A server and a client agent in different availability zones: each prefers the instances in its own.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, resolves};
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::{Value, json};

use super::{client, started};

fn config(zone: &str, prefer: &str, enough: u32) -> Value {
    json!({
        "node_meta": { "availability_zone": zone },
        "dns_config": { "prefer": prefer, "prefer_min_instances": enough },
    })
}

/// Registers the instance of `web` on the node `m{number}`, which has the address `10.0.0.{number}`.
fn register_in_zone(at: &Server, number: u8, zone: &str, status: &str) -> Result<()> {
    let row = json!({
        "Node": format!("m{number}"), "Address": format!("10.0.0.{number}"),
        "NodeMeta": { "availability_zone": zone },
        "Service": { "Service": "web", "Port": 80 },
        "Check": { "CheckID": "up", "ServiceID": "web", "Status": status },
    });
    at.client().register_in_catalog(&row)
}

/// The priority and the node of each SRV record, in order.
fn targets(at: &Server, name: &str) -> Result<Vec<String>> {
    let target = |record: &String| {
        let words: Vec<&str> = record.split([' ', '.']).rev().collect();
        format!("{} {}", words[7], words[4])
    };
    Ok(at.dig(&format!("{name}.consul SRV"))?.answer.iter().map(target).collect())
}

fn explains(at: &Server, words: &[&str], parts: &[&str]) -> Result<()> {
    eventually(&format!("why to print {parts:?}"), || {
        contains(&at.cli().output(&[&["why"], words].concat())?, parts)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn each_agent_prefers_its_own_zone_until_it_has_too_few_instances() -> Result<()> {
    require(&["dig"]);
    let server = Launch::durable().config(&config("a", "availability_zone", 1)).start()?;
    let launch = client("c1", &server).config(&config("b", "availability_zone", 1));
    let agent = started(&launch)?;
    for (number, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        register_in_zone(&server, number, zone, "passing")?;
    }
    let all = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
    resolves(&server, "web", &all[..2])?;
    resolves(&agent, "web", &all[2..])?;
    let found = targets(&agent, "web.service")?;
    ensure!(found == ["1 m3", "2 m1", "2 m2"] || found == ["1 m3", "2 m2", "2 m1"], "{found:?}");
    let far = ["10.0.0.1:80, far (zone a)", "withheld: it is not in zone b, which has enough"];
    explains(&agent, &["-type=A", "web"], &far)?;
    explains(&agent, &["web"], &["10.0.0.3:80, near (zone b)", "2 far with priority 2"])?;
    for list in ["health", "catalog"] {
        let rows = agent.client().get_json(&format!("/v1/{list}/service/web?near=_zone"))?;
        let node = if list == "health" { &rows[0]["Node"]["Node"] } else { &rows[0]["Node"] };
        ensure!(node == "m3" && !rows[2].is_null(), "{rows}");
    }

    // A prepared query is answered like its service, unless it has an order of its own.
    for (name, near) in [("any", ""), ("sorted", "m3")] {
        let query = json!({ "Name": name, "Service": { "Service": "web", "Near": near } });
        server
            .client()
            .send("POST", "/v1/query", query.to_string().as_bytes())?
            .expect_status(200)?;
    }
    ensure!(server.dig("any.query.consul")?.data() == all[..2]);
    explains(&server, &["-type=A", "any.query.consul"], &["it is not in zone a"])?;
    let found = targets(&server, "sorted.query")?;
    ensure!(found.len() == 3 && found[0] == "1 m3", "{found:?}");

    register_in_zone(&server, 3, "b", "critical")?;
    resolves(&agent, "web", &all[..2])?;
    let spills = "zone b has 0 usable instances (1 withheld) and needs 1: spills over to 2 far";
    explains(&agent, &["web"], &[spills])?;
    register_in_zone(&server, 3, "b", "passing")?;
    resolves(&agent, "web", &all[2..])?;

    let reload = |config: Value| {
        std::fs::write(launch.dir().join("config.json"), config.to_string())?;
        agent.client().put("/v1/agent/reload", "")
    };
    reload(config("b", "availability_zone", 2))?.expect_status(200)?;
    resolves(&agent, "web", &all)?;
    let found = targets(&agent, "web.service")?;
    ensure!(found[0] == "1 m3" && found.iter().all(|it| it.starts_with('1')), "{found:?}");
    // A reload changes the node's metadata, and so its zone.
    reload(config("a", "availability_zone", 1))?.expect_status(200)?;
    resolves(&agent, "web", &all[..2])?;
    let rejected = reload(config("b", "rack", 1))?.expect_status(500)?.text();
    ensure!(rejected.contains("dns_config.prefer \"rack\" is neither"), "{rejected}");
    reload(config("b", "none", 1))?.expect_status(200)?;
    resolves(&agent, "web", &all)
}
