//! The dialects that are served, and their ports.

use crate::aws::SharedSettings;
use crate::cloud_map::CloudMap;
use crate::consul::{self, Consul};
use crate::context::Context;
use crate::dialect::Dialect;
use crate::face::{self, Listener, Server};
use crate::route53::Route53;
use crate::routes::{Routes, Verb};
use crate::rutter;
use crate::templates::ForTemplate;
use std::net::TcpListener;
use std::sync::Arc;

/// Serves these listeners.
pub fn start(listeners: Vec<Listener>, context: Context) -> std::io::Result<Server> {
    face::serve(listeners, consul(), context)
}

impl Listener {
    /// The HTTP port. To add a dialect, implement [`Dialect`] in a new file and add
    /// it here before Consul's, which gets all requests that no other dialect claims.
    pub fn http(socket: TcpListener) -> Listener {
        Listener::new(socket, vec![consul()])
    }

    /// A port with nixy's API for the template of this sink.
    pub fn nixy(socket: TcpListener, sink: String) -> Listener {
        Listener::new(socket, vec![Arc::new(ForTemplate::nixy(sink))])
    }

    /// A port with bamboo's API for the template of this sink.
    pub fn bamboo(socket: TcpListener, sink: String) -> Listener {
        Listener::new(socket, vec![Arc::new(ForTemplate::bamboo(sink))])
    }

    /// Adds dialects before those that the port has.
    pub fn with(mut self, dialects: &[Arc<dyn Dialect>]) -> Listener {
        self.dialects.splice(..0, dialects.iter().cloned());
        self
    }
}

/// Consul's API with our own endpoints.
fn consul() -> Arc<dyn Dialect> {
    Consul::with(
        vec![rutter::ROUTES],
        Some(crate::dialect::WebPage {
            file: crate::ui::file,
            report_hidden: rutter::hidden::notice,
        }),
    )
}

/// The dialects of AWS, for their own port and for the HTTP port. Without settings they only report that they are not
/// enabled.
pub fn aws_dialects(settings: Option<SharedSettings>) -> Vec<Arc<dyn Dialect>> {
    // Cloud Map's come last, because the last dialect of a port gets all other requests.
    let route53: Arc<dyn Dialect> = Arc::new(Route53::new(settings.clone()));
    [vec![route53], CloudMap::dialects(settings)].concat()
}

/// The endpoints of Consul and our own.
static ROUTES: std::sync::LazyLock<Routes> =
    std::sync::LazyLock::new(|| Routes::joined(consul::routes::ROUTES, vec![rutter::ROUTES]));

/// All endpoints as (pattern, method), for documentation and tests.
pub fn endpoints() -> impl Iterator<Item = (&'static str, &'static str)> {
    ROUTES
        .iter()
        .flat_map(|route| route.handlers.iter().map(|(verb, _)| (route.pattern, verb.as_str())))
        .filter(|(_, method)| *method != Verb::Options.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::Class::{Bulk, Heartbeat, Read, Write};
    use crate::routes::{Handler, PathMatch, Route};
    use Verb::{Get, Put};

    #[track_caller]
    fn check(path: &str, expected: Option<(&str, &str)>) {
        let found = match ROUTES.find(path) {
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
            let PathMatch::Endpoint(route, _) = ROUTES.find(path) else {
                panic!("{path} has no endpoint")
            };
            assert_eq!(route.class_of(verb), class, "{path}");
        }
        assert!(Heartbeat < Write && Write < Read && Read < Bulk);
    }

    #[test]
    fn only_searches_always_need_a_permit() {
        let searches = |route: &&Route| {
            let is = |door: &Handler| matches!(door, Handler::Read(read) if read.searches);
            route.handlers.iter().any(|(_, door)| is(door))
        };
        let patterns: Vec<_> = ROUTES.iter().filter(searches).map(|route| route.pattern).collect();
        assert_eq!(
            patterns,
            "audit blame blame/ diff diff/ history history/ quotas digest import/managed why/"
                .split(' ')
                .map(|it| format!("/v1/rutter/{it}"))
                .collect::<Vec<_>>()
        );
    }

    #[test]
    fn patterns_are_unique() {
        for (n, route) in ROUTES.iter().enumerate() {
            let endpoint = ROUTES.named(route.pattern).expect("it is in the table");
            assert_eq!(endpoint.number, n, "{}", route.pattern);
        }
    }
}
