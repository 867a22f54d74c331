//! How long writes wait after the leader was killed, and whether the other servers keep answering.
//!
//! After each kill a write is sent at once to another server, and queries and stale reads go on there.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::members::{COUNT, Members, until};
use crate::http::Connection;
use crate::measure::Spread;
use crate::packets::UdpClient;
use crate::queries::question;

/// How many times the leader is killed.
const KILLS: usize = 50;

/// The most seconds without a write: the median, and the longest.
const LIMIT_MEDIAN: f64 = 1.2;
const LIMIT_LONGEST: f64 = 2.5;

/// The time between two reads of a server.
const PAUSE: Duration = Duration::from_millis(1);

/// Kills leaders and prints how long writes waited.
pub fn run() -> Result<()> {
    let ours = &mut Members::rutter()?;
    until("the servers in the catalog", || {
        let (_, body) = Connection::open(ours.http_ports()[0])?.get("/v1/health/service/consul")?;
        ensure!(body.windows(7).filter(|part| part == b"passing").count() == COUNT, "not all");
        Ok(())
    })?;
    // DNS of a new server needs a leader until it has noticed that the catalog is whole.
    std::thread::sleep(Duration::from_secs(1));
    let mut gaps = Vec::new();
    let reads = AtomicU64::new(0);
    for kill in 0..KILLS {
        let leader = ours.leader()?;
        gaps.push(kill_one(ours, leader, kill, &reads).with_context(|| format!("kill {kill}"))?);
        ours.all[leader].restart()?;
        caught_up(ours, leader, kill)?;
    }
    let longest = gaps.iter().copied().fold(0.0, f64::max);
    let spread = Spread::of(gaps);
    println!(
        "  leader killed {KILLS} times: seconds until a write is acknowledged {}",
        spread.show(2)
    );
    println!(
        "  median × {:.2} of the limit of {LIMIT_MEDIAN} s, longest × {:.2} of the limit of {LIMIT_LONGEST} s",
        spread.median / LIMIT_MEDIAN,
        longest / LIMIT_LONGEST
    );
    println!("  {} stale reads and DNS queries meanwhile, none failed", reads.into_inner());
    Ok(())
}

/// Kills the leader while others read. Returns the seconds until a write is acknowledged by another server.
fn kill_one(ours: &mut Members, leader: usize, kill: usize, reads: &AtomicU64) -> Result<f64> {
    let others: Vec<(u16, u16)> = (1..COUNT)
        .map(|step| &ours.all[(leader + step) % COUNT].server)
        .map(|server| (server.http_port, server.dns_port))
        .collect();
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let readers: Vec<_> = others
            .iter()
            .map(|(http, dns)| scope.spawn(|| read_until(*http, *dns, &over, reads)))
            .collect();
        let key = format!("/v1/kv/failover/{kill}");
        let mut connection = Connection::open(others[kill % others.len()].0)?;
        connection.put(&key, b"before")?;
        let began = Instant::now();
        ours.all[leader].server.end();
        let written = until("a write", || connection.put(&key, b"after"));
        let gap = began.elapsed();
        over.store(true, Ordering::Relaxed);
        for reader in readers {
            reader.join().expect("a reader does not panic")?;
        }
        written.map(|()| gap.as_secs_f64())
    })
}

/// Reads from a server by HTTP and DNS until `over`. Any failure is an error.
fn read_until(http: u16, dns: u16, over: &AtomicBool, reads: &AtomicU64) -> Result<()> {
    let mut connection = Connection::open(http)?;
    let mut socket = UdpClient::open(dns)?;
    let labels = ["consul", "service", "consul"].map(str::to_owned);
    let query = question(1, &labels, 1);
    while !over.load(Ordering::Relaxed) {
        let (status, _) = connection.read("/v1/health/service/consul?stale")?;
        ensure!(status == 200, "a stale read: {status}");
        ensure!(socket.send(&[&query])? == 1, "the query was not sent");
        let received = socket.receive(1)?;
        let answer = socket.answers(received).next().context("no response to a DNS query")?;
        ensure!(answer[3] & 0x0f == 0 && answer[7] > 0, "DNS: {answer:?}");
        reads.fetch_add(2, Ordering::Relaxed);
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Waits until a restarted server has the newest entries, so that the next leader may be killed.
fn caught_up(ours: &Members, restarted: usize, kill: usize) -> Result<()> {
    ours.leader()?;
    let port = ours.all[restarted].server.http_port;
    until("the restarted server to catch up", || {
        let (status, body) =
            Connection::open(port)?.get(&format!("/v1/kv/failover/{kill}?raw&stale"))?;
        ensure!(status == 200 && body == b"after", "{status} {}", String::from_utf8_lossy(&body));
        Ok(())
    })
}
