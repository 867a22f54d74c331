//! A request for each route, for the tests that go through the whole table of routes.

use uuid::Uuid;

/// The ID in all paths that need one.
pub const SESSION: Uuid = Uuid::from_u128(7);

/// A path that matches a pattern, and a valid body for it.
pub fn sample(pattern: &str) -> (String, &'static str) {
    let name = match pattern {
        "/v1/kv/" => "k",
        "/v1/session/destroy/" | "/v1/session/renew/" | "/v1/session/info/" => {
            return (format!("{pattern}{SESSION}"), "");
        }
        "/v1/query/" | "/v1/rutter/session-keys/" => return (format!("{pattern}{SESSION}"), ""),
        "/v1/connect/intentions/" => return (format!("{pattern}{SESSION}"), "{}"),
        p if p.starts_with("/v1/connect/intentions") => {
            let body = r#"{"SourceName":"a","DestinationName":"web","Action":"deny"}"#;
            return (format!("{pattern}?source=a&destination=web&by=source&name=a"), body);
        }
        p if p.starts_with("/v1/acl/") && !p.ends_with('/') => return (pattern.to_owned(), "{}"),
        p if p.starts_with("/v1/acl/") => return (format!("{pattern}{SESSION}"), "{}"),
        "/v1/rutter/import/acl/" => return (format!("{pattern}policy"), "{}"),
        "/v1/health/state/" => "any",
        "/v1/rutter/blame" => return (format!("{pattern}?node=n1"), ""),
        "/v1/rutter/diff" => return (format!("{pattern}?since=0"), ""),
        "/v1/rutter/overview/" => "services",
        "/v1/rutter/labels/" => "services?word=web",
        "/v1/rutter/instances" | "/v1/rutter/trend" => {
            return (format!("{pattern}?service=web"), "");
        }
        "/v1/rutter/min-healthy/" => "web?count=2",
        "/v1/rutter/stream/" => "kv/k",
        p if p.contains("/check/") => "c1",
        p if p.contains("/node") => "n1",
        p if p.contains("deregister/") => "w1",
        _ => "web",
    };
    let body = match pattern {
        "/v1/agent/service/register" => r#"{"Name":"web"}"#,
        "/v1/agent/check/register" => r#"{"Name":"c","TTL":"10s"}"#,
        "/v1/agent/check/update/" => r#"{"Status":"passing"}"#,
        "/v1/catalog/register" => r#"{"Node":"n1","Address":"10.0.0.1"}"#,
        "/v1/catalog/deregister" => r#"{"Node":"n1"}"#,
        "/v1/txn" => r#"[{"KV":{"Verb":"delete","Key":"k"}}]"#,
        "/v1/coordinate/update" => r#"{"Node":"n1","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#,
        "/v1/operator/autopilot/configuration" => "{}",
        "/v1/operator/keyring" => r#"{"Key":"eA=="}"#,
        "/v1/operator/raft/peer" => return (format!("{pattern}?id=x"), ""),
        "/v1/internal/ui/exported-services" => return (format!("{pattern}?peer=x"), ""),
        "/v1/config/" => return (format!("{pattern}service-intentions/web"), ""),
        "/v1/config" => r#"{"Kind":"mesh"}"#,
        "/v1/query" => r#"{"Name":"new","Service":{"Service":"web"}}"#,
        "/v1/rutter/route-acme" => "{}",
        "/v1/rutter/route-certificates" => return (format!("{pattern}?name=a.example"), "{}"),
        "/v1/rutter/route-states" => return (format!("{pattern}?request=a.example"), ""),
        "/v1/rutter/route-file" => r#"{"Routes":[{"Route":"a.example","Service":"web"}]}"#,
        "/v1/rutter/routes" => {
            return (
                format!("{pattern}?route=a.example"),
                r#"{"Route":"a.example","Service":"web"}"#,
            );
        }
        "/v1/rutter/silences/" => return (format!("{pattern}clock"), ""),
        "/v1/rutter/drain-tag/" => return (format!("{pattern}web?tag=v1"), ""),
        "/v1/rutter/served/" => return (format!("{pattern}web?id=w1&node=n1"), ""),
        "/v1/rutter/drain/" | "/v1/rutter/flapping/" => return (format!("{pattern}{name}@n1"), ""),
        _ => "",
    };
    match pattern.ends_with('/') {
        _ if pattern == "/v1/agent/maintenance" => (format!("{pattern}?enable=true"), body),
        _ if pattern.contains("/maintenance/") => (format!("{pattern}{name}?enable=true"), body),
        true => (format!("{pattern}{name}"), body),
        false => (pattern.to_owned(), body),
    }
}
