//! Health that clients report, and health that the leader probes.

use anyhow::{Result, ensure};
use blackbox::addresses::ClosedPort;
use blackbox::aws::{CloudMap, records};
use blackbox::expect::equals;
use blackbox::wait::until;
use blackbox::web::Web;
use serde_json::{Value, json};
use std::time::Duration;

use super::{at, both, custom, set_health, start, statuses};

pub(super) fn becomes(api: &mut CloudMap, service: &str, expected: Value) -> Result<()> {
    until("the statuses", Duration::from_secs(60), || equals(&statuses(api, service)?, &expected))
}

#[test]
#[ignore = "full tier: other programs"]
fn an_unhealthy_instance_is_marked_and_withheld() -> Result<()> {
    let (server, mut api) = start("")?;
    let namespace = api.namespace("PrivateDns", "tutorial")?;
    let web = api.service(&namespace, "web", both(records(&["A"]), custom()))?;
    api.register(&web, "a", at("10.0.0.1", 80))?;
    api.register(&web, "b", at("10.0.0.2", 80))?;
    set_health(&mut api, &web, "a", "UNHEALTHY")?;
    ensure!(statuses(&mut api, &web)? == json!({ "a": "UNHEALTHY", "b": "HEALTHY" }));
    ensure!(api.discover("tutorial", "web", json!({}))? == ["b"]);
    for name in ["web.tutorial", "web.service.consul"] {
        ensure!(server.dig(name)?.data() == ["10.0.0.2"], "{name}");
    }
    let why = server.cli().output(&["why", "web"])?;
    ensure!(
        why.contains(&format!("-status --service-id {web} --instance-id a --status HEALTHY")),
        "{why}"
    );
    let unknown = json!({ "ServiceId": web, "Instances": ["b", "c"] });
    api.fails(
        "GetInstancesHealthStatus",
        unknown,
        "InstanceNotFound: The service has no instance with id c",
    )?;
    let plain = api.service(&namespace, "plain", json!({}))?;
    api.register(&plain, "a", json!({}))?;
    ensure!(statuses(&mut api, &plain)? == json!({ "a": "UNKNOWN" }));
    let report = json!({ "ServiceId": plain, "InstanceId": "a", "Status": "HEALTHY" });
    api.fails("UpdateInstanceCustomHealthStatus", report, "CustomHealthNotFound").map(drop)
}

#[test]
fn a_custom_status_takes_effect_after_its_delay() -> Result<()> {
    for (delay, is_short) in [(200, true), (3_600_000, false)] {
        let (_server, mut api) = start(&format!("custom_health_delay_ms = {delay}"))?;
        let namespace = api.namespace("Http", "api")?;
        let web = api.service(&namespace, "web", custom())?;
        api.register(&web, "a", json!({}))?;
        set_health(&mut api, &web, "a", "UNHEALTHY")?;
        becomes(&mut api, &web, json!({ "a": if is_short { "UNHEALTHY" } else { "HEALTHY" } }))?;
    }
    Ok(())
}

#[test]
fn a_health_check_is_refused_in_a_private_namespace_and_run_in_a_public_one() -> Result<()> {
    let (server, mut api) = start("health_check_interval_ms = 1000")?;
    let private = api.namespace("PrivateDns", "tutorial")?;
    let public = api.namespace("PublicDns", "a.example")?;
    let http = json!({ "HealthCheckConfig": { "Type": "HTTP", "ResourcePath": "/health", "FailureThreshold": 2 } });
    let in_private = both(http.clone(), json!({ "Name": "web", "NamespaceId": private }));
    api.fails(
        "CreateService",
        in_private,
        "cannot be applied to a service with private namespace",
    )?;
    let web = api.service(&public, "web", http)?;
    let tcp = api.service(&public, "tcp", json!({ "HealthCheckConfig": { "Type": "TCP" } }))?;
    let program = Web::start()?;
    let closed = ClosedPort::reserve()?;
    program.answer(429);
    for service in [&web, &tcp] {
        for (id, address) in [("open", program.addr), ("closed", closed.addr)] {
            api.register(service, id, at(&address.ip().to_string(), address.port()))?;
        }
    }
    becomes(&mut api, &tcp, json!({ "open": "HEALTHY", "closed": "UNHEALTHY" }))?;
    becomes(&mut api, &web, json!({ "open": "UNHEALTHY", "closed": "UNHEALTHY" }))?;
    program.answer(302);
    becomes(&mut api, &web, json!({ "open": "HEALTHY", "closed": "UNHEALTHY" }))?;
    api.call("UpdateService", json!({ "Id": web, "Service": {} }))?;
    ensure!(statuses(&mut api, &web)? == json!({ "open": "UNKNOWN", "closed": "UNKNOWN" }));
    let checks = server.client().get_json("/v1/health/checks/web")?;
    ensure!(checks == json!([]), "no check is left: {checks}");
    Ok(())
}
