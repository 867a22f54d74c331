//! `rutter run`: the times from a program's first passing check and from its exit to DNS, and the wrapper's own memory.
//!
//! The wrapped program only sleeps. The benchmark answers the check in its place, and so knows when it passed.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use testkit::stand_in::{ANY_PORT, Inbox, response};
use testkit::wait::poll;

use crate::agents::fleet::Fleet;
use crate::http::Connection;
use crate::lookup::Resolver;
use crate::measure::{self, Spread};
use crate::process::{Server, private_directory, program};

const STARTS: usize = 15;
const EXITS: usize = 40;
const LIMIT: Duration = Duration::from_secs(10);

/// Runs the benchmark.
pub fn run() -> Result<()> {
    starts()?;
    exits()
}

fn starts() -> Result<()> {
    let server = Server::rutter()?;
    let resolver = Resolver::of(&server)?;
    let mut times = Vec::new();
    let mut megabytes = Vec::new();

    for number in 0..STARTS {
        let name = format!("app-{number}");
        let checks = Inbox::start(ANY_PORT)?;

        let mut command = program()?;
        command.args(["run", "-port=0", &format!("-name={name}")]);
        command.arg(format!("-http-addr=127.0.0.1:{}", server.http_port));
        command.arg(format!("-check-http=http://{}/", checks.addr()));
        let wrapper = Server::run(command.args(["--", "sleep", "60"]), private_directory()?, 0, 0)?;

        checks.receive(LIMIT)?.finish(response("200 OK", ""))?;
        let passed = Instant::now();
        wait_for_addresses(&resolver, &name, 1).with_context(|| wrapper.log())?;

        times.push(passed.elapsed().as_secs_f64() * 1e3);
        megabytes.push(own_bytes(&wrapper)? / 1e6);
    }

    println!("  ms from the first passing check to DNS: {}", Spread::of(times).show(1));
    println!(
        "  MB of the wrapper and its witness, without the pages of files: {}",
        Spread::of(megabytes).show(1)
    );
    Ok(())
}

/// From the death of a program until another agent's DNS omits it, in turns with a deregistration by HTTP.
fn exits() -> Result<()> {
    let fleet = Fleet::start(2, &[])?;
    let port = fleet.agents[0].http_port;
    let resolver = Resolver::of(&fleet.agents[1])?;
    let mut connection = Connection::open(port)?;
    let mut after_exit = Vec::new();
    let mut after_request = Vec::new();

    for number in 0..EXITS {
        let name = format!("app-{number}");
        let mut command = program()?;
        command.args(["run", &format!("-name={name}"), &format!("-http-addr=127.0.0.1:{port}")]);
        let wrapper = Server::run(command.args(["--", "sleep", "60"]), private_directory()?, 0, 0)?;
        wait_for_addresses(&resolver, &name, 1)?;
        let sleeper = child_named(&wrapper, "sleep")?.context("the program does not run")?;

        let began = Instant::now();
        kill(Pid::from_raw(sleeper.cast_signed()), Signal::SIGKILL)?;
        wait_for_addresses(&resolver, &name, 0)?;
        after_exit.push(began.elapsed().as_secs_f64() * 1e3);

        connection.put("/v1/agent/service/register", br#"{"Name":"plain"}"#)?;
        wait_for_addresses(&resolver, "plain", 1)?;

        let began = Instant::now();
        connection.put("/v1/agent/service/deregister/plain", b"")?;
        wait_for_addresses(&resolver, "plain", 0)?;
        after_request.push(began.elapsed().as_secs_f64() * 1e3);
    }

    println!("  ms from the exit to DNS at another agent: {}", Spread::of(after_exit).show(1));
    println!("  ms from a deregistration by HTTP: {}", Spread::of(after_request).show(1));
    Ok(())
}

/// Waits until DNS has so many addresses for a service.
pub fn wait_for_addresses(resolver: &Resolver, name: &str, count: u32) -> Result<()> {
    poll("the addresses", LIMIT, Duration::from_micros(500), || {
        Ok(resolver.addresses(name)? == count)
    })
    .with_context(|| format!("{name} does not get {count} addresses"))
}

/// The anonymous memory of the wrapper, with that of its witness. Earlier versions have no witness.
fn own_bytes(wrapper: &Server) -> Result<f64> {
    let witness = child_named(wrapper, "signal-witness")?;
    witness.into_iter().chain([wrapper.pid()]).map(measure::anonymous_bytes).sum()
}

/// The process id of a child with this name.
pub fn child_named(parent: &Server, name: &str) -> Result<Option<u32>> {
    let found =
        Command::new("pgrep").args(["-P", &parent.pid().to_string(), "-x", name]).output()?;
    Ok(String::from_utf8_lossy(&found.stdout).trim().parse().ok())
}
