//! All sources during deployments: what one change costs in a small and in a large system, and how long a task is served
//! after it has stopped.

use crate::contest::{Contest, Side};
use crate::entrants;
use crate::http::Connection;
use crate::process::Server;
use anyhow::{Context, Result};
use fakes::systems::State::{Ready, Starting, Stopped};
use fakes::systems::{self, System, Task, tasks};
use serde_json::Value;
use std::cell::RefCell;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};
use testkit::wait::poll;

/// The tasks of a service, and how many of them a step of a rollout replaces.
const TASKS: u32 = 20;
const STEP: u32 = 5;
/// The number of events that are measured. Together with the warm-up, there must be a service for each.
const ROUNDS: usize = 45;
/// The number of services in the small system.
const FEW_SERVICES: u32 = 50;
/// The shortest interval that all sources accept.
const INTERVAL_S: u32 = 5;
const LIMIT: Duration = Duration::from_secs(300);

/// Compares the cost of an event. A daemon of Docker may have 10,000 containers.
pub fn changes() -> Result<()> {
    for (kind, large) in
        [("marathon", 100_000), ("mesos", 100_000), ("ecs", 100_000), ("docker", 10_000)]
    {
        let many = entrants::rutters(|| Followed::start(kind, large))?;
        let few = Followed::start(kind, FEW_SERVICES * TASKS)?;

        Contest::new(&format!("event of {kind} among {large} tasks"))
            .in_rounds(ROUNDS)
            .with_rutters(&many, Followed::side)?
            .with_peer("1,000 tasks", few.side()?)?
            .run()?;
    }
    Ok(())
}

fn start(kind: &str, system: &dyn System, interval_s: u32, instances: u32) -> Result<Server> {
    let block = format!(r#"-hcl=source "{kind}" "bench" {{ {} }}"#, system.keys(interval_s));
    let server = Server::rutter_with(|_| Ok(vec![block.clone()]))?;

    let read = poll(&format!("the read of {kind}"), LIMIT, Duration::from_millis(500), || {
        Ok(get(&server, "/v1/rutter/sources")?[0]["InCatalog"].as_u64() >= Some(instances.into()))
    });
    read.with_context(|| server.log())?;
    Ok(server)
}

fn get(server: &Server, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&Connection::open(server.http_port)?.get(path)?.1)?)
}

/// A system, and a server that follows it but does not know yet that some tasks have stopped.
struct Followed {
    system: RefCell<Box<dyn System>>,
    server: Server,
    stopped: Vec<Task>,
}

impl Followed {
    fn start(kind: &str, size: u32) -> Result<Followed> {
        let services = size / TASKS;
        let of_service = |at: u32, count, state| {
            tasks(&format!("app{at}"), at * TASKS..at * TASKS + count, state)
        };

        let mut system = systems::start(kind)?;
        system.apply(&Vec::from_iter((0..services).flat_map(|at| of_service(at, TASKS, Ready))));
        let server = start(kind, &*system, 3600, size)?;
        // The source reads again when its events begin.
        sleep(Duration::from_secs(2) + Duration::from_micros(100) * size);

        // Only one task stops in each service, because an event may make the source read the whole service.
        let stopped: Vec<Task> =
            (0..FEW_SERVICES).flat_map(|at| of_service(at, 1, Stopped)).collect();
        system.apply(&stopped);
        Ok(Followed { system: RefCell::new(system), server, stopped })
    }

    /// A turn lasts from the event about the end of one task until the catalog has it, with the reads that follow.
    fn side(&self) -> Result<Side<'_>> {
        let synced = || self.server.log().matches("source synced").count();
        let mut unannounced = self.stopped.iter();

        Ok(Side::new(self.server.cpu_clock()?, move |_| {
            let before = synced();
            self.system.borrow_mut().announce(unannounced.next().context("too few tasks")?);

            poll("an applied event", LIMIT / 10, Duration::from_millis(10), || {
                Ok(synced() != before)
            })?;
            Ok(1)
        }))
    }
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
        if has_events {
            tasks.iter().for_each(|task| system.announce(task));
        }
    };
    let mut longest = Duration::ZERO;
    let mut fewest = usize::MAX;
    for first in (0..TASKS).step_by(STEP as usize) {
        let old = tasks("web", first..first + STEP, Stopped);
        let new = TASKS + first..TASKS + first + STEP;
        change(&tasks("web", new.clone(), Starting));
        sleep(Duration::from_millis(u64::from(first) * 100));
        change(&[tasks("web", new, Ready), old.clone()].concat());
        let began = Instant::now();
        let mut has_old = true;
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
            longest = longest.max(began.elapsed());
            fewest = fewest.min(ids.len());
        }
    }
    let events = if has_events { "with" } else { "without" };
    println!(
        "  {kind} {events} events: a stopped task was served for {:.2} s; at least {fewest} were served",
        longest.as_secs_f64()
    );
    Ok(())
}
