//! Hundreds of clients read long lists without pause, others query single services, and no heartbeat is lost or
//! rejected.
//!
//! The clients share the machine with the server, so the latency of heartbeats is compared with that of lists under the
//! same load: heartbeats have priority. The test fails if the server delayed heartbeats longer than lists. It also fails
//! if the machine was too slow to send heartbeats in time, because the run then proves nothing.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use blackbox::files;
use blackbox::http::Http;
use blackbox::memory::returned_at_once;
use blackbox::server::{Launch, Server};
use blackbox::wait::{let_pass, until, until_at_ease};
use serde_json::{Value, json};

const CHECKS: usize = 1000;
const BEATERS: usize = 20;
const READERS: usize = 384;
/// The first list is rendered for each request, one after another; the second is cached while nothing changes.
const LISTS: [&str; 2] = ["/v1/agent/services", "/v1/health/state/any"];
/// The number of clients that query one service after another, with an old index, so that they never block.
const LOOKERS: usize = 16;

/// How often each check is renewed.
const RENEWED_EVERY: Duration = Duration::from_secs(3);
/// A check may expire if its renewal is sent later than this after the last one.
const IN_TIME: Duration = Duration::from_secs(9);
/// Long enough for each wait of this test.
const LIMIT: Duration = Duration::from_secs(180);

/// The measurements of the heartbeats' senders.
#[derive(Default)]
struct Beats {
    rounds: AtomicUsize,
    took: Mutex<Vec<Duration>>,
    gaps: Mutex<Gaps>,
}

/// How regularly the heartbeats were sent.
#[derive(Debug, Clone, Copy, Default)]
struct Gaps {
    /// The longest time between two heartbeats of one check.
    longest: Duration,
    /// How much of that time the sender itself was late, because its thread was not scheduled.
    late: Duration,
    /// The longest time that the senders' own lateness does not explain.
    by_server: Duration,
}

impl Beats {
    fn took(&self) -> Vec<Duration> {
        let mut took =
            std::mem::take(&mut *self.took.lock().expect("no thread panics while it holds this"));
        took.sort();
        took
    }

    /// Renews every `BEATERS`-th check, beginning with `first`, evenly distributed over time, until `over`.
    fn send(&self, server: SocketAddr, first: usize, over: &AtomicBool) -> Result<()> {
        let mut http = Http::new(server);
        let own: Vec<usize> = (first..CHECKS).step_by(BEATERS).collect();
        let gap = RENEWED_EVERY / u32::try_from(own.len())?;
        let mut due = Instant::now();
        let mut late = Duration::ZERO;
        let mut before = vec![(due, late); own.len()];
        while !over.load(Ordering::SeqCst) {
            for (check, before) in own.iter().zip(&mut before) {
                let_pass(due.saturating_duration_since(Instant::now()));
                let began = Instant::now();
                late += began.saturating_duration_since(due);
                self.sent(began.duration_since(before.0), late - before.1);
                *before = (began, late);
                http.put_ok(&format!("/v1/agent/check/pass/service:s{check}"), "")?;
                let took = began.elapsed();
                self.took.lock().expect("no thread panics while it holds this").push(took);
                due = (due + gap).max(began + took);
            }
            self.rounds.fetch_add(1, Ordering::SeqCst);
        }
        Ok(())
    }

    fn sent(&self, since: Duration, late: Duration) {
        let mut gaps = self.gaps.lock().expect("no thread panics while it holds this");
        if since > gaps.longest {
            gaps.longest = since;
            gaps.late = late;
        }
        gaps.by_server = gaps.by_server.max(since.saturating_sub(late));
    }

    /// The gaps measured since the last call.
    fn gaps(&self) -> Gaps {
        std::mem::take(&mut *self.gaps.lock().expect("no thread panics while it holds this"))
    }

    /// Waits until all senders have sent this many rounds.
    fn rounds(&self, rounds: usize) -> Result<()> {
        let from = self.rounds.load(Ordering::SeqCst);
        until("rounds of renewals", LIMIT, || {
            let done = (self.rounds.load(Ordering::SeqCst) - from) / BEATERS;
            ensure!(done >= rounds, "{done} of {rounds}");
            Ok(())
        })
    }
}

/// The measurements of clients that read lists or single services.
#[derive(Default)]
struct Reads {
    took: Mutex<Vec<Duration>>,
    refused: AtomicUsize,
}

impl Reads {
    /// Reads repeatedly, with a path for each turn; a rejection must have `Retry-After`.
    fn read(
        &self,
        server: SocketAddr,
        path: impl Fn(usize) -> String,
        over: &AtomicBool,
    ) -> Result<()> {
        let mut stream = BufReader::with_capacity(64 << 10, TcpStream::connect(server)?);
        stream.get_ref().set_read_timeout(Some(LIMIT))?;
        for path in (0..).map(path).take_while(|_| !over.load(Ordering::SeqCst)) {
            let began = Instant::now();
            write!(stream.get_mut(), "GET {path} HTTP/1.1\r\nHost: storm\r\n\r\n")?;
            match skip_response(&mut stream)? {
                (200, _) => {
                    self.took
                        .lock()
                        .expect("no thread panics while it holds this")
                        .push(began.elapsed());
                }
                (503, true) => drop(self.refused.fetch_add(1, Ordering::SeqCst)),
                (status, retry) => bail!("{path}: {status}, with Retry-After: {retry}"),
            }
        }
        Ok(())
    }
}

/// Reads a response without keeping it. Returns its status, and whether it has `Retry-After`.
fn skip_response(stream: &mut BufReader<TcpStream>) -> Result<(u16, bool)> {
    let mut line = String::new();
    let mut length = 0;
    let mut retry = false;
    stream.read_line(&mut line)?;
    let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
    loop {
        line.clear();
        stream.read_line(&mut line)?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        retry |= name.eq_ignore_ascii_case("retry-after");
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse()?;
        }
    }
    std::io::copy(&mut stream.take(length), &mut std::io::sink())?;
    Ok((status.context("no status")?, retry))
}

fn register_all(server: &Server) -> Result<()> {
    let next = AtomicUsize::new(0);
    let register = || -> Result<()> {
        let mut http = server.client();
        loop {
            let n = next.fetch_add(1, Ordering::SeqCst);
            if n >= CHECKS {
                return Ok(());
            }
            let check = json!({ "TTL": "10s", "Status": "passing" });
            let service = json!({ "Name": format!("s{n}"), "Port": n, "Check": check });
            http.register_service(&service)?;
        }
    };
    std::thread::scope(|scope| {
        let all: Vec<_> = (0..16).map(|_| scope.spawn(register)).collect();
        all.into_iter().try_for_each(|one| one.join().expect("registering does not panic"))
    })
}

fn lost(server: &Server) -> Result<Vec<Value>> {
    let rows = server.client().get_json("/v1/health/state/critical")?;
    Ok(rows.as_array().cloned().unwrap_or_default())
}

fn index(server: &Server) -> Result<u64> {
    server.client().get("/v1/health/state/any")?.index()
}

fn percentile(sorted: &[Duration], part: f64) -> Duration {
    let at = (sorted.len() as f64 * part) as usize;
    sorted.get(at.min(sorted.len().saturating_sub(1))).copied().unwrap_or_default()
}

/// The measurements of all readers: of each list, and of single services.
#[derive(Default)]
struct Crowd {
    lists: [Reads; LISTS.len()],
    looks: Reads,
}

/// The latencies of reads, in ascending order, and the number of rejected ones.
struct Seen {
    took: Vec<Duration>,
    refused: usize,
}

impl Reads {
    fn seen(self) -> Seen {
        let mut took = self.took.into_inner().expect("no thread panics while it holds this");
        took.sort();
        Seen { took, refused: self.refused.into_inner() }
    }
}

impl Crowd {
    fn list(&self, server: SocketAddr, n: usize, over: &AtomicBool) -> Result<()> {
        let list = n % LISTS.len();
        self.lists[list].read(server, |_| LISTS[list].to_owned(), over)
    }

    fn query_services(&self, server: SocketAddr, first: usize, over: &AtomicBool) -> Result<()> {
        let path = |n: usize| {
            let service = (first * (CHECKS / LOOKERS) + n) % CHECKS;
            format!("/v1/health/service/s{service}?index=1&wait=60s")
        };
        self.looks.read(server, path, over)
    }
}

/// Runs this many readers of lists during some rounds of renewals.
fn storm(server: &Server, beats: &Beats, readers: usize, rounds: usize) -> Result<Crowd> {
    let crowd = Crowd::default();
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let crowd = &crowd;
        let over = &over;
        let list = |n| scope.spawn(move || crowd.list(server.http, n, over));
        let query = |n| scope.spawn(move || crowd.query_services(server.http, n, over));
        let readers: Vec<_> = (0..readers).map(list).chain((0..LOOKERS).map(query)).collect();
        let raged = beats.rounds(rounds);
        over.store(true, Ordering::SeqCst);
        let read = readers.into_iter().map(|reader| reader.join().expect("reading does not panic"));
        read.collect::<Result<Vec<()>>>().and(raged)
    })?;
    Ok(crowd)
}

#[test]
#[ignore = "full tier: slow"]
fn a_storm_of_lists_loses_no_heartbeat() -> Result<()> {
    files::allow_many()?;
    let many = json!({ "limits": { "http_max_conns_per_client": 2000 } });
    let server = returned_at_once(Launch::durable().config(&many)).start()?;
    register_all(&server)?;
    let beats = Beats::default();
    let over = AtomicBool::new(false);
    let memory = server.process.memory_kib("RssAnon")?;
    std::thread::scope(|scope| {
        let beats = &beats;
        let over = &over;
        let server = &server;
        let senders: Vec<_> = (0..BEATERS)
            .map(|first| scope.spawn(move || beats.send(server.http, first, over)))
            .collect();
        let raged = rage(server, beats);
        over.store(true, Ordering::SeqCst);
        let sent = senders.into_iter().map(|sender| sender.join().expect("sending does not panic"));
        sent.collect::<Result<Vec<()>>>().context("a heartbeat").and(raged)
    })?;
    let limit = memory + (64 << 10);
    until_at_ease(
        "the memory to return to its former size",
        LIMIT,
        Duration::from_millis(200),
        || {
            let now = server.process.memory_kib("RssAnon")?;
            ensure!(now <= limit, "{memory} KiB before, {now} KiB now");
            Ok(())
        },
    )?;
    server.stop()
}

/// Measures without and with load. The load must not change any status.
fn rage(server: &Server, beats: &Beats) -> Result<()> {
    // A registration that was acknowledged may not be in the catalog yet.
    until_at_ease("all checks to pass", LIMIT, Duration::from_millis(200), || {
        let rows = server.client().get_json("/v1/health/state/passing")?;
        let ours = |row: &&Value| row["ServiceID"].as_str().is_some_and(|id| id.starts_with('s'));
        let alive = rows.as_array().map_or(0, |rows| rows.iter().filter(ours).count());
        ensure!(alive == CHECKS, "{alive} of {CHECKS} pass");
        Ok(())
    })?;
    drop(beats.took());
    beats.rounds(1)?;
    let calm = beats.took();
    let before = index(server)?;
    beats.gaps();
    let Crowd { lists, looks } = storm(server, beats, READERS, 6)?;
    let [made, kept] = lists.map(Reads::seen);
    let looks = looks.seen();
    let lost = lost(server)?;
    let after = index(server)?;
    let gaps = beats.gaps();
    // On a machine so slow that most cached lists take long, each heartbeat may wait as long too.
    let slow = percentile(&kept.took, 0.9) * u32::try_from(CHECKS / BEATERS)?;
    println!("{gaps:?}; {slow:?} if heartbeats took as long as lists");
    // The same factor as in `compare`: both wait in the same queue, so either may be a little slower.
    let stalled = gaps.by_server > IN_TIME.max(2 * slow);
    ensure!(!stalled, "the server delayed heartbeats longer than lists: {gaps:?}, {slow:?}");
    ensure!(
        gaps.longest <= IN_TIME,
        "the heartbeats were sent too late to prove anything: {gaps:?}"
    );

    ensure!(lost.is_empty(), "{} lost, such as {:?}", lost.len(), lost[0]);
    ensure!(after == before, "a status changed: index {before} to {after}");
    compare(&calm, &beats.took(), [made, kept, looks])
}

fn compare(calm: &[Duration], stormy: &[Duration], crowd: [Seen; 3]) -> Result<()> {
    let percentiles = |took: &[Duration]| [0.5, 0.99].map(|part| percentile(took, part));
    println!(
        "median and p99 of heartbeats: {:?} without load, {:?} with load",
        percentiles(calm),
        percentiles(stormy)
    );
    for (what, seen) in ["rendered lists", "cached lists", "single services"].iter().zip(&crowd) {
        let Seen { took, refused } = seen;
        println!("{what}: {:?}, {} answered, {refused} refused", percentiles(took), took.len());
    }
    let answers: usize = crowd.iter().map(|seen| seen.took.len() + seen.refused).sum();
    let [made, kept, looks] = crowd.map(|seen| seen.took);
    ensure!(answers > READERS && looks.len() > LOOKERS, "the load was too small");
    // Responses that are ready are sent in the order of their requests, heartbeats like lists: on a busy machine their
    // medians are close together.
    ensure!(
        percentile(stormy, 0.5) < 2 * percentile(&kept, 0.5),
        "a heartbeat waits longer than a list"
    );
    // Nearly all heartbeats take less time than the median list that is rendered.
    ensure!(percentile(stormy, 0.99) < percentile(&made, 0.5), "heartbeats waited for lists");
    Ok(())
}
