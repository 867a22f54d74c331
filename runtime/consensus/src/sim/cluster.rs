//! Three servers whose network, disks and clocks fail, and which are added, removed and lost.
//!
//! Clients write and read all the time. `RUTTER_CLUSTER_SEEDS=n` sets the number of seeds;
//! `RUTTER_CLUSTER_SEED=s` runs a single one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::AsyncRuntime;
use testkit::scheduled;

use super::adapter::SimRuntime;
use super::fleet::{Events, Fleet, Machine, Running, SERVERS, Simulated};
use super::invariants::{SameState, check_read};
use super::life::{Model, Recorder, State, command};
use super::runtime::{Violations, run, sleep, within};
use super::seeds::{Guard, Random, in_parallel, number};
use super::server::{small_limits, start};
use crate::error::{ProposeError, ReadError};
use crate::handle::Consensus;
use crate::options::{Limits, Options, Timing};

/// The number of seeds in `make test-full`.
const SEEDS: u64 = 72;

/// Statistics over all seeds, so that a change that no longer covers a case is noticed.
#[derive(Debug, Default)]
struct Counts {
    acknowledged: u64,
    unknown: u64,
    refused: u64,
    reads: u64,
    received_snapshots: u64,
    events: Events,
}

/// A server with the state of its machine.
#[derive(Clone)]
struct Log {
    server: Consensus,
    state: Arc<Mutex<State>>,
}

impl Simulated for Log {
    fn consensus(&self) -> &Consensus {
        &self.server
    }
}

/// What clients share.
#[derive(Clone, Default)]
struct Load {
    running: Running<Log>,
    model: Arc<Mutex<Model>>,
    counts: Arc<Mutex<Counts>>,
    stop: Arc<AtomicBool>,
}

/// For each start of a server, how many snapshots it received.
type Received = Arc<Mutex<Vec<Arc<AtomicU64>>>>;

fn fleet(random: Random, received: Received) -> Fleet<Log> {
    let violations = Violations::default();
    let same = SameState::new(violations.clone());
    let start_log = move |machine: Machine| {
        let recorder = Recorder::new(same.clone());
        let state = recorder.shown.clone();
        let restored = recorder.restored.clone();
        let received = received.clone();
        let Machine { address, disk, port, origin, .. } = machine;
        let limits = Limits { leader_wait: Duration::from_secs(1), ..small_limits() };
        let transport = Some(Arc::new(port.clone()) as _);
        let timing = Timing::default();
        let format_of: fn(&[u8]) -> u32 = |_| 1;
        let options = Options {
            data: None,
            owner: None,
            format: 1,
            format_of,
            address,
            origin,
            transport,
            timing,
            limits,
        };
        let started = start(disk, options, Box::new(recorder));
        Box::pin(async move {
            let server = started.await?;
            // Later ones are received from the leader.
            restored.store(0, Relaxed);
            received.lock().unwrap().push(restored);
            port.listen_for(server.clone());
            Ok(Log { server, state })
        }) as _
    };
    Fleet::new(random, violations, Box::new(start_log))
}

impl Load {
    /// Writes and reads at changing servers until `stop`.
    async fn client(self, mut random: Random) {
        while !self.stop.load(Relaxed) {
            sleep(Duration::from_micros(random.below(60_000))).await;
            let Some(Log { server, state }) = self.choose(&mut random) else { continue };
            if random.one_in(4) {
                let newest = self.model.lock().unwrap().newest();
                if server.consistent().await.is_ok() {
                    check_read(&state.lock().unwrap(), newest);
                    self.counts.lock().unwrap().reads += 1;
                }
                continue;
            }
            let number = self.model.lock().unwrap().begin();
            let result = server.propose(command(number)).await;
            let is_known = self.model.lock().unwrap().end(number, &result);
            let mut counts = self.counts.lock().unwrap();
            match result {
                Ok(_) => counts.acknowledged += 1,
                Err(_) if is_known => counts.refused += 1,
                Err(_) => counts.unknown += 1,
            }
        }
    }

    /// Mostly the leader.
    fn choose(&self, random: &mut Random) -> Option<Log> {
        let running = self.running.lock().unwrap();
        let leads = |log: &&Log| log.server.leadership().borrow().is_leader;
        let any = running[random.below(SERVERS as u64) as usize].as_ref();
        let leader = running.iter().flatten().find(leads);
        if random.one_in(4) { any.cloned() } else { leader.cloned() }
    }
}

async fn one_cluster(mut random: Random) -> Counts {
    let received = Received::default();
    let mut fleet = fleet(random.split(), received.clone());
    fleet.start_all().await;
    let load = Load { running: fleet.running.clone(), ..Load::default() };
    let clients: Vec<_> = (0..1 + random.below(5))
        .map(|_| SimRuntime::spawn(load.clone().client(random.split())))
        .collect();
    // The first server has written and perhaps purged a part of the log by then.
    sleep(Duration::from_millis(random.below(2000))).await;
    fleet.join().await;
    for _ in 0..2 + random.below(4) {
        fleet.disturb().await;
    }
    fleet.heal();
    fleet.restart_all().await;
    load.stop.store(true, Relaxed);
    for client in clients {
        client.await.expect("a client does not panic");
    }
    fleet.settle().await;
    assert_eq!(fleet.violations.first(), None);
    for log in load.running.lock().unwrap().iter().flatten() {
        load.model.lock().unwrap().check(&log.state.lock().unwrap());
    }
    let mut counts = std::mem::take(&mut *load.counts.lock().unwrap());
    counts.events = fleet.events();
    counts.received_snapshots =
        received.lock().unwrap().iter().map(|count| count.load(Relaxed)).sum();
    counts
}

fn run_seed(seed: u64) -> Counts {
    let _guard = Guard("RUTTER_CLUSTER_SEED", seed);
    let mut random = Random(seed);
    let world = one_cluster(random.split());
    run(&mut random, Duration::from_secs(600), world).expect("a cluster settles in ten minutes")
}

/// With seeds that the full tier does not run.
#[test]
fn a_few_clusters_lose_nothing_and_agree() {
    let acknowledged = (SEEDS..SEEDS + 3).map(|seed| run_seed(seed).acknowledged);
    assert!(acknowledged.max() > Some(0));
}

#[test]
#[ignore = "full tier: slow"]
fn three_servers_lose_nothing_and_agree() {
    if let Some(seed) = number("RUTTER_CLUSTER_SEED") {
        println!("{:#?}", run_seed(seed));
        return;
    }
    let seeds = number("RUTTER_CLUSTER_SEEDS").unwrap_or(SEEDS);
    let total = Mutex::new(Counts::default());
    in_parallel(scheduled::seeds(0..seeds, 200), |seed| {
        let counts = run_seed(seed);
        let mut total = total.lock().unwrap();
        total.acknowledged += counts.acknowledged;
        total.unknown += counts.unknown;
        total.refused += counts.refused;
        total.reads += counts.reads;
        total.received_snapshots += counts.received_snapshots;
        total.events.add(&counts.events);
        true
    });
    let total = total.into_inner().unwrap();
    println!("{total:#?}");
    if seeds < SEEDS {
        return;
    }
    let own = [
        ("acknowledged", total.acknowledged),
        ("unknown", total.unknown),
        ("refused", total.refused),
        ("reads", total.reads),
        ("received snapshots", total.received_snapshots),
    ];
    for (what, count) in own.into_iter().chain(total.events.all()) {
        assert!(count > 5, "{what}: {count}");
    }
}

#[test]
fn a_cluster_is_created_although_its_founder_loses_power_at_once() {
    for seed in 0..16 {
        let settled = run(&mut Random(seed), Duration::from_secs(300), async move {
            let mut fleet = fleet(Random(seed), Arc::default());
            fleet.start_all().await;
            fleet.crash(0, true);
            fleet.restart_all().await;
            fleet.join().await;
            fleet.settle().await;
            fleet.violations.first()
        });
        assert_eq!(settled, Some(None), "seed {seed}");
    }
}

#[test]
fn writes_and_reads_without_a_majority_fail_in_time_with_their_outcome() {
    run(&mut Random(1), Duration::from_secs(60), async {
        let mut fleet = fleet(Random(1), Arc::default());
        fleet.start_all().await;
        fleet.join().await;
        fleet.settle().await;
        let nth = fleet.leading().expect("one server leads");
        let first = fleet.leader().expect("it runs").server;
        fleet.cut(nth, true, false);
        let results = async {
            let appended = first.propose(command(1)).await;
            (appended, first.propose(command(2)).await, first.consistent().await)
        };
        let results = within(Duration::from_secs(5), results).await;
        let (appended, rejected, read) = results.expect("each waits about a second");
        assert_eq!(appended, Err(ProposeError::Unknown), "it is in the log of this server");
        assert_eq!(rejected, Err(ProposeError::NoLeader));
        assert_eq!(read, Err(ReadError::NoLeader));
    })
    .expect("it takes less than a minute");
}
