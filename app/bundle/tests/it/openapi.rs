//! The OpenAPI document that the agent serves agrees with the route tables.

use crate::support::{endpoints, start_with};
use catalog::Acl;
use rutter_http::routes::PathMatch;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[tokio::test]
async fn the_openapi_document_describes_every_route_and_no_other() {
    let server = start_with(Acl::DENY, |_| {});
    let reply = server.get("/v1/rutter/openapi.json").await;
    assert_eq!(reply.status, 200, "it needs no token");
    let document: Value = serde_json::from_str(&reply.body).unwrap();

    let api = consul_api::Consul::with(bundle::ALL);
    let datacenter = json!({"$ref": "#/components/parameters/dc"});
    let mut undocumented = BTreeSet::from_iter(endpoints());

    for (path, operations) in document["paths"].as_object().unwrap() {
        // The router takes a placeholder such as `{name}` for a name.
        let PathMatch::Endpoint(route, _) = api.routes().find(path) else {
            panic!("{path} is documented, but has no route")
        };

        for (method, operation) in operations.as_object().unwrap() {
            let Some((verb, _)) = route.handler(&method.to_uppercase()) else {
                panic!("{method} {path} is documented, but has no handler")
            };
            undocumented.remove(&(route.pattern, verb.as_str()));

            let parameters = operation["parameters"].as_array();
            let has_datacenter = parameters.is_some_and(|all| all.contains(&datacenter));
            assert_eq!(has_datacenter, route.takes_datacenter, "`dc` of {method} {path}");
        }
    }

    assert!(undocumented.is_empty(), "add {undocumented:?} to integrations/openapi/document");
}
