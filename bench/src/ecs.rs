//! The CPU time of a poll of `source "ecs"`, with 5,000 tasks in 100 services.
//!
//! ECS is the fake of the tests, in this process and without TLS. There is no peer: the limit is what a server may spend
//! every ten seconds beside its queries.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fakes::Ecs;
use fakes::ecs::{ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY};
use testkit::wait::poll;

use crate::http::Connection;
use crate::measure::{self, Spread};
use crate::process::{Server, free_port, private_directory, program};

const TASKS: usize = 5_000;
const SERVICES: usize = 100;
/// The calls that list the tasks once.
const PAGES: usize = TASKS / 100;
const POLL_LIMIT_MS: f64 = 300.0;

/// How many polls of each kind are measured.
const POLLS: usize = 7;
/// How long a poll may be waited for.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Measures polls that find nothing new, and polls that find one changed task.
pub fn run() -> Result<()> {
    let ecs = Ecs::start(1)?;
    ecs.account().fill(SERVICES, TASKS);
    let server = start(&ecs)?;
    // The first poll also reads the services and the definitions, and writes all rows.
    for _ in 0..3 {
        next_poll(&ecs)?;
    }
    println!("  {TASKS} tasks in {SERVICES} services");
    let index = last_index(&server)?;
    let calls = ecs.account().calls.len();
    let unchanged = measured(&ecs, &server, |_| {})?;
    ensure!(last_index(&server)? == index, "unchanged polls wrote to the log");
    let calls = (ecs.account().calls.len() - calls) as f64 / POLLS as f64;
    println!("  unchanged: CPU {} ms a poll, {calls:.0} calls, no log entry", unchanged.show(0));
    let changed = measured(&ecs, &server, |number| {
        ecs.account().change(&format!("{number:032x}"), "healthStatus", "UNHEALTHY");
    })?;
    println!("  one task changed: CPU {} ms a poll", changed.show(0));
    println!("  to the limit of {POLL_LIMIT_MS:.0} ms: × {:.2}", changed.median / POLL_LIMIT_MS);
    println!("  peak memory {:.0} MB", measure::peak_bytes(server.pid())? / 1e6);
    Ok(())
}

/// The CPU milliseconds from the beginning of each poll to that of the next. `change` is called at the beginning.
fn measured(ecs: &Ecs, server: &Server, change: impl Fn(usize)) -> Result<Spread> {
    let mut polls = Vec::new();
    for number in 0..POLLS {
        let before = measure::cpu_seconds(server.pid())?;
        change(number);
        next_poll(ecs)?;
        polls.push((measure::cpu_seconds(server.pid())? - before) * 1e3);
    }
    Ok(Spread::of(polls))
}

/// The index of the last entry in a server's log.
fn last_index(server: &Server) -> Result<String> {
    let (_, body) = Connection::open(server.http_port)?.get("/v1/agent/self")?;
    let body = String::from_utf8_lossy(&body).into_owned();
    let (_, after) = body.split_once("\"last_log_index\":").context("no index")?;
    Ok(after.split([',', '}']).next().unwrap_or_default().to_owned())
}

/// Waits until the next poll has begun.
fn next_poll(ecs: &Ecs) -> Result<()> {
    let begun = || ecs.account().calls_of("ListTasks").div_ceil(PAGES);
    let before = begun();

    poll("the next poll of the source", TIMEOUT, Duration::from_millis(1), || Ok(begun() != before))
}

fn start(ecs: &Ecs) -> Result<Server> {
    let directory = private_directory()?;
    let http_port = free_port()?;
    let keys = r#"interval = "3s" services_interval = "1h" calls_per_second = 1000"#;
    let mut command = program()?;
    command
        .args([
            "agent",
            "-server",
            "-bootstrap-expect=1",
            "-node=bench",
            "-server-port=0",
            "-dns-port=0",
        ])
        .arg(format!("-data-dir={}", directory.path().join("data").display()))
        .arg(format!("-http-port={http_port}"))
        .arg(format!(r#"-hcl=source "ecs" "bench" {{ {keys} endpoint = "{}" }}"#, ecs.url()))
        .envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ENDPOINT_URL", &ecs.url()),
            ("AWS_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
            ("NO_PROXY", "127.0.0.1"),
        ]);
    Server::run(&mut command, directory, http_port, 0)
}
