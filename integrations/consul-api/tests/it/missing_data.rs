//! Reads of data that the node does not have.

use crate::support::start;

const READS: &[&str] = &[
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/services?node-meta=rack:1",
    "/v1/catalog/service/web",
    "/v1/catalog/node/n1",
    "/v1/catalog/node-services/n2",
    "/v1/health/service/web",
    "/v1/health/service/none",
    "/v1/health/node/n2",
    "/v1/health/checks/web?node-meta=rack:1",
    "/v1/health/state/any",
    "/v1/kv/a",
    "/v1/kv/?recurse",
    "/v1/kv/none",
    "/v1/session/list",
    "/v1/query",
    "/v1/query/q/execute?near=_ip",
    "/v1/query/q/explain",
    "/v1/config/mesh/mesh",
    "/v1/connect/intentions",
    "/v1/connect/intentions/check?source=a&destination=b",
    "/v1/coordinate/nodes",
    "/v1/health/service/web?near=n2",
    "/v1/catalog/service/web?stale",
];

#[tokio::test]
async fn missing_data_is_obtained_without_a_visible_difference() {
    let face = start();
    let node = r#"{"Node":"n2","Address":"10.0.0.2","NodeMeta":{"rack":"1"},"Service":{"Service":"web"},"Check":{"CheckID":"c","ServiceID":"web","Status":"passing"}}"#;
    face.must("/v1/catalog/register", node).await;
    face.must("/v1/kv/a", "1").await;
    face.must("/v1/session/create", r#"{"NodeChecks":[]}"#).await;
    face.ask("POST", "/v1/query", "", r#"{"Name":"q","Service":{"Service":"web"}}"#).await;
    face.must("/v1/config", r#"{"Kind":"mesh"}"#).await;
    let mut whole = Vec::new();
    for path in READS {
        whole.push(face.get(path).await.body);
    }
    assert_eq!(face.catalog.held_on_demand(), 0);
    for (path, expected) in READS.iter().zip(&whole) {
        face.catalog.hold_nothing();
        let before = face.catalog.held_on_demand();
        assert_eq!(face.get(path).await.body, *expected, "{path}");
        assert!(face.catalog.held_on_demand() > before, "{path} needs something");
    }
}
