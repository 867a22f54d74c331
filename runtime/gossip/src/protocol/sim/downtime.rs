//! Nodes that announce a restart, or the shutdown of their machine.

use super::*;

/// Five nodes, of which the last has announced its downtime and ended a moment later.
fn after_announcement(seed: u64, grace_s: u8) -> World {
    let mut world = World::cluster(seed, 5);
    world.with(4, |protocol, _| protocol.announce_downtime(grace_s));
    world.run(500 * MS);
    world.kill(4);
    world
}

#[test]
fn a_slow_restart_is_no_failure_and_gives_the_next_run_no_grace() {
    for seed in 0..5 {
        let mut world = after_announcement(seed, 90);
        // This node forgets the announcement.
        world.kill(3);
        world.restart(3);
        world.join(3, 0);
        world.run(40 * SECOND);

        world.restart(4);
        world.join(4, 0);
        world.run(5 * SECOND);
        assert_eq!(world.failures(), 0, "seed {seed}");

        world.kill(4);
        world.run_until("failed", 20, |world| world.all_see(4, Status::Failed));
    }
}

#[test]
fn a_node_that_never_returns_fails_after_its_grace() {
    for seed in 0..5 {
        let mut world = after_announcement(seed, 30);

        let took = world.run_until("failed", 32, |world| world.all_see(4, Status::Failed));
        assert!(took > 28 * SECOND, "{took:?}");
    }
}

#[test]
fn a_node_without_grace_fails_at_once_and_can_return() {
    for seed in 0..5 {
        let mut world = after_announcement(seed, 0);
        assert!(world.all_see(4, Status::Failed));

        world.restart(4);
        world.join(4, 0);
        world.run_until("returned", 10, World::is_converged);
    }
}
