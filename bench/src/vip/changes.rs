//! How soon the kernel's table follows the catalog, with 1,000 virtual IPs.
//!
//! Each client agent has a network namespace on the bridge. The time to program is what the sink
//! reports in its metrics; the time from an event is seen by connecting.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::wait::poll;

use super::namespace::Namespace;
use super::traffic::{Endpoint, exchange};
use super::{HUB, ip, registration, sink};
use crate::http::Connection;
use crate::load;
use crate::measure::Spread;
use crate::metrics::Scrape;
use crate::process::{Server, private_directory, program};

const VIPS: u64 = 1_000;
const ENDPOINTS: u64 = 5;
const NODES: u8 = 3;
const CHANGES: u16 = 50;
const EVENTS: u64 = 200;
/// Fixed ports are free in a new namespace.
const HTTP_PORT: u16 = 8500;
const DNS_PORT: u16 = 8600;
const TIMEOUT: Duration = Duration::from_secs(30);

/// A client agent with the sink.
struct Node {
    agent: Server,
    namespace: Namespace,
}

/// Fills a server, and measures agents that join it.
pub fn run(endpoint: &Endpoint) -> Result<()> {
    let server = member("server", HUB, &["-server", "-bootstrap"])?;
    server.wait(|_| Ok(Connection::open(HTTP_PORT)?.get("/v1/status/leader")?.1.len() > 2))?;
    load::fill(HTTP_PORT, VIPS * ENDPOINTS, |number| {
        let slot = number % ENDPOINTS;
        registration(front(number / ENDPOINTS), slot, unused(slot, 1))
    })?;
    // A table that has this one has all before it.
    register(front(VIPS), ENDPOINTS, endpoint.address)?;
    let mut nodes = Vec::new();
    let mut programmed = Vec::new();
    for number in 0..NODES {
        let node = Node::start(number)?;
        node.until(|| Ok(exchange(front(VIPS)).is_ok() && node.applied()?.0 > 0.0))?;
        programmed.push(node.applied()?.1);
        if number == 0 {
            one_change(&node)?;
        }
        nodes.push(node);
    }
    let programmed = Spread::of(programmed).show(0);
    println!(
        "  {VIPS} virtual IPs × {ENDPOINTS} endpoints programmed: {programmed} ms; limit 1000"
    );
    events(&nodes, endpoint)
}

/// Moves one endpoint to another port, again and again.
fn one_change(node: &Node) -> Result<()> {
    let mut times = Vec::new();
    for change in 0..CHANGES {
        let (count, ms) = node.applied()?;
        register(front(change.into()), 0, unused(0, 2))?;
        // Scrapes would compete with the change for a processor.
        std::thread::sleep(Duration::from_millis(100));
        node.until(|| Ok(node.applied()?.0 > count))?;
        times.push(node.applied()?.1 - ms);
    }
    println!("  one change among {VIPS}: {} ms; limit 5", Spread::of(times).show(2));
    Ok(())
}

/// From the start of a registration until a connection to its new virtual IP works on all nodes.
fn events(nodes: &[Node], endpoint: &Endpoint) -> Result<()> {
    let mut times = Vec::new();
    for new in (1..=EVENTS).map(|event| front(VIPS + event)) {
        let began = Instant::now();
        register(new, ENDPOINTS, endpoint.address)?;
        nodes.iter().try_for_each(|node| node.until(|| Ok(exchange(new).is_ok())))?;
        times.push(began.elapsed());
    }
    times.sort();
    let [p50, p99] = [50, 99].map(|at| times[(times.len() - 1) * at / 100].as_secs_f64() * 1e3);
    println!("  event to the tables of {NODES} nodes: p50 {p50:.1}, p99 {p99:.1} ms; limit 200");
    Ok(())
}

impl Node {
    fn start(number: u8) -> Result<Self> {
        let namespace = Namespace::new()?;
        let address = format!("10.9.0.{}", 2 + number);
        let peer = format!("peer name eth0 netns {}", namespace.path());
        ip(&format!("link add name node{number} up master bridge0 type veth {peer}"))?;
        let agent = namespace.within(|| {
            ip("link set lo up")?;
            ip("link set eth0 up")?;
            ip(&format!("address add {address}/16 dev eth0"))?;
            let arguments = ["-retry-join", HUB, &sink(r#"datapath = "kernel""#)];
            member(&format!("agent-{number}"), &address, &arguments)
        })?;
        Ok(Self { agent, namespace })
    }

    /// How many plans the sink has applied, and in how many milliseconds together.
    fn applied(&self) -> Result<(f64, f64)> {
        let scrape = self.namespace.within(|| Scrape::of(HTTP_PORT))?;
        let of =
            |part: &str| scrape.sum(&format!("rutter_sink_apply_duration_seconds_{part}"), &[]);
        Ok((of("count"), of("sum") * 1e3))
    }

    /// Waits until `condition` holds in its namespace.
    fn until(&self, condition: impl Fn() -> Result<bool>) -> Result<()> {
        let holds = || self.namespace.within(&condition);
        poll("the table", TIMEOUT, Duration::from_micros(500), holds)
            .with_context(|| self.agent.log())
    }
}

fn member(name: &str, address: &str, arguments: &[&str]) -> Result<Server> {
    let directory = private_directory()?;
    let mut command = program()?;
    command
        .args(["agent", "-bind", address, "-node", name])
        .arg(format!("-data-dir={}", directory.path().join("data").display()))
        .args(arguments);
    Server::run(&mut command, directory, HTTP_PORT, DNS_PORT)
}

fn register(front: SocketAddr, slot: u64, endpoint: SocketAddr) -> Result<()> {
    let body = registration(front, slot, endpoint);
    Connection::open(HTTP_PORT)?.put("/v1/catalog/register", body.as_bytes())
}

fn front(number: u64) -> SocketAddr {
    SocketAddr::from(([11, 10, (number / 250) as u8, (number % 250 + 1) as u8], 80))
}

/// An endpoint to which nothing connects.
fn unused(slot: u64, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 9, 1, slot as u8 + 1], port))
}
