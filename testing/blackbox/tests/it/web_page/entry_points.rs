//! The names and ports that the web UI shows for a service. `dig` confirms that the listed DNS names exist.

use anyhow::{Context, Result, ensure};
use blackbox::aws::{CloudMap, records, text, with_cloud_map};
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use fakes::Mesos;
use serde_json::{Value, json};

use super::{ROOT, protected, ready, write};

fn rows(server: &Server, service: &str) -> Result<Vec<Value>> {
    let found = server.client().get_json(&format!("/v1/rutter/entry-points/{service}"))?;
    found["Rows"].as_array().cloned().context("no rows")
}

/// The entry points as `KIND ADDRESS PORTS`.
fn listed(server: &Server, service: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for row in rows(server, service)? {
        lines.push(format!("{} {} {}", text(&row["Kind"])?, text(&row["Address"])?, row["Ports"]));
    }
    Ok(lines)
}

fn register(server: &Server, node: &str, service: &Value) -> Result<()> {
    write(server, "register", &json!({ "Node": node, "Address": "127.0.0.2", "Service": service }))
}

/// Waits until the service has these entry points among others, and until each of its DNS names has records.
fn check(server: &Server, service: &str, expected: &[&str]) -> Result<()> {
    until("the entry points are listed and resolve", SOON, || {
        let listed = listed(server, service)?;
        for start in expected {
            ensure!(listed.iter().any(|line| line.starts_with(start)), "no {start} in {listed:#?}");
        }

        for row in rows(server, service)?.iter().filter(|row| row["Kind"] == "dns") {
            let kind = if row["Ports"] == json!([]) { "A" } else { "SRV" };
            let question = format!("{} {kind}", text(&row["Address"])?);
            ensure!(!server.dig(&question)?.answer.is_empty(), "{question} has no records");
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_names_of_a_service_are_listed_for_every_zone_and_resolve() -> Result<()> {
    on_own_machine(&["dig"], || {
        let master = Mesos::recorded(3)?;
        let source = json!({ "mesos": { "main": { "masters": [master.url()] } } });
        let server = with_cloud_map(Launch::dev(), "")
            .config(&json!({ "source": source, "mesos_dns": {}, "alt_domain": "example" }))
            .hcl(r#"sink "vip" "all" { datapath = "user" range = "127.9.0.0/16" }"#)
            .start()?;

        let ports = json!([{ "Name": "http", "Port": 8080, "Default": true }, { "Name": "admin", "Port": 81 }]);
        register(
            &server,
            "a",
            &json!({ "Service": "shop", "Ports": ports, "Meta": { "VIP_0": "/shop:80" } }),
        )?;
        let expected = [
            "dns shop.service.example [8080]",
            "dns admin.port.shop.service.consul [81]",
            "dns shop.consul.l4lb.thisdcos.directory",
            "virtual-ip 127.9.",
        ];
        check(&server, "shop", &expected)?;

        let expected = [
            "dns redis-tutorial.marathon.mesos []",
            "dns _redis-tutorial._tcp.marathon.mesos",
            "dns redis-tutorial.marathon.agentip.dcos.thisdcos.directory",
        ];
        check(&server, "redis-tutorial", &expected)?;

        let mut map = CloudMap::of(&server)?;
        map.namespace("PrivateDns", "unrelated")?;
        let namespace = map.namespace("PrivateDns", "tutorial")?;
        let service = map.service(&namespace, "cart", records(&["SRV"]))?;
        let attributes = json!({ "AWS_INSTANCE_IPV4": "127.0.0.3", "AWS_INSTANCE_PORT": "82" });
        map.register(&service, "task", attributes)?;
        check(&server, "cart", &["dns cart.tutorial [82]", "dns task.cart.tutorial []"])
    })
}

#[test]
fn entry_points_omit_what_no_client_can_use() -> Result<()> {
    let server = Launch::dev().start()?;

    for (name, tags, expected) in [
        ("dotted.name", json!([]), vec![]),
        ("Tagged", json!(["a=b", "x".repeat(64), ""]), vec!["dns tagged.service.consul [80]"]),
        (
            "off",
            json!(["HAPROXY_0_VHOST=off.example", "HAPROXY_0_ENABLED=false"]),
            vec!["dns off.service.consul [80]"],
        ),
        ("one-port", json!(["HAPROXY_1_PORT=90"]), vec!["dns one-port.service.consul [80]"]),
    ] {
        register(&server, "a", &json!({ "Service": name, "Port": 80, "Tags": tags }))?;

        let mut listed = listed(&server, name)?;
        listed.retain(|line| !line.starts_with("xds"));
        assert_eq!(listed, expected, "{name}");
    }

    ensure!(listed(&server, "absent")?.is_empty());
    server.client().get("/v1/rutter/entry-points/")?.expect_status(400)?;
    Ok(())
}

#[test]
fn entry_points_come_only_from_instances_that_the_token_may_read() -> Result<()> {
    let server = ready(&protected(Launch::dev()))?;
    register(&server, "a", &json!({ "Service": "web", "Port": 80 }))?;
    register(
        &server,
        "b",
        &json!({ "Service": "web", "Port": 81, "Tags": ["secret", "HAPROXY_0_VHOST=secret"] }),
    )?;

    let mut http = server.client();
    let rules = r#"service "web" { policy = "read" } node "a" { policy = "read" }"#;
    let policy = json!({ "Name": "narrow", "Rules": rules });
    http.put_ok(&format!("/v1/acl/policy?token={ROOT}"), policy.to_string())?;
    let token = http
        .put_ok(&format!("/v1/acl/token?token={ROOT}"), r#"{"Policies": [{"Name": "narrow"}]}"#)?;

    let listed = listed(&server, &format!("web?token={}", text(&token.json()?["SecretID"])?))?;
    assert_eq!(listed[0], "dns web.service.consul [80]");
    ensure!(!listed.concat().contains("secret"), "{listed:?}");
    http.get("/v1/rutter/entry-points/web")?.expect_status(403)?;
    Ok(())
}
