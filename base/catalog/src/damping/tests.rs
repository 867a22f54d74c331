//! Runs a damper over a catalog, with the default settings: what counts as a failure, which instances are spared, and
//! what a new leader knows.

use super::*;
use crate::entry::{Claim, Command, Entry, HistoryLimits, Outcome};
use crate::tables::rig::{Rig, put_check, put_node};
use crate::why::{Judge, Terms};
use crate::{apply, drain};
use model::{Author, Index, Mesos, Origin, Owner, Phase, Tenant, TextMap, Timestamp};
use std::assert_matches;
use std::sync::Arc;

const ON: Settings = Settings { is_enabled: true, ..Settings::OFF };

/// A catalog with the node `n1`, and its leader.
struct World {
    rig: Rig,
    settings: Settings,
    damper: Damper,
    /// What the leader did, without updates.
    actions: Vec<Action>,
    writes: usize,
}

fn instance(id: &str, change: impl FnOnce(&mut Instance)) -> Command {
    let node = "n1".into();
    let id = id.into();
    let service = "web".into();
    let mut row = Instance { node, id, service, ..Instance::default() };
    change(&mut row);
    Command::PutInstance(Box::new(row))
}

fn status(id: &str, status: &str) -> Command {
    put_check("n1", &format!("check-{id}"), id, status)
}

fn switched(value: &str) -> impl FnOnce(&mut Instance) {
    move |row| row.meta.get_or_insert_with(TextMap::new).insert(META_KEY.into(), value.into())
}

impl World {
    /// With passing instances of `web`, one for each letter.
    fn new(settings: Settings, ids: &str) -> World {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        for id in ids.chars().map(String::from) {
            rig.run([instance(&id, |_| {}), status(&id, "passing")]);
        }
        let damper = Damper::new(settings, &rig.view);
        World { rig, settings, damper, actions: Vec::new(), writes: 0 }
    }

    /// Writes one entry a second after the last one, and lets the leader act.
    fn write(&mut self, commands: impl IntoIterator<Item = Command>) {
        self.rig.now += 1_000;
        assert_matches!(self.rig.run(commands), Outcome::Done(_));
        self.wait(0);
    }

    /// Fails and recovers so many times.
    fn flap(&mut self, id: &str, times: usize) {
        for _ in 0..times {
            self.write([status(id, "critical")]);
            self.write([status(id, "passing")]);
        }
    }

    /// Lets time pass, then the leader acts.
    fn wait(&mut self, seconds: u64) -> Plan {
        self.rig.now += seconds * 1_000;
        loop {
            let plan = self.plan();
            if plan.changes.is_empty() {
                return plan;
            }
            assert!(self.commit(plan));
        }
    }

    fn plan(&mut self) -> Plan {
        self.damper.step(&self.rig.view, Timestamp(self.rig.now))
    }

    /// Writes a plan as the leader; returns whether it was accepted.
    fn commit(&mut self, plan: Plan) -> bool {
        let actions = plan.changes.iter().map(|change| change.action);
        self.actions.extend(actions.filter(|action| *action != Action::Update));
        let entry = Entry {
            time: Timestamp(self.rig.now),
            author: Author { origin: Origin::Leader, ..Author::default() },
            owner: Owner::leader(),
            claim: Claim::Reconcile,
            tenant: Tenant::DEFAULT,
            request: None,
            first_tried: None,
            fence: None,
            commands: plan.changes.into_iter().filter_map(|change| change.command).collect(),
        };
        self.writes += entry.commands.len();
        let applied = apply(&self.rig.view, [(Index(self.rig.view.index().0 + 1), entry)]);
        self.rig.view = applied.view;
        matches!(applied.outcomes[0], Outcome::Done(_))
    }

    fn elect(&mut self) {
        self.damper = Damper::new(self.settings, &self.rig.view);
        self.wait(0);
    }

    /// The ids of the instances that are withheld because they flap.
    fn withheld(&self) -> String {
        let checks = self.rig.view.checks(Tenant::DEFAULT).unwrap().value;
        checks.iter().filter(|it| is_damping(it)).map(|it| it.instance.as_str()).collect()
    }

    fn why(&self, id: &str) -> Vec<String> {
        let judge = Judge::new(Terms::dns(false), &self.rig.view, Tenant::DEFAULT);
        let causes = judge.causes(self.rig.instance("n1", id).unwrap());
        causes.first.iter().map(ToString::to_string).collect()
    }
}

/// Whether `a` is withheld after it went down and came up three times by these entries, after one with `setup`.
#[track_caller]
fn check_counts(setup: &[Command], down: &[Command], up: &[Command], expected: bool) {
    let mut world = World::new(ON, "a");
    world.rig.run([put_node("n2", 0, "10.0.0.2"), instance("b", |row| row.node = "n2".into())]);
    world.write(setup.to_vec());
    for _ in 0..3 {
        world.write(down.to_vec());
        world.write(up.to_vec());
    }
    assert_eq!(world.withheld(), if expected { "a" } else { "" });
}

#[test]
fn only_failures_of_the_instance_itself_count() {
    let down = [status("a", "critical")];
    let up = [status("a", "passing")];
    check_counts(&[], &down, &up, true);
    check_counts(&[], &down, &[status("a", "warning")], true);
    check_counts(&[], &[status("a", "warning")], &up, false);
    let node = |status| [put_check("n1", "serfHealth", "", status)];
    check_counts(&node("passing"), &node("critical"), &node("passing"), false);
    check_counts(&node("critical"), &down, &up, false);
    check_counts(&node("warning"), &down, &up, true);
    let other = [put_check("n1", "other", "a", "critical")];
    check_counts(&other, &down, &up, false);
    let row = Instance { node: "n1".into(), id: "a".into(), ..Instance::default() };
    let drained = Command::PutCheck(Box::new(drain::check(&row, "", Timestamp(0))));
    let maintenance = put_check("n1", "_service_maintenance:a", "a", "critical");
    for (begin, id) in [(drained, "_drain:a"), (maintenance, "_service_maintenance:a")] {
        let begin = [begin];
        check_counts(&[], &begin, &[Command::RemoveCheck("n1".into(), id.into())], false);
        check_counts(&begin, &down, &up, false);
    }
}

#[test]
fn a_registration_is_no_failure() {
    let same = instance("a", |_| {});
    let up = [status("a", "passing")];
    let critical = status("a", "critical");
    let gone = Command::RemoveInstance("n1".into(), "a".into());
    check_counts(&[], &[gone], &[same.clone(), status("a", "passing")], false);
    let new_check = put_check("n1", "new", "a", "critical");
    check_counts(&[], &[new_check], &[Command::RemoveCheck("n1".into(), "new".into())], false);
    let changed = instance("a", |row| row.meta = Some(TextMap::new()));
    check_counts(&[], &[changed, critical.clone()], &[same.clone(), up[0].clone()], false);
    // This is how a client of the catalog reports a status.
    check_counts(&[], &[same, critical], &up, true);
}

#[test]
fn of_the_phases_of_a_source_only_unhealthy_counts() {
    for (phase, expected) in [
        (Phase::Unhealthy, "a"),
        (Phase::Unreachable, ""),
        (Phase::Staging, ""),
        (Phase::Draining, ""),
        (Phase::Killing, ""),
    ] {
        let mut world = World::new(ON, "b");
        for phase in [Phase::Running, phase].repeat(3) {
            world.rig.reconciles("source/ecs/main", instance("a", |row| row.phase = phase));
        }
        world.wait(0);
        assert_eq!(world.withheld(), expected, "{phase:?}");
    }
}

#[test]
fn of_two_rows_for_a_task_the_served_one_is_withheld() {
    let mut world = World::new(ON, "b");
    for id in ["marathon:t", "mesos:t"] {
        let task = |row: &mut Instance| row.mesos = Some(Arc::new(Mesos::Task(Box::default())));
        world.write([instance(id, task), status(id, "passing")]);
    }
    for now in ["critical", "passing"].repeat(2) {
        world.write([status("mesos:t", now)]);
        world.write([status("marathon:t", now)]);
    }
    assert_eq!(world.withheld(), "", "each failure counts once");
    world.flap("mesos:t", 1);
    assert_eq!(world.withheld(), "marathon:t");
}

#[test]
fn metadata_overrides_the_configuration() {
    for (value, expected) in [
        ("on", ["a", "a"]),
        ("TRUE", ["a", "a"]),
        ("off", ["", ""]),
        ("false", ["", ""]),
        ("perhaps", ["", "a"]),
    ] {
        let found = [Settings::OFF, ON].map(|settings| {
            let mut world = World::new(settings, "ab");
            world.write([instance("a", switched(value))]);
            world.flap("a", 3);
            world.withheld()
        });
        assert_eq!(found, expected, "{value}");
    }
    let mut world = World::new(Settings::OFF, "ab");
    world.flap("a", 10);
    assert_eq!((world.writes, world.plan().next), (0, None), "nothing is written or kept");
}

#[test]
fn it_is_explained_and_released_when_it_has_been_stable() {
    let mut world = World::new(ON, "ab");
    world.flap("a", 3);
    assert_eq!(world.why("a"), ["it flapped 3 times, withheld until 1970-01-01T00:02:07Z"]);
    world.write([status("a", "critical")]);
    let down = "it flapped 4 times, withheld at most until 1970-01-01T00:30:06Z";
    assert_eq!(world.why("a"), [down, "check \"check-a\" is critical"]);
    assert_eq!(
        world.rig.check("n1", "_flapping:a").unwrap().output,
        "4 failures since 1970-01-01T00:00:02Z; withheld until it has been up for 2m0s, at most \
         until 1970-01-01T00:30:06Z"
    );
    world.write([status("a", "passing")]);
    assert_eq!(world.wait(119).next, Some(Timestamp(world.rig.now + 1_000)));
    assert_eq!(world.withheld(), "a");
    assert_eq!(world.wait(1).next, None, "nothing is kept");
    assert_eq!(world.actions, [Action::Withhold(3), Action::Release(Release::Ended)]);
    assert!(world.why("a").is_empty());
}

#[test]
fn a_release_by_an_operator_or_a_change_of_the_instance_starts_the_count_again() {
    let released = Command::RemoveCheck("n1".into(), "_flapping:a".into());
    let gone = Command::RemoveInstance("n1".into(), "a".into());
    for (entries, reason) in [
        (vec![released], None),
        (vec![gone, instance("a", |_| {}), status("a", "passing")], None),
        (vec![instance("a", |row| row.port = 81)], Some(Release::Replaced)),
        (vec![instance("a", switched("off"))], Some(Release::Disabled)),
    ] {
        for is_new_leader in [false, true] {
            let mut world = World::new(ON, "ab");
            world.flap("a", 3);
            entries.iter().for_each(|command| world.write([command.clone()]));
            if is_new_leader {
                world.elect();
            }
            world.flap("a", 2);
            assert_eq!(world.withheld(), "", "{entries:?}");
            assert_eq!(world.actions.get(1), reason.map(Action::Release).as_ref());
        }
    }
}

#[test]
fn an_update_does_not_undo_a_release() {
    let mut world = World::new(ON, "ab");
    world.flap("a", 3);
    world.rig.now += 1_000;
    world.rig.does(status("a", "critical"));
    let plan = world.plan();
    world.rig.does(Command::RemoveCheck("n1".into(), "_flapping:a".into()));
    assert!(!world.commit(plan));
    world.wait(1);
    assert_eq!(world.withheld(), "");
}

#[test]
fn a_write_that_arrives_after_its_suppression_is_undone() {
    let mut world = World::new(ON, "ab");
    ["critical", "passing"].repeat(3).iter().for_each(|it| drop(world.rig.run([status("a", it)])));
    let late = world.plan();
    assert_eq!(world.wait(600).next, None);
    assert!(world.commit(late));
    assert_eq!(world.withheld(), "a");
    world.wait(0);
    assert_eq!(world.withheld(), "");
}

#[test]
fn a_check_of_a_client_with_the_same_id_is_left_alone() {
    let mut world = World::new(ON, "ab");
    world.rig.reconciles("agent/n1", put_check("n1", "_flapping:a", "a", "passing"));
    world.flap("a", 4);
    assert_eq!(world.writes, 0);
}

/// Which of the instances `ids` are withheld after `setup` and three failures of each of `flapping`.
#[track_caller]
fn check_share(percent: u32, ids: &str, setup: &[Command], flapping: &str, expected: &str) {
    let mut world = World::new(Settings { max_percent: percent, ..ON }, ids);
    world.write(setup.to_vec());
    flapping.chars().for_each(|id| world.flap(&id.to_string(), 3));
    assert_eq!(world.withheld(), expected);
    let plan = world.wait(0);
    assert_eq!((plan.withheld, plan.spared), (expected.len(), flapping.len() - expected.len()));
}

#[test]
fn only_stable_passing_instances_make_room() {
    check_share(50, "a", &[], "a", "");
    check_share(50, "ab", &[], "a", "a");
    check_share(50, "ab", &[], "ab", "");
    check_share(50, "abc", &[], "ab", "a");
    check_share(50, "abcd", &[], "ab", "ab");
    check_share(25, "abc", &[], "a", "");
    check_share(25, "abcd", &[], "a", "a");
    check_share(90, "abcd", &[], "abc", "abc");
    check_share(50, "ab", &[status("b", "critical")], "a", "");
    check_share(50, "ab", &[status("b", "warning")], "a", "");
    check_share(50, "ab", &[instance("b", |row| row.phase = Phase::Killing)], "a", "");
    check_share(50, "ab", &[instance("b", |row| row.service = "db".into())], "a", "");
}

#[test]
fn the_last_instance_of_a_tag_or_of_a_service_of_cloud_map_is_spared() {
    let tagged = |id, tag: &str| instance(id, |row| row.tags = [tag.into()].into());
    check_share(50, "abc", &[tagged("a", "primary")], "a", "");
    check_share(50, "abc", &[tagged("a", "v1"), tagged("c", "V1")], "a", "a");
    check_share(50, "abc", &[tagged("a", "primary")], "ab", "b");
    let member = |id| instance(id, |row| row.cloud_map = Some(Box::default()));
    check_share(50, "ab", &[member("a")], "a", "");
    check_share(50, "ab", &[member("a"), member("b")], "a", "a");
}

#[test]
fn an_instance_is_served_while_its_service_needs_it() {
    let mut world = World::new(ON, "abcd");
    world.flap("a", 3);
    world.flap("b", 3);
    world.write([status("b", "critical")]);
    world.write([status("c", "critical")]);
    assert_eq!(world.withheld(), "b", "the one that is up is released");
    world.write([Command::RemoveInstance("n1".into(), "d".into())]);
    assert_eq!(world.withheld(), "");
    world.write([status("c", "passing"), instance("d", |_| {})]);
    assert_eq!(world.withheld(), "ab");
}

#[test]
fn a_new_leader_continues_counts_and_suppressions() {
    let mut world = World::new(ON, "ab");
    world.flap("a", 2);
    world.elect();
    world.flap("a", 2);
    let before = world.why("a");
    let writes = world.writes;
    assert!(before[0].starts_with("it flapped 4 times"), "{before:?}");
    world.elect();
    assert_eq!((world.why("a"), world.writes), (before.clone(), writes));
    // The check is enough.
    let none = HistoryLimits { entries: 0, ..HistoryLimits::default() };
    world.rig.does(Command::SetHistoryLimits(none));
    world.elect();
    world.wait(119);
    assert_eq!(world.why("a"), before);
    world.wait(1);
    assert_eq!(world.withheld(), "");
}

#[test]
fn a_leader_without_damping_releases_all_instances() {
    let mut world = World::new(ON, "ab");
    world.flap("a", 3);
    world.settings = Settings::OFF;
    world.elect();
    assert_eq!(world.actions, [Action::Withhold(3), Action::Release(Release::Disabled)]);
}

#[test]
fn the_check_is_written_at_most_once_a_second() {
    let mut world = World::new(ON, "ab");
    for now in ["critical", "passing"].repeat(50) {
        world.rig.now += 20;
        world.rig.does(status("a", now));
        world.wait(0);
    }
    assert_eq!(world.writes, 2);
    world.wait(1);
    assert!(world.why("a")[0].starts_with("it flapped 50 times"));
}

#[test]
#[ignore = "full tier: slow"]
fn the_number_of_tracked_instances_is_bounded() {
    let mut world = World::new(Settings { failures: 1, ..ON }, "");
    let ids: Vec<String> = (0..=MAX_TRACKED).map(|number| number.to_string()).collect();
    for some in ids.chunks(1_000) {
        let one = |id: &String| [instance(id, |_| {}), status(id, "passing")];
        world.rig.run(some.iter().flat_map(one));
        world.rig.run(some.iter().map(|id| status(id, "critical")));
        world.plan();
    }
    assert_eq!(world.plan().spared, MAX_TRACKED);
    assert_eq!(world.wait(1_800).next, None);
}
