//! One run of three or five servers with their clients and faults, and the tests with many runs.

use super::clients::{Client, write_last};
use super::cloud::Cloud;
use super::coincidences;
use super::invariants::Invariants;
use super::server::{Server, Setup, start};
use consensus::planted::{Bug, select};
use consensus::sim::{
    Events, Fleet, Random, SERVERS, Violations, in_parallel, now, number, run, sleep, spawn, within,
};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;
use testkit::scheduled;

/// The number of seeds in `make test-full`.
const SEEDS: u64 = 15;

/// The number of seeds in `make scheduled`.
const SCHEDULED_SEEDS: u64 = 600;

/// So many seeds have each kind of event at least once.
const SEEDS_FOR_ALL_EVENTS: u64 = 40;

/// The longest run, in virtual time.
const LONGEST: Duration = Duration::from_secs(900);

/// Statistics over all seeds, so that a change that no longer covers a case is noticed.
#[derive(Debug, Default)]
pub(super) struct Counts {
    written: u64,
    refused: u64,
    unknown: u64,
    events: Events,
    time: Duration,
}

/// Counts a client as busy until it is dropped, also by a panic.
struct Leaving(Arc<AtomicUsize>, Violations);

impl Leaving {
    fn new(busy: &Arc<AtomicUsize>, violations: &Violations) -> Leaving {
        busy.fetch_add(1, Relaxed);
        Leaving(busy.clone(), violations.clone())
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
        self.1.check(!std::thread::panicking(), || "a client has panicked, see above".into());
    }
}

/// Starts the clients. They end after `stop`; the result counts those that have not yet.
fn start_clients(
    fleet: &Fleet<Server>,
    invariants: &Invariants,
    random: &mut Random,
    stop: &Arc<AtomicBool>,
) -> Arc<AtomicUsize> {
    let busy = Arc::default();
    for number in 1..=2 + random.below(3) {
        let client = Client {
            number,
            timeout: (number == 1).then(|| Duration::from_millis(10 + random.below(100))),
            random: random.split(),
            running: fleet.running.clone(),
            invariants: invariants.clone(),
            stop: stop.clone(),
            seen: BTreeMap::new(),
            requests: 0,
        };
        let leaving = Leaving::new(&busy, &invariants.violations);
        spawn(async move {
            client.run().await;
            drop(leaving);
        });
    }
    busy
}

async fn one_world(seed: u64, mut random: Random, violations: Violations) -> Counts {
    let invariants = Invariants::new(violations.clone());
    let stop = Arc::<AtomicBool>::default();
    let shared = invariants.clone();
    let mut fleet: Fleet<Server> = Fleet::of(
        if seed % 6 == 5 { 5 } else { SERVERS },
        random.split(),
        violations.clone(),
        Box::new(move |machine| Box::pin(start(machine, Setup::checked(shared.clone())))),
    );
    let busy = start_clients(&fleet, &invariants, &mut random, &stop);
    let faults = (0..2 + random.below(4)).take_while(|_| violations.first().is_none());
    if seed % 3 == 2 {
        let mut cloud =
            Cloud { fleet: &mut fleet, invariants: &invariants, random, wrong_clock: (0, 0) };
        cloud.start().await;

        if seed % 24 == 8 {
            cloud.swap_the_unreachable_follower().await;
        }

        for _ in faults {
            cloud.disturb().await;
        }
    } else {
        fleet.start_all().await;
        sleep(Duration::from_millis(random.below(500))).await;
        fleet.join().await;

        match seed % 12 {
            1 => coincidences::hand_over_unheard(&fleet).await,
            7 => coincidences::retry_after_a_jump(&mut fleet).await,
            _ => {}
        }

        for _ in faults {
            fleet.disturb().await;
        }
    }
    if violations.first().is_some() {
        return Counts::default();
    }
    fleet.heal();
    fleet.restart_all().await;
    stop.store(true, Relaxed);
    while busy.load(Relaxed) > 0 {
        sleep(Duration::from_millis(50)).await;
    }
    fleet.settle().await;
    end(&fleet, &invariants).await;
    invariants.linearizable.check();
    let (written, refused, unknown) = invariants.nothing_lost.counts();
    Counts { written, refused, unknown, events: fleet.events(), time: now() }
}

/// Checks all servers when they have applied the same, and that each can write.
async fn end(fleet: &Fleet<Server>, invariants: &Invariants) {
    let servers: Vec<Server> = fleet.running.lock().unwrap().iter().flatten().cloned().collect();
    for server in &servers {
        let view = server.access.reader.view();
        invariants.same_state.check(&view);
        invariants.nothing_lost.check(server.nth, &view);
    }
    for server in servers {
        let nth = server.nth;
        let violations = &invariants.violations;
        let ready = within(Duration::from_secs(5), server.ready()).await;
        violations.check(ready.is_some(), || format!("server {nth} is not ready"));
        let written = write_last(&server).await;
        violations.check(written.is_ok(), || format!("server {nth} cannot write: {written:?}"));
    }
}

/// Runs a seed in a program with a planted fault or none. The error is the first violation.
pub(super) fn run_seed(seed: u64, bug: Option<Bug>) -> Result<Counts, String> {
    let _selected = select(bug);
    let mut random = Random(seed);
    let violations = Violations::default();
    let mut whole = Box::pin(one_world(seed, random.split(), violations.clone()));

    // Only the first violation is reported, and a broken cluster can take minutes to give up.
    let seen = violations.clone();
    let world = poll_fn(move |context| match seen.first() {
        Some(_) => Poll::Ready(Counts::default()),
        None => whole.as_mut().poll(context),
    });

    let result = catch_unwind(AssertUnwindSafe(|| run(&mut random, LONGEST, world)));
    match (violations.first(), result) {
        (Some(problem), _) => Err(problem),
        (None, Ok(Some(counts))) => Ok(counts),
        (None, Ok(None)) => Err(format!("it does not end within {LONGEST:?}")),
        (None, Err(_)) => Err("a panic, see above".into()),
    }
}

fn seeds() -> Range<u64> {
    scheduled::seeds(0..number("RUTTER_CLUSTER_SEEDS").unwrap_or(SEEDS), SCHEDULED_SEEDS)
}

/// With seeds that the full tier does not run.
#[test]
fn a_few_seeds_keep_all_invariants() {
    for seed in SEEDS..SEEDS + 3 {
        assert_eq!(run_seed(seed, None).err(), None, "RUTTER_CLUSTER_SEED={seed}");
    }
}

#[test]
#[ignore = "full tier: slow"]
fn whole_servers_keep_all_invariants() {
    if let Some(seed) = number("RUTTER_CLUSTER_SEED") {
        let bug = std::env::var("RUTTER_PLANTED").ok();
        let bug = bug.map(|name| Bug::find(&name).unwrap_or_else(|| panic!("no fault {name}")));
        println!("{:#?}", run_seed(seed, bug).unwrap());
        return;
    }
    let seeds = seeds();
    let runs = seeds.end - seeds.start;
    let total = Mutex::new(Counts::default());
    let failed = Mutex::new(BTreeMap::new());
    in_parallel(seeds, |seed| {
        match run_seed(seed, None) {
            Ok(counts) => {
                let mut total = total.lock().unwrap();
                total.written += counts.written;
                total.refused += counts.refused;
                total.unknown += counts.unknown;
                total.time += counts.time;
                total.events.add(&counts.events);
            }
            Err(problem) => {
                eprintln!("RUTTER_CLUSTER_SEED={seed} runs this alone: {problem}");
                failed.lock().unwrap().insert(seed, problem);
            }
        }
        failed.lock().unwrap().len() < 10
    });
    let total = total.into_inner().unwrap();
    let failed = failed.into_inner().unwrap();
    println!("{total:#?}");
    assert!(failed.is_empty(), "seeds that failed: {failed:#?}");

    // Fewer seeds need not meet the rare events.
    if runs < SEEDS_FOR_ALL_EVENTS {
        return;
    }
    let own = [("written", total.written), ("refused", total.refused), ("unknown", total.unknown)];
    for (what, count) in own.into_iter().chain(total.events.all()) {
        assert!(count > runs / 50, "{what}: {count}");
    }
}

#[test]
#[ignore = "full tier: slow"]
fn a_seed_always_has_the_same_result() {
    let Range { start, end } = seeds();
    in_parallel(start..start + (end - start).div_ceil(30), |seed| {
        let [first, second] = [(); 2].map(|()| format!("{:?}", run_seed(seed, None)));
        assert_eq!(first, second, "seed {seed}");
        true
    });
}
