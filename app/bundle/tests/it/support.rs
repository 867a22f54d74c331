//! Starts the API on a free port.

pub use harness::http::*;

use catalog::Acl;
use rutter_http::{Context, Listener};

pub fn start() -> TestServer {
    start_with(Acl::Off, |_| {})
}

/// A server on node `n1`, after `change` has modified its context.
pub fn start_with(acl: Acl, change: impl FnOnce(&mut Context)) -> TestServer {
    start_on(vec![port()], acl, change)
}

/// The agent's HTTP port.
pub fn port() -> Listener {
    Listener::new(socket(), vec![consul_api::Consul::with(bundle::ALL)])
}

/// All endpoints as (pattern, method).
pub fn endpoints() -> Vec<(&'static str, &'static str)> {
    let api = consul_api::Consul::with(bundle::ALL);
    let all = api
        .routes()
        .iter()
        .flat_map(|route| route.handlers.iter().map(|(verb, _)| (route.pattern, verb.as_str())));
    all.filter(|(_, method)| *method != "OPTIONS").collect()
}
