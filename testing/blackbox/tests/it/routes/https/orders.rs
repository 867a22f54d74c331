//! Orders and renewals that succeed, also while their server dies.

use super::{CA, address, curl, serial};
use crate::routes::cluster::{Cluster, TOOLS, WAIT, power_off};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, equals};
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::pebble::{EAB_HMAC_KEY, EAB_KEY_ID, PROFILE, Pebble, Settings};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const BALANCERS: [u8; 2] = [5, 6];
const SHOP: &str = "shop.example";
const CHALLENGES: &str = "http://shop.example/.well-known/acme-challenge";

/// Runs `action` while clients at both load balancers open new connections and reuse old ones. None may fail.
fn under_load(root: &Path, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let is_over = &AtomicBool::new(false);
    let client = |balancer, flags: &'static [&'static str]| {
        move || {
            while !is_over.load(Relaxed) {
                let bodies = curl(balancer, root, "https://shop.example/[1-20]", flags)?;
                ensure!(bodies == "blue".repeat(20), "{bodies}");
            }
            Ok(())
        }
    };

    std::thread::scope(|scope| {
        let clients = [
            scope.spawn(client(
                5,
                &["--http1.1", "--no-sessionid", "--header", "Connection: close"],
            )),
            scope.spawn(client(6, &["--http2"])),
        ];

        let result = action();
        is_over.store(true, Relaxed);
        clients.into_iter().try_for_each(|client| client.join().expect("no client panics"))?;
        result
    })
}

/// The processes of each load balancer's HAProxy, which a reload changes.
fn workers(cluster: &Cluster) -> Result<Vec<String>> {
    let children = |balancer: &blackbox::setup::Machine| {
        let master = std::fs::read_to_string(balancer.dir().join("run/haproxy.pid"))?;
        let all = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", master.trim()))?;

        // A worker from before the last reload may still be ending.
        Ok(all.split_whitespace().last().context("no worker")?.to_owned())
    };

    cluster.balancers.iter().map(children).collect()
}

/// Sets up the CA while the shop waits for it, and examines the load balancers just before the validation.
fn order_first_certificate(cluster: &Cluster, pebble: &Pebble) -> Result<()> {
    let root = &pebble.root();
    let set = cluster.outcome("route set shop.example web -https")?;
    contains(&set, &["status: 0", "no CA is set up"])?;
    let finding = Finding::wait_for(&cluster.server.cli(), "order-failing", &[SHOP, "no CA"])?;

    let unbound = format!("route acme -agree-tos {}", pebble.flags());
    contains(&cluster.outcome(&unbound)?, &["status: 1", "operator:write"])?;
    eventually("the refusal", || {
        contains(&cluster.server.outcome(&unbound)?, &["status: 1", "-eab-key-id"])
    })?;

    pebble.set_rules(json!({ "hold_before": "/chalZ/" }))?;
    let binding = format!("-eab-key-id={EAB_KEY_ID} -eab-hmac-key={EAB_HMAC_KEY}");
    finding.ends_by("rutter route acme", || {
        cluster.set_up_ca(&format!("{} {binding} -profile={PROFILE}", pebble.flags()))
    })?;
    eventually("the request for the validation", || {
        pebble.requests("held", "/chalZ/").pop().context("none")
    })?;

    let token = pebble.last_token()?;
    for balancer in BALANCERS {
        contains(
            &curl(balancer, root, &format!("{CHALLENGES}/{token}"), &[])?,
            &[&format!("{token}.")],
        )?;
        ensure!(curl(balancer, root, &format!("{CHALLENGES}/of-certbot"), &[])? == "blue");
    }

    pebble.set_rules(json!({}))?;
    cluster.succeeds(&format!("route set shop.example web -https {WAIT}"))?;
    eventually("the CA's advice", || {
        pebble.requests("accepted", "/renewalInfo/").pop().context("none")
    })?;
    eventually("the end of the challenge", || {
        equals(curl(6, root, &format!("{CHALLENGES}/{token}"), &[])?, "blue")
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn two_load_balancers_share_a_certificate_that_renews_under_load_and_outlasts_the_servers()
-> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let settings = Settings { requires_binding: true, ..Settings::for_sites_at(address(6)) };
        let mut pebble = cluster.site.pebble(CA, settings)?;
        let root = &pebble.root();
        let _blue = cluster.deploy("blue")?;
        BALANCERS.into_iter().try_for_each(|number| cluster.add_balancer(number))?;
        eventually("both load balancers", || {
            let set = cluster.outcome("route set shop.example web")?
                + &cluster.outcome("why http://shop.example")?;
            contains(&set, &["on lb5 leads to 1 instance", "on lb6 leads to 1 instance"])
        })?;

        order_first_certificate(&cluster, &pebble)?;
        let first = serial(5, root, SHOP)?;
        ensure!(serial(6, root, SHOP)? == first);
        let format = ["--location", "--write-out", " %{url_effective}"];
        let redirected = curl(5, root, "http://shop.example/cart?a=b", &format)?;
        ensure!(redirected == "blue https://shop.example/cart?a=b", "{redirected}");
        contains(&cluster.outcome("route list")?, &["-https", "until 20"])?;
        contains(
            &cluster.outcome("why https://shop.example")?,
            &["status: 0", "with a certificate until 20"],
        )?;

        // The operator asks for one renewal. Then the CA advises one after another, until the limit of duplicates.
        let before = workers(&cluster)?;
        under_load(root, || {
            pebble.set_rules(json!({ "advice": { "start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z" } }))?;
            cluster.operate("route acme -renew-all")?;

            eventually("three renewals", || {
                ensure!(pebble.orders_for(SHOP).len() >= 3);
                Ok(())
            })?;
            cluster.comes_to("route list", &["order held", "too many certificates within a week"])
        })?;
        ensure!(workers(&cluster)? == before, "a renewal has reloaded HAProxy");

        let orders = pebble.orders_for(SHOP);
        ensure!(orders.len() == 4 && orders[3].response.contains("replaces"), "{orders:?}");
        let stored: Value = serde_json::from_str(&cluster.job.rutter(&[
            "route",
            "certificate",
            "-format=json",
        ])?)?;
        let fingerprint = stored[0]["Fingerprint"].as_str().context("no certificate")?;
        eventually("the last certificate at both", || {
            ensure!(
                cluster
                    .outcome("why -format=json https://shop.example")?
                    .matches(fingerprint)
                    .count()
                    == 2
            );
            Ok(())
        })?;
        let last = serial(5, root, SHOP)?;
        ensure!(last != first && serial(6, root, SHOP)? == last);

        // After a theft, a certificate that would never be renewed must not stay in use either.
        cluster.comes_to(&format!("route set old.example web -https {WAIT}"), &["status: 0"])?;
        cluster.succeeds("route set old.example web -https=false")?;
        cluster.operate("route acme -renew-all")?;
        eventually("the removal", || serial(5, root, "old.example").err().context("it stays"))?;

        let invitation = cluster.server.rutter(&["invite", "-load-balancer"])?;
        pebble.stop();
        cluster.server.kill();
        power_off(&mut cluster.balancers[0]);
        eventually("the end of HAProxy", || serial(5, root, SHOP).err().context("it runs"))?;
        cluster.balancers[0].spawn(&["join", &invitation])?;

        eventually("HTTPS without servers", || equals(&serial(5, root, SHOP)?, &last))
    })
}

/// An election, the expiry of the lease and a back-off, with time for a busy machine.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(500);

/// The requests of an order whose responses the dying server does not get.
const STEPS: [&str; 6] =
    ["/order-plz", "/my-order/", "/authZ/", "/chalZ/", "/finalize-order/", "/certZ/"];

#[test]
#[ignore = "full tier: root and other programs"]
fn another_server_continues_an_order_whose_server_dies_at_any_step() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let _blue = cluster.deploy("blue")?;
        cluster.add_balancer(5)?;

        let invitation = cluster.server.rutter(&["invite", "-server", "-uses=2"])?;
        let mut others = [cluster.site.machine("s3", 3)?, cluster.site.machine("s4", 4)?];
        others.iter_mut().try_for_each(|server| server.join(&invitation, &[]))?;
        let pebble = cluster.with_ca(90 * 24 * 3600)?;

        for (number, step) in STEPS.into_iter().enumerate() {
            let host = format!("site{number}.example");
            eventually("three voters", || {
                contains(&cluster.operate("status")?, &["servers that may fail: 1"])
            })?;

            pebble.set_rules(json!({ "hold_after": step }))?;
            cluster.comes_to(&format!("route set {host} web -https"), &["status: 0"])?;
            let held = eventually(step, || pebble.requests("held", step).pop().context("not yet"))?;

            let (server, command) = match held.client.as_str() {
                "10.0.0.3" => (&mut others[0], vec!["join", &invitation]),
                "10.0.0.4" => (&mut others[1], vec!["join", &invitation]),
                _ => (&mut cluster.server, vec!["init"]),
            };
            server.kill();
            pebble.set_rules(json!({}))?;

            blackbox::wait::until_at_ease(&host, TAKEOVER_LIMIT, POLL, || {
                serial(5, &pebble.root(), &host)
            })?;
            server.spawn(&command)?;
            server.wait_until_ready()?;

            // Only an order whose URL was never stored is lost.
            let expected = if step == "/order-plz" { 2 } else { 1 };
            let orders = pebble.orders_for(&host);
            ensure!(orders.len() == expected, "{step}: {orders:?}");
        }

        ensure!(pebble.requests("accepted", "/finalize-order/").len() == STEPS.len());
        Ok(())
    })
}
