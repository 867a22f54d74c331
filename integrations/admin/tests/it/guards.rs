//! A guard holds on every way to its data.

use crate::support::{TestServer, start_with};
use catalog::{Acl, Command, Interest, KvCondition, KvRowKey, KvWrite};
use model::acl::Settings;
use model::{KvKey, Tenant};

const TOKEN: &str = "X-Consul-Token: t\r\n";

fn with_keys(acl: Acl, blocked: &[&str]) -> TestServer {
    let face = start_with(acl, |context| {
        context.settings.block_endpoints = blocked.iter().map(ToString::to_string).collect();
    });
    for key in ["app/open", "app/secret"].map(|key| KvKey::new(key.as_bytes())) {
        let write = KvWrite { key, value: [1].into(), flags: 0, condition: KvCondition::Always };
        face.catalog.write(vec![Command::KvPut(write)]);
    }
    face
}

fn rows(kind: fn(KvRowKey) -> Interest, key: &str) -> String {
    let bytes =
        catalog::format::encode_interest(&kind(KvRowKey::new(Tenant::DEFAULT, key.as_bytes())));
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("/v1/rutter/rows?interest={digits}")
}

#[tokio::test]
async fn only_lists_of_keys_need_the_right_to_list() {
    let face = with_keys(Acl::On(Settings { default_allows: false, checks_key_lists: true }), &[]);
    face.catalog.add_token("t", r#"key_prefix "app/" { policy = "read" }"#);
    for path in [
        &*rows(Interest::Kv, "app/"),
        "/v1/kv/app/?keys&at=now",
        "/v1/rutter/stream/kv/app/",
        "/v1/rutter/blame?prefix=app/",
    ] {
        let reply = face.ask("GET", path, TOKEN, "").await;
        assert!(reply.status == 403 && reply.body.contains("key:list"), "{path}: {}", reply.body);
    }
    assert!(!face.ask("GET", "/v1/rutter/history", TOKEN, "").await.body.contains("app/"));
    let one = face.ask("GET", "/v1/rutter/history?key=app/open", TOKEN, "").await;
    assert_eq!(one.json()["Rows"][0]["Name"], "app/open");
}

#[tokio::test]
async fn a_blocked_key_is_served_nowhere() {
    let face = with_keys(Acl::Off, &["/v1/kv/app/secret"]);
    for path in ["kv/?recurse", "kv/app?keys&at=now", "rutter/history", "rutter/blame/app/"] {
        let body = face.get(&format!("/v1/{path}")).await.body;
        assert!(body.contains("app/open") && !body.contains("secret"), "{path}: {body}");
    }
    for (method, path, body) in [
        ("GET", &*rows(Interest::Kv, ""), ""),
        ("GET", &*rows(Interest::Key, "app/secret"), ""),
        ("GET", "/v1/rutter/history?key=app/secret", ""),
        ("DELETE", "/v1/kv/app?recurse", ""),
        ("PUT", "/v1/txn", r#"[{"KV":{"Verb":"get-tree","Key":"a"}}]"#),
        ("PUT", "/v1/txn", r#"[{"KV":{"Verb":"set","Key":"app/secret"}}]"#),
    ] {
        assert_eq!(face.ask(method, path, "", body).await.status, 403, "{path} {body}");
    }
    face.must("/v1/txn", r#"[{"KV":{"Verb":"get","Key":"app/open"}}]"#).await;
}

#[tokio::test]
async fn a_blocked_endpoint_blocks_its_equivalents() {
    for (blocked, path, status) in [
        ("/v1/health/service/db", "/v1/health/service/DB", 403),
        ("/v1/health/service/db", "/v1/rutter/why/db", 403),
        ("/v1/health/service/db", "/v1/rutter/history?service=db", 403),
        ("/v1/health/service/db", "/v1/rutter/history?service=web", 200),
        ("/v1/catalog", "/v1/rutter/overview/%6eodes", 403),
        ("/v1/catalog/register", "/v1/rutter/overview/nodes", 200),
        ("/v1/agent/metrics", "/metrics", 403),
        ("/v1/kv/APP", "/v1/kv/app/open", 200),
    ] {
        assert_eq!(
            with_keys(Acl::Off, &[blocked]).get(path).await.status,
            status,
            "{blocked} {path}"
        );
    }
}

#[tokio::test]
async fn a_page_that_reloads_is_a_write_with_any_method() {
    let path = "/v1/rutter/sinks/haproxy/edge/_mlb_signal/usr1";
    let face = with_keys(Acl::DENY, &[]);
    face.catalog.add_token("t", r#"agent_prefix "" { policy = "read" }"#);
    assert!(face.ask("GET", path, TOKEN, "").await.body.contains("agent:write"));
    let face = start_with(Acl::Off, |context| {
        context.settings.allow_write_from = vec!["10.0.0.0/8".parse().expect("a network")];
    });
    assert_eq!(face.get(path).await.said(), (403, "Access is restricted"));
}

#[tokio::test]
async fn the_notice_of_hidden_rows_depends_on_rules_and_not_on_rows() {
    let face = with_keys(Acl::DENY, &["/v1/kv/app/secret"]);
    let rules = r#"key_prefix "app/" { policy = "read" } service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
    face.catalog.add_token("t", rules);
    let headers = format!("{TOKEN}X-Rutter-Hidden: report\r\n");
    for (path, expected) in [
        ("kv/app/open?keys", None),
        ("kv/app/?keys", Some("block_endpoints")),
        ("kv/absent/?keys", Some("key:read")),
        ("agent/members", None),
        ("health/service/web", None),
        ("health/service/absent", Some("service:read")),
        ("rutter/history?service=web", None),
        ("rutter/history", Some("session:read")),
    ] {
        let reply = face.ask("GET", &format!("/v1/{path}"), &headers, "").await;
        let notice = reply.header("X-Rutter-Hidden");
        assert_eq!(notice.is_some(), expected.is_some(), "{path}: {notice:?}");
        assert!(notice.unwrap_or_default().contains(expected.unwrap_or_default()), "{path}");
    }
}
