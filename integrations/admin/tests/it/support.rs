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
    Listener::new(socket(), vec![consul_api::Consul::with(&[&admin::INTEGRATION])])
}
