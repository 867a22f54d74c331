//! Several datacenters in the real program.

mod failover;
mod link;
mod pool;
mod protected;
mod requests;
mod restore;
mod sinks;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

/// Gossip between datacenters that notices a failure within a few seconds, and the healing too.
const FAST: &str = r#"-hcl=gossip_wan { probe_interval = "400ms" probe_timeout = "300ms" gossip_interval = "100ms" }"#;

/// A single server of a datacenter.
fn server_in(name: &str, node: &str) -> Launch {
    Launch::durable().args(&["-datacenter", name, "-node", node, FAST])
}

/// Waits until an agent knows these datacenters, in any order.
fn knows(at: &Server, names: &[&str]) -> Result<()> {
    eventually(&format!("the datacenters {names:?}"), || {
        let mut known: Vec<String> =
            serde_json::from_value(at.client().get_json("/v1/catalog/datacenters")?)?;
        known.sort();
        ensure!(known == names, "{known:?}");
        Ok(())
    })
}

/// The body that registers an instance on a node that has no agent.
fn instance(service: &str, address: &str) -> Value {
    json!({ "Node": format!("of-{service}"), "Address": address, "Service": { "Service": service, "Port": 6379 } })
}

/// Waits until DNS has exactly this address for a name.
fn resolves(at: &Server, name: &str, address: &str) -> Result<()> {
    eventually(name, || at.dig(name)?.has_data(&[address]))
}

/// Waits until `operator health` reports something.
fn reports(at: &Server, words: &str) -> Result<()> {
    eventually(words, || {
        contains(&at.client().get_json("/v1/rutter/health")?["Findings"].to_string(), &[words])
    })
}
