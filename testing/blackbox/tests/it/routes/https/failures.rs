//! Orders that fail: what users are told, and how the cluster recovers.

use super::{address, curl, serial};
use crate::routes::cluster::{Cluster, TOOLS, WAIT};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::printed;
use blackbox::traffic::Backend;
use serde_json::json;
use std::net::SocketAddr;

#[test]
#[ignore = "full tier: root and other programs"]
fn a_failed_order_has_the_reason_of_the_ca_and_a_remedy_that_works() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let _blue = cluster.deploy("blue")?;
        cluster.add_balancer(5)?;
        let pebble = cluster.with_ca(90 * 24 * 3600)?;
        let _old_site = Backend::start_at("old", SocketAddr::from((cluster.own_address, 80)))?;

        for (host, wrong, reason, remedy) in [
            ("moved.example", cluster.own_address, "did not match", "seems to point elsewhere"),
            ("closed.example", address(1), "connection refused", "open port 80"),
        ] {
            pebble.point(host, wrong)?;
            cluster.succeeds(&format!("route set {host} web -https"))?;
            cluster.comes_to(&format!("why https://{host}"), &["status: 2", reason, remedy])?;

            // The CA allows only a few failures, so its next order waits until the record is corrected.
            pebble.set_rules(json!({ "hold_before": "/order-plz" }))?;
            let finding =
                Finding::wait_for(&cluster.server.cli(), "order-failing", &[host, reason])?;
            contains(&cluster.outcome("route list")?, &["none (order failed)", reason])?;

            finding.ends_by(remedy, || {
                pebble.point(host, address(5))?;
                pebble.set_rules(json!({}))?;
                cluster.succeeds(&format!("route set {host} web -https {WAIT}"))
            })?;
            serial(5, &pebble.root(), host)?;
        }

        pebble.set_rules(json!({ "refuse": "/order-plz", "retry_after": 15 }))?;
        cluster.succeeds("route set limited.example web -https")?;
        cluster.comes_to("route list", &["too many new orders"])?;
        pebble.set_rules(json!({}))?;

        // Neither a user's retry nor another host gets ahead of Retry-After.
        cluster.succeeds("route set limited.example web -https")?;
        cluster.succeeds(&format!("route set other.example web -https {WAIT}"))?;
        cluster.succeeds(&format!("route set limited.example web -https {WAIT}"))?;
        let refused = pebble.requests("refused", "/order-plz").pop().context("no refusal")?;
        for host in ["limited.example", "other.example"] {
            ensure!(pebble.orders_for(host)[0].time >= refused.time + 14.0, "{host}");
        }

        let token = cluster.server.rutter(&["credentials", "-token"])?;
        let metrics = cluster.server.host.curl(&[
            "--oauth2-bearer",
            &token,
            "http://127.0.0.1:8500/metrics",
        ])?;
        contains(
            &metrics,
            &[r#"rutter_site_certificate_expiry_timestamp_seconds{host="moved.example"} "#],
        )
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn a_short_certificate_renews_by_itself_even_at_a_ca_that_has_lost_the_account() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let _blue = cluster.deploy("blue")?;
        cluster.add_balancer(5)?;
        let mut pebble = cluster.with_ca(15)?;

        cluster.succeeds("route set shop.example web -https")?;
        let first = eventually("a certificate", || serial(5, &pebble.root(), "shop.example"))?;
        eventually("its successor", || {
            ensure!(serial(5, &pebble.root(), "shop.example")? != first);
            Ok(())
        })?;

        pebble.stop();
        cluster.comes_to("route list", &["order failed", "let the servers reach the CA"])?;

        // Only the new root verifies now.
        pebble.restart()?;
        eventually("a certificate of the new CA", || serial(5, &pebble.root(), "shop.example"))?;

        contains(&cluster.operate("route acme -remove")?, &["No CA is set up", "not renewed"])?;
        cluster.comes_to("route list", &["order impossible"])
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn a_slow_and_lagging_ca_loses_nothing_and_a_certificate_can_be_revoked() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let _blue = cluster.deploy("blue")?;
        cluster.add_balancer(5)?;
        let pebble = cluster.with_ca(90 * 24 * 3600)?;

        // The certificate is issued, and then missing at the next replica.
        pebble.set_rules(json!({ "lag": "/certZ/", "hint": 86400 }))?;
        cluster.succeeds("route set shop.example web -https")?;
        eventually("the missed certificate", || {
            pebble.requests("missed", "/certZ/").pop().context("none")
        })?;
        pebble.set_rules(json!({}))?;
        cluster.succeeds(&format!("route set shop.example web -https {WAIT}"))?;
        ensure!(pebble.orders_for("shop.example").len() == 1);
        let first = serial(5, &pebble.root(), "shop.example")?;

        // The CA takes longer than the job's agent would wait for its server.
        pebble.set_rules(json!({ "hold_before": "/revoke-cert" }))?;
        let revoke = cluster.job.command(&["route", "certificate", "-revoke=shop.example", WAIT]);
        let running = std::thread::spawn(move || printed(revoke));
        eventually("the held request", || {
            pebble.requests("held", "/revoke-cert").pop().context("none")
        })?;
        let held = cluster.server.host.curl(&[
            "-XPOST",
            "--oauth2-bearer",
            &cluster.server.rutter(&["credentials", "-token"])?,
            "http://127.0.0.1:8500/v1/rutter/route-certificates?name=shop.example",
        ]);
        contains(&format!("{held:?}"), &["still working"])?;

        pebble.set_rules(json!({}))?;
        contains(&running.join().expect("it does not panic")?, &["Revoked"])?;
        ensure!(pebble.requests("accepted", "/revoke-cert").len() == 1);
        ensure!(serial(5, &pebble.root(), "shop.example")? != first);

        // A CDN that redirects to HTTPS brings the CA's request to port 443.
        pebble.set_rules(json!({ "hold_before": "/chalZ/" }))?;
        cluster.succeeds("route set cdn.example web -https")?;
        eventually("the challenge at port 443", || {
            let token = pebble.last_token()?;
            let url = format!("https://shop.example/.well-known/acme-challenge/{token}");
            contains(&curl(5, &pebble.root(), &url, &["-H", "Host: cdn.example"])?, &[&token])
        })
    })
}
