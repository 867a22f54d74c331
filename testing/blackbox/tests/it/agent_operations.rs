//! What an operator does with a running agent: maintenance, reload, leave.

use anyhow::{Result, ensure};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use nix::sys::signal::Signal;
use serde_json::json;

dev_and_durable! {
    #[ignore = "full tier: other programs"]
    an_instance_in_maintenance_is_not_found
    a_blocking_query_returns_a_changed_definition
}

const WEB: &str = r#"{"Name":"web","Port":1,"Check":{"TTL":"1h","Status":"passing"}}"#;

/// Waits until HTTP and DNS both return the service, or both do not.
#[track_caller]
fn wait_found(server: &Server, found: bool) -> Result<()> {
    until(&format!("web found: {found}"), SOON, || {
        let rows = server.client().get_json("/v1/health/service/web?passing")?;
        let listed = rows.as_array().is_some_and(|rows| !rows.is_empty());
        ensure!(listed == found, "?passing: {rows}");
        let dug = server.dig("web.service.consul A")?;
        ensure!(dug.answer.is_empty() != found, "{dug:?}");
        Ok(())
    })
}

fn an_instance_in_maintenance_is_not_found(server: &Server) -> Result<()> {
    let mut http = server.client();
    http.register_service(WEB)?;
    wait_found(server, true)?;
    for path in ["service/maintenance/web", "maintenance"] {
        http.put_ok(&format!("/v1/agent/{path}?enable=true&reason=work"), "")?;
        wait_found(server, false)?;
        let local = http.get("/v1/agent/health/service/id/web?format=text")?;
        ensure!((local.status, local.text().as_str()) == (503, "maintenance"), "{path}: {local:?}");
        http.put_ok(&format!("/v1/agent/{path}?enable=false"), "")?;
        wait_found(server, true)?;
    }
    let local = http.get("/v1/agent/health/service/name/web")?;
    ensure!(local.status == 200 && local.header("x-consul-reason") == Some("passing"), "{local:?}");
    Ok(())
}

fn a_blocking_query_returns_a_changed_definition(server: &Server) -> Result<()> {
    let mut http = server.client();
    http.register_service(WEB)?;
    let shown = http.get_json("/v1/agent/service/web")?;
    let hash = shown["ContentHash"].as_str().unwrap_or_default().to_owned();
    let path = format!("/v1/agent/service/web?hash={hash}&wait=60s");
    let mut waiting = server.client().timeout(SOON);
    let waiting = std::thread::spawn(move || waiting.get_json(&path));
    http.register_service(r#"{"Name":"web","Port":2}"#)?;
    let woken = waiting.join().expect("no panic")?;
    ensure!(woken["Port"] == 2 && woken["ContentHash"] != shown["ContentHash"], "{woken}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn maintenance_outlives_a_restart() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    server.client().register_service(WEB)?;
    server.client().put_ok("/v1/agent/service/maintenance/web?enable=true&reason=work", "")?;
    server.stop()?;
    let server = launch.start()?;
    let checks = server.client().get_json("/v1/agent/checks")?;
    ensure!(checks["_service_maintenance:web"]["Notes"] == "work", "{checks}");
    wait_found(&server, false)
}

#[test]
fn an_agent_that_leaves_responds_and_exits_cleanly() -> Result<()> {
    let launch = Launch::durable();
    let mut server = launch.start()?;
    server.client().register_service(WEB)?;
    let left = server.client().put("/v1/agent/leave", "")?;
    ensure!(left.status == 200 && left.text().is_empty(), "{left:?}");
    let status = server.process.wait_end(SOON)?;
    ensure!(status.success(), "{status}\n{}", server.process.output());
    let services = launch.start()?.client().get_json("/v1/agent/services")?;
    ensure!(services["web"]["Port"] == 1, "its registration is lost: {services}");
    Ok(())
}

/// Waits until the process has logged this text so many times.
fn wait_for_output(server: &Server, words: &str, times: usize) -> Result<()> {
    until(&format!("{words:?} {times} times"), SOON, || {
        let output = server.process.output();
        ensure!(output.matches(words).count() >= times, "{output}");
        Ok(())
    })
}

#[test]
fn a_reload_changes_the_log_level_and_names_what_needs_a_restart() -> Result<()> {
    let launch = Launch::durable().config(&json!({ "log_level": "info" }));
    let server = launch.start()?;
    let file = launch.dir().join("config.json");
    let marked = |mark: &str| server.client().get(&format!("/v1/kv/{mark}")).map(drop);
    marked("before")?;

    std::fs::write(&file, r#"{"log_level": "debug", "domain": "other"}"#)?;
    server.client().put_ok("/v1/agent/reload", "")?;
    marked("loud")?;
    wait_for_output(&server, "/v1/kv/loud", 1)?;
    wait_for_output(&server, "needs a restart", 1)?;
    server.process.wait_for_output(&["domain"])?;
    ensure!(!server.process.output().contains("/v1/kv/before"), "it was quiet before");

    for bad in [r#"{"log_level": "loud"}"#, r#"{"ports": {"http": 1,"#, r#"{"nope": 1}"#] {
        std::fs::write(&file, bad)?;
        let refused = server.client().put("/v1/agent/reload", "")?;
        ensure!(refused.status == 500, "{bad}: {refused:?}");
        ensure!(refused.text().starts_with("configuration not reloaded: "), "{refused:?}");
    }
    marked("still")?;
    wait_for_output(&server, "/v1/kv/still", 1)?;

    std::fs::write(&file, r#"{"log_level": "info"}"#)?;
    server.process.signal(Signal::SIGHUP)?;
    wait_for_output(&server, "configuration reloaded", 2)?;
    marked("quiet")?;
    server.client().put_ok("/v1/agent/reload", "")?;
    wait_for_output(&server, "configuration reloaded", 3)?;
    ensure!(!server.process.output().contains("/v1/kv/quiet"), "{}", server.process.output());
    server.stop()
}
