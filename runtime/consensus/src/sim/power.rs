//! One server whose disk loses power or becomes full.
//!
//! Each seed runs a server several times on the same disk. Each run ends within some disk operation,
//! with a full disk, or in order. The next run must have every acknowledged command at its index,
//! exactly once, and no partial one.
//!
//! `RUTTER_SIM_SEEDS=n` sets the number of seeds; `RUTTER_SIM_SEED=s` runs a single one.

use std::collections::BTreeMap;
use std::sync::Mutex;
use testkit::scheduled;

use super::disk::SimDisk;
use super::life::{Ending, Model, live};
use super::seeds::{Guard, Random, in_parallel, number};

/// Rare operations. Some runs select one of them for the power failure.
const RARE: [&str; 12] = [
    "create log",
    "remove log",
    "sync directory log",
    "create snapshots",
    "write snapshots",
    "sync snapshots",
    "rename snapshots",
    "remove snapshots",
    "sync directory snapshots",
    "append synced",
    "write synced",
    "sync synced",
];

/// Statistics over all seeds, so that a change that no longer covers a case is noticed.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Number of power failures by operation.
    pub cut_in: BTreeMap<String, u64>,
    pub acknowledged: u64,
    pub unknown: u64,
    pub refused_full: u64,
    pub snapshots: u64,
    pub purges: u64,
    pub torn: u64,
    pub died_full: u64,
}

impl Tally {
    fn add(&mut self, other: Tally) {
        for (operation, count) in other.cut_in {
            *self.cut_in.entry(operation).or_default() += count;
        }
        self.acknowledged += other.acknowledged;
        self.unknown += other.unknown;
        self.refused_full += other.refused_full;
        self.snapshots += other.snapshots;
        self.purges += other.purges;
        self.torn += other.torn;
        self.died_full += other.died_full;
    }
}

fn run_seed(seed: u64, tally: &mut Tally) {
    let _guard = Guard("RUTTER_SIM_SEED", seed);
    let mut random = Random(seed);
    let mut model = Model::default();
    let mut disk = SimDisk::new(random.split());
    for nth in 0..3 + random.below(4) {
        let first = nth == 0 && random.one_in(3);
        let ending = match random.below(12) {
            _ if first => Ending::PowerFails { after: random.below(20) },
            0 => Ending::InOrder,
            1 => Ending::DiskFull { after: random.below(300) },
            // Early in the start, or anywhere in the load, or in a rare operation.
            2 => Ending::PowerFails { after: random.below(25) },
            3..8 => Ending::PowerFails { after: random.below(400) },
            _ => {
                let operation = RARE[random.below(RARE.len() as u64) as usize];
                Ending::PowerFailsIn { operation, nth: random.below(6) }
            }
        };
        live(&mut random, &disk, &mut model, ending, tally);
        disk = disk.after_power_failure();
    }
    live(&mut random, &disk, &mut model, Ending::InOrder, tally);
    tally.acknowledged += model.acknowledged();
}

/// Runs a server in a new directory, with a power failure in the first operation of this kind.
///
/// Some operations are executed only once per directory, so random failures would rarely occur in
/// them.
fn run_aimed(operation: &'static str, tally: &mut Tally) {
    let mut random = Random(0);
    let mut model = Model::default();
    let disk = SimDisk::new(random.split());
    live(&mut random, &disk, &mut model, Ending::PowerFailsIn { operation, nth: 0 }, tally);
    let disk = disk.after_power_failure();
    live(&mut random, &disk, &mut model, Ending::InOrder, tally);
    tally.acknowledged += model.acknowledged();
}

/// The number of seeds in `make test-full`.
const SEEDS: u64 = 200;

/// With seeds that the full tier does not run.
#[test]
fn a_few_power_failures_lose_nothing() {
    let mut tally = Tally::default();
    (SEEDS..SEEDS + 5).for_each(|seed| run_seed(seed, &mut tally));
    assert!(tally.acknowledged > 0);
}

#[test]
#[ignore = "full tier: slow"]
fn no_acknowledged_command_is_lost_in_a_power_failure() {
    let mut tally = Tally::default();
    if let Some(seed) = number("RUTTER_SIM_SEED") {
        run_seed(seed, &mut tally);
        println!("{tally:#?}");
        return;
    }
    RARE.into_iter().for_each(|operation| run_aimed(operation, &mut tally));
    let seeds = number("RUTTER_SIM_SEEDS").unwrap_or(SEEDS);
    let shared = Mutex::new(tally);
    in_parallel(scheduled::seeds(0..seeds, 600), |seed| {
        let mut tally = Tally::default();
        run_seed(seed, &mut tally);
        shared.lock().unwrap().add(tally);
        true
    });
    let tally = shared.into_inner().unwrap();
    println!("{tally:#?}");
    if seeds < SEEDS {
        return;
    }
    let anywhere = ["write log", "sync log", "create identity", "rename identity"];
    for operation in RARE.into_iter().chain(anywhere) {
        assert!(tally.cut_in.contains_key(operation), "never cut in: {operation}");
    }
    let Tally { acknowledged, unknown, refused_full, snapshots, purges, torn, died_full, .. } =
        tally;
    for (what, count) in [
        ("acknowledged", acknowledged),
        ("unknown", unknown),
        ("refused", refused_full),
        ("snapshots", snapshots),
        ("purges", purges),
        ("torn", torn),
        ("died full", died_full),
    ] {
        assert!(count > 20, "{what}: {count}");
    }
}

#[test]
fn the_same_seed_has_the_same_result() {
    let story = |seed| {
        let mut tally = Tally::default();
        run_seed(seed, &mut tally);
        format!("{tally:?}")
    };
    for seed in [3, 14, 15] {
        assert_eq!(story(seed), story(seed), "seed {seed}");
    }
}
