//! Hundreds of nodes, and random events.

use super::*;

#[test]
#[ignore = "full tier: slow"]
fn hundreds_of_nodes_find_each_other_and_lose_nobody() {
    let mut world = World::new(1);
    world.loss = 0.05;
    world.doubled = 0.01;
    (0..200).for_each(|index| world.start(options(index)));
    for index in 1..200 {
        let with = world.rng.random_range(0..index);
        world.join(index, with);
        world.run(10 * MS);
    }
    world.run_until("converged", 60, World::is_converged);
    world.run(10 * SECOND);
    assert_eq!(world.failures(), 0);
    world.kill(17);
    world.run_until("failed", 60, |world| world.all_see(17, Status::Failed));
    assert!(world.is_converged(), "only the killed one has failed");
}

/// Random restarts, departures, stalls, partitions and changes of tags, and then a quiet network.
fn churn(seed: u64) {
    let mut world = World::cluster(seed, 8);
    world.loss = 0.02;
    for _ in 0..40 {
        let node = world.rng.random_range(0..8);
        match world.rng.random_range(0..8) {
            0 | 1 if world.nodes[node].is_running => world.kill(node),
            2 if world.nodes[node].is_running => {
                world.with(node, |protocol, _| protocol.leave());
                world.run(SECOND);
                world.kill(node);
            }
            3 => world.nodes[node].stalled = world.now + world.rng.random_range(1..20) * SECOND,
            4 => world.cut_off(&[node, (node + 1) % 8]),
            5 => world.cut.clear(),
            6 if world.nodes[node].is_running => {
                let tags = Tags::from([("time".into(), format!("{:?}", world.now))]);
                world.nodes[node].options.tags = tags.clone();
                world.with(node, |protocol, _| protocol.set_tags(tags));
            }
            _ if !world.nodes[node].is_running => {
                world.restart(node);
                world.join(node, (node + 3) % 8);
            }
            _ => {}
        }
        let pause = world.rng.random_range(1..15);
        world.run(pause * SECOND);
    }
    world.cut.clear();
    for node in (0..8).filter(|node| !world.nodes[*node].is_running).collect::<Vec<_>>() {
        world.restart(node);
    }
    (1..8).for_each(|node| world.join(node, 0));
    world.run_until(&format!("converged (seed {seed})"), 100, World::is_converged);
}

#[test]
#[ignore = "full tier: slow"]
fn after_any_events_all_agree() {
    (0..40).for_each(churn);
}
