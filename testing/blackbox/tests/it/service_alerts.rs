//! The gauges of services, and the webhook.

mod crashes;
mod receivers;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::server::{Launch, Server};
use blackbox::stand_in::{ANY_PORT, Exchange, Inbox, response};
use blackbox::web::Web;
use serde_json::{Value, json};
use std::time::Duration;

/// Long enough for a takeover of the webhook, on a busy machine too.
const DELIVERED: Duration = Duration::from_secs(90);

/// A request of the webhook that has no response yet.
struct Delivery {
    body: Value,
    exchange: Exchange,
}

impl Delivery {
    /// Waits for the next request.
    fn receive(receiver: &Inbox) -> Result<Delivery> {
        let exchange = receiver.receive(DELIVERED)?;
        Ok(Delivery { body: serde_json::from_slice(&exchange.body)?, exchange })
    }

    fn respond(self, status: u16) -> Result<Value> {
        self.exchange.finish(response(format!("{status} -"), ""))?;
        Ok(self.body)
    }
}

/// A server for deliveries, and the block of a webhook with these settings that posts to it.
fn receiver(settings: &str) -> Result<(Inbox, String)> {
    let receiver = Inbox::start(ANY_PORT)?;

    let url = format!("http://{}/s3cret", receiver.addr());
    Ok((receiver, format!(r#"sink "webhook" "ops" {{ url = "{url}" {settings} }}"#)))
}

fn set_status(server: &Server, service: &str, status: &str) -> Result<()> {
    let check =
        json!({ "Name": service, "ServiceID": service, "Status": status, "Output": "disk full" });
    let row = json!({ "Node": "m1", "Address": "10.0.0.1", "Service": { "Service": service }, "Check": check });

    eventually("a leader", || {
        server.client().put_ok("/v1/catalog/register?token=root", row.to_string())
    })
    .map(drop)
}

#[test]
#[ignore = "full tier: several servers"]
fn an_outage_is_reported_once_over_a_failing_receiver_and_a_takeover() -> Result<()> {
    let (receiver, block) = receiver(r#"delay = "0s""#)?;
    let mut servers = Vec::from(three_on_loopback_with(|launch| launch.hcl(&block))?);

    set_status(&servers[0], "web", "critical")?;
    let hanging = Delivery::receive(&receiver)?;
    for server in &servers {
        server.cli().output(&["converge"])?;
    }
    hanging.respond(500)?;

    let down = Delivery::receive(&receiver)?.respond(200)?;
    ensure!(down["Service"] == "web" && down["Status"] == "down", "{down}");
    ensure!(down["Cause"] == r#"web on m1: check "web" is critical: disk full"#, "{down}");
    eventually("the record", || servers[0].client().get_json("/v1/kv/rutter/webhook/ops/web"))?;

    let has_sent = |server: &Server| server.process.output().contains("alert delivered");
    let holder = servers
        .remove(eventually("the log", || servers.iter().position(has_sent).context("no sender"))?);
    ensure!(!holder.process.output().contains("s3cret"));
    holder.stop()?;

    // Services are reported in the order of their names, so a repeated alert for `web` would come first.
    set_status(&servers[0], "zoo", "critical")?;
    ensure!(Delivery::receive(&receiver)?.respond(200)?["Service"] == "zoo");

    set_status(&servers[0], "web", "passing")?;
    let up = Delivery::receive(&receiver)?.respond(200)?;
    ensure!(up["Service"] == "web" && up["Status"] == "up", "{up}");
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn a_receiver_that_refuses_alerts_is_a_finding_until_it_accepts_them() -> Result<()> {
    let receiver = Web::start()?;
    receiver.answer(500);
    let block = format!(
        r#"sink "webhook" "ops" {{ url = "http://{}/s3cret" delay = "0s" }}"#,
        receiver.addr
    );
    let server = Launch::dev().hcl(&block).start()?;

    set_status(&server, "web", "critical")?;

    let finding = Finding::wait_for(&server.cli(), "failing", &["webhook/ops", "500"])?;
    ensure!(!finding.text.contains("s3cret"), "{finding:?}");
    finding.ends_by("rutter sinks", || {
        receiver.answer(200);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: slow"]
fn a_source_that_cannot_be_read_does_not_silence_alerts() -> Result<()> {
    let (receiver, block) = receiver(r#"delay = "0s""#)?;
    let marathon = Web::start()?;
    marathon.answer(503);
    let source = format!(r#"source "marathon" "main" {{ urls = ["http://{}"] }}"#, marathon.addr);
    let server = Launch::dev().hcl(&block).hcl(&source).listen()?;

    set_status(&server, "web", "critical")?;

    ensure!(Delivery::receive(&receiver)?.respond(200)?["Service"] == "web");
    Ok(())
}

#[test]
fn gauges_count_the_instances_that_a_token_may_read() -> Result<()> {
    let acl =
        r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
    let server = Launch::dev().hcl(acl).listen()?;
    set_status(&server, "web", "critical")?;

    let all = server.client().get("/v1/rutter/service-metrics?token=root")?.text();
    contains(
        &all,
        &[r#"{service="web",status="passing"} 0"#, r#"{service="web",status="critical"} 1"#],
    )?;

    let anonymous = server.client().get("/v1/rutter/service-metrics")?.text();
    ensure!(
        anonymous.contains("rutter_services_omitted 0") && !anonymous.contains("web"),
        "{anonymous}"
    );
    Ok(())
}

#[test]
fn a_stuck_webhook_holds_up_no_drain() -> Result<()> {
    let (_receiver, webhook) = receiver(r#"token = "unknown""#)?;
    let acl = r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" default = "root" } }"#;
    let server = Launch::durable().hcl(&format!("{acl}\n{webhook}")).start()?;

    let web = r#"{"Node": "h1", "Address": "10.1.0.1", "Service": {"Service": "web"}}"#;
    eventually("a registration", || server.client().register_in_catalog(web))?;

    let drained = server.cli().output(&["drain", "-force", "-wait", "-timeout=20s", "web@h1"])?;
    contains(&drained, &["Nothing uses"])
}
