//! Memory with 100,000 and with 1,000,000 typical instances on 10,000 nodes, and the time of a restart from disk,
//! compared with the limits. A typical instance has two tags, an entry of metadata, and a check with an output.
//!
//! There is no peer: the limits are the memory of a small machine and the acceptable time of a restart.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::http::Connection;
use crate::load;
use crate::lookup::Resolver;
use crate::measure::{self, Spread};
use crate::process::Server;

const NODES: u64 = 10_000;
const SERVICES: u64 = 1_000;

/// A number of instances, with its limits.
#[derive(Clone, Copy)]
struct Size {
    count: u64,
    limit_bytes: f64,
    limit_seconds: f64,
    /// The number of restarts.
    starts: usize,
}

const SIZES: [Size; 2] = [
    Size { count: 100_000, limit_bytes: 120e6, limit_seconds: 3.0, starts: 5 },
    Size { count: 1_000_000, limit_bytes: 600e6, limit_seconds: 30.0, starts: 3 },
];

/// The time after which a server has returned its free memory.
const SETTLE: Duration = Duration::from_secs(6);

/// Measures each size with a server of its own.
pub fn run() -> Result<()> {
    SIZES.into_iter().try_for_each(fill_and_restart)
}

/// Fills a server and measures its resident memory, then restarts it from disk.
fn fill_and_restart(Size { count, limit_bytes, limit_seconds, starts }: Size) -> Result<()> {
    let mut server = Server::rutter()?;
    std::thread::sleep(SETTLE);
    let empty = measure::resident_bytes(server.pid())?;
    let turn = measure::turn(server.pid(), || {
        load::fill(server.http_port, count, registration).map(|()| count)
    })?;
    std::thread::sleep(SETTLE);
    let full = measure::resident_bytes(server.pid())?;
    println!("  filled by {count} registrations at {:.0}/s", turn.rate());
    println!("  resident: {:.1} MB empty, {:.1} MB full", empty / 1e6, full / 1e6);
    println!("  {:.0} bytes an instance with its check", (full - empty) / count as f64);
    println!("  to the limit of {:.0} MB: × {:.2}", limit_bytes / 1e6, full / limit_bytes);

    query_each_service(&server)?;
    std::thread::sleep(SETTLE);
    let queried = measure::resident_bytes(server.pid())?;
    println!("  after DNS queries for all {SERVICES} services: {:.1} MB", queried / 1e6);

    let mut ready = Vec::new();
    let mut cpu = Vec::new();
    let mut again = Vec::new();
    for _ in 0..starts {
        let began = Instant::now();
        server = server.again(&[])?;
        server.wait(|server| {
            Ok(is_served_by_http(server.http_port, count)?
                && Resolver::of(server)?.addresses("svc-001")? > 0)
        })?;
        ready.push(began.elapsed().as_secs_f64());
        cpu.push(measure::cpu_seconds(server.pid())?);
        std::thread::sleep(SETTLE);
        again.push(measure::resident_bytes(server.pid())? / 1e6);
    }
    let ready = Spread::of(ready);
    let again = Spread::of(again);
    println!("  restarted from disk: {} MB", again.show(1));
    println!("  to the limit: × {:.2}", again.median * 1e6 / limit_bytes);
    println!("  ready after {} s, of CPU {} s", ready.show(2), Spread::of(cpu).show(2));
    println!("  to the limit of {limit_seconds:.0} s: × {:.2}", ready.median / limit_seconds);
    Ok(())
}

/// The registration with this number.
pub fn registration(number: u64) -> String {
    let node = number % NODES;
    let instance = number / NODES;
    let service = number % SERVICES;
    let port = 20_000 + instance;
    let address = format!("10.{}.{}.{}", node / 62_500, node / 250 % 250, node % 250 + 1);
    format!(
        r#"{{"Node":"node-{node:05}","Address":"{address}","Service":{{"ID":"svc-{service:03}-{instance}","Service":"svc-{service:03}","Port":{port},"Tags":["v1","primary"],"Meta":{{"version":"1.4.2"}}}},"Check":{{"CheckID":"service:svc-{service:03}-{instance}","Name":"up","ServiceID":"svc-{service:03}-{instance}","Status":"passing","Output":"HTTP GET http://{address}:{port}/health: 200 OK"}}}}"#
    )
}

/// Whether HTTP returns a service with its share of `count` instances.
fn is_served_by_http(port: u16, count: u64) -> Result<bool> {
    let path = "/v1/health/service/svc-001?passing";
    let (status, body) = Connection::open(port)?.get(path)?;
    // Each instance has one check.
    let instances = body.windows(9).filter(|part| part == br#""CheckID""#).count() as u64;
    Ok(status == 200 && instances == count / SERVICES)
}

/// DNS keeps the rows of a service from its first query on, so they count only after this.
fn query_each_service(server: &Server) -> Result<()> {
    let resolver = Resolver::of(server)?;
    for number in 0..SERVICES {
        let service = format!("svc-{number:03}");
        ensure!(resolver.addresses(&service)? > 0, "DNS has no address for {service}");
    }
    Ok(())
}
