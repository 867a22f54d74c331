//! Client agents: processes without a log that hold what is requested from them.

mod availability_zones;
mod faults;
mod holding;
mod large;
mod lives;
mod outages;
mod searches;
mod written;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::equals;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

/// Gossip that notices a failure within a few seconds, and has time for a busy machine.
const QUICK_GOSSIP: &str = r#"gossip_lan { probe_interval = "500ms" probe_timeout = "250ms" }"#;

/// A server that others find at the same ports after a restart.
fn server() -> Result<(Launch, Server)> {
    let launch = Launch::durable().args(&["-node", "s1", "-hcl", QUICK_GOSSIP]);
    let server = launch.start()?;
    let ports = [server.server, server.gossip].map(|address| address.port().to_string());
    Ok((launch.args(&["-server-port", &ports[0], "-serf-lan-port", &ports[1]]), server))
}

/// A client agent that has no address to join.
fn lone_client(name: &str) -> Launch {
    Launch::client().args(&["-node", name, "-hcl", QUICK_GOSSIP])
}

/// A client agent that joins a member.
fn client(name: &str, member: &Server) -> Launch {
    lone_client(name).retry_join(member)
}

/// Starts a client agent and waits until the catalog has it as alive, and has what the agent adds to its node.
fn started(launch: &Launch) -> Result<Server> {
    let agent = launch.listen()?;
    let name = agent.client().get_json("/v1/agent/self")?["Config"]["NodeName"].take();
    let name = name.as_str().context("no name")?;
    let alive = has_liveness(&agent, name, Some("passing"));
    alive.with_context(|| agent.process.output())?;
    eventually("the addresses of its node", || {
        let found = agent.client().get_json(&format!("/v1/catalog/node/{name}"))?;
        ensure!(found["Node"]["TaggedAddresses"]["lan"].is_string(), "{found}");
        Ok(())
    })?;
    Ok(agent)
}

/// Kills the server, and waits until the agent has noticed it.
fn cut_off(agent: &Server, server: Server) -> Result<()> {
    server.kill()?;
    eventually("no server", || equals(agent.metric("rutter_replica_connected")?, 0))
}

/// Waits until a node's liveness check has this status; `None` until there is no such check.
fn has_liveness(at: &Server, node: &str, status: Option<&str>) -> Result<()> {
    eventually(&format!("{node} to be {status:?}"), || {
        let checks = at.client().get_json(&format!("/v1/health/node/{node}"))?;
        let mut all = checks.as_array().into_iter().flatten();
        let found = all.find(|check| check["CheckID"] == "serfHealth");
        ensure!(found.and_then(|check| check["Status"].as_str()) == status, "{checks}");
        Ok(())
    })
}

/// The nodes of a service's instances.
fn nodes_of(at: &Server, service: &str) -> Result<Value> {
    let rows = at.client().get_json(&format!("/v1/catalog/service/{service}"))?;
    Ok(rows.as_array().into_iter().flatten().map(|row| row["Node"].clone()).collect())
}

/// Waits until a service's instances are on these nodes.
fn is_on(at: &Server, service: &str, nodes: &[&str]) -> Result<()> {
    eventually(&format!("{service} on {nodes:?}"), || equals(nodes_of(at, service)?, json!(nodes)))
}
