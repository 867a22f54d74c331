//! Names in requests fit into the paths of later requests. Objects whose names were stored without this rule
//! can be read and removed.

use crate::support::{Reply, TestServer, start, start_with};
use catalog::{Acl, Command, KvCondition, KvWrite};
use model::{Author, Check, Instance, KvKey, Node, Registration};
use rutter_core::{CatalogReader, ExistingChecks, Registrar};
use serde_json::{Value, json};

/// Every body that contains a name, with the field that is invalid.
fn bodies(name: &str) -> Vec<(&'static str, &'static str, Value)> {
    let register = "/v1/agent/service/register";
    let node = |service: Value, check: Value| json!({"Node": "x", "Address": "1", "Service": service, "Check": check});
    let set = |kind: &str, subject: Value| {
        let mut operation = json!({"Verb": "set"});
        for (key, value) in subject.as_object().expect("an object") {
            operation[key] = value.clone();
        }
        json!([{ kind: operation }])
    };
    vec![
        ("service ID", register, json!({"Name": "web", "ID": name})),
        ("service name", register, json!({"Name": name, "ID": "web"})),
        ("service name", register, json!({"Name": name})),
        ("check ID", register, json!({"Name": "web", "Check": {"CheckID": name, "TTL": "1h"}})),
        ("check ID", "/v1/agent/check/register", json!({"Name": "c", "ID": name, "TTL": "1h"})),
        ("check ID", "/v1/agent/check/register", json!({"Name": name, "TTL": "1h"})),
        ("node name", "/v1/catalog/register", json!({"Node": name, "Address": "1"})),
        (
            "service ID",
            "/v1/catalog/register",
            node(json!({"Service": "web", "ID": name}), json!(null)),
        ),
        ("service name", "/v1/catalog/register", node(json!({"Service": name}), json!(null))),
        ("check ID", "/v1/catalog/register", node(json!(null), json!({"CheckID": name}))),
        ("key", "/v1/txn", set("KV", json!({"Key": name, "Value": "eA=="}))),
        ("node name", "/v1/txn", set("Node", json!({"Node": {"Node": name, "Address": "1"}}))),
        (
            "service ID",
            "/v1/txn",
            set("Service", json!({"Node": "n1", "Service": {"Service": "web", "ID": name}})),
        ),
        ("check ID", "/v1/txn", set("Check", json!({"Check": {"Node": "n1", "CheckID": name}}))),
    ]
}

fn text(reply: &Reply) -> String {
    match serde_json::from_str::<Value>(&reply.body) {
        Ok(body) => body["Errors"][0]["What"].as_str().unwrap_or_default().to_owned(),
        Err(_) => reply.body.clone(),
    }
}

#[tokio::test]
async fn a_name_that_fits_no_path_is_rejected_by_every_endpoint() {
    let face = start();
    let before = face.catalog.view().index();
    let long = "a".repeat(64_001);
    let why = "takes 64001 bytes in a URL, percent-encoded; the limit is 64000 bytes";
    for (field, path, body) in bodies(&long) {
        let reply = face.put(path, &body.to_string()).await;
        assert!(matches!(reply.status, 400 | 409), "{path} {field}: {}", reply.status);
        assert_eq!(text(&reply), format!("{field} {why}"), "{path}");
    }
    let reply = face.put(&format!("/v1/kv/{long}"), "x").await;
    assert_eq!((reply.status, reply.body), (400, format!("key {why}")));
    for (key, letter) in [("a\nb", "'\\n'"), ("a\u{7f}", "'\\u{7f}'")] {
        let set = json!([{"KV": {"Verb": "set", "Key": key, "Value": "eA=="}}]);
        let reply = face.put("/v1/txn", &set.to_string()).await;
        let why = format!("key contains {letter}, which cannot be printed");
        assert_eq!((reply.status, text(&reply)), (409, why));
    }
    assert_eq!(face.catalog.view().index(), before, "nothing was written");
    assert!(face.agent.instances().is_empty() && face.agent.checks().is_empty());
}

#[tokio::test]
async fn names_that_clients_use_are_accepted() {
    let names = ["host:container:80", "service/orders/member1", "größe 1", "_nomad-task-a-b", ".."];
    let longest = "a".repeat(63_990);
    for name in names.into_iter().chain([longest.as_str()]) {
        let face = start();
        for (field, path, body) in bodies(name) {
            let reply = face.put(path, &body.to_string()).await;
            assert_eq!(reply.status, 200, "{path} {field} {name:.30}: {:.200}", reply.body);
        }
    }
}

#[tokio::test]
async fn the_setting_for_unprintable_paths_applies_to_transactions() {
    let face = start_with(Acl::Off, |context| context.settings.printable_paths = false);
    face.must("/v1/kv/a%0Ab", "x").await;
    face.must("/v1/txn", r#"[{"KV":{"Verb":"set","Key":"a\nb","Value":"eA=="}}]"#).await;
}

/// A server whose catalog and agent have objects with names that would be rejected today.
async fn with_old_names(names: &[&str]) -> TestServer {
    let face = start();
    let node = |name: &str| Command::PutNode(Node { name: name.into(), ..Node::default() });
    for name in names {
        let key = KvKey::new(name.as_bytes());
        let write =
            KvWrite { key, value: (*b"v").into(), flags: 0, condition: KvCondition::Always };
        face.catalog.write(vec![Command::KvPut(write), node(name)]);
        let instance =
            Instance { id: (*name).into(), service: "web".into(), ..Instance::default() };
        let mut check = Check { id: (*name).into(), ..Check::default() };
        check.kind = "ttl".into();
        let registration = Registration { instance, checks: Vec::new(), token: None };
        let agent = &face.agent;
        agent.register(registration, ExistingChecks::Keep, Author::default()).await.unwrap();
        agent.register_check(check, None, Author::default()).await.unwrap();
    }
    face
}

#[tokio::test]
async fn objects_with_unprintable_names_can_be_read_and_removed() {
    let face = with_old_names(&["a\nb"]).await;
    assert_eq!(face.get("/v1/kv/a%0Ab?raw").await.body, "v");
    assert_eq!(face.get("/v1/kv/?keys").await.body, r#"["a\nb"]"#);
    assert_eq!(face.get("/v1/agent/service/a%0Ab").await.status, 200);
    assert_eq!(face.get("/v1/catalog/node/a%0Ab").await.status, 200);
    assert_eq!(face.put("/v1/kv/a%0Ab", "new").await.status, 400, "it is not written again");
    face.must("/v1/agent/check/pass/a%0Ab", "").await;
    face.must("/v1/agent/check/deregister/a%0Ab", "").await;
    face.must("/v1/agent/service/deregister/a%0Ab", "").await;
    assert_eq!(face.ask("DELETE", "/v1/kv/a%0Ab", "", "").await.status, 200);
    face.must("/v1/catalog/deregister", r#"{"Node":"a\nb"}"#).await;
    assert!(face.agent.instances().is_empty() && face.agent.checks().is_empty());
    let gone = face.get("/v1/kv/a%0Ab").await;
    assert_eq!(gone.said(), (400, ""), "as before it was there");
}

#[tokio::test]
async fn objects_with_too_long_names_can_be_read_and_removed() {
    let name = "a".repeat(70_000);
    let face = with_old_names(&[&name]).await;
    let list = face.json("/v1/kv/aaa?recurse").await;
    assert_eq!((list[0]["Key"].as_str(), &list[0]["Value"]), (Some(name.as_str()), &json!("dg==")));
    for verb in ["get", "delete"] {
        face.must("/v1/txn", &json!([{"KV": {"Verb": verb, "Key": name}}]).to_string()).await;
    }
    assert_eq!(face.get("/v1/kv/?keys").await.body, "[]");
    for field in ["ServiceID", "CheckID"] {
        let body = json!({"Node": "n1", field: name});
        face.must("/v1/catalog/deregister", &body.to_string()).await;
    }
    assert!(face.agent.instances().is_empty() && face.agent.checks().is_empty());
}
