//! What a fleet of client agents costs three servers with ACLs, and how soon it has a change.
//!
//! | part | agents |
//! |---|---|
//! | `large` | 10,000 in this process: the agent's own client of the protocol, without gossip and ports |
//! | `bare`, `real` | 200 of those, and 200 processes, which shows how far the former stand for the latter |
//! | `consul` | 200 processes of Consul with three servers of Consul |
//!
//! `RUTTER_FLEET` selects parts, separated by commas.

mod bare;
pub mod day;
mod real;
mod servers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::measure::{self, Spread};
use crate::{http, load};
use servers::{Servers, System};

const LARGE: u64 = 10_000;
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
        let began = Instant::now();
        for (agent, has) in self.0.iter().enumerate() {
            while has.load(Relaxed) < version {
                ensure!(began.elapsed() < LIMIT, "agent {agent} did not get version {version}");
                sleep(Duration::from_millis(1));
            }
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
    let parts =
        std::env::var("RUTTER_FLEET").unwrap_or_else(|_| "bare,real,consul,large".to_owned());
    for part in parts.split(',') {
        match part {
            "bare" => small_and_bare()?,
            "real" => processes(System::Rutter)?,
            "consul" => processes(System::Consul)?,
            "large" => large()?,
            other => anyhow::bail!(
                "RUTTER_FLEET has {other:?}; the parts are bare, real, consul and large"
            ),
        }
    }
    Ok(())
}

fn small_and_bare() -> Result<()> {
    println!("  {SMALL} clients of the protocol");
    let mut servers = Servers::start(System::Rutter, SMALL)?;
    let (alone, agents) = (idle_seconds(&servers, 1)?, bare::Agents::start(&servers, SMALL)?);
    agents.versions.until_all_have(servers.change()?)?;
    costs(&mut servers, &agents.versions, alone.median).map(drop)
}

fn processes(system: System) -> Result<()> {
    println!("  {SMALL} processes of {system:?}");
    let mut servers = Servers::start(system, SMALL)?;
    let (alone, agents) = (idle_seconds(&servers, 1)?, real::Agents::start(&servers, SMALL)?);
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

fn large() -> Result<()> {
    println!("  {LARGE} clients of the protocol, {} instances", LARGE * servers::PER_NODE);
    let mut servers = Servers::start(System::Rutter, LARGE)?;
    let (without, alone) = (unheld_writes(&servers, 0, 0.0)?, idle_seconds(&servers, 1)?);
    println!("    a server's memory without agents, MB: {}", servers.memory()?.show(0));
    let (term, began) = (servers.term()?, Instant::now());
    let agents = bare::Agents::start(&servers, LARGE)?;
    agents.versions.until_all_have(servers.change()?)?;
    let (seconds, elections) = (began.elapsed().as_secs_f64(), servers.term()? - term);
    println!("    all start at once: current after {seconds:.1} s, with {elections} elections");
    let idle = costs(&mut servers, &agents.versions, alone.median)?;
    let with = unheld_writes(&servers, 1, idle)?;
    let ratio = with.median / without.median;
    println!(
        "    CPU µs of a write that none holds: {}; without agents {}: × {ratio:.2}",
        with.show(0),
        without.show(0)
    );
    death(&mut servers, &agents.versions)?;
    servers.start_again()?;
    sleep(Duration::from_secs(50));
    println!("    agents of each server 50 s after its return: {:?}", servers.agents()?);
    servers.kill_all();
    servers.start_again()?;
    let (term, began) = (servers.term()?, Instant::now());
    agents.versions.until_all_have(servers.change()?)?;
    let (seconds, elections) = (began.elapsed().as_secs_f64(), servers.term()? - term);
    println!(
        "    all servers restart: current {seconds:.1} s after the first leader, with {elections} further elections"
    );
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
    let (each, all) = ((idle - alone) * 1e6 / agents, idle * 1e6 / agents);
    println!(
        "    servers' CPU for an idle agent, µs a second: {each:.1}; with what they need alone {all:.1}"
    );
    let (mut cpu, mut times) = (Vec::new(), Vec::new());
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

/// The servers' CPU µs for a registration on nodes without an agent, besides the share of a core that `idle` agents take.
fn unheld_writes(servers: &Servers, round: u64, idle: f64) -> Result<Spread> {
    let turn = |turn: u64| {
        let write = move |number: u64, out: &mut Vec<u8>| {
            let (id, version) = (number % 1000, format!("{round}-{turn}-{number}"));
            let body = format!(
                r#"{{"Node":"other-{id}","Address":"10.200.0.1","Service":{{"Service":"other-{id}","Meta":{{"v":"{version}"}}}}}}"#
            );
            http::put(out, "/v1/catalog/register", body.as_bytes());
        };
        let clients = (0..64).map(|_| http::Pusher::new(write));
        let load = || load::Pool::open(&servers.ports(), clients)?.push(Duration::from_secs(4));
        let turn = measure::turn_of(&servers.pids(), load)?;
        Ok(turn.cpu_us() - idle * 1e6 / turn.rate())
    };
    Ok(Spread::of((0..measure::ROUNDS as u64).map(turn).collect::<Result<Vec<_>>>()?))
}

/// Kills the leader, and prints when all agents have the next change.
fn death(servers: &mut Servers, versions: &Versions) -> Result<()> {
    servers.kill_leader()?;
    let began = Instant::now();
    versions.until_all_have(servers.change()?)?;
    println!("    all current after the leader's death, s: {:.1}", began.elapsed().as_secs_f64());
    Ok(())
}
