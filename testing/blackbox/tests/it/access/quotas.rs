//! Quotas limit what a token adds, by every way of writing, and never what it removes.

use super::{Caller, ROOT, has_metric, protected, start};
use anyhow::{Result, ensure};
use blackbox::server::Launch;
use serde_json::{Value, json};

const ALL: &str = r#"key_prefix "" { policy = "write" } service_prefix "" { policy = "write" }
                     node_prefix "" { policy = "write" }"#;

#[test]
fn keys_and_bytes_are_limited_also_for_concurrent_writes() -> Result<()> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    let app = root.issue(
        "app",
        &format!(r#"{ALL} quota "a" {{ key_prefix = "a/" keys = 5 bytes = 100 }}"#),
    )?;
    std::thread::scope(|scope| {
        for n in 0..16 {
            let app = &app;
            scope.spawn(move || app.send("PUT", &format!("/v1/kv/a/{n:x}"), &json!("v")));
        }
    });
    let keys = root.ok("GET", "/v1/kv/a/?keys", &Value::Null)?.as_array().map_or(0, Vec::len);
    ensure!((1..=5).contains(&keys), "{keys} keys");
    app.ok("DELETE", "/v1/kv/a/?recurse", &Value::Null)?;
    (0..5).try_for_each(|n| app.put(&format!("/v1/kv/a/{n}"), &json!("v")).map(drop))?;
    let full = r#"Quota exceeded: quota "a" allows 5 keys below "a/", of which 5 are used. Nothing changed"#;
    app.refused("PUT", "/v1/kv/a/5", &json!("v"), 403, full)?;
    app.refused("PUT", "/v1/txn", &json!([{ "KV": { "Verb": "set", "Key": "a/5" } }]), 403, full)?;
    app.refused("PUT", "/v1/kv/a/0", &json!("v".repeat(82)), 403, "allows 100 bytes")?;
    app.put("/v1/kv/a/0", &json!("v".repeat(81)))?;
    app.put("/v1/kv/b", &json!("v".repeat(200)))?;
    root.put("/v1/kv/a/5", &json!("v"))?;
    app.put("/v1/kv/a/0", &json!("shorter"))?;
    let quotas = app.ok("GET", "/v1/rutter/quotas", &Value::Null)?;
    ensure!(
        quotas[0]["Keys"] == json!({ "Limit": 5, "Used": 6 }) && quotas[0]["Bytes"]["Used"] == 30,
        "{quotas}"
    );
    has_metric(&root, r#"rutter_acl_over_quota_total{quota="a",limit="bytes"} 1"#)
}

#[test]
fn instances_and_the_rate_of_writes_are_limited() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    let app = root
        .issue("app", &format!(r#"{ALL} quota "i" {{ service_prefix = "a-" instances = 2 }}"#))?;
    app.register("m1", "a-1", "10.0.0.1")?;
    app.put("/v1/agent/service/register", &json!({ "Name": "a-2" }))?;
    let full = r#"quota "i" allows 2 instances of services that begin with "a-""#;
    app.refused("PUT", "/v1/agent/service/register", &json!({ "Name": "A-3" }), 403, full)?;
    ensure!(
        app.register("m2", "a-1", "10.0.0.2")
            .is_err_and(|error| format!("{error:#}").contains(full))
    );
    app.put("/v1/agent/service/register", &json!({ "Name": "a-2", "Port": 1 }))?;
    app.register("m1", "b", "10.0.0.1")?;

    let slow = root.issue("slow", &format!(r#"{ALL} quota "r" {{ writes_per_second = 1 }}"#))?;
    slow.put("/v1/kv/a", &json!("v"))?;
    let write = || slow.send("PUT", "/v1/kv/a", &json!("v"));
    let refused = std::iter::repeat_with(write).take(100).flatten().find(|it| it.status != 200);
    ensure!(refused.is_some_and(|it| it.status == 429 && it.header("retry-after") == Some("1")));
    slow.ok("GET", "/v1/kv/a", &Value::Null)?;
    blackbox::cluster::eventually("the next write", || write()?.expect_status(200).map(drop))
}
