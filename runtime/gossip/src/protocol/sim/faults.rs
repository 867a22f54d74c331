//! Nodes that end, stall or are cut off, and networks that lose datagrams.

use super::*;

#[test]
fn a_killed_node_of_three_is_failed_within_ten_seconds() {
    for seed in 0..20 {
        let mut world = World::cluster(seed, 3);
        world.run(Duration::from_secs(7));
        world.kill(2);
        let took = world.run_until("failed", 10, |world| world.all_see(2, Status::Failed));
        assert!(took > 3 * SECOND, "it had no time to respond: {took:?}");
        assert!(world.all_see(1, Status::Alive), "only the killed one has failed");
    }
}

#[test]
fn the_last_other_node_can_fail_too() {
    let mut world = World::cluster(1, 2);
    world.kill(1);
    world.run_until("failed", 10, |world| world.all_see(1, Status::Failed));
    world.restart(1);
    world.run_until("reconnected", 65, World::is_converged);
}

#[test]
#[ignore = "full tier: slow"]
fn nobody_is_declared_failed_while_datagrams_are_lost() {
    for (seed, nodes, loss) in [(1, 3, 0.05), (2, 3, 0.05), (3, 5, 0.1), (4, 30, 0.05)] {
        let mut world = World::cluster(seed, nodes);
        world.loss = loss;
        world.doubled = 0.05;
        world.run(Duration::from_secs(1800));
        assert_eq!(world.failures(), 0, "seed {seed}");
        assert!(world.is_converged(), "seed {seed}");
    }
}

#[test]
fn a_short_stall_has_no_consequence() {
    for seed in 0..10 {
        let mut world = World::cluster(seed, 3);
        for _ in 0..30 {
            let node = world.rng.random_range(0..3);
            world.nodes[node].stalled = world.now + world.rng.random_range(1..2500) * MS;
            world.run(Duration::from_secs(10));
        }
        assert_eq!(world.failures(), 0, "seed {seed}");
    }
}

#[test]
fn a_node_that_was_stopped_blames_no_other_and_returns() {
    for seed in 0..10 {
        let mut world = World::cluster(seed, 3);
        world.nodes[0].stalled = world.now + 60 * SECOND;
        world.run_until("failed", 10, |world| world.all_see(0, Status::Failed));
        world.run_until("returned", 65, World::is_converged);
        world.run(30 * SECOND);
        let own = &world.nodes[0].reports;
        assert!(!own.iter().any(|report| matches!(report, Report::Failed(..))), "{own:?}");
    }
}

#[test]
#[ignore = "full tier: slow"]
fn both_sides_of_a_partition_join_again() {
    for (seed, nodes, cut) in [(1, 3, 1), (2, 5, 2), (3, 20, 10), (4, 40, 5)] {
        let mut world = World::cluster(seed, nodes);
        let group: Vec<usize> = (0..cut).collect();
        world.cut_off(&group);
        // On the small side, most probes fail, which it attributes to itself at first.
        world.run_until("both sides miss each other", 600, |world| {
            group.iter().all(|one| world.status(nodes - 1, *one) == Some(Status::Failed))
                && (cut..nodes).all(|other| world.status(0, other) == Some(Status::Failed))
        });
        world.run(120 * SECOND);
        world.cut.clear();
        world.run_until("converged", 65, World::is_converged);
    }
}

#[test]
fn nodes_that_suspect_each_other_send_few_datagrams() {
    let mut world = World::cluster(1, 2);
    world.run(10 * SECOND);
    world.traffic = Traffic::default();
    for (by, of) in [(0, 1), (1, 0)] {
        let run = world.nodes[of].protocol.identity();
        world.with(by, |protocol, _| {
            let suspicion = protocol.suspicion_record(run, 0, protocol.own.id);
            protocol.learn(suspicion, run, true);
            protocol.settle();
        });
    }
    world.run(10 * SECOND);
    assert!(world.traffic.datagrams < 150 && world.failures() == 0, "{:?}", world.traffic);
}

#[test]
fn a_port_that_is_closed_only_inbound_is_noticed_until_it_opens() {
    let is_noticed = |world: &World| {
        let notices = world.nodes[0].protocol.without_udp();
        notices.iter().any(|it| it.kind == crate::NoticeKind::OneWay && it.address == address(3))
    };

    let mut world = World::cluster(1, 4);
    world.cut_udp.extend([(0, 3), (1, 3), (2, 3)]);
    world.closed_tcp.insert(3);
    world.run_until("noticed", 60, is_noticed);

    world.cut_udp.clear();
    world.closed_tcp.clear();
    world.run_until("withdrawn", 20, |world| !is_noticed(world));
}

#[test]
fn probes_that_failed_at_a_former_address_are_not_reported_for_the_new_one() {
    let reported = |world: &World| -> Vec<SocketAddr> {
        world.nodes[0].protocol.without_udp().iter().map(|notice| notice.address).collect()
    };

    let mut world = World::cluster(1, 4);
    world.cut_udp.extend([(0, 3), (1, 3), (2, 3)]);
    world.closed_tcp.insert(3);
    world.run_until("noticed", 60, |world| reported(world) == [address(3)]);

    world.kill(3);
    world.run_until("failed", 30, |world| world.all_see(3, Status::Failed));

    world.nodes[3].options.advertise = address(100);
    world.restart(3);
    world.join(3, 0);
    world.run_until("returned", 2, |world| world.status(0, 3) == Some(Status::Alive));
    assert_eq!(reported(&world), []);

    // The new address is closed too, which its own probes must show.
    world.run_until("noticed again", 60, |world| reported(world) == [address(100)]);
}

#[test]
fn one_broken_path_is_no_failure() {
    let mut world = World::cluster(1, 4);
    world.cut.insert((0, 1));
    world.run(Duration::from_secs(600));
    assert_eq!(world.failures(), 0, "{}", world.describe());
}

#[test]
fn a_node_that_receives_nothing_fails_and_returns() {
    let mut world = World::cluster(1, 4);
    world.cut.extend([(0, 3), (1, 3), (2, 3)]);
    world.run_until("failed", 60, |world| world.all_see(3, Status::Failed));
    world.cut.clear();
    world.run_until("returned", 65, World::is_converged);
}
