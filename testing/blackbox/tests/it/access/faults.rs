//! Tokens that are unknown, deleted or expired, clocks that jump, and configurations with mistakes.

use super::{Caller, ROOT, finds, has_metric, protected, start};
use anyhow::{Context, Result, ensure};
use blackbox::clock::{DAY, WallClock};
use blackbox::cluster::eventually;
use blackbox::http::Response;
use blackbox::server::Launch;
use serde_json::{Value, json};

/// Starts a blocking query, does something while it waits, and returns its response.
fn while_waiting(
    root: &Caller,
    reader: &Caller,
    path: &str,
    act: impl FnOnce() -> Result<()>,
) -> Result<Response> {
    let path = format!("{path}?index={}&wait=5m", reader.get(path)?.index()?);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| reader.get(&path));
        has_metric(root, "rutter_http_blocked_queries 1")?;
        act()?;
        waiting.join().ok().context("it panicked")?
    })
}

#[test]
fn before_the_first_token_every_token_is_refused_with_the_remedy() -> Result<()> {
    let server = Launch::dev().args(&["-hcl=acl { enabled = true }"]).listen()?;
    let early = Caller::new(&server, "early");
    let path = "/v1/kv/a";
    eventually("the refusal", || {
        early.refused("GET", path, &Value::Null, 403, "ACL system must be bootstrapped")
    })?;
    eventually("the first token", || server.client().put_ok("/v1/acl/bootstrap", ""))?;
    ensure!(early.get("/v1/kv/a")?.expect_status(403)?.text() == "ACL not found");
    Ok(())
}

/// RabbitMQ registers again after a 404, and not after a 403.
#[test]
fn an_id_that_the_agent_does_not_have_is_not_found_with_any_token() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    let service =
        json!({ "ID": "known", "Name": "db", "Check": { "CheckID": "known", "TTL": "1h" } });
    root.ok("PUT", "/v1/agent/service/register", &service)?;
    let other = root.issue("other", &finds("web"))?;

    for action in [
        "check/pass/ID",
        "check/deregister/ID",
        "service/deregister/ID",
        "service/maintenance/ID?enable=true",
    ] {
        let path = |id| format!("/v1/agent/{}", action.replace("ID", id));
        other.refused("PUT", &path("lost"), &Value::Null, 404, "Unknown")?;
        other.refused("PUT", &path("known"), &Value::Null, 403, "Permission denied")?;
    }

    for read in ["/v1/agent/service", "/v1/agent/health/service/id"] {
        other.refused("GET", &format!("{read}/lost"), &Value::Null, 404, "")?;
        other.refused("GET", &format!("{read}/known"), &Value::Null, 403, "Permission denied")?;
    }
    Ok(())
}

#[test]
fn a_blocking_query_follows_the_permissions_of_its_token() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    root.register("m1", "web", "10.0.0.1")?;
    let app = root.issue("app", &finds("db"))?;
    let path = "/v1/health/service/web";
    let shown = while_waiting(&root, &app, path, || root.change(&app, &finds("web")))?;
    ensure!(shown.text().contains("10.0.0.1"), "{}", shown.text());
    let ended = while_waiting(&root, &app, path, || root.revoke(&app))?.expect_status(403)?;
    ensure!(ended.text() == "ACL not found");
    ensure!(ended.header("x-rutter-reason").is_some_and(|reason| reason.contains("was deleted")));
    app.refused("PUT", "/v1/kv/a", &json!("v"), 403, "ACL not found")?;
    app.ok("GET", "/v1/status/leader", &Value::Null)?;
    has_metric(&root, r#"rutter_acl_denied_total{reason="unknown_token"} 2"#)
}

#[test]
fn an_expired_token_is_refused_and_removed_and_a_jump_of_the_clock_removes_none() -> Result<()> {
    let clock = WallClock::new()?;
    let launch = clock
        .env()?
        .into_iter()
        .fold(Launch::dev(), |launch, (name, value)| launch.env(name, value));
    let server = start(&protected(launch, ""))?;
    let root = Caller::new(&server, ROOT);
    let long = root.issue_with("long", &finds("web"), json!({ "ExpirationTTL": "1h" }))?;
    let short = root.issue_with("short", &finds("web"), json!({ "ExpirationTTL": "2s" }))?;
    let path = "/v1/catalog/services";
    clock.set(DAY)?;
    long.refused("GET", path, &Value::Null, 403, "ACL not found")?;
    clock.set(-DAY)?;
    eventually("the token to expire", || {
        short.refused("GET", path, &Value::Null, 403, "ACL not found")
    })?;
    let removal = root.ok("GET", "/v1/rutter/audit?accessor=leader&limit=1", &Value::Null)?;
    ensure!(removal[0]["Changed"] == json!([format!("acl/token/{}", short.accessor)]), "{removal}");
    long.ok("GET", path, &Value::Null).map(drop)
}

#[test]
fn a_configuration_that_would_not_protect_is_refused_and_what_is_open_is_said() -> Result<()> {
    for (block, words) in [
        (
            r#"acl { default_policy = "deny" }"#,
            "acl.default_policy protects nothing without acl.enabled",
        ),
        (r#"acl_master_token = "hidden""#, "acl_master_token protects nothing"),
        (
            r#"acl { enabled = true default_policy = "Deny" }"#,
            "acl.default_policy must be allow or deny",
        ),
        (r#"acl { enabled = true down_policy = "open" }"#, "acl.down_policy must be extend-cache"),
        (r#"acl { enabled = "yes" }"#, "acl.enabled must be true or false"),
    ] {
        let (status, output) = Launch::dev().hcl(block).run()?;
        ensure!(
            !status.success() && output.contains(words) && !output.contains("hidden"),
            "{output}"
        );
    }
    let older = format!(r#"acl_datacenter = "dc1" acl_master_token = {ROOT:?}"#);
    let server = start(&Launch::dev().hcl(&older))?;
    server.process.wait_for_output(&["Access: ACLs, open where no rule denies"])?;
    server.client().put_ok("/v1/kv/a", "v")?;
    server.client().get("/v1/acl/tokens")?.expect_status(403).map(drop)
}
