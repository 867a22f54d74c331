//! Clusters of real servers; for faults each in a network namespace of its own, on disks that lose what was not synced.

mod autopilot;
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

use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually};
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::http::Response;
use serde_json::json;

/// Registers an instance of `web` on a node that is no server, so that it is healthy whichever server fails.
fn register_web(at: &Node) -> Result<()> {
    let service = json!({ "Service": "web", "Port": 80 });
    let body = json!({ "Node": "outside", "Address": "10.0.77.50", "Service": service });
    at.http().put_ok("/v1/catalog/register", body.to_string()).map(drop)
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

/// Waits until both `operator health` and `doctor` print all these texts, and returns what the first does.
fn diagnoses(cli: &Cli, words: &[&str]) -> Result<String> {
    eventually("the findings", || {
        let health = cli.run(&["operator", "health"])?.out;
        contains(&health, words)?;
        contains(&cli.run(&["doctor"])?.out, words).map(|()| health)
    })
}

/// Waits until `operator health` does not print this text.
fn ceases(cli: &Cli, word: &str) -> Result<()> {
    eventually("the end of a finding", || {
        let health = cli.run(&["operator", "health"])?.out;
        ensure!(health.starts_with("Leader") && !health.contains(word), "{health}");
        Ok(())
    })
}

/// Requires Consul's response of a server without a leader.
fn has_no_leader(response: &Response) -> Result<()> {
    let (status, text) = (response.status, response.text());
    ensure!(status == 500 && text == "No cluster leader", "{status} {text}");
    Ok(())
}
