//! Gossip with thousands of members: how soon a failure is known, false alarms under loss, the traffic, a restart of all
//! agents, and what one node spends.
//!
//! The members are the protocol's own state machines in the simulation of its tests. Its time is simulated, so the figures
//! do not depend on the machine; those of one node do.
//!
//! Each state machine has 160 bytes for each member, and filling its foca is quadratic. So of 10,000 members, 1,000 are
//! state machines that know all 10,000, and the figures are theirs. The other 9,000 are stand-ins that probe, respond to
//! probes and pass changes on; they suspect only killed members, declare none failed and exchange no state.

use anyhow::{Context, Result, ensure};
use std::process::Command;

/// The test, the number of members, how many of them are state machines, and for how many seconds the loss goes on after
/// all know of the failures.
const RUNS: [(&str, u32, u32, u32); 8] = [
    (FAILURES, 128, 128, 600),
    (FAILURES, 1000, 1000, 60),
    (FAILURES, 3000, 3000, 60),
    (FAILURES, 10_000, 1000, 30),
    ("sim::restarts::agents", 2000, 2000, 0),
    ("sim::costs", 10_000, 1, 0),
    ("sim::costs", 100_000, 1, 0),
    ("shell::tests", 10_000, 3, 0),
];

const FAILURES: &str = "sim::thousands::a_thousand";

/// Runs the simulation with each size.
pub fn run() -> Result<()> {
    for (test, members, nodes, seconds) in RUNS {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args([
            "test",
            "--quiet",
            "--config=../.config/full-tier.toml",
            "--package=rutter-gossip",
            "--lib",
        ]);
        cargo.args(["--", test, "--include-ignored", "--nocapture"]);
        cargo.env("RUTTER_GOSSIP_MEMBERS", members.to_string());
        cargo.env("RUTTER_GOSSIP_NODES", nodes.to_string());
        cargo.env("RUTTER_GOSSIP_SECONDS", seconds.to_string());
        let status = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).status().context("cargo")?;
        ensure!(status.success(), "{test} with {members} members failed");
    }
    Ok(())
}
