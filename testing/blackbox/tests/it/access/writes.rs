//! A token cannot take over what belongs to others, and learns why it is refused only if it may read ACLs.

use super::{Caller, ROOT, finds, protected, start};
use anyhow::{Result, ensure};
use blackbox::http::Http;
use blackbox::server::Launch;
use serde_json::{Value, json};

#[test]
fn a_token_cannot_replace_the_rows_of_another_service() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    let web = root.issue("web", r#"service "web" { policy = "write" }"#)?;
    let check = |id: &str| json!({ "CheckID": id, "Name": id, "TTL": "1m" });
    root.put("/v1/agent/service/register", &json!({ "Name": "db", "Check": check("db-ttl") }))?;
    let on_node = |mut body: Value| {
        body["Node"] = json!("m1");
        body["Address"] = json!("10.0.0.1");
        body
    };
    let of_db = json!({ "CheckID": "c", "ServiceID": "db" });
    root.put(
        "/v1/catalog/register",
        &on_node(json!({ "Service": { "Service": "db" }, "Check": of_db })),
    )?;
    web.put("/v1/agent/service/register", &json!({ "Name": "web", "Check": check("web-ttl") }))?;
    web.put("/v1/catalog/register", &on_node(json!({ "Service": { "Service": "web" } })))?;
    let agent = "/v1/agent/service/register";
    let catalog = "/v1/catalog/register";
    for (path, body, right) in [
        (agent, json!({ "Name": "DB" }), "service:write"),
        (agent, json!({ "ID": "db", "Name": "web" }), "service:write"),
        (agent, json!({ "Name": "web", "Check": check("db-ttl") }), "service:write"),
        (agent, json!({ "Name": "web", "Check": { "AliasService": "db" } }), "service:read"),
        (
            "/v1/agent/check/register",
            json!({ "Name": "db-ttl", "ServiceID": "web", "TTL": "1m" }),
            "service:write",
        ),
        ("/v1/agent/check/pass/db-ttl", Value::Null, "service:write"),
        (catalog, on_node(json!({ "Service": { "ID": "db", "Service": "web" } })), "service:write"),
        (
            catalog,
            on_node(json!({ "Check": { "CheckID": "new", "ServiceID": "db" } })),
            "service:write",
        ),
        (
            catalog,
            on_node(json!({ "Check": { "CheckID": "c", "ServiceID": "web" } })),
            "service:write",
        ),
        (catalog, on_node(json!({ "Check": { "CheckID": "of-node" } })), "node:write"),
        (catalog, json!({ "Node": "m1", "Address": "10.6.6.6" }), "node:write"),
        ("/v1/catalog/deregister", json!({ "Node": "m1", "ServiceID": "db" }), "node:write"),
        (
            "/v1/config",
            json!({ "Kind": "service-intentions", "Name": "web", "Sources": [{ "Name": "a", "Action": "allow" }] }),
            "intention:write",
        ),
        ("/v1/agent/token/default", json!({ "Token": "x" }), "agent:write"),
    ] {
        let words = format!("token with AccessorID '{}' lacks permission '{right}'", web.accessor);
        web.refused("PUT", path, &body, 403, &words)?;
    }
    web.put("/v1/catalog/deregister", &json!({ "Node": "m1", "ServiceID": "web" })).map(drop)
}

#[test]
fn lists_of_keys_need_the_right_to_list_where_that_is_enabled() -> Result<()> {
    let server = start(&protected(Launch::dev(), "enable_key_list_policy = true"))?;
    let root = Caller::new(&server, ROOT);
    let rules = r#"key_prefix "a/" { policy = "read" } key_prefix "b/" { policy = "write" }
                   key "b/kept" { policy = "read" }"#;
    let reader = root.issue("keys", rules)?;
    ["a/1", "b/1"]
        .iter()
        .try_for_each(|key| root.put(&format!("/v1/kv/{key}"), &json!("v")).map(drop))?;
    reader.ok("GET", "/v1/kv/a/1", &Value::Null)?;
    ensure!(reader.ok("GET", "/v1/kv/b/?keys", &Value::Null)? == json!(["b/1"]));
    reader.refused("GET", "/v1/kv/a/?recurse", &Value::Null, 403, "'key:list'")?;
    let tree = json!([{ "KV": { "Verb": "get-tree", "Key": "a/" } }]);
    reader.refused("PUT", "/v1/txn", &tree, 409, "'key:list'")?;
    reader.refused("DELETE", "/v1/kv/b/?recurse", &Value::Null, 403, "'key:write'")
}

#[test]
fn find_does_not_call_a_service_unhealthy_that_the_token_may_not_read() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    root.register("m1", "db", "10.0.0.1")?;
    let app = root.issue("app", &finds("web"))?;
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", &app.secret);

    let hidden = cli.run(&["services", "find", "db"])?;
    ensure!(hidden.err.contains("no healthy instance that this token may read;"), "{hidden:?}");

    let absent = cli.run(&["services", "find", "web"])?;
    ensure!(absent.err.contains("no healthy instance;"), "{absent:?}");
    Ok(())
}

#[test]
fn the_deciding_rule_is_named_only_to_those_who_may_read_acls() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    root.register("m1", "web", "10.0.0.1")?;
    root.register("m2", "web", "10.0.0.2")?;
    let rules = format!(
        r#"{} service "db" {{ policy = "deny" }} node "m2" {{ policy = "deny" }}"#,
        finds("web")
    );
    let app = root.issue("app", &rules)?;
    let rule = r#"policy "app" has the rule service "db" { policy = "deny" }"#;
    let text = |other: &str| -> Result<String> {
        let headers = [("X-Consul-Token", &*app.secret), ("X-Rutter-Explain-Token", other)];
        let body = br#"{"Name":"db"}"#;
        let response = Http::new(server.http).send_with(
            "PUT",
            "/v1/agent/service/register",
            &headers,
            body,
        )?;
        Ok(response.expect_status(403)?.text())
    };
    ensure!(text(ROOT)?.contains(rule), "{}", text(ROOT)?);
    for other in ["", "unknown", &app.secret] {
        ensure!(
            text(other)?.ends_with(r#"lacks permission 'service:write' on "db""#),
            "{}",
            text(other)?
        );
    }
    let operator = server.cli().env("CONSUL_HTTP_TOKEN", ROOT);
    let token = format!("-token={}", app.secret);
    let denied = operator.run(&["why", &token, "db"])?;
    ensure!(denied.code == 1 && denied.err.contains(rule), "{denied:?}");
    let explained = operator.output(&["why", &token, "web"])?;
    for line in [
        r#"withheld: this token lacks node:read: policy "app" has the rule node "m2" { policy = "deny" }"#,
        "withheld: the token of DNS lacks service:read: no rule of the token matches",
    ] {
        ensure!(explained.contains(line), "{explained}");
    }
    let own = server.cli().output(&["why", &token, "web"])?;
    ensure!(own.contains("the token of DNS lacks service:read\n") && !own.contains("m2"), "{own}");
    let anonymous = server.client().get("/v1/kv/a")?.expect_status(403)?;
    ensure!(
        anonymous
            .text()
            .starts_with("Permission denied: anonymous token lacks permission 'key:read'")
    );
    ensure!(anonymous.header("x-consul-default-acl-policy") == Some("deny"));
    Ok(())
}

#[test]
fn the_history_and_the_audit_file_say_who_did_what() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let directory = launch.dir().join("audit");
    std::fs::create_dir(&directory)?;
    let sink = format!("path = {:?} rotate_bytes = 2000", directory.join("a.json"));
    let server =
        start(&launch.hcl(&format!("audit {{ enabled = true sink \"f\" {{ {sink} }} }}")))?;
    let root = Caller::new(&server, ROOT);
    let app =
        root.issue("app", r#"key "a" { policy = "write" } service "web" { policy = "write" }"#)?;
    let written = app.send("PUT", &format!("/v1/kv/a?token={}", app.secret), &json!("v"))?;
    let request = written.header("x-rutter-request-id").unwrap_or_default();
    app.put("/v1/agent/service/register", &json!({ "Name": "web" }))?;
    for _ in 0..10 {
        app.refused("PUT", "/v1/kv/b", &json!("v"), 403, "Permission denied")?;
    }
    let entries =
        root.ok("GET", &format!("/v1/rutter/audit?accessor={}", app.accessor), &Value::Null)?;
    ensure!(
        entries[0]["Changed"][0].as_str().is_some_and(|row| row.ends_with("/web")),
        "{entries}"
    );
    ensure!(
        entries[1]["Request"] == request && entries[1]["Changed"] == json!(["key/a"]),
        "{entries}"
    );
    ensure!(entries[1]["Address"].as_str().is_some_and(|from| from.starts_with("127.0.0.1:")));
    app.refused("GET", "/v1/rutter/audit", &Value::Null, 403, "'acl:write'")?;
    let files =
        std::fs::read_dir(directory)?.map(|file| Ok(std::fs::read_to_string(file?.path())?));
    let files: Vec<String> = files.collect::<Result<_>>()?;
    let all = files.concat();
    let log = server.process.output();
    ensure!(files.len() > 1, "the file is rotated");
    ensure!(
        [ROOT, &app.secret].iter().all(|secret| !all.contains(secret) && !log.contains(secret))
    );
    let lines: Vec<Value> = all.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let own = || lines.iter().filter(|line| line["accessor_id"] == *app.accessor);
    ensure!(own().any(|line| line["request_id"] == request && line["path"] == "/v1/kv/a"), "{all}");
    ensure!(own().filter(|line| line["status"] == 403).count() == 11, "{all}");
    Ok(())
}
