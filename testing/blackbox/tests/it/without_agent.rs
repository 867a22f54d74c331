//! Instances that have no agent of their own: guests of the servers, and external checks.

use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually, on_three_servers};
use blackbox::expect::{contains, equals, has_field};
use blackbox::server::Launch;
use serde_json::json;
use std::net::TcpListener;

fn register(at: &Node, id: &str, address: &str) -> Result<()> {
    let service = json!({ "Name": id, "Address": address, "Port": 80, "Check": { "TTL": "10m" } });

    at.http().register_service(service)
}

fn put(at: &Node, path: &str) -> Result<u16> {
    Ok(at.http().put(&format!("/v1/agent/{path}"), "")?.status)
}

fn becomes_served_on(at: &Node, service: &str, nodes: &[&str]) -> Result<()> {
    eventually(service, || equals(at.passing(service)?, nodes))
}

#[test]
#[ignore = "full tier: root"]
fn a_guest_uses_any_server_and_outlives_its_host() -> Result<()> {
    on_three_servers(|cluster| {
        let [first, second, third] = &mut cluster.nodes[..] else {
            unreachable!("it has three hosts")
        };

        register(first, "own", "10.0.77.1")?;
        ensure!(put(second, "check/pass/service:own")? == 404);

        register(first, "shop", "10.1.0.7")?;
        ensure!(put(second, "check/pass/service:shop")? == 200);
        becomes_served_on(third, "shop", &["n1"])?;

        // A second registration moves the instance with its status.
        register(second, "shop", "10.1.0.7")?;
        ensure!(third.passing("shop")? == ["n2"]);

        ensure!(put(third, "service/maintenance/shop?enable=true")? == 200);
        ensure!(third.passing("shop")?.is_empty());
        ensure!(put(first, "service/maintenance/shop?enable=false")? == 200);
        becomes_served_on(third, "shop", &["n1"])?;

        first.take().kill()?;
        eventually("another host", || {
            ensure!(matches!(&third.passing("shop")?[..], [node] if node != "n1"));
            Ok(())
        })?;

        for (server, status, served) in [(&*second, "fail", 0), (&*third, "pass", 1)] {
            ensure!(put(server, &format!("check/{status}/service:shop"))? == 200);
            eventually(status, || equals(server.passing("shop")?.len(), served))?;
        }

        // The first host still has the instance on its disk, and must not bring it back.
        ensure!(put(second, "service/deregister/shop")? == 200);
        first.start()?;
        eventually("the former host", || {
            let stored = first.http().get_json("/v1/agent/services")?;
            ensure!(stored["shop"].is_null() && stored["own"].is_object(), "{stored}");
            Ok(())
        })?;

        ensure!(third.http().get_json("/v1/catalog/service/shop")? == json!([]));
        Ok(())
    })
}

/// Without pauses, a request finds a former host that still has its copy of the guest.
#[test]
#[ignore = "full tier: root"]
fn the_maintenance_of_a_guest_ends_at_any_server_wherever_it_began() -> Result<()> {
    on_three_servers(|cluster| {
        let servers = &cluster.nodes;
        register(&servers[0], "shop", "10.1.0.7")?;
        ensure!(put(&servers[0], "check/pass/service:shop")? == 200);
        becomes_served_on(&servers[0], "shop", &["n1"])?;

        for begins in servers {
            for ends in servers {
                ensure!(put(begins, "service/maintenance/shop?enable=true")? == 200);
                ensure!(begins.passing("shop")?.is_empty());

                ensure!(put(ends, "service/maintenance/shop?enable=false")? == 200);
                ensure!(ends.passing("shop")?.len() == 1);
            }
        }
        Ok(())
    })
}

/// Registers an instance that has one check, and returns the status of the response.
fn register_with(at: &Node, id: &str, check: &serde_json::Value) -> Result<u16> {
    let service = json!({ "Name": id, "Address": "10.1.0.7", "Port": 80, "Check": check });

    Ok(at.http().put("/v1/agent/service/register", service.to_string())?.status)
}

#[test]
#[ignore = "full tier: root"]
fn a_guest_shares_neither_the_health_nor_the_check_ids_of_a_server() -> Result<()> {
    on_three_servers(|cluster| {
        let [stays, fails, third] = &mut cluster.nodes[..] else {
            unreachable!("it has three hosts")
        };
        becomes_served_on(fails, "consul", &["n1", "n2", "n3"])?;

        // The first probe comes at a random time within the interval, so in effect never.
        let probe = json!({ "CheckID": "alive", "TCP": "10.1.0.7:80", "Interval": "100000h", "Status": "passing" });
        for (server, id) in
            [(&*stays, "blog"), (&*stays, "cart"), (&*fails, "shop"), (&*fails, "shop")]
        {
            ensure!(register_with(server, id, &probe)? == 200);
        }

        let heartbeat = json!({ "CheckID": "beat", "TTL": "10m" });
        ensure!(register_with(stays, "first", &heartbeat)? == 200);
        ensure!(register_with(fails, "second", &heartbeat)? == 409);

        // No server can take this guest over, because each has an instance with the same id.
        register(stays, "twin", "")?;
        register(third, "twin", "")?;
        register(fails, "twin", "10.1.0.8")?;
        for server in [&*stays, &*fails, &*third] {
            ensure!(put(server, "check/pass/service:twin")? == 200);
            ensure!(put(server, "maintenance?enable=true")? == 200);
        }
        becomes_served_on(stays, "twin", &[&fails.name])?;
        ensure!(stays.server().dig("blog.service.consul A")?.answer.len() == 1);
        stays.http().get("/v1/agent/health/service/id/blog")?.expect_status(200)?;

        fails.take().kill()?;
        becomes_served_on(stays, "twin", &[])?;
        for (service, check) in [("blog", "alive"), ("cart", "alive:cart"), ("shop", "alive:shop")]
        {
            eventually(service, || {
                let checks = stays.http().get_json(&format!("/v1/health/checks/{service}"))?;
                ensure!(checks[0]["CheckID"] == check && checks[1].is_null(), "{checks}");
                ensure!(checks[0]["Node"] != "n2" && stays.passing(service)?.len() == 1);
                Ok(())
            })?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: root"]
fn a_guest_is_served_at_every_index_while_its_server_leaves() -> Result<()> {
    on_three_servers(|cluster| {
        let [stays, leaves, _] = &cluster.nodes[..] else { unreachable!("it has three hosts") };
        becomes_served_on(leaves, "consul", &["n1", "n2", "n3"])?;
        register_with(leaves, "shop", &json!({ "TTL": "10m", "Status": "passing" }))?;
        becomes_served_on(stays, "shop", &["n2"])?;
        let first = stays.http().get("/v1/health/service/shop")?.index()?;

        ensure!(put(leaves, "leave")? == 200);
        let last = eventually("the removal of the node", || {
            let node = stays.http().get("/v1/catalog/node/n2")?;
            ensure!(node.json()?.is_null());
            node.index()
        })?;

        for index in first..=last {
            let served =
                stays.http().get_json(&format!("/v1/health/service/shop?passing&at={index}"))?;
            ensure!(served[0].is_object(), "nothing is served at index {index}");
        }
        Ok(())
    })
}

#[test]
fn an_external_check_has_thresholds_and_advice_of_its_own() -> Result<()> {
    let server =
        Launch::dev().hcl(r#"external_checks { allowed_networks = ["127.68.0.4/32"] }"#).start()?;
    let closed = TcpListener::bind("127.68.0.4:0")?.local_addr()?;

    for (name, failures, status) in [("patient", 1000, "warning"), ("strict", 1, "critical")] {
        let definition = json!({ "TCP": closed, "Interval": "1s", "FailuresBeforeWarning": 1, "FailuresBeforeCritical": failures });
        let check = json!({ "Name": name, "ServiceID": name, "Status": "passing", "Definition": definition });
        let body = json!({ "Node": "hosted", "Address": "127.68.0.4", "Service": { "Service": name }, "Check": check });
        server.client().put_ok("/v1/catalog/register", body.to_string())?;

        eventually(status, || {
            let checks = server.client().get_json(&format!("/v1/health/checks/{name}"))?;
            ensure!(checks[0]["Status"] == status, "{checks}");
            Ok(())
        })?;
    }

    let why = server.client().get("/v1/rutter/why/strict")?.text();
    ensure!(why.contains("its next probe") && !why.contains("/v1/catalog/register"), "{why}");
    Ok(())
}

#[test]
fn external_checks_run_only_within_the_allowed_networks_and_never_a_script() -> Result<()> {
    let server = Launch::dev()
        .args(&[
            "-enable-script-checks",
            r#"-hcl=external_checks { allowed_networks = ["127.68.0.4/32"] }"#,
        ])
        .start()?;
    let database = TcpListener::bind("127.68.0.4:0")?;
    let checks = [
        json!({ "Name": "inside", "ServiceID": "db", "Definition": { "TCP": database.local_addr()?, "Interval": "1s", "ScriptArgs": ["false"] } }),
        json!({ "Name": "outside", "Definition": { "HTTP": format!("http://localhost:{}/v1/status/leader", server.http.port()), "Interval": "1s" } }),
    ];
    let body = json!({ "Node": "hosted", "Address": "127.68.0.4", "Service": { "Service": "db" }, "Checks": checks });
    server.client().put_ok("/v1/catalog/register", body.to_string())?;

    eventually("the results", || {
        let found = server.client().get_json("/v1/health/node/hosted")?;
        ensure!(found[0]["Status"] == "passing" && found[1]["Status"] == "critical", "{found}");
        contains(&found.to_string(), &["not in allowed_networks"])
    })?;

    drop(database);
    eventually("the failure", || {
        has_field(&server.client().get_json("/v1/health/checks/db")?, "/0/Status", "critical")
    })
}
