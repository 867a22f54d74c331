//! Moving machines, switching, and going back.

use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::server::Launch;
use fakes::Consul;
use fakes::consul::FIRST_INDEX;
use serde_json::{Value, json};

use super::{Move, api, has, prints};

const END: Duration = Duration::from_secs(60);

#[test]
fn a_switch_needs_equal_answers_and_ends_following() -> Result<()> {
    let both = Move::new()?;
    let check = json!({
        "CheckID": "wb", "Name": "web", "ServiceID": "web3", "Status": "critical", "Type": "http",
        "Definition": { "HTTP": "http://10.0.0.2/", "DeregisterCriticalServiceAfter": "1m0s" },
    });
    both.consul.change(|data| {
        data.register(&json!({ "Node": "b", "SkipNodeUpdate": true, "Checks": [check] }))
    });
    let mut follower = both.follow(&[])?;
    both.rutter_has("/v1/health/node/b", "/0/Definition", json!({ "HTTP": "http://10.0.0.2/" }))?;
    both.in_rutter().put_ok("/v1/kv/a", "other")?;
    contains(&both.import("-switch", 2)?, &["key a", "Not switched"])?;
    contains(&both.import("-switch -overwrite -only=keys", 0)?, &["Switched: keys."])?;
    prints(&follower, &["keys: switched to rutter; following ends"])?;
    both.in_consul().put_ok("/v1/kv/a", "too late")?;
    both.in_consul().register_in_catalog(api("d", 80, "passing"))?;
    both.rutter_has("/v1/catalog/service/api", "/0/Node", json!("d"))?;

    contains(
        &both.import("-switch", 0)?,
        &["Switched: catalog, queries, config.", "keep their last status\n  node a"],
    )?;
    ensure!(follower.wait_end(END)?.success());
    both.rutter_has(
        "/v1/health/node/b",
        "/0/Definition/DeregisterCriticalServiceAfter",
        json!("1m0s"),
    )?;
    contains(&both.import("", 1)?, &["it was switched"])?;
    contains(&both.import("-switch", 0)?, &["Switched already"])?;
    ensure!(both.in_rutter().get("/v1/kv/a?raw")?.text() == "a");
    Ok(())
}

#[test]
fn changes_since_the_switch_flow_back() -> Result<()> {
    let both = Move::new()?;
    both.import("-switch", 0)?;
    let mut consul = both.in_consul();
    let mut rutter = both.in_rutter();
    rutter.put_ok("/v1/kv/a?flags=3", "new")?;
    rutter.delete("/v1/kv/web/a")?;
    rutter.register_in_catalog(api("d", 80, "warning"))?;
    rutter.deregister_from_catalog(r#"{"Node": "c"}"#)?;
    rutter
        .send("POST", "/v1/query", br#"{"Name": "api", "Service": {"Service": "api"}}"#)?
        .expect_status(200)?;
    rutter.put_ok("/v1/config", r#"{"Kind": "service-defaults", "Name": "api"}"#)?;
    consul.put_ok("/v1/kv/only-in-consul", "")?;
    both.consul.change(|data| data.is_old = true);
    let server = both.consul.data().nodes["n1"].clone();
    contains(
        &both.import("-back", 0)?,
        &["From rutter at", "Only in Consul\n  key only-in-consul", "all are the same"],
    )?;
    let data = both.consul.data();
    ensure!(
        data.keys["a"]["Value"] == "bmV3"
            && data.keys["a"]["Flags"] == 3
            && !data.keys.contains_key("web/a")
    );
    ensure!(data.nodes["n1"] == server && !data.nodes.contains_key("c"));
    ensure!(data.entries.contains_key(&("service-defaults".into(), "api".into())));
    has(both.in_consul(), "/v1/query/api/execute", "/Nodes/0/Checks/0/Status", &json!("warning"))?;
    both.import("-back", 0)?;
    ensure!(both.consul.data().index == data.index, "a second time nothing is written");

    let mut follower = both.follow(&["-back"])?;
    consul.put_ok("/v1/kv/web/b", "by a client that is back")?;
    rutter.put_ok("/v1/kv/web/b", "by one that is not")?;
    rutter.put_ok("/v1/kv/z", "z")?;
    has(both.in_consul(), "/v1/kv/z", "/0/Value", &json!("eg=="))?;
    prints(&follower, &["it was changed in Consul; -overwrite replaces it\n    key web/b"])?;
    both.import("-overwrite", 0)?;
    ensure!(follower.wait_end(END)?.success());
    ensure!(rutter.get("/v1/kv/web/b?raw")?.text() == "by a client that is back");
    Ok(())
}

#[test]
fn an_agent_of_rutter_takes_over_an_imported_machine() -> Result<()> {
    let both = Move { consul: Consul::live()?, rutter: Launch::durable().start()? };
    let liveness = |status| {
        let check =
            json!({ "CheckID": "serfHealth", "Name": "Serf Health Status", "Status": status });
        json!({ "Node": "d", "ID": "dddddddd-1111-4111-8111-111111111111", "Address": "10.0.0.9", "Checks": [check] })
    };
    let mut consul = both.in_consul();
    consul.register_in_catalog(api("d", 80, "passing"))?;
    consul.register_in_catalog(liveness("passing"))?;
    let follower = both.follow(&[])?;

    let agent = Launch::client()
        .args(&["-node", "d", "-bind", "127.0.0.2", "-client", "127.0.0.2"])
        .listen()?;
    eventually("the join", || {
        agent.client().put_ok(&format!("/v1/agent/join/{}", both.rutter.gossip), "")
    })?;
    both.rutter_has("/v1/catalog/node/d", "/Node/Address", json!("127.0.0.2"))?;
    let own = json!({ "Name": "api", "Port": 80, "Check": { "TTL": "1h", "Status": "passing" } });
    agent.client().register_service(&own)?;
    both.rutter_has("/v1/health/checks/api", "/0/Type", json!("ttl"))?;
    let index = both.in_rutter().get("/v1/health/checks/api")?.json()?[0]["CreateIndex"].clone();

    // Consul's agent fails, and its node is removed later. Another node shows when a round has seen each.
    consul.register_in_catalog(liveness("critical"))?;
    consul.register_in_catalog(api("e", 80, "critical"))?;
    both.rutter_has("/v1/catalog/node/e", "/Node/Node", json!("e"))?;
    ensure!(both.in_rutter().get_json("/v1/health/service/api?passing")?[0]["Node"]["Node"] == "d");
    both.import("-compare", 0)?;
    for node in ["d", "e"] {
        consul.deregister_from_catalog(json!({ "Node": node }))?;
    }
    both.rutter_has("/v1/catalog/node/e", "", Value::Null)?;
    ensure!(
        both.in_rutter().get_json("/v1/health/checks/api")?[0]["CreateIndex"] == index,
        "it was never removed"
    );

    // A client of that agent still has an index of Consul.
    for stale in ["", "&stale"] {
        let path = format!("/v1/health/service/api?index={FIRST_INDEX}&wait=10m{stale}");
        ensure!(Http::new(agent.http).timeout(END).get(&path)?.index()? < FIRST_INDEX);
    }
    drop(follower);
    both.import("-back", 0)?;
    let data = both.consul.data();
    ensure!(data.instances.contains_key(&("d".into(), "api".into())));
    ensure!(
        !data.checks.contains_key(&("d".into(), "serfHealth".into())),
        "Consul's leader would remove the node"
    );
    Ok(())
}
