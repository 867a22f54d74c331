//! What three servers cost while they are idle, and while registrations arrive one at a time, beside three of Consul.
//!
//! Both clusters run at the same time, with ACLs and `raft_multiplier = 1`, so whatever disturbs the machine hits both.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::servers::{Servers, System};
use crate::http::Connection;
use crate::measure::Spread;

/// The time between two writes to the same cluster.
const PERIOD: Duration = Duration::from_millis(40);

/// New servers exchange their state and write their own rows, which is no part of being idle.
const WARM_UP: Duration = Duration::from_secs(30);

const TURN: Duration = Duration::from_secs(10);
const TURNS: usize = 5;

/// The writes change this many instances in turn.
const INSTANCES: u32 = 100;

struct Clusters {
    rutter: Servers,
    consul: Servers,
}

/// Each cluster's share of one processor during a turn, in percent.
struct Shares {
    rutter: f64,
    consul: f64,
}

impl Clusters {
    fn turn(&self, load: impl FnOnce() -> Result<()>) -> Result<Shares> {
        let began = Instant::now();
        let rutter_before = self.rutter.cpu_seconds()?;
        let consul_before = self.consul.cpu_seconds()?;

        load()?;

        let percent = 100.0 / began.elapsed().as_secs_f64();
        Ok(Shares {
            rutter: (self.rutter.cpu_seconds()? - rutter_before) * percent,
            consul: (self.consul.cpu_seconds()? - consul_before) * percent,
        })
    }

    fn compare(&self, what: &str, mut load: impl FnMut() -> Result<()>) -> Result<()> {
        let turns = (0..TURNS).map(|_| self.turn(&mut load)).collect::<Result<Vec<_>>>()?;

        println!(
            "  {what}, % of a processor: rutter {}, Consul {}, ratio {}",
            Spread::of(turns.iter().map(|turn| turn.rutter)).show(2),
            Spread::of(turns.iter().map(|turn| turn.consul)).show(2),
            Spread::of(turns.iter().map(|turn| turn.rutter / turn.consul)).show(2),
        );
        Ok(())
    }

    fn terms(&self) -> Result<[u64; 2]> {
        Ok([self.rutter.term()?, self.consul.term()?])
    }
}

fn connect_to_leader(servers: &Servers) -> Result<Connection> {
    Connection::open(servers.ports()[servers.leader()?])
}

/// Sends the same registrations to both leaders alternately, for one turn. `written` counts them across turns.
fn write_steadily(leaders: &mut [Connection; 2], written: &mut u32) -> Result<()> {
    let mut due = Instant::now();
    let end = due + TURN;

    while due < end {
        *written += 1;
        let service =
            json!({ "Service": format!("app-{}", *written % INSTANCES), "Port": *written });
        let body = json!({ "Node": "machine", "Address": "127.0.0.9", "Service": service });

        for leader in leaders.iter_mut() {
            leader.put("/v1/catalog/register", body.to_string().as_bytes())?;
            due += PERIOD / 2;
            sleep(due.saturating_duration_since(Instant::now()));
        }
    }
    Ok(())
}

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let clusters = Clusters {
        rutter: Servers::start(System::Rutter, 1)?,
        consul: Servers::start(System::Consul, 1)?,
    };
    sleep(WARM_UP);
    let terms = clusters.terms()?;

    clusters.compare("three idle servers", || {
        sleep(TURN);
        Ok(())
    })?;

    let mut leaders = [connect_to_leader(&clusters.rutter)?, connect_to_leader(&clusters.consul)?];
    let mut written = 0;
    clusters.compare("25 lone writes a second", || write_steadily(&mut leaders, &mut written))?;

    ensure!(clusters.terms()? == terms, "a cluster has had an election, so the figures are void");
    Ok(())
}
