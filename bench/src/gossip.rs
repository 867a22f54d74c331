//! Gossip with thousands of members: how soon a failure is known, false alarms under loss, and the traffic.
//!
//! The members are the protocol's own state machines in the simulation of its tests. Its time is simulated, so the figures
//! do not depend on the machine. 3,000 members need about 6 GB of memory.

use anyhow::{Context, Result, ensure};
use std::process::Command;

/// The numbers of members, and for how many seconds the loss goes on after all know of the failures.
const RUNS: [(u32, u32); 3] = [(128, 600), (1000, 60), (3000, 10)];

/// Runs the simulation with each size.
pub fn run() -> Result<()> {
    for (members, seconds) in RUNS {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args([
            "test",
            "--quiet",
            "--config=../.config/full-tier.toml",
            "--package=rutter-gossip",
            "--lib",
        ]);
        cargo.args(["--", "sim::thousands", "--include-ignored", "--nocapture"]);
        cargo.env("RUTTER_GOSSIP_MEMBERS", members.to_string());
        cargo.env("RUTTER_GOSSIP_SECONDS", seconds.to_string());
        let status = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).status().context("cargo")?;
        ensure!(status.success(), "the simulation of {members} members failed");
    }
    Ok(())
}
