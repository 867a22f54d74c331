//! Events: who gets them, how often and in which order.

use super::*;
use crate::event::{EVENT_MAX, Event as Fired};

fn fire(world: &mut World, node: usize, content: &str) -> u64 {
    world.with(node, |protocol, now| protocol.fire(now, content.into()))
}

/// The contents of the events that a node has received since the last call.
fn received(world: &mut World, node: usize) -> Vec<String> {
    let events = world.nodes[node].protocol.take_events();
    events.into_iter().map(|event| String::from_utf8(event.content).unwrap()).collect()
}

#[test]
fn events_arrive_in_their_order_and_later_ones_have_later_times() {
    let mut world = World::cluster(1, 3);
    let mut times = Vec::new();
    for (node, content) in [(0, "a"), (1, "b"), (0, "c"), (1, "d")] {
        times.push(fire(&mut world, node, content));
        world.run(5 * MS);
    }
    assert_eq!(times, [2, 3, 4, 5]);
    world.run(100 * SECOND);
    assert_eq!(received(&mut world, 2), ["a", "b", "c", "d"]);
    assert_eq!(received(&mut world, 0), ["b", "d"], "a node's own events do not return");
}

#[test]
fn each_event_reaches_each_node_once_while_datagrams_are_lost() {
    for (seed, nodes, loss) in [(1, 3, 0.3), (2, 10, 0.1), (3, 50, 0.05)] {
        let mut world = World::cluster(seed, nodes);
        world.loss = loss;
        world.doubled = 0.1;
        let mut fired = Vec::new();
        for round in 0..40 {
            // Two of a round are concurrent, and may have the same time.
            for _ in 0..2 {
                let node = world.rng.random_range(0..nodes);
                let length = world.rng.random_range(10..=EVENT_MAX);
                let content = format!("{:<length$}", fired.len()).into_bytes();
                let time = world.with(node, |protocol, now| protocol.fire(now, content.clone()));
                fired.push((node, Fired { time, content }));
            }
            world.run(round % 5 * 200 * MS);
        }
        let mut got = vec![Vec::new(); nodes];
        let mut run = |world: &mut World, time| {
            world.run(time);
            for (node, got) in got.iter_mut().enumerate() {
                got.extend(world.nodes[node].protocol.take_events());
            }
            got.iter().map(Vec::len).sum::<usize>()
        };
        let soon = run(&mut world, 5 * SECOND);
        assert!(soon * 100 >= fired.len() * (nodes - 1) * 97, "seed {seed}: {soon} by datagrams");
        run(&mut world, 200 * SECOND);
        for (node, mut got) in got.into_iter().enumerate() {
            let others = fired.iter().filter(|(by, _)| *by != node);
            let mut expected: Vec<_> = others.map(|(_, event)| event.clone()).collect();
            expected.sort();
            got.sort();
            assert!(got == expected, "seed {seed}, node {node}: {}", got.len());
        }
    }
}

#[test]
fn both_sides_of_a_partition_get_the_events_that_they_missed() {
    for away in [3 * SECOND, 600 * SECOND] {
        let mut world = World::cluster(1, 4);
        world.cut_off(&[3]);
        world.run(away / 3);
        fire(&mut world, 0, "first");
        world.run(5 * MS);
        fire(&mut world, 0, "second");
        fire(&mut world, 3, "alone");
        world.run(away * 2 / 3);
        world.cut.clear();
        world.run(120 * SECOND);
        assert_eq!(received(&mut world, 3), ["first", "second"]);
        assert_eq!(received(&mut world, 1), ["first", "second", "alone"]);
    }
}

#[test]
fn a_node_that_joins_gets_only_later_events_and_continues_the_clock() {
    for (initiator, acceptor) in [(3, 0), (0, 3)] {
        let mut world = World::cluster(1, 3);
        world.start(options(3));
        world.run(SECOND);
        fire(&mut world, 0, "old");
        world.run(60 * SECOND);
        fire(&mut world, 1, "still repeated");
        world.run(10 * MS);
        world.join(initiator, acceptor);
        world.run(10 * MS);
        assert_eq!(fire(&mut world, 3, "own"), 4);
        fire(&mut world, 0, "new");
        world.run(100 * SECOND);
        assert_eq!(received(&mut world, 3), ["new"]);
        assert!(received(&mut world, 2).contains(&"own".to_owned()));
    }
}

#[test]
fn a_restarted_node_does_not_get_an_event_again() {
    let mut world = World::cluster(1, 3);
    fire(&mut world, 0, "before");
    world.run(100 * MS);
    assert_eq!(received(&mut world, 1), ["before"]);
    world.restart(1);
    world.run(100 * SECOND);
    fire(&mut world, 0, "after");
    world.run(SECOND);
    assert_eq!(received(&mut world, 1), ["after"]);
}

#[test]
fn a_node_that_moved_to_another_datacenter_gets_no_events_of_the_old_one() {
    let mut world = World::cluster(1, 3);
    world.nodes[2].options.datacenter = "dc2".into();
    world.restart(2);
    world.run(2 * SECOND);
    fire(&mut world, 0, "for dc1");
    world.run(60 * SECOND);
    assert_eq!((received(&mut world, 1).len(), received(&mut world, 2).len()), (1, 0));
}

#[test]
fn a_flood_of_events_ends_and_fails_nobody() {
    let mut world = World::cluster(1, 5);
    for n in 0..3000 {
        fire(&mut world, 0, &format!("{n:<400}"));
        world.run(MS);
    }
    world.run(300 * SECOND);
    assert_eq!(world.failures(), 0);
    assert!(world.nodes.iter().all(|node| node.protocol.events.unsent() == 0));
    let got = received(&mut world, 1);
    assert_eq!(got.iter().collect::<BTreeSet<_>>().len(), got.len(), "none came twice");
    assert!((2500..3000).all(|n| got.contains(&format!("{n:<400}"))), "the latest ones came");
}
