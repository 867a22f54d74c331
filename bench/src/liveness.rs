//! How fast dead machines leave the answers, whether living ones stay, and what an idle agent costs the servers.
//!
//! rutter, Consul and the programs in `RUTTER_BESIDE` run at the same time with their default timing. Each has three
//! servers and its agents in a network namespace of its own, so this needs root.

mod site;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use testkit::rng::Rng;

use crate::entrants::further_programs;
use crate::measure::Spread;
use site::{SERVERS, Site};

/// How many agents die one after the other, and how many then die together. One more survives.
const SINGLE: usize = 5;
const TOGETHER: usize = 22;
const NODES: usize = SERVERS + SINGLE + TOGETHER + 1;

const SETTLE: Duration = Duration::from_secs(15);

/// How long idleness, packet loss and pauses are each observed.
const PHASE: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(200);

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let mut programs = Vec::new();
    for variable in ["RUTTER_BIN", "CONSUL_BIN"] {
        programs.push(PathBuf::from(std::env::var_os(variable).context(variable)?));
    }
    programs.extend(further_programs());

    std::thread::scope(|scope| {
        let runs = Vec::from_iter(programs.iter().map(|it| scope.spawn(move || measure(it))));

        runs.into_iter().try_for_each(|run| run.join().expect("a run does not panic"))
    })
}

/// Measures one program, and prints each figure as soon as it is known.
fn measure(program: &Path) -> Result<()> {
    let name = program.display();

    let mut site = Site::new(program)?;
    site.grow_to(SERVERS)?;
    let alone = idle_cost(&site)?;
    site.grow_to(NODES)?;
    let with_agents = idle_cost(&site)?;
    let per_agent = (with_agents - alone) / (NODES - SERVERS) as f64;
    println!(
        "  {name}: servers' CPU in ms/s: {alone:.2} alone, {per_agent:.3} more for each agent"
    );

    site::lose_packets(10)?;
    let under_loss = failed_within(&site, PHASE).len();
    site::heal()?;
    let with_pauses = failed_with_pauses(&site)?.len();
    println!("  {name}: living nodes failed: {under_loss} with loss, {with_pauses} with pauses");
    sleep(SETTLE);

    let mut random = Rng::new(1);
    let mut single = Vec::new();
    for _ in 0..SINGLE {
        // A death should fall anywhere between two heartbeats.
        sleep(Duration::from_millis(1000 + random.below(4000)));
        single.push(time_to_leave(&mut site, 1)?);
    }
    println!("  {name}: one dead machine leaves all answers: {} s", Spread::of(single).show(1));

    let together = time_to_leave(&mut site, TOGETHER)?;
    println!("  {name}: {TOGETHER} of {} agents die together: {together:.1} s", TOGETHER + 1);
    Ok(())
}

/// The CPU milliseconds that the servers use in a second.
fn idle_cost(site: &Site) -> Result<f64> {
    sleep(SETTLE);

    let before = site.server_seconds()?;
    sleep(PHASE);
    Ok((site.server_seconds()? - before) * 1000.0 / PHASE.as_secs_f64())
}

/// The nodes that the first server lists as failed at any moment of this time.
fn failed_within(site: &Site, time: Duration) -> BTreeSet<String> {
    let began = Instant::now();
    let mut failed = BTreeSet::new();

    while began.elapsed() < time {
        match site.failed() {
            Ok(names) => failed.extend(names),
            Err(error) => println!("  a look at the failed nodes was missed: {error:#}"),
        }
        sleep(POLL);
    }

    failed
}

/// Keeps pausing three random nodes at a time. The first server is spared, because it is asked.
fn failed_with_pauses(site: &Site) -> Result<BTreeSet<String>> {
    let began = Instant::now();
    let mut failed = BTreeSet::new();
    let mut random = Rng::new(1);
    let mut nodes = Vec::from_iter(1..NODES);

    while began.elapsed() < PHASE {
        random.shuffle(&mut nodes);
        let paused = &nodes[..3];
        site.signal(paused, Signal::SIGSTOP)?;
        sleep(PAUSE);
        site.signal(paused, Signal::SIGCONT)?;

        failed.extend(failed_within(site, PAUSE / 2));
    }

    Ok(failed)
}

/// Powers off so many agents, and returns the seconds until no answer has them.
fn time_to_leave(site: &mut Site, count: usize) -> Result<f64> {
    site.wait_until_right()?;
    site.power_off(count)?;

    let began = Instant::now();
    site.wait_until_right()?;
    Ok(began.elapsed().as_secs_f64())
}
