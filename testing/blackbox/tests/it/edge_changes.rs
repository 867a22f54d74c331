//! What changes in HAProxy when apps change: servers without a reload, structure with one, and never other apps.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use blackbox::edge::{
    CONFIG, Edge, NGINX2, NODES, ROUTER, Site, TOOLS, TRUSTS_ALL, refuses, serves,
};
use blackbox::expect::{contains, equals, lacks};
use blackbox::nginx::nginx;
use blackbox::own_machine::on_own_machine;
use blackbox::tasks::endpoints;
use blackbox::traffic::FOLLOWED;
use blackbox::wait::until;
use blackbox::wrk::Wrk;
use serde_json::json;

/// Waits until the running tasks of an app are HAProxy's servers of this backend.
fn has_all(site: &Site, app: &str, backend: &str) -> Result<()> {
    until(&format!("the servers of {backend}"), FOLLOWED, || {
        let tasks = endpoints(&site.cluster.running(app));
        let expected: Vec<String> = tasks.iter().map(ToString::to_string).collect();
        ensure!(!tasks.is_empty(), "no task runs");
        equals(&site.edge.haproxy.servers(backend)?, &expected)
    })
}

/// The lines of the configuration file that belong to a backend and its frontend.
fn sections(backend: &str) -> Result<String> {
    let text = std::fs::read_to_string(CONFIG)?;
    let own = ["frontend", "backend"].map(|kind| format!("{kind} {backend}"));
    let mut lines = Vec::new();
    let mut is_own = false;
    for line in text.lines().filter(|line| !line.is_empty()) {
        if !line.starts_with(' ') {
            is_own = own.iter().any(|own| own == line);
        }
        lines.extend(is_own.then_some(line));
    }
    Ok(lines.join("\n"))
}

#[test]
#[ignore = "full tier: other programs"]
fn only_structure_needs_a_reload_and_each_reload_has_a_reason() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        let haproxy = &site.edge.haproxy;
        site.nginx2()?;
        site.nginx("sticky", 10001, &json!({ "HAPROXY_0_STICKY": "true" }))?;
        has_all(&site, "/sticky", "sticky_10001")?;
        let mut reloads = haproxy.reloads()?;

        // Members come, go and move.
        for instances in [3, 1, 2] {
            site.put("nginx2", &json!({ "instances": instances }))?;
            site.new_tasks("/nginx2", instances, &[])?;
            has_all(&site, "/nginx2", "nginx2_10000")?;
        }
        site.moves("/nginx2")?;
        has_all(&site, "/nginx2", "nginx2_10000")?;
        site.edge.is_current()?;
        ensure!(haproxy.reloads()? == reloads, "{:#}", site.edge.status()?);

        // HAProxy cannot add a server with a cookie, but it can remove one.
        let reason = |expected: &str| {
            let status = site.edge.status()?;
            let reason = status["last_reload"].as_str().context("no reason")?;
            ensure!(reason.contains(expected), "{status:#}");
            Ok(())
        };
        site.put("sticky", &json!({ "instances": 2 }))?;
        site.new_tasks("/sticky", 2, &[])?;
        has_all(&site, "/sticky", "sticky_10001")?;
        reloads += 1;
        // The agent records the reload after HAProxy has its servers.
        site.edge.is_current()?;
        ensure!(haproxy.reloads()? == reloads, "{:#}", site.edge.status()?);
        reason("sticky_10001")?;
        site.put("sticky", &json!({ "instances": 1 }))?;
        site.new_tasks("/sticky", 1, &[])?;
        has_all(&site, "/sticky", "sticky_10001")?;
        ensure!(haproxy.reloads()? == reloads, "{:#}", site.edge.status()?);

        // A label changes the text of its own app only.
        let other = until("one server with a cookie in the file", FOLLOWED, || {
            let own = sections("sticky_10001")?;
            let servers = own.lines().filter(|line| line.starts_with("  server "));
            ensure!(servers.filter(|line| line.contains(" cookie ")).count() == 1, "{own}");
            Ok(own)
        })?;
        let labels = json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_BALANCE": "leastconn" });
        site.put("nginx2", &json!({ "labels": labels }))?;
        until("the label's effect", FOLLOWED, || {
            contains(&sections("nginx2_10000")?, &["balance leastconn"])?;
            reason("nginx2_10000")
        })?;
        has_all(&site, "/nginx2", "nginx2_10000")?;
        ensure!(sections("sticky_10001")? == other);

        // The port of an app without tasks is closed, and opened again without a reload.
        site.edge.is_current()?;
        let reloads = haproxy.reloads()?;
        site.put("nginx2", &json!({ "instances": 0 }))?;
        refuses(NGINX2)?;

        site.put("nginx2", &json!({ "instances": 1 }))?;
        let tasks = site.new_tasks("/nginx2", 1, &[])?;
        serves(NGINX2, &tasks[0].id)?;
        ensure!(haproxy.reloads()? == reloads, "{:#}", site.edge.status()?);
        Ok(())
    })
}

/// Registers an instance that HAProxy publishes at this port.
fn publish_at_port(edge: &Edge, id: &str, at: SocketAddr, port: u16) -> Result<()> {
    let port = format!("HAPROXY_0_PORT={port}");
    let body = json!({
        "Name": id.split('-').next(), "ID": id, "Address": at.ip(), "Port": at.port(),
        "Tags": ["HAPROXY_GROUP=external", "HAPROXY_0_MODE=http", port],
    });
    edge.agent.client().register_service(&body)
}

#[test]
#[ignore = "full tier: other programs"]
fn no_request_fails_while_endpoints_change_and_haproxy_reloads() -> Result<()> {
    on_own_machine(TOOLS, || {
        let endpoints: Vec<SocketAddr> = (1..=6).map(|n| (NODES[0], 31000 + n).into()).collect();
        let _nginx = nginx(&endpoints)?;
        let edge = Edge::start("", "")?;
        publish_at_port(&edge, "web-0", endpoints[0], 10000)?;
        publish_at_port(&edge, "web-1", endpoints[1], 10000)?;
        serves(NGINX2, &endpoints[1].to_string())?;
        let reloads = edge.haproxy.reloads()?;
        let kept = Wrk::start(NGINX2, 40, &[])?;
        let opened = Wrk::start(NGINX2, 40, &["Connection: close"])?;
        for round in 1..=15_u16 {
            if round % 3 == 0 {
                // A new port needs a reload, during which the endpoints change, too.
                publish_at_port(&edge, &format!("other{round}"), endpoints[0], 10100 + round)?;
            }
            for instance in 0..2 {
                let next = endpoints[usize::from(2 * round + instance) % endpoints.len()];
                publish_at_port(&edge, &format!("web-{instance}"), next, 10000)?;
                serves(NGINX2, &next.to_string())?;
            }
        }
        serves((ROUTER, 10115).into(), &endpoints[0].to_string())?;
        let status = || format!("{:#}", edge.status().unwrap_or_default());
        kept.lost_nothing().with_context(status)?;
        opened.lost_nothing().with_context(status)?;
        ensure!(edge.haproxy.reloads()? > reloads, "{}", status());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_app_with_a_bad_label_is_reported_and_harms_no_other() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start(TRUSTS_ALL)?;
        site.nginx2()?;
        let host = json!({ "HAPROXY_0_VHOST": "shop.example.test" });
        site.nginx("shop", 10001, &host)?;
        serves((ROUTER, 10001).into(), "shop.")?;
        // A port of another process, which does not belong to HAProxy.
        let _other = std::net::TcpListener::bind("0.0.0.0:10009")?;
        let bad = [
            ("port", json!({ "HAPROXY_0_PORT": "x" }), "HAPROXY_0_PORT"),
            ("taken", json!({ "HAPROXY_0_PORT": "10000" }), "10000"),
            ("reserved", json!({ "HAPROXY_0_PORT": "9090" }), "9090"),
            ("used", json!({ "HAPROXY_0_PORT": "10009" }), "10009"),
            ("host", host, "shop.example.test"),
            ("auth", json!({ "HAPROXY_0_AUTH": "secret" }), "HAPROXY_0_AUTH"),
            ("balance", json!({ "HAPROXY_0_BALANCE": "no-such-one" }), "HAPROXY_0_BALANCE"),
            ("mode", json!({ "HAPROXY_0_MODE": "x" }), "HAPROXY_0_MODE"),
            (
                "line",
                json!({ "HAPROXY_0_BIND_OPTIONS": "no-tlsv10\n  server evil 127.0.0.1:1" }),
                "HAPROXY_0_BIND_OPTIONS",
            ),
            ("quote", json!({ "HAPROXY_0_BIND_OPTIONS": "\"" }), "HAPROXY_0_BIND_OPTIONS"),
            (
                "template",
                json!({ "HAPROXY_0_BACKEND_HEAD": "backend {nothing}\n" }),
                "BACKEND_HEAD",
            ),
        ];
        for (number, (id, labels, _)) in (11..).zip(&bad) {
            site.nginx(id, 10000 + number, labels)?;
            site.new_tasks(&format!("/{id}"), 1, &[])?;
        }
        for (id, _, reason) in &bad {
            site.edge.wait_for_diagnostic(&[id, reason])?;
        }
        // The others are updated as before: by moves, and by a reload.
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        site.nginx("good", 10002, &json!({}))?;
        serves((ROUTER, 10002).into(), "good.")?;
        lacks(&std::fs::read_to_string(CONFIG)?, "server evil")?;
        // A repaired label is used at once.
        let repaired = json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_PORT": "10003" });
        site.put("port", &json!({ "labels": repaired }))?;
        serves((ROUTER, 10003).into(), "port.")
    })
}
