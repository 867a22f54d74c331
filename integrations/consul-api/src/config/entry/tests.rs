//! What is stored for the entries that clients send, and which are rejected.

use super::*;
use crate::error;

fn stored(body: &str) -> Result<String, String> {
    let entry = Entry::read(&gocompat::json::parse(body.as_bytes()).expect("JSON"));
    let stored = entry.and_then(|entry| entry.finish(false));
    stored.map(|entry| entry.body.to_string()).map_err(|problem| error::text(&problem))
}

/// Also checks that the result can be written again.
#[track_caller]
fn check(body: Value, expected: Value) {
    let read = stored(&body.to_string()).expect("it is valid");
    let (fields, _) = read.rsplit_once(r#","Hash":"#).expect("it has a hash");
    assert_eq!(format!("{fields}}}"), expected.to_string());
    assert_eq!(stored(&read), Ok(read));
}

#[track_caller]
fn rejected(body: Value, part: &str) {
    let error = stored(&body.to_string()).expect_err("it is invalid");
    assert!(error.contains(part), "{error}");
}

#[test]
fn keys_types_and_blocks_of_hcl_are_normalised() {
    check(
        json!({"kind": "service-defaults", "name": 7, "protocol": "HTTP", "external_sni": "",
            "mesh_gateway": [{"mode": "local"}], "meta": [{"b": true}, {"a_b": 2}], "Hash": 5,
            "upstream_config": {"overrides": {"name": "db", "connect_timeout_ms": "-1",
                "limits": {"max_connections": 0}, "passive_health_check": {"interval": "2s"}}}}),
        json!({"Kind": "service-defaults", "Name": "7", "Protocol": "http", "TransparentProxy": {},
            "MeshGateway": {"Mode": "local"}, "Expose": {},
            "UpstreamConfig": {"Overrides": [{"Name": "db", "Peer": "", "Limits": {"MaxConnections": 0},
                "PassiveHealthCheck": {"Interval": 2_000_000_000}, "MeshGateway": {}}]},
            "Meta": {"a_b": "2", "b": "1"}}),
    );
    check(
        json!({"Kind": "proxy-defaults", "Config": {"z": [{"a_b": 1.0}], "list": ["x"], "n": 0.5}}),
        json!({"Kind": "proxy-defaults", "Name": "global",
            "Config": {"list": ["x"], "n": 0.5, "z": {"a_b": 1}},
            "TransparentProxy": {}, "MeshGateway": {}, "Expose": {}, "AccessLogs": {}}),
    );
    check(
        json!({"Kind": "mesh"}),
        json!({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": false}}),
    );
}

#[test]
fn defaults_are_those_of_consul() {
    check(
        json!({"Kind": "service-resolver", "Name": "a", "ConnectTimeout": 90_000_000_000_u64,
            "RequestTimeout": "0s"}),
        json!({"Kind": "service-resolver", "Name": "a", "ConnectTimeout": "1m30s"}),
    );
    check(
        json!({"Kind": "service-splitter", "Name": "a",
            "Splits": [{"Weight": 33.333}, {"Weight": "66.666", "Service": "b"}, {"Service": "c"}]}),
        json!({"Kind": "service-splitter", "Name": "a",
            "Splits": [{"Weight": 33.33}, {"Weight": 66.67, "Service": "b"}, {"Weight": 0, "Service": "c"}]}),
    );
    check(
        json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": [{"Port": 80, "Services": [{"Name": "a"}]}]}),
        json!({"Kind": "ingress-gateway", "Name": "in", "TLS": {"Enabled": false},
            "Listeners": [{"Port": 80, "Protocol": "tcp", "Services": [{"Name": "a", "Hosts": null}]}]}),
    );
    check(
        json!({"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "*", "Action": "deny"},
            {"Name": "a", "LegacyID": "x", "Permissions": [{"Action": "allow", "HTTP": {"Methods": ["get"]}}]}]}),
        json!({"Kind": "service-intentions", "Name": "db", "Sources": [
            {"Name": "a", "Permissions": [{"Action": "allow", "HTTP": {"Methods": ["GET"]}}],
                "Precedence": 9, "Type": "consul"},
            {"Name": "*", "Action": "deny", "Precedence": 8, "Type": "consul"}]}),
    );
    check(
        json!({"Kind": "tcp-route", "Name": "r", "Parents": [{"Name": "g"}],
            "Status": {"Conditions": [{"Type": "Accepted"}]}}),
        json!({"Kind": "tcp-route", "Name": "r",
            "Parents": [{"Kind": "api-gateway", "Name": "g", "SectionName": ""}],
            "Services": null, "Status": {"Conditions": null}}),
    );
}

#[test]
fn errors_name_the_field() {
    let of = |kind: &str, key: &str, value: Value| json!({"Kind": kind, "Name": "a", key: value});
    let router = |http: Value| of("service-router", "Routes", json!([{"Match": {"HTTP": http}}]));
    let sources = |sources: Value| of("service-intentions", "Sources", sources);
    rejected(router(json!({"Pth": "/"})), r#"invalid config key "Routes[0].Match.HTTP.Pth""#);
    rejected(router(json!({"PathPrefix": "x"})), "Route[0] PathPrefix doesn't start with '/'");
    rejected(router(json!({"Header": [{"Name": "x"}]})), "Header[0] should only contain one of");
    rejected(router(json!({"Methods": ["get", "GET"]})), r#"contains "GET" more than once"#);
    rejected(router(json!("x")), "'Routes[0].Match.HTTP' expected a map, got 'string'");
    rejected(of("service-defaults", "Namespace", json!("x")), "namespaces are a consul enterprise");
    rejected(of("service-defaults", "Protocol", json!({})), "'Protocol' expected type 'string'");
    rejected(of("service-defaults", "MaxInboundConnections", json!("x")), "as int");
    rejected(of("service-defaults", "Destination", json!({})), "2 errors occurred");
    rejected(of("service-defaults", "Meta", json!({"k": "v".repeat(513)})), "maximum length 512");
    rejected(of("service-resolver", "ConnectTimeout", json!("5")), "missing unit");
    rejected(of("service-resolver", "DefaultSubset", json!("v1")), "is not a valid subset");
    rejected(of("service-resolver", "Failover", json!({"*": {}})), "or Datacenters is required");
    rejected(of("service-splitter", "Splits", json!([{"Weight": 90}])), "100, not 90.000000");
    rejected(of("ingress-gateway", "Listeners", json!([{"Port": 1}])), "No service declared");
    rejected(of("terminating-gateway", "Services", json!([{}])), "cannot be blank");
    rejected(of("exported-services", "Services", json!([])), r#"must be "default""#);
    rejected(of("api-gateway", "Listeners", json!([])), "at least one listener");
    rejected(of("jwt-provider", "Issuer", json!("x")), "JSONWebKeySet is required");
    rejected(of("sameness-group", "Members", json!([])), "enterprise-only");
    rejected(sources(json!([])), "At least one source is required");
    rejected(sources(json!([{"Name": "b"}])), "Sources[0].Action must be set to 'allow' or 'deny'");
    rejected(sources(json!([{"Name": "b*", "Action": "deny"}])), "partial values");
}
