//! CPU time and memory of idle processes: a server and an agent compared with their limits, and with an empty etcd.
//!
//! All are measured at the same time, because idle processes do not disturb each other.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::agents::fleet::Fleet;
use crate::http::Connection;
use crate::measure::{self, ROUNDS, Spread};
use crate::process::Server;
use crate::{load, memory};

const LIMIT_PERCENT: f64 = 0.05;
const LIMIT_MB: f64 = 20.0;
const SETTLE: Duration = Duration::from_secs(15);
const TURN: Duration = Duration::from_secs(12);

/// The agent holds one service of 100 instances, while its cluster has 100,000.
pub fn run() -> Result<()> {
    let server = Server::rutter()?;
    let etcd = Server::etcd(&[])?;
    let fleet = Fleet::start(1, &[])?;
    let agent = &fleet.agents[0];
    load::fill(fleet.server.http_port, 100_000, memory::registration)?;
    ensure!(Connection::open(agent.http_port)?.get("/v1/health/service/svc-001")?.0 == 200);
    std::thread::sleep(SETTLE);
    let all = [("server", &server), ("agent", agent), ("etcd", &etcd)];
    let mut shares = all.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        let before = all.map(|(_, process)| measure::exact_seconds(process.pid()));
        std::thread::sleep(TURN);
        for (((_, process), before), shares) in all.iter().zip(before).zip(&mut shares) {
            let used = measure::exact_seconds(process.pid())? - before?;
            shares.push(used / TURN.as_secs_f64() * 100.0);
        }
    }
    for ((name, process), shares) in all.into_iter().zip(shares) {
        let shares = Spread::of(shares);
        let resident = measure::resident_bytes(process.pid())? / 1e6;
        let own = measure::anonymous_bytes(process.pid())? / 1e6;
        println!(
            "  {name:8} {} % of a core, to the limit of {LIMIT_PERCENT} % × {:.2}",
            shares.show(3),
            shares.median / LIMIT_PERCENT
        );
        println!(
            "  {name:8} {resident:.1} MB resident, {own:.1} without files; to the limit of {LIMIT_MB} MB × {:.2}",
            resident / LIMIT_MB
        );
    }
    Ok(())
}
