//! What a fleet of client agents costs three servers with ACLs, and how soon it has a change.
//!
//! | part | agents |
//! |---|---|
//! | `large` | 10,000 in this process: the agent's own client of the protocol, without gossip and ports |
//! | `bare`, `real` | 200 of those, and 200 processes, which shows how far the former stand for the latter |
//! | `paired` | 1,000 of the former for each program, which take turns with a change; `--beside` adds a program |
//! | `consul` | 200 processes of Consul with three servers of Consul |
//!
//! `RUTTER_FLEET` selects parts, separated by commas. `RUTTER_FLEET_AGENTS` changes the size of `paired`.

mod consul;
pub mod day;
#[cfg(feature = "fleet")]
mod in_process;
pub mod quiet;
mod real;
#[cfg_attr(not(feature = "fleet"), expect(dead_code, reason = "`in_process` uses the rest"))]
mod servers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::wait::poll;

use crate::measure::Spread;
use servers::{Servers, System};

const SMALL: u64 = 200;

/// Each agent holds this many services besides `web`, which all hold.
const HELD: u64 = 5;

/// The turns of each figure.
const TURNS: usize = 3;

/// A heartbeat of an idle agent fits into this time a whole number of times.
const IDLE_TURN: Duration = Duration::from_secs(12);

/// The changes of one turn, at five a second.
const CHANGES: u32 = 25;
const CHANGE_PERIOD: Duration = Duration::from_millis(200);

/// How long all agents may take before the benchmark gives up.
const LIMIT: Duration = Duration::from_secs(120);

/// For each agent, the version of `web` that it has.
#[derive(Clone)]
struct Versions(Arc<[AtomicU32]>);

impl Versions {
    fn new(agents: u64) -> Versions {
        Versions((0..agents).map(|_| AtomicU32::new(0)).collect())
    }

    fn set(&self, agent: u64, version: u32) {
        self.0[agent as usize].store(version, Relaxed);
    }

    fn until_all_have(&self, version: u32) -> Result<()> {
        for (agent, has) in self.0.iter().enumerate() {
            poll("the version", LIMIT, Duration::from_millis(1), || {
                Ok(has.load(Relaxed) >= version)
            })
            .with_context(|| format!("agent {agent} did not get version {version}"))?;
        }
        Ok(())
    }
}

/// The services that an agent holds.
fn held(agent: u64, agents: u64) -> impl Iterator<Item = String> {
    (0..HELD).map(move |nth| format!("svc-{}", (agent * HELD + nth) % agents))
}

/// Runs the selected parts.
pub fn run() -> Result<()> {
    let parts = std::env::var("RUTTER_FLEET")
        .unwrap_or_else(|_| "paired,bare,real,consul,large".to_owned());
    for part in parts.split(',') {
        match part {
            #[cfg(feature = "fleet")]
            "bare" => in_process::small()?,
            #[cfg(feature = "fleet")]
            "paired" => in_process::paired()?,
            "real" => processes(System::Rutter)?,
            "consul" => processes(System::Consul)?,
            #[cfg(feature = "fleet")]
            "large" => in_process::large()?,
            other => anyhow::bail!(
                "RUTTER_FLEET has {other:?}; the parts are paired, bare, real, consul and large"
            ),
        }
    }
    Ok(())
}

fn processes(system: System) -> Result<()> {
    println!("  {SMALL} processes of {system:?}");
    let mut servers = Servers::start(system, SMALL)?;
    let alone = idle_seconds(&servers, 1)?;
    let agents = real::Agents::start(&servers, SMALL)?;
    agents.versions.until_all_have(servers.change()?)?;
    // The first network coordinates are written meanwhile.
    sleep(Duration::from_secs(60));
    costs(&mut servers, &agents.versions, alone.median)?;
    println!("    an agent's memory without files, MB: {}", agents.memory()?.show(1));
    death(&mut servers, &agents.versions)?;
    // Longer than it takes to declare a member failed.
    sleep(Duration::from_secs(20));
    println!("    agents declared failed: {}", servers.failed_agents()?);
    Ok(())
}

/// The CPU seconds a second of idle servers.
fn idle_seconds(servers: &Servers, turns: usize) -> Result<Spread> {
    let turn = |_| {
        let before = servers.cpu_seconds()?;
        sleep(IDLE_TURN);
        Ok((servers.cpu_seconds()? - before) / IDLE_TURN.as_secs_f64())
    };
    Ok(Spread::of((0..turns).map(turn).collect::<Result<Vec<_>>>()?))
}

/// Prints what idle agents and changes cost, and how soon a change arrives. `alone` is the servers' idle share of a core.
/// Returns the share that idle agents add.
fn costs(servers: &mut Servers, versions: &Versions, alone: f64) -> Result<f64> {
    let agents = versions.0.len() as f64;
    let idle = idle_seconds(servers, TURNS)?.median;
    let each = (idle - alone) * 1e6 / agents;
    let all = idle * 1e6 / agents;
    println!(
        "    servers' CPU for an idle agent, µs a second: {each:.1}; with what they need alone {all:.1}"
    );
    let mut cpu = Vec::new();
    let mut times = Vec::new();
    for _ in 0..TURNS {
        let before = servers.cpu_seconds()?;
        // Each change arrives before the next, or an agent would get several for the price of one.
        for _ in 0..CHANGES {
            let began = Instant::now();
            versions.until_all_have(servers.change()?)?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
            sleep(CHANGE_PERIOD.saturating_sub(began.elapsed()));
        }
        cpu.push((servers.cpu_seconds()? - before) * 1e6 / f64::from(CHANGES) / agents);
    }
    println!("    all their CPU, µs for each change and agent: {}", Spread::of(cpu).show(1));
    println!("    from a write to the last agent, ms: {}", Spread::of(times).show(0));
    println!("    a server's memory without files, MB: {}", servers.memory()?.show(0));
    Ok(idle - alone)
}

/// Kills the leader, and prints when all agents have the next change.
fn death(servers: &mut Servers, versions: &Versions) -> Result<()> {
    servers.kill_leader()?;
    let began = Instant::now();
    versions.until_all_have(servers.change()?)?;
    println!("    all current after the leader's death, s: {:.1}", began.elapsed().as_secs_f64());
    Ok(())
}
