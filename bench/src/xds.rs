//! xDS beside a server on go-control-plane: 10,000 connections, each with one stream as gRPC has it, follow a service of 20
//! instances. A turn is one change.

pub mod clients;

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use testkit::process::Process;

use crate::contest::{Contest, Side};
use crate::entrants;
use crate::http::Connection;
use crate::measure::{self, CpuClock, Spread};
use crate::metrics::Scrape;
use crate::process::{Server, free_port};
use clients::{Clients, STREAMS};

const INSTANCES: u16 = 20;
const ROUNDS: usize = 25;

/// The time in which the server reads the acknowledgements, which belong to the cost of a change.
const ACKNOWLEDGEMENTS: Duration = Duration::from_millis(600);

/// A server with its clients.
struct Followed {
    pid: u32,
    clients: RefCell<Clients>,
    /// The server's memory before the clients have connected.
    idle_bytes: f64,
    /// For each change, the milliseconds until the last client had it.
    delays: RefCell<Vec<f64>>,
}

impl Followed {
    fn connect(pid: u32, port: u16) -> Result<Followed> {
        let idle_bytes = measure::anonymous_bytes(pid)?;
        let clients = RefCell::new(Clients::start(port)?);
        Ok(Followed { pid, clients, idle_bytes, delays: RefCell::default() })
    }

    /// `move_to` gives one instance another port. An operation is one change for one stream.
    fn side<'a>(&'a self, mut move_to: impl FnMut(u16) -> Result<()> + 'a) -> Side<'a> {
        let mut port = 0;

        Side::new(CpuClock { pids: vec![self.pid] }, move |_| {
            port += 1;
            let began = Instant::now();
            move_to(port)?;
            self.clients.borrow_mut().wait_for_all()?;
            self.delays.borrow_mut().push(began.elapsed().as_secs_f64() * 1e3);

            sleep(ACKNOWLEDGEMENTS);
            Ok(STREAMS)
        })
    }

    fn kib_per_connection(&self) -> Result<f64> {
        Ok((measure::anonymous_bytes(self.pid)? - self.idle_bytes) / 1024.0 / STREAMS as f64)
    }
}

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;

    let rutters = entrants::rutters(start_rutter)?;

    // The peer prints its port, reads the new port of an instance from each line, and ends with its input.
    let program = std::env::var_os("XDS_PEER").context("XDS_PEER names no program")?;
    let mut process =
        Process::spawn(Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
    let mut input = process.take_stdin()?;
    let output = process.take_stdout()?;
    let port = BufReader::new(output).lines().next().context("the peer has ended")??.parse()?;
    let peer = Followed::connect(process.pid(), port)?;

    Contest::new("change for one stream")
        .in_rounds(ROUNDS)
        .with_rutters(&rutters, |(server, followed)| {
            Ok(followed.side(|port| register(server, "web", 1, port)))
        })?
        .with_peer("go-control-plane", peer.side(|port| Ok(writeln!(input, "{port}")?)))?
        .run()?;

    let (server, ours) = &rutters[0].process;
    print_delays_and_memory(ours, &peer)?;

    check_counters(server, ours.delays.borrow().len())
}

fn start_rutter() -> Result<(Server, Followed)> {
    let port = free_port()?;
    let server = Server::rutter_with(|_| {
        Ok(vec![format!("-hcl=xds {{ port = {port} connections_per_client = {STREAMS} }}")])
    })?;

    for number in 1..=INSTANCES {
        register(&server, "web", number, 8000)?;
    }

    let followed = Followed::connect(server.pid(), port)?;
    Ok((server, followed))
}

fn register(server: &Server, service: &str, number: u16, port: u16) -> Result<()> {
    let instance = format!(r#"{{"Service":"{service}","Port":{port}}}"#);
    let row = format!(r#"{{"Node":"n{number}","Address":"10.0.0.{number}","Service":{instance}}}"#);
    Connection::open(server.http_port)?.put("/v1/catalog/register", row.as_bytes())
}

fn print_delays_and_memory(ours: &Followed, peer: &Followed) -> Result<()> {
    let our_delays = ours.delays.borrow();
    let their_delays = peer.delays.borrow();
    let ratios = our_delays.iter().zip(their_delays.iter()).map(|(ours, theirs)| ours / theirs);
    println!(
        "  ms from a change to the last stream: {}; go-control-plane {}: × {:.2}",
        Spread::of(our_delays.iter().copied()).show(0),
        Spread::of(their_delays.iter().copied()).show(0),
        Spread::of(ratios).median
    );

    let our_kib = ours.kib_per_connection()?;
    let their_kib = peer.kib_per_connection()?;
    println!(
        "  KiB for each connection: {our_kib:.1}; go-control-plane {their_kib:.1}: × {:.2}",
        our_kib / their_kib
    );
    Ok(())
}

/// Checks that each change was encoded once, and that a change of another service is not sent.
fn check_counters(server: &Server, changes: usize) -> Result<()> {
    let count = |name| anyhow::Ok(Scrape::of(server.http_port)?.sum(name, &[]));

    let responses = count("rutter_xds_responses_total")?;
    for number in 1..=INSTANCES {
        register(server, "other", number, 1)?;
    }
    ensure!(count("rutter_xds_responses_total")? == responses, "an unrelated change was sent");

    let encodings = count("rutter_xds_encodings_total")?;
    ensure!(encodings == changes as f64 + 1.0, "a change was encoded more than once");
    Ok(())
}
