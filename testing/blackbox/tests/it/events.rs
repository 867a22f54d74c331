//! What gossip carries between three servers: events and coordinates.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::{eventually, three_on_loopback};
use blackbox::expect::has_field;
use blackbox::golang;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed, require};
use serde_json::{Value, json};

fn fire(at: &Server, target: &str) -> Result<()> {
    at.client().put_ok(&format!("/v1/event/fire/{target}"), "x").map(drop)
}

/// Waits until a server lists exactly these events, as `NAME@TIME`, in any order.
fn lists(at: &Server, expected: &[&str]) -> Result<()> {
    eventually("the events", || {
        let events = at.client().get_json("/v1/event/list")?;
        let shown = |it: &Value| format!("{}@{}", it["Name"].as_str().unwrap_or(""), it["LTime"]);
        let mut found: Vec<_> = events.as_array().into_iter().flatten().map(shown).collect();
        found.sort();
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
}

#[test]
fn an_event_reaches_the_nodes_that_it_is_addressed_to_and_none_that_joins_later() -> Result<()> {
    let [one, two, three] = three_on_loopback()?;
    let web = json!({ "Name": "web", "Tags": ["blue"] });
    two.client().register_service(&web)?;
    let own = three.client().get_json("/v1/agent/self")?;
    let name = own["Config"]["NodeName"].as_str().context("no name")?;

    fire(&one, "a?service=we&tag=blue")?;
    fire(&one, &format!("b?node={name}"))?;
    fire(&one, "c?service=web&tag=green")?;
    fire(&one, "d")?;
    lists(&two, &["a@2", "d@5"])?;
    fire(&two, "e")?;
    lists(&one, &["d@5", "e@6"])?;
    lists(&three, &["b@3", "d@5", "e@6"])?;

    let join = ["-bootstrap-expect=3", "-node=n4", "-join", &one.gossip.to_string()];
    let late = Launch::durable().args(&join).listen()?;
    eventually("it has joined", || {
        let stats = &late.client().get_json("/v1/agent/self")?["Stats"]["serf_lan"];
        has_field(stats, "/event_time", "7")
    })?;
    fire(&late, "f")?;
    lists(&one, &["d@5", "e@6", "f@7"])?;
    fire(&one, "g")?;
    lists(&late, &["f@7", "g@8"])
}

#[test]
#[ignore = "full tier: other programs"]
fn clients_get_the_events_and_coordinates_of_other_nodes() -> Result<()> {
    let go = golang::program("api")?;
    let packages = installed("python");
    let modules = installed("node");
    require(&["python3", "node"]);
    let [_leader, one, other] = three_on_loopback()?;
    let clients = workspace().join("testing/clients");
    let [mut go, mut python, mut node] = [go, "python3".into(), "node".into()].map(Command::new);
    go.arg("neighbours");
    python.arg("-B").arg(clients.join("python/neighbours.py")).env("PYTHONPATH", packages);
    node.arg(clients.join("node/neighbours.js")).env("NODE_PATH", modules.join("node_modules"));
    for mut program in [go, python, node] {
        program.args([one.http.to_string(), other.http.to_string()]);
        program.env_remove("CONSUL_HTTP_ADDR").env_remove("CONSUL_HTTP_TOKEN");
        let output = printed(program)?;
        ensure!(output.ends_with("walked through\n"), "it ended early:\n{output}");
    }
    let mut http = other.client();
    let own = http.get_json("/v1/agent/self")?["Coord"].take();
    let has_moved = |it: &Value| it["Vec"][0].as_f64().is_some_and(|first| first != 0.0);
    ensure!(has_moved(&own), "{own}");
    eventually("a coordinate between datacenters", || {
        let listed = http.get_json("/v1/coordinate/datacenters")?[0]["Coordinates"].take();
        let mut all = listed.as_array().into_iter().flatten();
        ensure!(all.any(|row| has_moved(&row["Coord"])), "{listed}");
        Ok(())
    })?;
    eventually("all have written their coordinate", || {
        let metrics = http.get("/v1/agent/metrics?format=prometheus")?.text();
        let rows = metrics.lines().find(|line| line.contains("\"coordinates\""));
        ensure!(rows.is_some_and(|line| line.ends_with(" 3")), "{rows:?}");
        Ok(())
    })
}
