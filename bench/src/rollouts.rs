//! All sources during deployments: what one change costs in a small and in a large system, and how long a task is served
//! after it has stopped.

use crate::http::Connection;
use crate::measure::{Spread, exact_seconds};
use crate::process::Server;
use anyhow::{Result, ensure};
use fakes::systems::State::{Ready, Starting, Stopped};
use fakes::systems::{self, System, Task, tasks};
use serde_json::Value;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

/// The tasks of a service, and how many of them a step of a rollout replaces.
const TASKS: u32 = 20;
const STEP: u32 = 5;
const CHANGES: u32 = 41;
/// The shortest interval that all sources accept.
const INTERVAL_S: u32 = 5;
const LIMIT: Duration = Duration::from_secs(300);

/// Compares the cost of an event. A daemon of Docker may have 10,000 containers.
pub fn changes() -> Result<()> {
    for (kind, large) in
        [("marathon", 100_000), ("mesos", 100_000), ("ecs", 100_000), ("docker", 10_000)]
    {
        let (few, many) = (cost(kind, 1_000)?, cost(kind, large)?);
        println!(
            "  {kind}: CPU µs of a change: {} with 1000, {} with {large}: × {:.2}",
            few.show(0),
            many.show(0),
            many.median / few.median
        );
    }
    Ok(())
}

fn start(kind: &str, system: &dyn System, interval_s: u32, instances: u32) -> Result<Server> {
    let block = format!(r#"-hcl=source "{kind}" "bench" {{ {} }}"#, system.keys(interval_s));
    let (server, began) = (Server::rutter_with(|_| Ok(vec![block.clone()]))?, Instant::now());
    while get(&server, "/v1/rutter/sources")?[0]["InCatalog"].as_u64() < Some(instances.into()) {
        ensure!(began.elapsed() < LIMIT, "{kind} was not read: {}", server.log()?);
        sleep(Duration::from_millis(500));
    }
    Ok(server)
}

fn get(server: &Server, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&Connection::open(server.http_port)?.get(path)?.1)?)
}

/// The server's CPU time from the event about the end of a task until the catalog has it, with the reads that follow.
fn cost(kind: &str, size: u32) -> Result<Spread> {
    let of_service =
        |at: u32, count, state| tasks(&format!("app{at}"), at * TASKS..at * TASKS + count, state);
    let mut system = systems::start(kind)?;
    system.apply(&Vec::from_iter((0..size / TASKS).flat_map(|at| of_service(at, TASKS, Ready))));
    let server = start(kind, &*system, 3600, size)?;
    // The source reads again when its events begin.
    sleep(Duration::from_secs(2) + Duration::from_micros(100) * size);
    let stopped: Vec<Task> = (0..CHANGES).flat_map(|at| of_service(at, 1, Stopped)).collect();
    system.apply(&stopped);
    let synced = || anyhow::Ok(server.log()?.matches("source synced").count());
    let costs = stopped.iter().map(|task| {
        let (count, before, began) = (synced()?, exact_seconds(server.pid())?, Instant::now());
        system.announce(task);
        while synced()? == count {
            ensure!(began.elapsed() < LIMIT / 10, "{kind} did not apply an event");
            sleep(Duration::from_millis(30));
        }
        Ok((exact_seconds(server.pid())? - before) * 1e6)
    });
    Ok(Spread::of(costs.collect::<Result<Vec<_>>>()?))
}

/// Replaces the tasks of a service in all systems at once, which mostly wait.
pub fn run() -> Result<()> {
    let cases = ["marathon", "mesos", "ecs", "docker"]
        .into_iter()
        .flat_map(|kind| [(kind, true), (kind, false)])
        .chain([("file", false)]);
    scope(|threads| {
        let running: Vec<_> = cases
            .map(|(kind, has_events)| threads.spawn(move || rollout(kind, has_events)))
            .collect();
        running.into_iter().try_for_each(|thread| thread.join().expect("a rollout does not panic"))
    })
}

fn rollout(kind: &str, has_events: bool) -> Result<()> {
    let mut system = systems::start(kind)?;
    if !has_events {
        system.refuse_events();
    }
    system.apply(&tasks("web", 0..TASKS, Ready));
    let server = start(kind, &*system, INTERVAL_S, TASKS)?;
    let mut change = |tasks: &[Task]| {
        system.apply(tasks);
        tasks.iter().filter(|_| has_events).for_each(|task| system.announce(task));
    };
    let (mut longest, mut fewest) = (Duration::ZERO, usize::MAX);
    for first in (0..TASKS).step_by(STEP as usize) {
        let (old, new) =
            (tasks("web", first..first + STEP, Stopped), TASKS + first..TASKS + first + STEP);
        change(&tasks("web", new.clone(), Starting));
        sleep(Duration::from_millis(u64::from(first) * 100));
        change(&[tasks("web", new, Ready), old.clone()].concat());
        let (began, mut has_old) = (Instant::now(), true);
        while has_old && began.elapsed() < LIMIT {
            sleep(Duration::from_millis(20));
            let served = get(&server, "/v1/health/service/web?passing")?;
            let ids = Vec::from_iter(
                served
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(|it| it["Service"]["ID"].as_str()),
            );
            has_old = ids
                .iter()
                .flat_map(|id| id.split(':'))
                .any(|id| old.iter().any(|task| task.id() == id));
            (longest, fewest) = (longest.max(began.elapsed()), fewest.min(ids.len()));
        }
    }
    let events = if has_events { "with" } else { "without" };
    println!(
        "  {kind} {events} events: a stopped task was served for {:.2} s; at least {fewest} were served",
        longest.as_secs_f64()
    );
    Ok(())
}
