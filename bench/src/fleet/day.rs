//! A day of a large cluster, with rutter and with Consul: what its servers cost, and how fast a failure spreads.
//!
//! Both have three servers, 50 agents, 25,000 instances, and ACLs with a token for each client. All clients accept gzip.
//! The two clusters have their ordinary day at the same time, so that both see the same speed of the machine. The other parts
//! need the whole machine, so one cluster is idle while the other is measured.
//!
//! | part | what happens |
//! |---|---|
//! | `ordinary` | 25 changes a second, while the real Prometheus and Traefik follow the catalog |
//! | `rollout` | all 500 instances of a service change, while all agents and 25 readers watch it |
//! | `failure` | a check fails, and each agent's DNS must stop serving its instance |
//!
//! `RUTTER_DAY_DIVISOR` divides the full size of 200 agents and 100,000 instances: use 1 on a large machine, or 40 to try
//! the benchmark itself.

mod failure;
mod ordinary;
mod rollout;
mod rows;

use anyhow::{Context, Result, ensure};

use super::real::start_agent;
use super::servers::{Servers, System};
use crate::measure::exact_seconds;
use crate::process::{Server, free_port};

/// Two cores cannot start the agents of the full size. If the changes fall behind, raise `RUTTER_DAY_DIVISOR`.
const DEFAULT_DIVISOR: u64 = 4;

/// Prometheus and Traefik use the tokens of two agents, so there must be as many.
const MAX_DIVISOR: u64 = 100;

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
            Err(_) => DEFAULT_DIVISOR,
        };
        ensure!(divisor <= MAX_DIVISOR, "RUTTER_DAY_DIVISOR must be at most {MAX_DIVISOR}");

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
    /// The HTTP port of another server.
    follower: u16,
}

impl Cluster {
    fn start(system: System, size: Size) -> Result<Cluster> {
        // With the shortest timeouts, Consul loses its leader while the benchmark loads the machine. These are its defaults.
        let servers =
            Servers::start_with(system, size.agents, "performance { raft_multiplier = 5 }")?;
        let mut ports = servers.ports();
        let leader = ports.remove(servers.leader()?);
        let follower = ports[0];
        rows::fill(leader, size)?;

        let start = |agent| start_agent(&servers, agent, Some(free_port()?));
        let agents = (0..size.agents).map(start).collect::<Result<_>>()?;
        Ok(Cluster { size, servers, agents, leader, follower })
    }

    /// The CPU seconds of the servers and the agents.
    fn cpu_seconds(&self) -> Result<f64> {
        let agents: Result<f64> = self.agents.iter().map(|agent| exact_seconds(agent.pid())).sum();
        Ok(self.servers.cpu_seconds()? + agents?)
    }
}

/// A value for each of the two systems.
struct Both<T> {
    rutter: T,
    consul: T,
}

impl<T> Both<T> {
    /// Calls a function for rutter, and then for Consul.
    fn try_map<U>(&self, function: impl Fn(&T) -> Result<U>) -> Result<Both<U>> {
        Ok(Both {
            rutter: function(&self.rutter).context("rutter")?,
            consul: function(&self.consul).context("Consul")?,
        })
    }
}

impl Both<f64> {
    fn print(&self, what: &str) {
        let Both { rutter, consul } = self;
        println!("  {what}: rutter {rutter:.1}, Consul {consul:.1}, ratio {:.3}", rutter / consul);
    }
}

fn start_clusters() -> Result<Both<Cluster>> {
    let size = Size::from_environment()?;
    println!("  {size:?}, beside {}", super::consul::version()?);

    let systems = Both { rutter: System::Rutter, consul: System::Consul };
    systems.try_map(|system| Cluster::start(*system, size).context("start the cluster"))
}

/// Runs all parts.
pub fn run() -> Result<()> {
    let clusters = start_clusters()?;
    ordinary::compare(&clusters)?;

    let failure = clusters.try_map(failure::measure)?;
    failure.print("from a failed check to DNS, 99th percentile in ms");

    let rollout = clusters.try_map(rollout::measure)?;
    rollout.print("servers and agents for a rollout, CPU seconds");

    let memory = clusters.try_map(|cluster| Ok(cluster.servers.memory()?.show(0)))?;
    println!("  MB of a server: rutter {}, Consul {}", memory.rutter, memory.consul);
    Ok(())
}
