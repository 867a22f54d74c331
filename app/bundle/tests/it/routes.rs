//! The table of all endpoints.

use Verb::{Get, Put};
use rutter_http::admission::Class::{Bulk, Heartbeat, Read, Write};
use rutter_http::dialect::{Dialect, Verb};
use rutter_http::routes::{Handler, PathMatch, Route};
use std::sync::{Arc, LazyLock};

static API: LazyLock<Arc<dyn Dialect>> = LazyLock::new(|| consul_api::Consul::with(bundle::ALL));

#[track_caller]
fn check(path: &str, expected: Option<(&str, &str)>) {
    let found = match API.routes().find(path) {
        PathMatch::Endpoint(route, rest) => Some((route.pattern, rest)),
        PathMatch::MissingSlash => Some(("slash", "")),
        PathMatch::None => None,
    };
    assert_eq!(found, expected, "{path}");
}

#[test]
fn the_longest_pattern_wins() {
    check("/v1/kv/a/b", Some(("/v1/kv/", "a/b")));
    check("/v1/kv/", Some(("/v1/kv/", "")));
    check("/v1/kv", Some(("slash", "")));
    check("/v1/agent/service/register", Some(("/v1/agent/service/register", "")));
    check("/v1/agent/service/deregister/x", Some(("/v1/agent/service/deregister/", "x")));
    check("/v1/agent/service/x", Some(("/v1/agent/service/", "x")));
    check("/v1/status/leader/", None);
    check("/v1/catalog", None);
    check("/", None);
}

#[test]
fn heartbeats_have_priority_over_lists() {
    for (path, verb, class) in [
        ("/v1/agent/check/pass/x", Put, Heartbeat),
        ("/v1/agent/check/update/x", Put, Heartbeat),
        ("/v1/session/renew/x", Put, Heartbeat),
        ("/v1/agent/service/register", Put, Write),
        ("/v1/txn", Put, Write),
        ("/v1/kv/a", Put, Write),
        ("/v1/kv/a", Get, Read),
        ("/v1/health/service/web", Get, Read),
        ("/v1/agent/services", Get, Bulk),
        ("/v1/health/state/any", Get, Bulk),
        ("/v1/catalog/nodes", Get, Bulk),
        ("/v1/rutter/why/web", Get, Bulk),
        ("/v1/agent/health/service/name/web", Get, Read),
        ("/v1/agent/health/service/id/web", Get, Read),
        ("/v1/agent/metrics", Get, Bulk),
        ("/metrics", Get, Bulk),
        ("/v1/event/list", Get, Bulk),
    ] {
        let PathMatch::Endpoint(route, _) = API.routes().find(path) else {
            panic!("{path} has no endpoint")
        };
        assert_eq!(route.class_of(verb), class, "{path}");
    }
    assert!(Heartbeat < Write && Write < Read && Read < Bulk);
}

#[test]
fn only_searches_always_need_a_permit() {
    let searches = |route: &&Route| {
        let is = |handler: &Handler| matches!(handler, Handler::Read(read) if read.searches);
        route.handlers.iter().any(|(_, handler)| is(handler))
    };
    let patterns: Vec<_> =
        API.routes().iter().filter(searches).map(|route| route.pattern).collect();
    assert_eq!(
        patterns,
        "audit blame blame/ diff diff/ history history/ quotas digest entry-points/ import/managed instances labels/ route-file routes trend why/"
            .split(' ')
            .map(|it| format!("/v1/rutter/{it}"))
            .collect::<Vec<_>>()
    );
}

#[test]
fn patterns_are_unique() {
    for (n, route) in API.routes().iter().enumerate() {
        let endpoint = API.routes().named(route.pattern).expect("it is in the table");
        assert_eq!(endpoint.number, n, "{}", route.pattern);
    }
}
