//! Manages tokens, policies, roles and logins: by HTTP, by commands, and with the client libraries of other projects.

mod clients;
mod commands;
mod endpoints;
mod initial_tokens;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use serde_json::json;

/// An agent that denies by default.
fn denying(launch: Launch) -> Launch {
    launch.config(&json!({ "acl": { "enabled": true, "default_policy": "deny" } }))
}

/// Starts a server that is not bootstrapped.
fn server(launch: Launch) -> Result<Server> {
    with_leader(denying(launch).listen()?)
}

/// Starts a client agent of a server.
fn client_of(server: &Server) -> Result<Server> {
    let arguments = ["-node", "client", "-retry-join", &server.gossip.to_string()];
    with_leader(denying(Launch::client()).args(&arguments).listen()?)
}

fn with_leader(agent: Server) -> Result<Server> {
    eventually("a leader", || {
        let leader = agent.client().get_json("/v1/status/leader")?;
        ensure!(leader != "", "{}", agent.process.output());
        Ok(())
    })?;
    Ok(agent)
}
