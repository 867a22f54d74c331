//! Every endpoint checks the token's permissions.

use crate::samples::{SESSION, sample};
use crate::support::{Reply, TestServer, start_with};
use catalog::{Acl, Command};
use doubles::rig::{plain_instance, put_key};
use model::{
    Author, Check, ConfigEntry, Instance, PreparedQuery, Registration, Session, Status, empty_tags,
};
use rutter_core::{ExistingChecks, Registrar};
use uuid::Uuid;

/// A server without any permissions for clients, and a catalog with an object of each kind.
fn deny_all() -> TestServer {
    let face = start_with(Acl::DENY, |_| {});
    let instance = Instance { tags: empty_tags(), ..plain_instance("n1", "w1", "web") };
    let check = Check {
        node: "n1".into(),
        id: "c1".into(),
        status: Status::Passing,
        instance: "w1".into(),
        ..Check::default()
    };
    let body =
        format!(r#"{{"Name":"web","Sources":[{{"Name":"a","LegacyID":"{SESSION}"}}]}}"#).into();
    let intentions = ConfigEntry { kind: "service-intentions".into(), name: "web".into(), body };
    face.catalog.write(vec![
        put_key("k", "v"),
        Command::PutInstance(Box::new(instance)),
        Command::PutCheck(Box::new(check)),
        Command::CreateSession(Box::new(Session {
            id: SESSION,
            node: "n1".into(),
            ..Session::default()
        })),
        Command::CreateQuery(Box::new(PreparedQuery {
            id: SESSION,
            name: "q".into(),
            ..PreparedQuery::default()
        })),
        Command::PutConfigEntry(Box::new(intentions), None),
    ]);
    face
}

/// Endpoints without access control, because they return nothing that needs protection.
const OPEN: [&str; 14] = [
    "/v1/rutter/openapi.json",
    "/v1/rutter/ready",
    "/v1/rutter/ready/dns",
    "/v1/status/leader",
    "/v1/status/peers",
    "/v1/catalog/datacenters",
    "/v1/agent/token/",
    // It requires the secret of its source instead of a token.
    "/v1/sources/ecs/",
    "/v1/acl/replication",
    // They issue tokens to callers that have none.
    "/v1/acl/bootstrap",
    "/v1/acl/login",
    // They concern only the caller's own token.
    "/v1/acl/logout",
    "/v1/acl/token/self",
    "/v1/internal/acl/authorize",
];

/// Whether the feature is unsupported or disabled, which is independent of permissions.
fn is_absent(reply: &Reply) -> bool {
    reply.body == "ACL support disabled"
        || reply.body == "Connect must be enabled in order to use this endpoint"
        || reply.body.ends_with(" is not supported by this version")
}

fn returns_nothing(reply: &Reply) -> bool {
    let empty = matches!(reply.body.as_str(), "[]" | "{}" | "null" | "")
        || reply.body == r#"{"Node":null,"Services":null}"#
        || reply.body == r#"{"a":[]}"#
        || reply.body == r#"{"Routes":[]}"#
        || reply.body == r#"{"Routes":[],"Unanswered":[]}"#
        || reply.body.starts_with(r#"{"Routes":[],"LabelledServices":[],"OtherRoutes":[],"#)
        || reply.body == "Intention not found"
        || reply
            .body
            .lines()
            .filter(|line| !line.starts_with('#'))
            .eq(["rutter_services_omitted 0"])
        || reply.body.trim_end().ends_with(r#""Rows":[]}"#)
        || reply.body.ends_with(r#""Findings":[]}"#)
        || reply.body.contains(r#""Members":null,"#)
            && reply
                .body
                .contains(r#""HTTPS":null},"LastBackup":null,"Services":null,"Findings":[],"#)
        || reply.body.ends_with(r#""Coordinates":[]}]"#);
    match reply.status {
        401 | 500 | 501 => is_absent(reply),
        403 => reply.body.starts_with("Permission denied"),
        // A transaction reports the error of each operation.
        409 => reply
            .body
            .starts_with(r#"{"Results":null,"Errors":[{"OpIndex":0,"What":"Permission denied"#),
        200 | 404 => empty,
        _ => false,
    }
}

#[tokio::test]
async fn without_permissions_every_endpoint_rejects_or_returns_nothing() {
    let face = deny_all();

    // The agent does not find an unknown id before it considers permissions, so it must have the samples.
    for id in ["w1", "web"] {
        let instance = plain_instance("n1", id, "web");
        let check =
            Check { node: "n1".into(), id: "c1".into(), instance: id.into(), ..Check::default() };
        let registration = Registration { instance, checks: vec![check], token: None };
        face.agent.register(registration, ExistingChecks::Keep, Author::default()).await.unwrap();
    }

    for (pattern, method) in crate::support::endpoints() {
        // `OPTIONS` returns only the methods.
        if OPEN.contains(&pattern) || method == "OPTIONS" {
            continue;
        }
        let (path, body) = sample(pattern);
        let reply = face.ask(method, &path, "", body).await;
        assert!(returns_nothing(&reply), "{method} {path}: {} {}", reply.status, reply.body);
        if method != "GET" {
            let refused = match pattern {
                "/v1/txn" => reply.status == 409,
                _ => reply.status == 403 || is_absent(&reply),
            };
            assert!(refused, "{method} {path}: a write is refused");
        }
    }
    for path in ["/v1/kv/?recurse", "/v1/kv/?keys", "/v1/health/service/web?passing"] {
        let reply = face.get(path).await;
        assert!(returns_nothing(&reply), "{path}: {} {}", reply.status, reply.body);
    }
    let view = rutter_core::CatalogReader::view(&*face.catalog);
    let session = view.session(model::Tenant::DEFAULT, SESSION).unwrap().value;
    assert!(session.is_some(), "nothing was changed");
}

#[tokio::test]
async fn omitted_rows_are_only_reported_to_requests_with_a_token() {
    let face = deny_all();
    face.catalog.add_token("t", "");
    let header = "X-Consul-Results-Filtered-By-ACLs";
    let reply = face.get("/v1/catalog/nodes").await;
    assert_eq!((reply.body.as_str(), reply.header(header)), ("[]", None));
    for token in ["X-Consul-Token: t\r\n", "Authorization: bearer t\r\n"] {
        let reply = face.ask("GET", "/v1/catalog/nodes", token, "").await;
        assert_eq!((reply.body.as_str(), reply.header(header)), ("[]", Some("true")), "{token}");
    }
    let reply = face.get("/v1/catalog/nodes?token=t").await;
    assert_eq!(reply.header(header), Some("true"));
}

#[tokio::test]
async fn a_missing_session_is_obtained_before_its_right_is_checked() {
    let face = deny_all();
    for verb in ["destroy", "renew"] {
        face.catalog.hold_nothing();
        let reply = face.put(&format!("/v1/session/{verb}/{SESSION}"), "").await;
        assert_eq!(reply.status, 403, "{verb}: {}", reply.body);
    }
    let index = rutter_core::CatalogReader::view(&*face.catalog).index();
    let nobody = Uuid::from_u128(8);
    let reply = face.put(&format!("/v1/session/destroy/{nobody}"), "").await;
    assert_eq!(reply.said(), (200, "true"));
    assert_eq!(face.put(&format!("/v1/session/renew/{nobody}"), "").await.status, 404);
    let now = rutter_core::CatalogReader::view(&*face.catalog).index();
    assert_eq!(now, index, "nothing is written for what is not there");
}
