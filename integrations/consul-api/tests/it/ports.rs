//! Several named ports of a service, at all endpoints that write and read them.

use crate::support::{TestServer, start};
use serde_json::{Value, json};

fn ports() -> Value {
    json!([
        {"Name": "http", "Port": 8080, "Default": true},
        {"Name": "metrics", "Port": 9090, "Default": false},
    ])
}

/// An instance from each endpoint that registers one, and one without named ports.
async fn start_with_services() -> TestServer {
    let face = start();
    let by_agent = json!({"Name": "own", "Ports": ports()});
    face.must("/v1/agent/service/register", &by_agent.to_string()).await;
    let by_catalog = json!({
        "Node": "a", "Address": "10.0.0.1", "Service": {"Service": "web", "Ports": ports()},
    });
    face.must("/v1/catalog/register", &by_catalog.to_string()).await;
    let plain = json!({
        "Node": "a", "Address": "10.0.0.1", "Service": {"Service": "plain", "Port": 80},
    });
    face.must("/v1/catalog/register", &plain.to_string()).await;
    let service = json!({"ID": "w2", "Service": "web", "Ports": ports()});
    let by_txn = json!([{"Service": {"Verb": "set", "Node": "a", "Service": service}}]);
    face.must("/v1/txn", &by_txn.to_string()).await;
    face
}

#[tokio::test]
async fn every_read_returns_the_ports_and_the_default_one() {
    let face = start_with_services().await;
    for (path, pointer) in [
        ("/v1/agent/services", "/own"),
        ("/v1/agent/service/own", ""),
        ("/v1/agent/health/service/id/own", "/Service"),
        ("/v1/catalog/node/a", "/Services/web"),
        ("/v1/catalog/node/a", "/Services/w2"),
        ("/v1/catalog/node-services/a", "/Services/1"),
        ("/v1/health/service/web", "/0/Service"),
        ("/v1/health/service/web", "/1/Service"),
        ("/v1/internal/ui/node/a", "/Services/1"),
    ] {
        let body = face.json(path).await;
        let service = body.pointer(pointer).unwrap_or_else(|| panic!("{path}{pointer}: {body}"));
        assert_eq!((&service["Port"], &service["Ports"]), (&json!(8080), &ports()), "{path}");
    }
    for row in face.json("/v1/catalog/service/web").await.as_array().expect("rows") {
        assert_eq!((&row["ServicePort"], &row["ServicePorts"]), (&json!(8080), &ports()));
    }
    for path in ["/v1/catalog/service/plain", "/v1/health/service/plain"] {
        assert!(!face.get(path).await.body.contains("Ports"), "{path}");
    }
}

#[tokio::test]
async fn ports_can_be_filtered_and_change_the_hash() {
    let face = start_with_services().await;
    for (path, rows) in [
        ("/v1/health/service/web?filter=Service.Ports.Name==metrics", 2),
        ("/v1/health/service/web?filter=Service.Ports.Name==nope", 0),
        ("/v1/catalog/service/web?filter=ServicePorts.Port==9090", 2),
        ("/v1/catalog/service/plain?filter=ServicePorts+is+empty", 1),
    ] {
        assert_eq!(face.json(path).await.as_array().expect("rows").len(), rows, "{path}");
    }
    let hash = |body: Value| body["ContentHash"].as_str().expect("a hash").to_owned();
    let before = hash(face.json("/v1/agent/service/own").await);
    let mut ports = ports();
    ports[1]["Port"] = 9091.into();
    let changed = json!({"Name": "own", "Ports": ports});
    face.must("/v1/agent/service/register", &changed.to_string()).await;
    assert_ne!(hash(face.json("/v1/agent/service/own").await), before);
}

#[tokio::test]
async fn a_response_can_be_registered_again() {
    let face = start_with_services().await;
    let mut service = face.json("/v1/health/service/web").await[0]["Service"].take();
    service["Tags"] = json!(["new"]);
    let back = json!({"Node": "a", "SkipNodeUpdate": true, "Service": service});
    face.must("/v1/catalog/register", &back.to_string()).await;
    let after = face.json("/v1/health/service/web?tag=new").await;
    assert_eq!(after[0]["Service"]["Ports"], ports());
}

#[tokio::test]
async fn every_endpoint_rejects_contradictory_ports() {
    let face = start_with_services().await;
    let bad = json!([{"Name": "http", "Port": 8080}]);
    let error = "one of the Ports must be marked as Default";
    let by_txn = json!({"Verb": "set", "Node": "a", "Service": {"Service": "bad", "Ports": bad}});
    for (path, body) in [
        ("/v1/agent/service/register", json!({"Name": "bad", "Ports": bad})),
        (
            "/v1/catalog/register",
            json!({"Node": "a", "Address": "b", "Service": {"Service": "bad", "Ports": bad}}),
        ),
        ("/v1/txn", json!([{"Service": by_txn}])),
    ] {
        let reply = face.put(path, &body.to_string()).await;
        assert!(reply.status >= 400 && reply.body.contains(error), "{path}: {}", reply.body);
    }
    assert_eq!(face.json("/v1/catalog/service/bad").await, json!([]));
}
