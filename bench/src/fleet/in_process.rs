//! The fleets whose agents run in the benchmark's own process, so that ten thousand of them fit on one machine.

mod bare;

use std::cell::RefCell;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::servers::{self, Servers, System};
use super::{SMALL, costs, death, idle_seconds};
use crate::contest::{Contest, Side};
use crate::measure::{self, CpuClock, Spread};
use crate::{entrants, http, load};

const LARGE: u64 = 10_000;

/// How often a figure is measured that has no peer.
const ROUNDS: u64 = 5;

const PAIRED: u64 = 1_000;
const PAIRED_ROUNDS: usize = 40;

/// The time for the agents' next requests, which belong to the cost of a change.
const NEXT_REQUESTS: Duration = Duration::from_millis(10);

/// Three servers with their agents.
struct Fleet {
    agents: bare::Agents,
    servers: RefCell<Servers>,
}

impl Fleet {
    fn start(size: u64) -> Result<Fleet> {
        let servers = Servers::start(System::Rutter, size)?;
        let agents = bare::Agents::start(&servers, size)?;

        let fleet = Fleet { agents, servers: RefCell::new(servers) };
        fleet.deliver_change()?;
        Ok(fleet)
    }

    fn deliver_change(&self) -> Result<()> {
        let version = self.servers.borrow_mut().change()?;
        self.agents.versions.until_all_have(version)?;

        sleep(NEXT_REQUESTS);
        Ok(())
    }
}

/// Compares the CPU time of the servers for each change and agent. All programs get the agents of this build.
pub fn paired() -> Result<()> {
    let size = match std::env::var("RUTTER_FLEET_AGENTS") {
        Ok(text) => text.parse().context("RUTTER_FLEET_AGENTS is not a number")?,
        Err(_) => PAIRED,
    };
    println!("  {size} clients of the protocol for each program");

    let fleets = entrants::rutters(|| Fleet::start(size))?;
    Contest::new("a change for one agent")
        .in_rounds(PAIRED_ROUNDS)
        .with_rutters(&fleets, |fleet| {
            let clock = CpuClock { pids: fleet.servers.borrow().pids() };
            Ok(Side::new(clock, move |_| fleet.deliver_change().map(|()| size)))
        })?
        .run()
}

pub fn small() -> Result<()> {
    println!("  {SMALL} clients of the protocol");
    let mut servers = Servers::start(System::Rutter, SMALL)?;
    let alone = idle_seconds(&servers, 1)?;
    let agents = bare::Agents::start(&servers, SMALL)?;
    agents.versions.until_all_have(servers.change()?)?;
    costs(&mut servers, &agents.versions, alone.median).map(drop)
}

pub fn large() -> Result<()> {
    println!("  {LARGE} clients of the protocol, {} instances", LARGE * servers::PER_NODE);
    let mut servers = Servers::start(System::Rutter, LARGE)?;
    let without = unheld_writes(&servers, 0, 0.0)?;
    let alone = idle_seconds(&servers, 1)?;
    println!("    a server's memory without agents, MB: {}", servers.memory()?.show(0));
    let term = servers.term()?;
    let began = Instant::now();
    let agents = bare::Agents::start(&servers, LARGE)?;
    agents.versions.until_all_have(servers.change()?)?;
    let seconds = began.elapsed().as_secs_f64();
    let elections = servers.term()? - term;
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
    let term = servers.term()?;
    let began = Instant::now();
    agents.versions.until_all_have(servers.change()?)?;
    let seconds = began.elapsed().as_secs_f64();
    let elections = servers.term()? - term;
    println!(
        "    all servers restart: current {seconds:.1} s after the first leader, with {elections} further elections"
    );
    Ok(())
}

/// The servers' CPU µs for a registration on nodes without an agent, besides the share of a core that `idle` agents take.
fn unheld_writes(servers: &Servers, round: u64, idle: f64) -> Result<Spread> {
    let turn = |turn: u64| {
        let write = move |number: u64, out: &mut Vec<u8>| {
            let id = number % 1000;
            let version = format!("{round}-{turn}-{number}");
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
    Ok(Spread::of((0..ROUNDS).map(turn).collect::<Result<Vec<_>>>()?))
}
