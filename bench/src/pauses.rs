//! The longest write while an operator or a scanner does something ordinary to a server with 500,000 instances.
//!
//! There is no peer. The control is a period in which nothing else happens, which shows the pauses of the disk.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::http::Connection;
use crate::lookup::Resolver;
use crate::measure::Spread;
use crate::process::Server;
use crate::{acl, load, memory};

const INSTANCES: u64 = 500_000;
const ROUNDS: usize = 5;

/// The time between two writes.
const PERIOD: Duration = Duration::from_millis(5);

/// The writes go on for this long after an act, because a server may do its work after it has responded.
const AFTERMATH: Duration = Duration::from_secs(1);

struct Act {
    name: &'static str,
    run: fn(&Server) -> Result<()>,
}

/// The lookups come after the acts that make DNS drop its rows, so that each round builds all of them again.
const ACTS: [Act; 5] = [
    Act { name: "nothing", run: |_| Ok(()) },
    Act { name: "a reload", run: reload },
    Act { name: "an edit of the DNS token's policy", run: edit_policy },
    Act { name: "a snapshot", run: save_snapshot },
    Act { name: "lookups of all services and 250 addresses", run: look_up },
];

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let server = acl::protected(&[])?;
    let path = "/v1/catalog/register?token=root";
    load::fill_at(server.http_port, path, INSTANCES, memory::registration)?;
    look_up(&server)?;

    let mut times = ACTS.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for (act, times) in ACTS.iter().zip(&mut times) {
            let longest = longest_write(&server, act).context(act.name)?;
            times.push(longest.as_secs_f64() * 1e3);
        }
    }

    for (act, times) in ACTS.iter().zip(times) {
        println!("  ms of the longest write during {}: {}", act.name, Spread::of(times).show(1));
    }
    Ok(())
}

fn longest_write(server: &Server, act: &Act) -> Result<Duration> {
    let mut connection = Connection::open(server.http_port)?;

    scope(|scope| {
        let acting = scope.spawn(|| (act.run)(server).inspect(|()| sleep(AFTERMATH)));

        let mut longest = Duration::ZERO;
        while !acting.is_finished() {
            let began = Instant::now();
            connection.put("/v1/kv/probe?token=root", &new_number().to_be_bytes())?;
            longest = longest.max(began.elapsed());
            sleep(PERIOD);
        }

        acting.join().expect("an act does not panic")?;
        Ok(longest)
    })
}

/// A number that differs from all earlier ones, so that a write always changes something.
fn new_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

fn reload(server: &Server) -> Result<()> {
    Connection::open(server.http_port)?.put("/v1/agent/reload?token=root", b"")
}

fn edit_policy(server: &Server) -> Result<()> {
    let mut connection = Connection::open(server.http_port)?;
    let (_, body) = connection.get("/v1/acl/policy/name/p0?token=root")?;
    let mut policy: Value = serde_json::from_slice(&body)?;

    let rules = policy["Rules"].as_str().context("the policy has no rules")?;
    let unused = new_number();
    policy["Rules"] = format!("{rules}\nnode \"{unused}\" {{ policy = \"deny\" }}").into();

    let id = policy["ID"].as_str().context("the policy has no id")?;
    connection.put(&format!("/v1/acl/policy/{id}?token=root"), policy.to_string().as_bytes())
}

/// With HTTP/1.0, the response ends with its connection.
fn save_snapshot(server: &Server) -> Result<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", server.http_port))?;
    stream.write_all(b"GET /v1/snapshot?token=root HTTP/1.0\r\n\r\n")?;

    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    ensure!(response.get(9..12) == Some(b"200"), "{}", String::from_utf8_lossy(&response));
    Ok(())
}

fn look_up(server: &Server) -> Result<()> {
    let resolver = Resolver::of(server)?;
    for host in 1..=250 {
        ensure!(resolver.names([10, 0, 0, host].into())? > 0, "10.0.0.{host} has no name");
    }

    memory::query_each_service(server)
}
