//! Joining, leaving, and who may use a name or an ID.

use super::*;
use crate::member::{TAGS_MAX, check_tags};
use crate::protocol::offer::Offer;

#[test]
fn two_nodes_find_each_other() {
    let mut world = World::new(1);
    world.start(options(0));
    world.start(options(1));
    world.join(1, 0);
    let took = world.run_until("converged", 5, World::is_converged);
    assert!(took <= SECOND, "{took:?}");
    assert_eq!(world.joined[&1], Ok(()));
}

#[test]
fn a_node_recognises_its_own_address() {
    let mut world = World::new(1);
    world.start(options(0));
    world.join(0, 0);
    world.run(SECOND);
    assert_eq!(world.joined[&0], Err(Rejection::Itself));
}

#[test]
fn all_see_at_once_that_a_node_has_left() {
    for seed in 0..10 {
        let mut world = World::cluster(seed, 3);
        let confirming = world.with(2, |protocol, _| protocol.leave());
        world.exchange(2, confirming[0].address);
        world.run_until("left", 1, |world| world.all_see(2, Status::Left));
        world.run(SECOND);
        world.kill(2);
        world.run(60 * SECOND);
        assert!(world.all_see(2, Status::Left));
        assert_eq!(world.failures(), 0);
        world.restart(2);
        world.join(2, 1);
        world.run_until("returned", 2, World::is_converged);
    }
}

#[test]
fn a_failed_member_can_be_made_to_leave() {
    let mut world = World::cluster(1, 4);
    world.kill(3);
    world.run_until("failed", 60, |world| world.all_see(3, Status::Failed));
    let force_leave = |world: &mut World, name: &str, is_pruned| {
        world.with(0, |protocol, _| protocol.force_leave(name, is_pruned))
    };
    assert!(!force_leave(&mut world, "unknown", false));
    assert!(force_leave(&mut world, "NODE-3", false));
    world.run_until("left", 2, |world| world.all_see(3, Status::Left));
    assert!(force_leave(&mut world, "node-3", true));
    let is_gone = |world: &World| (0..3).all(|by| world.status(by, 3).is_none());
    world.run_until("forgotten", 2, is_gone);
    world.run(120 * SECOND);
    assert!(is_gone(&world), "an exchange of the state does not bring it back");
    assert!(force_leave(&mut world, "node-1", false));
    assert_eq!(world.status(0, 1), Some(Status::Leaving));
    world.run(10 * SECOND);
    assert!(world.all_see(1, Status::Alive), "a living member stays");
    world.restart(3);
    world.join(3, 1);
    world.run_until("returned", 2, World::is_converged);
}

#[test]
fn a_member_can_be_made_to_leave_before_its_failure_is_noticed() {
    for is_pruned in [false, true] {
        let mut world = World::cluster(1, 3);
        world.kill(2);
        world.run(100 * MS);
        assert!(world.with(0, |protocol, _| protocol.force_leave("node-2", is_pruned)));
        let expected = (!is_pruned).then_some(Status::Left);
        world.run_until("left", 10, |world| (0..2).all(|by| world.status(by, 2) == expected));
    }
}

#[test]
fn failed_members_are_forgotten_after_a_while() {
    let mut world = World::new(1);
    for index in 0..3 {
        let mut options = options(index);
        options.timing.remember = 600 * SECOND;
        world.start(options);
    }
    (1..3).for_each(|index| world.join(index, 0));
    world.run_until("converged", 5, World::is_converged);
    world.kill(2);
    world.run(590 * SECOND);
    assert!(world.all_see(2, Status::Failed));
    world.run_until("forgotten", 30, |world| (0..2).all(|by| world.status(by, 2).is_none()));
    world.run(100 * SECOND);
    assert!((0..2).all(|by| world.status(by, 2).is_none()));
}

#[test]
fn a_restarted_node_is_found_without_a_configured_address() {
    for (seed, back_ms) in [(1, 0), (2, 3_600_000)] {
        let mut world = World::cluster(seed, 3);
        world.kill(1);
        world.run(SECOND);
        world.wall_ms -= back_ms;
        world.restart(1);
        world.run_until("converged", 5, World::is_converged);
        assert_eq!(world.failures(), 0);
    }
}

#[test]
fn a_node_keeps_its_id_at_another_address() {
    let mut world = World::cluster(1, 3);
    world.kill(1);
    world.nodes[1].options.advertise = address(100);
    world.restart(1);
    world.join(1, 0);
    world.run_until("converged", 2, World::is_converged);
    assert_eq!(world.joined[&1], Ok(()));
}

#[test]
fn a_node_keeps_its_id_with_another_name() {
    for (new_address, after) in [(address(100), 1), (address(100), 30), (address(1), 1)] {
        let mut world = World::cluster(1, 3);
        world.kill(1);
        world.run(after * SECOND);
        let options = &mut world.nodes[1].options;
        options.name = "renamed".into();
        options.advertise = new_address;
        world.restart(1);
        world.join(1, 0);
        world.run_until("converged", 2, World::is_converged);
        assert_eq!(world.joined[&1], Ok(()));
        let members = world.nodes[2].protocol.members();
        assert_eq!(members.len(), 3, "the old name is not listed: {members:?}");
    }
}

#[test]
fn changed_tags_of_the_greatest_size_reach_everybody() {
    let mut world = World::cluster(1, 10);
    let value = "v".repeat((TAGS_MAX - 12 * 5) / 12);
    let tags: Tags = (10..22).map(|key| (format!("key{key}"), value.clone())).collect();
    check_tags(&tags).unwrap();
    for index in 0..10 {
        world.nodes[index].options.tags = tags.clone();
        world.with(index, |protocol, _| protocol.set_tags(tags.clone()));
    }
    let took = world.run_until("converged", 10, World::is_converged);
    assert!(took < 3 * SECOND, "{took:?}");
    assert_eq!(world.failures(), 0);
}

/// A newcomer with these options tries to join a cluster of three; the reason for its rejection must have these parts.
#[track_caller]
fn check_rejected(newcomer: Options, parts: &[&str]) {
    let mut world = World::cluster(1, 3);
    world.start(newcomer);
    world.join(3, 1);
    world.run(5 * SECOND);
    let Err(Rejection::Refused(reason)) = &world.joined[&3] else {
        panic!("{:?}", world.joined[&3]);
    };
    parts.iter().for_each(|part| assert!(reason.contains(part), "{part} is missing: {reason}"));
    let logged = &world.nodes[1].reports;
    assert!(logged.iter().any(|report| matches!(report, Report::Rejected { .. })), "{logged:?}");
    world.kill(3);
    assert!(world.is_converged(), "{}", world.describe());
    assert_eq!(world.failures(), 0);
}

#[test]
fn a_name_or_id_of_a_living_node_is_rejected() {
    let same_name = Options { name: "NODE-2".into(), ..options(7) };
    check_rejected(same_name, &["NODE-2", "10.0.0.2:8301", "00000000-0000-0000-0000-000000000003"]);
    let same_id = Options { id: 3, ..options(7) };
    check_rejected(same_id, &["node-7", "node-2", "00000000-0000-0000-0000-000000000003"]);
    let own_name = Options { name: "node-1".into(), ..options(7) };
    check_rejected(own_name, &["node-1", "10.0.0.1:8301"]);
    let copied_data = Options { advertise: address(7), ..options(2) };
    check_rejected(copied_data, &["node-2", "10.0.0.2:8301"]);
    let elsewhere = Options { datacenter: "dc2".into(), ..options(7) };
    check_rejected(elsewhere, &["dc2", "dc1"]);
}

#[test]
fn a_wiped_node_returns_under_its_name() {
    for new_address in [address(2), address(7)] {
        let mut world = World::cluster(1, 3);
        world.kill(2);
        world.nodes[2].options.id = 77;
        world.nodes[2].options.advertise = new_address;
        world.restart(2);
        world.join(2, 0);
        world.run_until("converged", 2, World::is_converged);
        world.run(100 * SECOND);
        assert!(world.is_converged() && world.all_see(2, Status::Alive));
    }
}

#[test]
fn the_name_of_a_wiped_node_is_not_free_between_the_steps_of_its_return() {
    let mut world = World::cluster(1, 3);
    world.kill(2);
    world.nodes[2].options.id = 77;
    world.restart(2);
    let state = world.with(2, |newcomer, now| newcomer.state(now));

    let members = world.with(0, |member, now| {
        let offer = Offer::checked(&state, member.identity()).unwrap();
        member.admit_caller(now, &offer, true).unwrap();
        member.members()
    });

    let holder = members.iter().find(|member| member.name == world.nodes[2].options.name);
    assert_eq!(holder.map(|member| member.id), Some(77));
    assert_eq!(holder.map(|member| member.status), Some(Status::Alive));
}

#[test]
fn of_two_nodes_with_one_name_the_majority_keeps_its_own() {
    for seed in 0..5 {
        let mut world = World::cluster(seed, 5);
        world.cut_off(&[0]);
        world.run_until("failed", 60, |world| {
            (1..5).all(|by| world.status(by, 0) == Some(Status::Failed))
        });
        // It is replaced while it is cut off.
        world.start(Options { name: "node-0".into(), ..options(5) });
        world.cut.extend([(0, 5), (5, 0)]);
        world.join(5, 1);
        world.run(10 * SECOND);
        assert_eq!(world.joined[&5], Ok(()));
        world.cut.clear();
        world.join(1, 0);
        let has_left = |world: &World| {
            let own = &world.nodes[0].reports;
            own.iter().any(|report| matches!(report, Report::NameLost { .. }))
        };
        world.run_until("the old one leaves", 100, has_left);
        world.run(5 * SECOND);
        world.kill(0);
        assert!(world.is_converged(), "{}", world.describe());
    }
}

#[test]
fn a_node_does_not_lose_its_name_to_its_dead_predecessor() {
    for seed in 0..20 {
        let mut world = World::cluster(seed, 5);

        // The successor joins through a node that is new too, and so cannot reject it.
        world.start(options(5));
        world.start(Options { name: "node-4".into(), ..options(6) });
        world.join(6, 5);
        world.run(SECOND);

        // It learns of its predecessor from a member that calls it.
        world.kill(4);
        world.join(5, 0);
        world.join(0, 6);
        world.run(100 * SECOND);

        let reports = &world.nodes[6].reports;
        assert!(!reports.iter().any(|it| matches!(it, Report::NameLost { .. })), "seed {seed}");
        assert!(world.is_converged(), "{}", world.describe());
    }
}
