//! Orders that fail: what users are told, and how the cluster recovers.

use super::{address, serial};
use crate::routes::cluster::{Cluster, TOOLS, WAIT};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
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
