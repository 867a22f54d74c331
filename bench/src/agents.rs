//! Client agents: how soon a registration is in their DNS, and what many of them do to a server that restarts.

pub mod fleet;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::http::Connection;
use crate::measure::Spread;
use crate::metrics::Scrape;
use crate::process::Server;
use crate::{load, memory};
use fleet::{Fleet, until_all_have};

/// Runs each part with processes of its own.
pub fn run() -> Result<()> {
    propagation()?;
    repeated_outputs()?;
    restart()
}

/// Registers an instance of `web` that has the address with this number.
fn register(at: &Server, number: u16) -> Result<()> {
    let [high, low] = number.to_be_bytes();
    let body = format!(r#"{{"Name":"web","Address":"10.1.{high}.{low}"}}"#);
    Connection::open(at.http_port)?.put("/v1/agent/service/register", body.as_bytes())
}

/// The 50th and the 99th percentile in milliseconds.
fn percentiles(mut times: Vec<Duration>) -> [f64; 2] {
    times.sort();
    [50, 99].map(|percent| times[(times.len() - 1) * percent / 100].as_secs_f64() * 1e3)
}

/// From the start of a registration on one of ten agents until the nine others have it in DNS, and the same on the server
/// alone.
fn propagation() -> Result<()> {
    const REGISTRATIONS: u16 = 300;
    const LIMIT_MS: f64 = 50.0;
    let fleet = Fleet::start(10, &[])?;
    let alone = std::slice::from_ref(&fleet.server);
    let mut through_agents = Vec::new();
    let mut on_server = Vec::new();
    for number in 0..REGISTRATIONS {
        for (at, asked, number, times) in [
            (&fleet.agents[0], &fleet.agents[1..], 2 * number, &mut through_agents),
            (&fleet.server, alone, 2 * number + 1, &mut on_server),
        ] {
            let began = Instant::now();
            register(at, number)?;
            until_all_have(asked, number)?;
            times.push(began.elapsed());
        }
    }
    let [p50, p99] = percentiles(through_agents);
    let [alone_p50, alone_p99] = percentiles(on_server);
    println!("  registration to DNS on 9 other agents, ms: p50 {p50:.1}, p99 {p99:.1}");
    println!("  on the server alone: p50 {alone_p50:.1}, p99 {alone_p99:.1}");
    println!(
        "  p99 to the server's × {:.2}, to the limit of 50 ms × {:.2}",
        p99 / alone_p99,
        p99 / LIMIT_MS
    );
    Ok(())
}

/// 10,000 checks of an agent, whose outputs would be sent at once if they changed.
fn repeated_outputs() -> Result<()> {
    const CHECKS: u64 = 10_000;
    let fleet =
        Fleet::start(1, &["-hcl", r#"check_update_interval = "0s" disable_coordinates = true"#])?;
    let port = fleet.agents[0].http_port;
    let check = |number| format!(r#"{{"Name":"check-{number}","TTL":"1h"}}"#);
    load::fill_at(port, "/v1/agent/check/register", CHECKS, check)?;
    let mut connection = Connection::open(port)?;
    let mut report_all = || -> Result<f64> {
        for number in 0..CHECKS {
            connection.put(&format!("/v1/agent/check/pass/check-{number}?note=fine"), b"")?;
        }
        std::thread::sleep(Duration::from_secs(2));
        Ok(Scrape::of(port)?.sum("rutter_proposals_forwarded_total", &[]))
    };
    let first = report_all()?;
    let second = report_all()?;
    println!(
        "  {CHECKS} checks repeat their output: {} writes are sent; before, {first}",
        second - first
    );
    Ok(())
}

/// 300 agents that hold `web` and five services of 100 instances, when their server is killed and started again.
fn restart() -> Result<()> {
    const AGENTS: usize = 300;
    let mut fleet = Fleet::start(AGENTS, &[])?;
    load::fill(fleet.server.http_port, 100_000, memory::registration)?;
    for (number, agent) in fleet.agents.iter().enumerate() {
        let mut connection = Connection::open(agent.http_port)?;
        for service in (0..5).map(|nth| (number * 5 + nth) % 1_000) {
            ensure!(connection.get(&format!("/v1/health/service/svc-{service:03}"))?.0 == 200);
        }
    }
    register(&fleet.server, 0)?;
    until_all_have(&fleet.agents, 0)?;
    let mut current = Vec::new();
    let mut writes = Vec::new();
    let mut quiet = Vec::new();
    for number in 1..=3 {
        let a_while = || {
            std::thread::sleep(Duration::from_secs(3));
            Ok(())
        };
        quiet.push(while_writing(&fleet.server, a_while)?);
        fleet.restart_server()?;
        let began = Instant::now();
        writes.push(while_writing(&fleet.server, || {
            register(&fleet.server, number)?;
            until_all_have(&fleet.agents, number)?;
            current.push(began.elapsed().as_secs_f64());
            Ok(())
        })?);
    }
    let current = Spread::of(current);
    let writes = Spread::of(writes);
    let quiet = Spread::of(quiet);
    println!(
        "  {AGENTS} agents are current {} s after their server is back, to the limit of 5 s × {:.2}",
        current.show(2),
        current.median / 5.0
    );
    println!(
        "  its p99 write meanwhile, ms: {}; before the restart {}",
        writes.show(1),
        quiet.show(1)
    );
    println!(
        "  to that × {:.2}, to the limit of 100 ms × {:.2}",
        writes.median / quiet.median,
        writes.median / 100.0
    );
    Ok(())
}

/// The 99th percentile in milliseconds of one write after the other, while `work` runs.
fn while_writing(server: &Server, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let is_done = AtomicBool::new(false);
    let write = || -> Result<f64> {
        let mut connection = Connection::open(server.http_port)?;
        let mut times = Vec::new();
        while times.is_empty() || !is_done.load(Ordering::Relaxed) {
            let began = Instant::now();
            connection.put("/v1/kv/count", times.len().to_string().as_bytes())?;
            times.push(began.elapsed());
        }
        Ok(percentiles(times)[1])
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let worked = work();
        is_done.store(true, Ordering::Relaxed);
        worked.and(writer.join().expect("the writer does not panic"))
    })
}
