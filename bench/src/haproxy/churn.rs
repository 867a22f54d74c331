//! How soon clients reach an instance that has moved, and whether requests fail during many changes.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::router::{FIRST_PORT, Router};
use crate::http::Connection;
use crate::measure::{self, Spread};
use crate::process::Server;

const APPS: usize = 1_000;

/// How often the instance moves.
const MOVES: usize = 300;
const TRAFFIC_LIMIT_MS: f64 = 50.0;

/// How long clients may see the old instance.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The load: how long, by how many connections, with how many changes.
const SECONDS: u64 = 60;
const CLIENTS: usize = 2_000;
const CHANGES: usize = 1_000;
const NEW_APPS: usize = 50;

/// The instances of the app that is under load.
const INSTANCES: usize = 10;

/// Moves the only instance of one of many apps between two ports, and measures the time until a request arrives there.
pub fn one_instance() -> Result<()> {
    let (_backends, ports) = Server::backends(2)?;
    let router = Router::start("maxconn = 4000")?;
    router.fill(APPS, &ports[..1])?;
    router.settle()?;
    let reloads = router.reloads()?;
    let mut catalog = Connection::open(router.server.http_port)?;
    let mut client = Connection::to((&router.address, u16::try_from(FIRST_PORT)?))?;
    let mut took = Vec::new();
    for number in 1..=MOVES {
        let port = ports[number % 2];
        let began = Instant::now();
        router.register(&mut catalog, 0, 0, port)?;
        while client.read("/")?.1 != port.to_string().as_bytes() {
            ensure!(began.elapsed() < TIMEOUT, "requests do not arrive at port {port}");
        }
        took.push(began.elapsed().as_secs_f64() * 1e3);
    }
    let reloads = router.reloads()? - reloads;
    took.sort_by(f64::total_cmp);
    let last = took[MOVES * 99 / 100 - 1];
    println!("  one of {APPS} apps moves {MOVES} times; reloads: {reloads}");
    println!("  ms from its registration to its first request   {}", Spread::of(took).show(1));
    println!("  99th percentile: {last:.1} ms");
    println!("  to the limit of {TRAFFIC_LIMIT_MS:.0} ms: × {:.2}", last / TRAFFIC_LIMIT_MS);
    ensure!(reloads == 0.0, "HAProxy was reloaded");
    Ok(())
}

/// Changes instances and adds apps while clients with persistent connections send requests.
pub fn under_load() -> Result<()> {
    let (backends, ports) = Server::backends(2 * INSTANCES)?;
    let router = Router::start("maxconn = 4000")?;
    router.fill(1, &ports[..INSTANCES])?;
    router.settle()?;
    let reloads = router.reloads()?;
    let cpu = measure::cpu_seconds(router.server.pid())?;
    let wrk = Command::new("wrk")
        .args(["--threads=1", "--timeout=10s"])
        .arg(format!("--connections={CLIENTS}"))
        .arg(format!("--duration={SECONDS}s"))
        .arg(format!("http://{}:{FIRST_PORT}/", router.address))
        .stdout(Stdio::piped())
        .spawn()
        .context("start wrk")?;
    let began = Instant::now();
    let mut catalog = Connection::open(router.server.http_port)?;
    for change in 0..CHANGES {
        // Each instance alternates between two ports.
        let slot = change % INSTANCES;
        let turn = change / INSTANCES;
        router.register(&mut catalog, 0, slot, ports[slot + INSTANCES * ((turn + 1) % 2)])?;
        if change % (CHANGES / NEW_APPS) == 0 {
            router.register(
                &mut catalog,
                1 + change * NEW_APPS / CHANGES,
                0,
                backends.http_port,
            )?;
        }
        let due = Duration::from_secs(SECONDS) * u32::try_from(change + 1)? / CHANGES as u32;
        std::thread::sleep(due.saturating_sub(began.elapsed()));
    }
    let output = String::from_utf8(wrk.wait_with_output()?.stdout)?;
    let reloads = router.reloads()? - reloads;
    let cpu = measure::cpu_seconds(router.server.pid())? - cpu;
    println!(
        "  {CLIENTS} connections, {CHANGES} changed instances, {NEW_APPS} new apps, {SECONDS} s"
    );
    println!("  reloads: {reloads}, CPU of rutter: {cpu:.1} s");
    let lines = output.lines().map(str::trim);
    let of_interest = ["requests in", "Latency", "Socket errors", "Non-2xx"];
    let lines: Vec<&str> =
        lines.filter(|line| of_interest.iter().any(|part| line.contains(part))).collect();
    lines.iter().for_each(|line| println!("  wrk: {line}"));
    ensure!(reloads <= NEW_APPS as f64, "there were more reloads than new apps");
    if output.contains("Socket errors") || output.contains("Non-2xx") {
        bail!("requests have failed");
    }
    Ok(())
}
