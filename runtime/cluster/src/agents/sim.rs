//! Simulates agents that follow servers through elections, lost messages, changes of tokens, and restores.
//!
//! Both ends of the feed are those of the program, on tokio's paused clock. The log and the network are simulated. A seed
//! decides all events and delays, but not the order of tasks that are ready in the same millisecond.
//!
//! `RUTTER_FEED_SEEDS=n` sets the number of seeds, and `RUTTER_FEED_SEED=s` runs a single one.
//!
//! | to find | look in |
//! |---|---|
//! | the log, and a server that applies it | `servers` |
//! | delays and losses | `network` |
//! | what happens in a run | `world` |
//! | what must hold | `judge` |

mod judge;
mod network;
mod servers;
mod world;

use catalog::Interest;
use consensus::sim::number;
use std::time::Duration;
use testkit::scheduled;
use tokio::time::{sleep, timeout};
use world::{World, key_of};

/// How many events a run has.
const EVENTS: usize = 150;

/// After the last mishap, an agent may still wait for a lost response, and then for its pause.
const HEALING_TIME: Duration = Duration::from_secs(15);

/// Returns how many rows were compared with the log.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn run(seed: u64) -> usize {
    let mut world = World::start(seed);
    let mut judge = judge::Judge::default();

    for _ in 0..EVENTS {
        let pause = world.next_event();
        sleep(pause).await;

        if let Err(violation) = judge.observe(&world) {
            panic!("seed {seed}: {violation}\n{}", world.timeline.join("\n"));
        }
    }

    world.heal();
    sleep(HEALING_TIME).await;
    if let Err(violation) = judge.observe(&world).and_then(|()| judge.conclude(&world)) {
        panic!("seed {seed}, after healing: {violation}\n{}", world.timeline.join("\n"));
    }
    judge.compared
}

#[test]
fn an_agent_always_has_the_catalog_of_one_index_and_catches_up_by_itself() {
    let seeds = match number("RUTTER_FEED_SEED") {
        Some(seed) => seed..seed + 1,
        None => scheduled::seeds(0..number("RUTTER_FEED_SEEDS").unwrap_or(4), 20),
    };

    let compared: Vec<usize> = seeds.map(run).collect();

    // The judge must not pass for lack of rows. How many rows the agents hold depends on the seed, so the mean counts.
    let total: usize = compared.iter().sum();
    assert!(!compared.contains(&0), "a seed has compared no row: {compared:?}");
    assert!(total > EVENTS * compared.len(), "too few rows were compared: {compared:?}");
}

#[tokio::test(start_paused = true)]
async fn changes_overtake_a_fetch_that_waits_for_its_turn() {
    const LIMIT: Duration = Duration::from_secs(20);
    let mut world = World::start(0);
    let reader = world.agents[0].reader();
    let held = key_of("red", 0);
    reader.hold(Interest::Key(held.clone()), LIMIT).await.unwrap();

    let mut turns = Vec::new();
    for server in &world.servers {
        turns.extend(server.take_all_turns().await);
    }
    let fetching = world.agents[0].reader();
    let fetch =
        tokio::spawn(async move { fetching.hold(Interest::Key(key_of("red", 1)), LIMIT).await });

    for value in 0..20 {
        // This is simulated time, in which the fetch reaches the server.
        sleep(Duration::from_millis(100)).await;
        let changes = reader.subscribe(&Interest::Key(held.clone()).watches());
        world.put(&held, vec![value]);
        timeout(Duration::from_millis(100), changes.changed()).await.expect("the change arrives");
        assert_eq!(
            reader.view().kv(&held).unwrap().value,
            world.log.view().kv(&held).unwrap().value
        );
    }

    assert!(!fetch.is_finished());
    drop(turns);
    fetch.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn many_requested_rows_arrive_in_several_responses() {
    const LIMIT: Duration = Duration::from_secs(20);
    let mut world = World::start(0);
    let reader = world.agents[0].reader();
    reader.hold(Interest::Key(key_of("red", 0)), LIMIT).await.unwrap();

    let prefixes = Vec::from_iter((1..7).map(|number| key_of("red", number)));
    for prefix in &prefixes {
        world.put(prefix, vec![0; 400_000]);
    }
    let hold = |prefix: &catalog::KvRowKey| reader.hold(Interest::Kv(prefix.clone()), LIMIT);
    let views = futures_util::future::try_join_all(prefixes.iter().map(hold)).await.unwrap();

    let has_all = |view: &catalog::View| prefixes.iter().all(|it| view.kv_list(it).is_ok());
    assert!(!has_all(&views[0]));
    assert!(has_all(&reader.view()));
}
