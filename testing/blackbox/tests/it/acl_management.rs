//! Manages tokens, policies, roles and logins: by HTTP, by commands, and with the client libraries of other projects.

pub(crate) mod clients;
mod commands;
mod endpoints;
mod initial_tokens;

use anyhow::Result;
use blackbox::server::{Launch, Server};
use serde_json::json;

/// An agent that denies by default.
fn denying(launch: Launch) -> Launch {
    launch.config(&json!({ "acl": { "enabled": true, "default_policy": "deny" } }))
}

/// Starts a server that is not bootstrapped.
fn server(launch: Launch) -> Result<Server> {
    denying(launch).start_until_leader()
}

/// Starts a client agent of a server.
fn client_of(server: &Server) -> Result<Server> {
    denying(Launch::client_of(server, "client")).start_until_leader()
}
