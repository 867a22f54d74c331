//! The limit of members, which is 6 here.

use super::*;
use crate::notice::NoticeKind;

const LIMIT: usize = 6;

fn full(seed: u64) -> World {
    let mut world = World { members_max: LIMIT, ..World::new(seed) };
    (0..LIMIT).for_each(|index| world.start(options(index)));
    (1..LIMIT).for_each(|index| world.join(index, 0));
    world.run_until("all are members", 20, World::is_converged);
    world
}

#[test]
fn a_node_beyond_the_limit_is_rejected_with_it_and_reported_once() {
    let mut world = full(1);
    for index in LIMIT..LIMIT + 3 {
        world.start(options(index));
        world.join(index, 0);
        world.run(10 * SECOND);
        let Err(Rejection::Refused(reason)) = &world.joined[&index] else { panic!("accepted") };
        assert!(reason.contains("6 living members, which is the limit"), "{reason}");
        world.kill(index);
    }
    let errors = world.nodes[0].reports.iter().filter(|it| !matches!(it, Report::Joined(..)));
    assert_eq!(Vec::from_iter(errors), [&Report::Full(LIMIT)]);
    let notice = world.nodes[0].protocol.lack_of_room().unwrap();
    assert_eq!((&notice.kind, notice.node.as_str()), (&NoticeKind::NoRoom, "node-8"));
    world.run(60 * SECOND);
    assert!(world.is_converged() && world.nodes[0].protocol.lack_of_room().is_none());
}

#[test]
fn at_the_limit_a_member_returns_also_without_its_data() {
    for (seed, (away_s, is_wiped)) in (0..).zip([(1, false), (60, false), (0, true), (60, true)]) {
        let mut world = full(seed);
        world.kill(5);
        world.run(away_s * SECOND);
        world.nodes[5].options.id += if is_wiped { 1000 } else { 0 };
        world.restart(5);
        world.join(5, 0);
        world.run_until("returned", 10, World::is_converged);
        assert_eq!(world.joined[&5], Ok(()), "seed {seed}");
    }
}

#[test]
fn failed_and_left_members_make_room_for_living_ones() {
    for seed in 0..5 {
        let mut world = full(seed);
        world.with(4, |protocol, _| protocol.leave());
        (4..LIMIT).for_each(|index| world.kill(index));
        world.run_until("failed", 60, |world| world.all_see(5, Status::Failed));
        for index in LIMIT..LIMIT + 2 {
            world.start(options(index));
            world.join(index, index - LIMIT);
        }
        world.run_until("converged", 10, World::is_converged);
        world.run(120 * SECOND);
        assert!(world.is_converged() && world.status(0, 5).is_none(), "{}", world.describe());
    }
}

#[test]
fn nodes_that_take_the_last_place_at_once_fail_no_other() {
    let mut world = full(1);
    world.kill(5);
    world.run_until("failed", 60, |world| world.all_see(5, Status::Failed));
    world.declared.clear();
    for index in LIMIT..LIMIT + 2 {
        world.start(options(index));
        world.join(index, index - LIMIT);
    }
    world.run(300 * SECOND);
    assert_eq!(world.declared, []);
    assert!(world.nodes.iter().any(|node| node.reports.contains(&Report::Full(LIMIT))));
}
