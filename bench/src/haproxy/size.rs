//! What a change costs with thousands of apps. The peer is HAProxy itself, which validates the same file.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::wait::poll;

use super::router::Router;
use crate::contest::{Contest, Side};
use crate::entrants;
use crate::http::Connection;
use crate::measure::{self, CpuClock};
use crate::metrics::Scrape;
use crate::process::found_in_sbin;

/// How many instances an app has.
const INSTANCES: usize = 3;

/// How long a change may take from the registration to the file. Changes are collected for a moment.
const FILE_LIMIT: Duration = Duration::from_secs(10);

/// After this time without a change, the file is complete and nothing else is done.
const SETTLE: Duration = Duration::from_millis(500);

/// The number of changes that are measured.
const ROUNDS: usize = 20;

const MEMORY_LIMIT: f64 = 150e6;

/// Measures a configuration of so many apps.
pub fn run(apps: usize) -> Result<()> {
    let routers = entrants::rutters(|| filled(apps))?;
    let router = &routers[0].process;
    let size = router.file()?.len() / 1000;
    println!("  {apps} apps with {INSTANCES} instances each, a file of {size} KB");

    let limit_ms = if apps <= 1_000 { 50 } else { 200 };
    let validation = Side::new(CpuClock::EndedChildren, |_| validate(router).map(|()| 1));
    let before = Scrape::of(router.server.http_port)?;
    Contest::new(&format!("change, with the new file; limit: {limit_ms} ms"))
        .in_rounds(ROUNDS)
        .with_rutters(&routers, changes)?
        .with_peer("`haproxy -c` with this file", validation)?
        .run()?;

    let after = Scrape::of(router.server.http_port)?;
    let applied = |part: &str| {
        let metric = format!("rutter_sink_apply_duration_seconds_{part}");
        after.since(&before, &metric, &["kind=\"runtime\""])
    };
    ensure!(applied("count") >= ROUNDS as f64, "a change needed a reload");
    println!(
        "  a change from the catalog to HAProxy: {:.0} ms",
        applied("sum") / applied("count") * 1e3
    );

    let resident = measure::resident_bytes(router.server.pid())?;
    println!("  resident: {:.1} MB", resident / 1e6);
    println!("  to the limit of {:.0} MB: × {:.2}", MEMORY_LIMIT / 1e6, resident / MEMORY_LIMIT);
    Ok(())
}

fn filled(apps: usize) -> Result<Router> {
    // With checks, each instance would need an open file.
    let router = Router::start("checks = false maxconn = 1000")?;
    router.fill(apps, &[31_000, 31_001, 31_002])?;
    router.settle()?;

    let servers = router.file()?.matches("\n  server 127").count();
    ensure!(servers == apps * INSTANCES, "{servers} servers are in the file");
    Ok(router)
}

/// Each turn moves an instance, and lasts until the file has its new port.
fn changes(router: &Router) -> Result<Side<'_>> {
    // HAProxy is a child of the server, and its time does not count.
    let clock = CpuClock::Processes(vec![router.server.pid()]);
    let mut port = 32_000;

    Ok(Side::new(clock, move |_| {
        port += 1;
        router.register(&mut Connection::open(router.server.http_port)?, 7, 0, port)?;

        let line = format!(" 127.0.0.1:{port}");
        poll("the new port in the file", FILE_LIMIT, Duration::from_millis(50), || {
            Ok(router.file()?.contains(&line))
        })?;

        std::thread::sleep(SETTLE);
        Ok(1)
    }))
}

/// Has HAProxy read the same file.
fn validate(router: &Router) -> Result<()> {
    let mut haproxy = Command::new(found_in_sbin("haproxy"));
    haproxy.arg("-c").arg("-f").arg(router.directory.path().join("haproxy.cfg"));

    let output = haproxy.output().context("run haproxy")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
