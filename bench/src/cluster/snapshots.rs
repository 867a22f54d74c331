//! Three servers with 1,000,000 instances: a fourth one receives their snapshot; then a backup is saved and restored.
//!
//! Meanwhile a client writes at the leader at fixed times. A write's latency is counted from the time at which it was
//! due, so a pause of the cluster counts for every write that it delays.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::members::{COUNT, Members, until};
use crate::http::Connection;
use crate::load;
use crate::measure;
use crate::process::{private_directory, program};

const INSTANCES: u64 = 1_000_000;

/// Instances on each node, which one transaction registers.
const ON_NODE: u64 = 50;

/// The time between two writes.
const PERIOD: Duration = Duration::from_millis(10);

/// The limit for 99 % of the writes while a server receives the snapshot, in milliseconds.
const LIMIT_MS: f64 = 100.0;

/// Fills a cluster, and measures writes during each operation.
pub fn run() -> Result<()> {
    let mut members = Members::rutter()?;
    let port = members.all[members.leader()?].server.http_port;
    load::fill_at(port, "/v1/txn", INSTANCES / ON_NODE, transaction)?;
    // The last snapshots of the servers are written meanwhile.
    std::thread::sleep(Duration::from_secs(10));
    while_writing("nothing else", port, || {
        std::thread::sleep(Duration::from_secs(5));
        Ok(())
    })?;
    while_writing("a new server joins", port, || join(&mut members))?;
    println!("  limit for the 99th percentile while a server joins: {LIMIT_MS} ms");
    // The cluster has three servers again.
    Connection::open(members.all[COUNT].server.http_port)?.put("/v1/agent/leave", b"")?;
    members.all.pop();
    let directory = private_directory()?;
    let file = directory.path().join("backup.snap");
    let pid = members.all[members.leader()?].server.pid();
    for verb in ["save", "restore"] {
        let before = measure::resident_bytes(pid)?;
        measure::forget_peak(pid)?;
        while_writing(&format!("snapshot {verb}"), port, || {
            let mut command = program()?;
            command.args(["snapshot", verb]).arg(format!("-http-addr=127.0.0.1:{port}")).arg(&file);
            let output = command.output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(())
        })?;
        let [before, peak] = [before, measure::peak_bytes(pid)?].map(|bytes| bytes / 1e6);
        println!("    the leader's memory: {before:.0} MB before, at most {peak:.0} MB");
    }
    println!("  the archive has {:.1} MB", file.metadata()?.len() as f64 / 1e6);
    Ok(())
}

/// Registers a node with its instances.
fn transaction(node: u64) -> String {
    let address = format!("10.1.{}.{}", node / 250, node % 250 + 1);
    let mut body = format!(
        r#"[{{"Node":{{"Verb":"set","Node":{{"Node":"node-{node}","Address":"{address}"}}}}}}"#
    );
    for number in node * ON_NODE..(node + 1) * ON_NODE {
        let service = number % 10_000;
        let port = 20_000 + number % ON_NODE;
        body += &format!(
            r#",{{"Service":{{"Verb":"set","Node":"node-{node}","Service":{{"ID":"web-{number}","Service":"web-{service}","Tags":["v1"],"Port":{port}}}}}}}"#
        );
    }
    body + "]"
}

/// Starts a further server, and waits until it serves the last instance.
fn join(members: &mut Members) -> Result<()> {
    let new = members.add()?;
    let last = format!("/v1/catalog/node/node-{}", INSTANCES / ON_NODE - 1);
    until("the new server's catalog", || {
        std::thread::sleep(Duration::from_millis(100));
        let (status, body) = Connection::open(new.http_port)?.get(&last)?;
        ensure!(status == 200 && body.len() > 1000, "status {status}");
        Ok(())
    })?;
    let has_snapshot = new.directory().join("data/snapshots").read_dir()?.next().is_some();
    ensure!(has_snapshot, "the new server has received only the log");
    Ok(())
}

/// Runs an action while a client writes, and prints how long both took.
fn while_writing(what: &str, port: u16, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let over = AtomicBool::new(false);
    let began = Instant::now();
    let (done, written) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(port, &over));
        let done = action().map(|()| began.elapsed().as_secs_f64());
        over.store(true, Relaxed);
        (done, writer.join().expect("the writer does not panic"))
    });
    let seconds = done?;
    let (mut latencies, failed) = written?;
    latencies.sort();
    let at = |percent: usize| latencies[(latencies.len() - 1) * percent / 100].as_secs_f64() * 1e3;
    println!(
        "  {what}: {seconds:.1} s; {} writes, {failed} failed; ms: median {:.1}, 99 % {:.1}, longest {:.1}",
        latencies.len(),
        at(50),
        at(99),
        at(100)
    );
    Ok(())
}

/// Returns the latency of each write that was due before the end, and the number of those that failed.
fn write(port: u16, over: &AtomicBool) -> Result<(Vec<Duration>, usize)> {
    let mut connection = Connection::open(port)?;
    let mut due = Instant::now();
    let mut latencies = Vec::new();
    let mut failed = 0;
    loop {
        failed += usize::from(connection.put("/v1/kv/written", b"1").is_err());
        latencies.push(due.elapsed());
        due += PERIOD;
        match due.checked_duration_since(Instant::now()) {
            Some(_) if over.load(Relaxed) => return Ok((latencies, failed)),
            wait => std::thread::sleep(wait.unwrap_or_default()),
        }
    }
}
