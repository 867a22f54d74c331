//! Whether the simulation finds faults: a recorded seed for each planted one, or a search for such seeds.
//!
//! A change of the servers or of the simulation changes what happens with a seed. If a recorded one no longer finds
//! its fault, `cargo xtask soak faults` prints new rows for [`recorded`].

use super::world::run_seed;
use consensus::planted::Bug;
use consensus::sim::{in_parallel, number};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// How many seeds the search tries for each fault.
const SEARCHED: u64 = 2000;

/// A seed that finds the fault.
fn recorded(bug: Bug) -> u64 {
    match bug {
        Bug::EarlyAcknowledgement => 7,
        Bug::EveryoneFounds => 0,
        Bug::EarlyReadiness => 9,
        Bug::SlowClock => 79,
        Bug::NewRequestKey => 7,
        Bug::NewFirstTry => 7,
        Bug::RefusedAlthoughUnknown => 57,
        Bug::UnconfirmedRead => 1,
        Bug::UnappliedRead => 2,
        Bug::UnequalObject => 0,
        Bug::UnpublishedSnapshot => 0,
        Bug::HeartbeatsWithoutQuorum => 11,
        Bug::AddressAsIdentity => 5,
        Bug::UnnoticedClone => 2,
        Bug::TrustedClock => 2,
        Bug::LongWaitForLostSnapshot => 8,
    }
}

/// The violation that the fault causes with this seed, which must pass without it.
fn violation(bug: Bug, seed: u64) -> Option<String> {
    let violation = run_seed(seed, Some(bug)).err()?;
    run_seed(seed, None).is_ok().then_some(violation)
}

#[test]
#[ignore = "full tier: slow"]
fn the_simulation_finds_each_planted_fault() {
    let is_missed = |bug: &Bug| {
        let seed = recorded(*bug);
        let found = Mutex::new(BTreeMap::new());
        let seeds = if number("RUTTER_SEARCH").is_some() { 0..SEARCHED } else { seed..seed + 1 };
        in_parallel(seeds, |seed| {
            let Some(problem) = violation(*bug, seed) else { return true };
            found.lock().unwrap().insert(seed, problem);
            false
        });
        let Some((seed, problem)) = found.into_inner().unwrap().pop_first() else { return true };
        println!("Bug::{bug:?} => {seed}, // {}", problem.lines().next().unwrap_or_default());
        false
    };

    // Each fault takes two runs of a cluster, so the usual run tries only one in the log, in a write and in a read.
    let few = [Bug::EarlyAcknowledgement, Bug::NewRequestKey, Bug::UnappliedRead];
    let tries_all = testkit::scheduled::size(number("RUTTER_SEARCH").is_some(), true);
    let tried = Bug::ALL.into_iter().filter(|bug| tries_all || few.contains(bug));

    let missed: Vec<Bug> = tried.filter(is_missed).collect();
    assert_eq!(missed, [], "not found; the top of this file says how to search for other seeds");
}
