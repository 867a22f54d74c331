//! Tests the guard with repeated reads of a source, whose changes are applied to a catalog.

use super::*;
use crate::{Desired, DesiredNode, reconcile};
use catalog::{Claim, Entry, Outcome};
use catalog::{MAX_HOLD, apply};
use model::{Index, Instance, NodeName, Timestamp};

const HELD: &str = "a server holds everything";

/// One line of a source: `node/id service`.
type Line = (String, String, &'static str);

struct World {
    view: View,
    guard: Guard,
    owner: Owner,
    ended: BTreeSet<InstanceId>,
    reads: u64,
    seconds: u64,
}

fn guard(owner: &Owner) -> Guard {
    Guard::new(Tenant::DEFAULT, owner.clone())
}

/// `web` instances with these numbers, each on a node of its own.
fn web(numbers: std::ops::Range<usize>) -> Vec<Line> {
    numbers.map(|number| (format!("n{number}"), format!("web-{number}"), "web")).collect()
}

impl World {
    /// A catalog with these instances of a source.
    fn with(lines: &[Line]) -> World {
        let owner = Owner::source("file", "main");
        let guard = guard(&owner);
        let view = View::default();
        let ended = BTreeSet::new();
        let mut world = World { view, guard, owner, ended, reads: 0, seconds: 0 };
        assert_eq!(world.reads(0, lines), (lines.len(), 0));
        world
    }

    fn write(&mut self, claim: Claim, owner: Owner, commands: Vec<Command>) {
        let entry = Entry { owner, claim, ..Entry::new(Timestamp(self.seconds * 1_000), commands) };
        let applied = apply(&self.view, [(Index(self.view.index().0 + 1), entry)]);
        assert!(matches!(applied.outcomes[0], Outcome::Done(_)), "{:?}", applied.outcomes);
        self.view = applied.view;
    }

    /// The commands that a pass would propose, and the number of held instances.
    fn compare(&mut self, lines: &[Line], is_withdrawal: bool) -> (Difference, usize) {
        let node = |(node, id, service): &Line| {
            let name = NodeName::from(node.as_str());
            let id = id.as_str().into();
            let service = (*service).into();
            let instance = Instance { node: name.clone(), id, service, ..Instance::default() };
            DesiredNode {
                address: node.as_str().into(),
                name,
                instances: vec![instance],
                checks: vec![],
            }
        };
        let desired = Desired { nodes: lines.iter().map(node).collect() };
        let mut found = reconcile(&self.view, Tenant::DEFAULT, &self.owner, &desired).expect(HELD);
        let now = Duration::from_secs(self.seconds);
        let read = Read { number: self.reads, now, is_withdrawal, ended: &self.ended };
        let held = self.guard.filter(&self.view, &mut found, read).expect(HELD);
        (found, held)
    }

    /// A pass without a new read, `later` seconds after the last one. Returns the number of
    /// instances in the catalog, and how many of them are held.
    fn passes(&mut self, later: u64, lines: &[Line]) -> (usize, usize) {
        self.seconds += later;
        let (found, held) = self.compare(lines, false);
        self.write(Claim::Reconcile, self.owner.clone(), [found.writes, found.removals].concat());
        let (again, still) = self.compare(lines, false);
        assert_eq!((again, still), (Difference::default(), held), "a second pass changes nothing");
        assert_eq!(self.view.held_since().count(), held);
        let owned = self.view.owned(Tenant::DEFAULT, &self.owner).expect(HELD);
        assert_eq!(owned.nodes, owned.instances, "each node has its instance");
        (owned.instances, held)
    }

    /// The same with a new read.
    fn reads(&mut self, later: u64, lines: &[Line]) -> (usize, usize) {
        self.reads += 1;
        self.passes(later, lines)
    }
}

/// Checks how many instances remain and how many of them are held, if only `after` are still listed.
#[track_caller]
fn check(before: usize, after: usize, expected: (usize, usize)) {
    let remaining = World::with(&web(0..before)).reads(60, &web(0..after));
    assert_eq!(remaining, expected, "{before} to {after}");
}

#[test]
fn instances_are_held_if_at_least_ten_and_30_percent_are_lost() {
    check(10, 0, (10, 10));
    check(9, 0, (0, 0));
    check(12, 3, (3, 0));
    check(12, 2, (12, 10));
    check(40, 28, (40, 12));
    check(40, 29, (29, 0));
    check(1_000, 701, (701, 0));
    check(1_000, 700, (1_000, 300));
}

#[test]
fn losses_within_half_a_minute_are_added_up() {
    let mut world = World::with(&web(0..20));
    assert_eq!(world.reads(60, &web(0..14)), (14, 0));
    assert_eq!(world.reads(30, &web(0..10)), (14, 4), "ten of twenty within 30 s");
    let mut world = World::with(&web(0..20));
    assert_eq!(world.reads(60, &web(0..14)), (14, 0));
    assert_eq!(world.reads(31, &web(0..10)), (10, 0), "never ten within 30 s");
}

#[test]
fn a_small_loss_beside_a_hold_is_not_held() {
    let mut world = World::with(&web(0..40));
    assert_eq!(world.reads(60, &web(0..20)), (40, 20));
    assert_eq!(world.passes(31, &web(0..20)), (40, 20), "nothing was read again");
    assert_eq!(world.passes(0, &web(0..19)), (39, 20));
}

#[test]
fn two_later_reads_confirm_a_loss_but_not_within_half_a_minute() {
    let mut world = World::with(&web(0..20));
    assert_eq!(world.reads(60, &[]), (20, 20));
    assert_eq!(world.reads(1, &[]), (20, 20));
    assert_eq!(world.reads(1, &[]), (20, 20));
    assert_eq!(world.passes(27, &[]), (20, 20));
    assert_eq!(world.passes(1, &[]), (0, 0), "half a minute after the loss");
    let mut world = World::with(&web(0..20));
    world.reads(60, &[]);
    assert_eq!(world.reads(300, &[]), (20, 20), "one confirming read");
    assert_eq!(world.passes(200, &[]), (20, 20), "and no second one");
    assert_eq!(world.reads(1, &[]), (0, 0));
}

#[test]
fn only_instances_that_are_listed_again_are_no_longer_held() {
    let mut world = World::with(&web(0..20));
    assert_eq!(world.reads(60, &[]), (20, 20));
    assert_eq!(world.reads(1, &web(0..15)), (20, 5));
    assert_eq!(world.reads(1, &web(0..20)), (20, 0));
    assert_eq!(world.reads(60, &[]), (20, 20), "lost once more, they are held again");
}

#[test]
fn instances_of_a_removed_source_are_removed_even_if_they_were_held() {
    let mut world = World::with(&web(0..20));
    assert_eq!(world.reads(60, &[]), (20, 20));
    let (found, held) = world.compare(&[], true);
    assert_eq!((found.removals.len(), held), (40, 0), "instances and nodes");
    assert!(found.removals.iter().all(|command| !matches!(command, Command::HoldInstance(..))));
}

#[test]
fn instances_that_moved_are_removed_from_their_old_nodes() {
    let mut world = World::with(&web(0..20));
    let of = |service, ids: std::ops::Range<usize>| -> Vec<Line> {
        ids.map(|id| (format!("other-{id}"), format!("web-{id}"), service)).collect()
    };
    assert_eq!(world.reads(60, &of("web", 0..20)), (20, 0), "to other nodes, by the same ids");
    assert_eq!(world.reads(60, &web(30..50)), (20, 0), "to other nodes and ids");
    assert_eq!(world.reads(60, &of("cache", 0..20)), (40, 20), "instances of another service");
    // Five of the held instances turn out to have moved.
    let five_more = [of("cache", 0..20), web(60..65)].concat();
    assert_eq!(world.reads(1, &five_more), (40, 15));
}

#[test]
fn instances_that_are_known_to_have_ended_are_never_held_nor_counted() {
    let mut world = World::with(&web(0..40));
    world.ended = (0..20).map(|id| InstanceId::new(format!("web-{id}"))).collect();
    assert_eq!(world.reads(60, &web(0..40)), (40, 0), "they are still listed");
    assert_eq!(world.reads(1, &web(20..40)), (20, 0));
    assert_eq!(world.reads(1, &web(29..40)), (11, 0), "nine more without a reason");
    let mut world = World::with(&web(0..40));
    assert_eq!(world.reads(60, &[]), (40, 40));
    world.ended = (0..15).map(|id| InstanceId::new(format!("web-{id}"))).collect();
    assert_eq!(world.reads(1, &[]), (25, 25), "the reason for some of them was learnt later");
}

#[test]
fn a_new_guard_continues_existing_holds() {
    let mut world = World::with(&web(0..30));
    assert_eq!(world.reads(60, &web(0..15)), (30, 15));
    world.guard = guard(&world.owner);
    world.reads = 0;
    assert_eq!(world.reads(1, &web(0..14)), (29, 15), "existing holds are not counted as losses");
    assert_eq!(world.reads(31, &web(0..14)), (29, 15));
    assert_eq!(world.reads(1, &web(0..14)), (14, 0));
}

#[test]
fn a_hold_that_was_not_written_is_proposed_again() {
    let mut world = World::with(&web(0..20));
    world.seconds = 60;
    world.reads = 2;
    assert_eq!(world.compare(&[], false).1, 20);
    assert_eq!(world.passes(120, &[]), (20, 20));
}

#[test]
fn a_held_instance_can_be_deregistered_and_expires() {
    let mut world = World::with(&web(0..20));
    world.reads(60, &[]);
    let remove = Command::RemoveInstance("n0".into(), "web-0".into());
    world.write(Claim::Explicit, Owner::http(), vec![remove, Command::RemoveNode("n0".into())]);
    assert_eq!(world.passes(1, &[]), (19, 19));
    // The leader removes instances whose loss is never confirmed.
    let since = world.view.held_since().next().expect("some are held");
    let now = Timestamp(since.0 + MAX_HOLD);
    let over = Command::EndHolds(Timestamp(now.0 - MAX_HOLD));
    world.write(Claim::Reconcile, Owner::leader(), vec![over]);
    assert_eq!(world.passes(600, &[]), (0, 0));
}
