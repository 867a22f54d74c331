//! Clusters of real servers; for faults each in a network namespace of its own, on disks that lose what was not synced.

mod autopilot;
mod budgets;
mod clients;
mod clocks;
mod clones;
mod disks;
mod forming;
mod identity;
mod keys;
mod linearizable;
mod networks;
mod operating;
mod outage;
mod partitions;
mod reads;
mod slow_disks;

use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually};
use blackbox::expect::contains;
use blackbox::http::Response;
use serde_json::json;

/// Registers an instance of `web` on a node that is no server, so that it is healthy whichever server fails.
fn register_web(at: &Node) -> Result<()> {
    at.http().register_on_node("outside", "10.0.77.50", &json!({ "Service": "web", "Port": 80 }))
}

/// Writes a key as soon as that is possible.
fn write(at: &Node, key: &str, value: &str) -> Result<()> {
    eventually("a write", || at.http().put_ok(&format!("/v1/kv/{key}"), value).map(drop))
}

/// Requires that a default read returns this value.
fn has(at: &Node, key: &str, value: &str) -> Result<()> {
    let read = at.http().get(&format!("/v1/kv/{key}?raw"))?;
    ensure!(read.text() == value, "{key} at {}: {} {:.200}", at.name, read.status, read.text());
    Ok(())
}

/// Waits until a node has logged all these texts.
fn logs(node: &Node, words: &[&str]) -> Result<()> {
    eventually("a message", || contains(&node.server().process.output(), words))
}

/// Requires Consul's response of a server without a leader.
fn has_no_leader(response: &Response) -> Result<()> {
    let status = response.status;
    let text = response.text();
    ensure!(status == 500 && text == "No cluster leader", "{status} {text}");
    Ok(())
}
