//! A second dialect, together with Consul's on one port and alone on another.

use crate::hosts::Hosts;
use crate::support::{Reply, TestServer, ask, socket, start_on, with_metrics};
use catalog::{Acl, NodeKey, Token};
use rutter_core::{CatalogReader, Leadership, WriteError};
use rutter_http::{Context, Listener};
use std::sync::Arc;

/// Both dialects on the first port, [`Hosts`] alone on the second.
fn start(change: impl FnOnce(&mut Context)) -> TestServer {
    let mut both = crate::support::port();
    both.dialects.insert(0, Arc::new(Hosts));
    let alone = Listener::new(socket(), vec![Arc::new(Hosts)]);
    start_on(vec![both, alone], Acl::Off, change)
}

/// Sends a request to the port with [`Hosts`] alone.
async fn alone(face: &TestServer, method: &str, path: &str, body: &str) -> Reply {
    ask(face.server.addresses()[1], method, path, "", body).await
}

const COUNT: &str = "X-Hosts-Target: Count\r\n";

#[tokio::test]
async fn each_request_goes_to_the_first_dialect_that_claims_it() {
    let face = start(|_| {});
    let version = alone(&face, "GET", "/v1/config", "").await;
    assert_eq!(version.said(), (200, r#"{"version":1}"#));
    let consul = face.get("/v1/config").await;
    assert_eq!(consul.said(), (405, "method GET not allowed"));
    for at in face.server.addresses() {
        let count = ask(*at, "POST", "/", COUNT, "").await;
        assert_eq!(count.said(), (200, r#"{"nodes":1}"#));
        assert_eq!(count.header("X-Hosts-Request"), count.header("X-Rutter-Request-Id"));
        assert_eq!(count.header("X-Consul-Default-Acl-Policy"), None);
    }
    let consul = face.get("/v1/catalog/nodes").await;
    assert_eq!(consul.header("X-Consul-Default-Acl-Policy"), Some("allow"));
    assert_eq!(consul.header("X-Hosts-Request"), None);
}

#[tokio::test]
async fn a_dialect_owns_the_rows_it_writes_and_all_can_read_them() {
    let face = start(|_| {});
    face.must("/v1/catalog/register", r#"{"Node":"c","Address":"10.0.0.1"}"#).await;
    assert_eq!(alone(&face, "PUT", "/v1/hosts/h", "10.0.0.2").await.status, 201);
    for (name, address, owner) in [("c", "10.0.0.1", "http"), ("h", "10.0.0.2", "hosts")] {
        let read = alone(&face, "GET", &format!("/v1/hosts/{name}"), "").await;
        assert_eq!(read.body, format!(r#"{{"host":"{name}","ip":"{address}"}}"#));
        let consul = face.get(&format!("/v1/catalog/node/{name}")).await.body;
        assert!(consul.contains(address), "{consul}");
        let view = face.catalog.view();
        let key = NodeKey::new(view.authorizer(&Token::default()).tenant(), &name.into());
        let row = view.node(&key).expect("held").value.expect("registered");
        assert_eq!(row.owner.as_str(), owner, "{name}");
    }
}

#[tokio::test]
async fn errors_have_the_format_of_the_dialect() {
    let face = start(|context| {
        context.limits.body = 64 << 10;
        context.limits.bodies = 16 << 10;
    });
    let too_long = "x".repeat(65 << 10);
    let too_much = "x".repeat(40 << 10);
    let rows = [
        ("GET", "/v1/hosts/none", "", 404, "NotFound"),
        ("GET", "/v1/catalog/nodes", "", 404, "NotFound"),
        ("DELETE", "/v1/hosts/h", "", 405, "WrongMethod"),
        ("PUT", "/v1/hosts/h", &too_long, 400, "TooLong"),
        ("PUT", "/v1/hosts/h", &too_much, 429, "SlowDown"),
    ];
    for (method, path, body, status, code) in rows {
        says(&alone(&face, method, path, body).await, status, code);
    }
    let consul = face.put("/v1/kv/a", &too_much).await;
    assert_eq!(
        (consul.status, consul.header("Content-Type")),
        (429, Some("text/plain; charset=utf-8"))
    );
    let unknown = face.ask("POST", "/", "X-Hosts-Target: Other\r\n", "").await;
    says(&unknown, 400, "UnknownTarget");
    face.catalog.fail_writes(Some(WriteError::Busy));
    says(&alone(&face, "PUT", "/v1/hosts/h", "10.0.0.1").await, 429, "SlowDown");
    assert_eq!(face.put("/v1/kv/a", "1").await.status, 503);
    face.catalog.set_leadership(Leadership::default());
    says(&alone(&face, "GET", "/v1/hosts/h", "").await, 500, "Failed");
}

#[track_caller]
fn says(reply: &Reply, status: u16, code: &str) {
    let expected = format!(r#"{{"error":"{code}"}}"#);
    assert_eq!(reply.said(), (status, expected.as_str()));
    assert_eq!(reply.header("Content-Type"), Some("application/json"));
}

/// Also if the method of every request is POST.
#[tokio::test]
async fn read_only_clients_cannot_write_in_any_dialect() {
    let face = start(|context| {
        context.settings.allow_write_from = vec!["10.0.0.0/8".parse().expect("a network")];
    });
    says(&alone(&face, "PUT", "/v1/hosts/h", "10.0.0.1").await, 403, "ReadOnly");
    assert_eq!(face.ask("POST", "/", COUNT, "").await.body, r#"{"nodes":1}"#);
}

#[tokio::test]
async fn metrics_name_the_endpoints_of_each_dialect() {
    let face = start(with_metrics);
    for _ in 0..2 {
        alone(&face, "GET", "/v1/config", "").await;
        face.ask("POST", "/", COUNT, "").await;
        face.get("/v1/catalog/nodes").await;
    }
    let metrics = face.get("/metrics").await.body;
    for (route, method) in [("/v1/config", "GET"), ("Count", "POST"), ("/v1/catalog/nodes", "GET")]
    {
        let labels = format!(r#"{{route="{route}",method="{method}",status="200"}} 2"#);
        assert!(metrics.contains(&format!("http_requests_total{labels}")), "{labels}: {metrics}");
    }
}
