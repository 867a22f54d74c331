//! 5,000 HTTP checks every 10 s: their CPU time, and whether they are evenly distributed over time.
//!
//! Their target is a server in this program that responds at once and records the time of each request. There is no
//! peer: the limits are 15 % of a core, 80 MB, and an even distribution.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::stand_in::{ANY_PORT, Background, response};

use crate::load;
use crate::measure::{self, Spread};
use crate::metrics::Scrape;
use crate::process::Server;

const CHECKS: u64 = 5_000;
const INTERVAL: Duration = Duration::from_secs(10);
const LIMIT_CPU: f64 = 0.15;
const LIMIT_BYTES: f64 = 80e6;
const ROUNDS: usize = 5;

/// The number of requests in each second since the start.
struct Target {
    began: Instant,
    seconds: Mutex<Vec<u64>>,
    requested: AtomicU64,
}

/// Registers the checks, then watches them for five intervals.
pub fn run() -> Result<()> {
    let server = Server::rutter()?;
    let (target, port) = Target::start()?;
    load::fill_at(server.http_port, "/v1/agent/service/register", CHECKS, |number| {
        registration(number, port)
    })?;
    // A check first runs at a random point of its interval, so after one interval all of them run.
    std::thread::sleep(INTERVAL + Duration::from_secs(2));
    let passing = Scrape::of(server.http_port)?.sum("rutter_agent_checks", &["status=\"passing\""]);
    ensure!(passing == CHECKS as f64, "{passing} of {CHECKS} checks pass");
    let mut cpu = Vec::new();
    let mut own = Vec::new();
    let mut runs = Vec::new();
    let from = target.began.elapsed().as_secs() + 1;
    for _ in 0..ROUNDS {
        let requested = target.requested.load(Ordering::Relaxed);
        let own_before = measure::cpu_seconds(std::process::id())?;
        let turn = measure::turn(server.pid(), || {
            std::thread::sleep(INTERVAL);
            Ok(target.requested.load(Ordering::Relaxed) - requested)
        })?;
        cpu.push(turn.cpu_seconds / turn.took.as_secs_f64());
        own.push(
            (measure::cpu_seconds(std::process::id())? - own_before) / turn.took.as_secs_f64(),
        );
        runs.push(turn.rate());
    }
    let cpu = Spread::of(cpu);
    println!("  runs/s   {}", Spread::of(runs).show(0));
    println!("  CPU, share of a core   {}", cpu.show(4));
    println!("  the target's own   {}", Spread::of(own).show(4));
    println!("  to the limit of 15 %: × {:.2}", cpu.median / LIMIT_CPU);
    let resident = measure::resident_bytes(server.pid())?;
    println!(
        "  memory {:.1} MB, to the limit of 80 MB × {:.2}",
        resident / 1e6,
        resident / LIMIT_BYTES
    );
    target.print(from);
    Ok(())
}

impl Target {
    fn start() -> Result<(Arc<Self>, u16)> {
        let target = Arc::new(Self {
            began: Instant::now(),
            seconds: Mutex::default(),
            requested: AtomicU64::new(0),
        });

        let counting = Arc::clone(&target);
        let server = Background::answering(ANY_PORT, move |_| {
            counting.note();
            response("200 OK", "up\n")
        })?;
        Ok((target, server.detach().port()))
    }

    fn note(&self) {
        let second = usize::try_from(self.began.elapsed().as_secs()).unwrap_or(usize::MAX);
        let mut seconds = self.seconds.lock().expect("no holder panics");
        if seconds.len() <= second {
            seconds.resize(second + 1, 0);
        }
        seconds[second] += 1;
        self.requested.fetch_add(1, Ordering::Relaxed);
    }

    /// Prints the number of checks in each second since `from`, without the last, incomplete second.
    fn print(&self, from: u64) {
        let seconds = self.seconds.lock().expect("no holder panics");
        let from = usize::try_from(from).unwrap_or(0);
        let whole = &seconds[from..seconds.len() - 1];
        let mean = whole.iter().sum::<u64>() as f64 / whole.len() as f64;
        let least = whole.iter().min().copied();
        let most = whole.iter().max().copied();
        let least = least.unwrap_or(0) as f64;
        let most = most.unwrap_or(0) as f64;
        println!("  checks by second: {whole:?}");
        println!("  most to the mean {:.2}, least {:.2}", most / mean, least / mean);
    }
}

fn registration(number: u64, port: u16) -> String {
    format!(
        r#"{{"ID":"web-{number:04}","Name":"web-{:03}","Port":8080,"Check":{{"CheckID":"web-{number:04}","HTTP":"http://127.0.0.1:{port}/health/{number}","Interval":"10s","Timeout":"5s","Status":"passing"}}}}"#,
        number % 500
    )
}
