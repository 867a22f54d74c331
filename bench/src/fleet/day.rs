//! A day of a large cluster, with rutter and then with Consul: what its servers cost, and how fast a failure spreads.
//!
//! Both have three servers, 200 agents, 100,000 instances, and ACLs with a token for each client. All clients accept gzip.
//! The two clusters run one after the other, because the idle agents of one would disturb the other.
//!
//! | part | what happens |
//! |---|---|
//! | `ordinary` | 25 changes a second, while the real Prometheus and Traefik follow the catalog |
//! | `rollout` | all 2,000 instances of a service change, while all agents and 100 readers watch it |
//! | `failure` | a check fails, and each agent's DNS must stop serving its instance |
//!
//! `RUTTER_DAY_DIVISOR=10` divides all these numbers by ten, to try the benchmark itself.

mod failure;
mod ordinary;
mod rollout;
mod rows;

use std::process::Command;

use anyhow::{Context, Result};

use super::real::start_agent;
use super::servers::{Servers, System};
use crate::measure::exact_seconds;
use crate::process::{Server, free_port};

/// The size of the cluster.
#[derive(Debug, Clone, Copy)]
struct Size {
    instances: u64,
    agents: u64,
    /// The instances of the service that is rolled out.
    rolled_out: u64,
    /// The clients that watch that service at the servers.
    readers: u64,
}

impl Size {
    fn from_environment() -> Result<Size> {
        let divisor = match std::env::var("RUTTER_DAY_DIVISOR") {
            Ok(text) => text.parse::<std::num::NonZeroU64>().context("RUTTER_DAY_DIVISOR")?.get(),
            Err(_) => 1,
        };

        Ok(Size {
            instances: 100_000 / divisor,
            agents: 200 / divisor,
            rolled_out: 2_000 / divisor,
            readers: 100 / divisor,
        })
    }
}

/// The running processes of one system.
struct Cluster {
    size: Size,
    servers: Servers,
    agents: Vec<Server>,
    /// The HTTP port for writes.
    leader: u16,
}

impl Cluster {
    fn start(system: System, size: Size) -> Result<Cluster> {
        // With the shortest timeouts, Consul loses its leader while the benchmark loads the machine. These are its defaults.
        let servers =
            Servers::start_with(system, size.agents, "performance { raft_multiplier = 5 }")?;
        let leader = servers.ports()[servers.leader()?];
        rows::fill(leader, size)?;

        let start = |agent| start_agent(&servers, agent, Some(free_port()?));
        let agents = (0..size.agents).map(start).collect::<Result<_>>()?;
        Ok(Cluster { size, servers, agents, leader })
    }

    /// The CPU seconds of the servers and the agents.
    fn cpu_seconds(&self) -> Result<f64> {
        let agents: Result<f64> = self.agents.iter().map(|agent| exact_seconds(agent.pid())).sum();
        Ok(self.servers.cpu_seconds()? + agents?)
    }
}

/// The results of one system.
#[derive(Debug)]
struct Figures {
    /// The servers' share of one processor on an ordinary day, in percent.
    ordinary_percent: f64,
    /// The CPU seconds of all processes for the rollout.
    rollout_seconds: f64,
    /// The 99th percentile of the time from a failed check to an agent's DNS.
    failure_ms: f64,
}

fn measure(system: System, size: Size) -> Result<Figures> {
    let cluster = Cluster::start(system, size).with_context(|| format!("start {system:?}"))?;

    let figures = Figures {
        failure_ms: failure::measure(&cluster)?,
        ordinary_percent: ordinary::measure(&cluster)?,
        rollout_seconds: rollout::measure(&cluster)?,
    };
    println!(
        "  {system:?}: {figures:.1?}; its servers have {} MB each",
        cluster.servers.memory()?.show(0)
    );
    Ok(figures)
}

fn consul_version() -> Result<String> {
    let program = std::env::var_os("CONSUL_BIN").context("CONSUL_BIN names no binary")?;
    let output = Command::new(program).arg("version").env("CHECKPOINT_DISABLE", "1").output()?;
    Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
}

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let size = Size::from_environment()?;
    println!("  {size:?}, beside {}", consul_version()?);

    let rutter = measure(System::Rutter, size)?;
    let consul = measure(System::Consul, size)?;

    let compare = |what: &str, figure: fn(&Figures) -> f64| {
        let ratio = figure(&rutter) / figure(&consul);
        println!(
            "  {what}: rutter {:.1}, Consul {:.1}, ratio {ratio:.3}",
            figure(&rutter),
            figure(&consul)
        );
    };
    compare("servers on an ordinary day, % of a processor", |figures| figures.ordinary_percent);
    compare("servers and agents for a rollout, CPU seconds", |figures| figures.rollout_seconds);
    compare("from a failed check to DNS, 99th percentile in ms", |figures| figures.failure_ms);
    Ok(())
}
