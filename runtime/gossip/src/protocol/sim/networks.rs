//! Networks without UDP, slow links, and addresses and names that change.

use super::*;

fn block_udp(world: &mut World, node: usize, [from, to]: [bool; 2]) {
    for other in (0..world.nodes.len()).filter(|other| *other != node) {
        world.cut_udp.extend(from.then_some((node, other)));
        world.cut_udp.extend(to.then_some((other, node)));
    }
}

fn without_udp(world: &World, by: usize) -> Vec<String> {
    world.nodes[by].protocol.without_udp().into_iter().map(|notice| notice.node).collect()
}

#[test]
fn a_member_without_udp_stays_alive_and_is_reported_until_it_has_it() {
    for (seed, directions) in
        (0..9).zip([[true, true], [true, false], [false, true]].iter().cycle())
    {
        let mut world = World::cluster(seed, 2 + seed as usize / 2);
        block_udp(&mut world, 1, *directions);
        world.run(120 * SECOND);
        assert_eq!(
            (world.failures(), without_udp(&world, 0)),
            (0, vec!["node-1".into()]),
            "seed {seed}"
        );
        let warnings = world.nodes[0].reports.iter().filter(|it| matches!(it, Report::NoUdp(..)));
        assert_eq!(warnings.count(), 1, "seed {seed}");
        world.cut_udp.clear();
        world.run_until("no longer reported", 15, |world| without_udp(world, 0).is_empty());
    }
}

#[test]
fn without_any_udp_nodes_join_restart_and_fail() {
    for seed in 0..5 {
        let mut world = World::new(seed);
        world.loss = 1.0;
        (0..4).for_each(|index| world.start(options(index)));
        (1..4).for_each(|index| world.join(index, 0));
        world.run_until("all are members", 20, World::is_converged);
        world.restart(2);
        world.join(2, 0);
        world.run(60 * SECOND);
        assert_eq!(world.failures(), 0, "seed {seed}");
        world.kill(3);
        world.run_until("failed", 60, |world| world.all_see(3, Status::Failed));
    }
}

#[test]
fn a_member_with_round_trips_of_a_second_stays_alive() {
    for seed in 0..8 {
        let mut world = World::cluster(seed, 2 + seed as usize / 2);
        world.latency = Some(|from, to| if from == 1 || to == 1 { 500 * MS } else { MS });
        world.run(300 * SECOND);
        assert_eq!((world.failures(), without_udp(&world, 0)), (0, vec![]), "seed {seed}");
    }
}

#[test]
fn events_do_not_reach_a_stranger_at_the_address_of_a_member() {
    let mut world = World::cluster(1, 2);
    world.kill(1);
    world.start(Options { advertise: address(1), ..options(2) });
    // After the first datagram: events from before a node has joined would not count anyway.
    world.run(SECOND);
    world.with(0, |protocol, now| protocol.fire(now, b"deploy".to_vec()));
    world.run(SECOND);
    assert_eq!(world.nodes[2].protocol.take_events(), []);
}

#[test]
fn a_node_under_a_new_name_is_the_same_node_also_if_its_clock_is_behind() {
    let mut world = World::cluster(1, 3);
    world.wall_ms -= 86_400_000;
    world.nodes[2].options.name = "renamed".into();
    world.restart(2);
    world.join(2, 0);
    world.run_until("renamed", 10, World::is_converged);
    assert_eq!(world.nodes[0].protocol.members().len(), 3);
}

#[test]
fn a_member_of_the_last_run_is_failed_until_it_responds() {
    let mut world = World::cluster(1, 2);
    let members = world.nodes[0].protocol.members();
    world.cut_off(&[0]);
    world.restart(0);
    world.with(0, |protocol, _| members.into_iter().for_each(|it| protocol.recall(it)));
    world.run(120 * SECOND);
    assert_eq!(world.status(0, 1), Some(Status::Failed));
    world.restart(1);
    world.cut.clear();
    world.run_until("reconnected", 35, World::is_converged);
}
