//! Two sources list a task: which row is served, with which health, and which keys a change touches.

use crate::entry::{Command, Entry};
use crate::tables::rig::{HELD, instance_key, put_check, put_instance, put_node, service_key};
use crate::why::{Judge, Terms};
use crate::{Health, Touched, View, Watch, apply};
use model::{Index, Instance, Mesos, MesosTask, Tenant, Timestamp};
use std::sync::Arc;

const MARATHON: &str = "marathon:web.1";
const MESOS: &str = "mesos:web.1";

/// A row of the task, of the service `web`.
fn task(id: &str) -> Command {
    let Command::PutInstance(mut instance) = put_instance("n1", id, "web") else { unreachable!() };
    instance.mesos = Some(Arc::new(Mesos::Task(Box::<MesosTask>::default())));
    Command::PutInstance(instance)
}

fn remove(id: &str) -> Command {
    Command::RemoveInstance("n1".into(), id.into())
}

/// Applies one entry; returns the view, and what it touched.
fn write(view: &View, commands: Vec<Command>) -> (View, Touched) {
    let entry = Entry::new(Timestamp(1_000), commands);
    let applied = apply(view, [(Index(view.index().0 + 1), entry)]);
    (applied.view, applied.touched)
}

/// A node with these rows.
fn with(commands: Vec<Command>) -> View {
    write(&View::default(), [vec![put_node("n1", 0, "10.0.0.1")], commands].concat()).0
}

/// The ids of the instances that lists of the service contain, with their health. All ways to find out must
/// agree.
fn served(view: &View) -> Vec<(String, Health)> {
    let offers = view.service(&service_key("web")).expect(HELD);
    let list = Terms { worst: Health::Critical, running: false, tags: Vec::new() };
    let judge = Judge::new(list.clone(), view, Tenant::DEFAULT);
    let listed = offers.iter().map(|offer| &offer.instance.claim).filter(|instance| {
        let is_listed = list.admit(view, Tenant::DEFAULT, instance).is_some();
        assert_eq!(judge.judge(instance).is_ok(), is_listed);
        assert_eq!(judge.causes(instance).is_empty(), is_listed);
        is_listed
    });
    let health = |instance: &Instance| {
        let health = view.health(Tenant::DEFAULT, instance);
        let dns = Terms::dns(false).admit(view, Tenant::DEFAULT, instance);
        assert_eq!(dns.is_some(), health < Health::Critical, "{}", instance.id);
        (instance.id.to_string(), health)
    };
    listed.map(health).collect()
}

#[track_caller]
fn check(view: &View, expected: &[(&str, Health)]) {
    let expected: Vec<_> =
        expected.iter().map(|(id, health)| ((*id).to_owned(), *health)).collect();
    assert_eq!(served(view), expected);
}

#[test]
fn the_row_of_marathon_is_served_while_it_exists() {
    let view = with(vec![task(MESOS)]);
    check(&view, &[(MESOS, Health::Passing)]);
    let (view, touched) = write(&view, vec![task(MARATHON)]);
    check(&view, &[(MARATHON, Health::Passing)]);
    let keys: Vec<_> = touched.instances().map(|(key, _)| key.clone()).collect();
    assert_eq!(keys, [MARATHON, MESOS].map(|id| instance_key("n1", id)));
    let (view, touched) = write(&view, vec![remove(MARATHON)]);
    check(&view, &[(MESOS, Health::Passing)]);
    let keys: Vec<_> = touched.instances().map(|(key, _)| key.clone()).collect();
    assert_eq!(keys, [MARATHON, MESOS].map(|id| instance_key("n1", id)));
}

#[test]
fn only_tasks_of_the_same_id_on_the_same_node_are_the_same() {
    for other in [put_instance("n1", MARATHON, "web"), task("marathon:web.2"), task("web.1")] {
        assert_eq!(served(&with(vec![other, task(MESOS)])).len(), 2);
    }
    let Command::PutInstance(mut elsewhere) = task(MARATHON) else { unreachable!() };
    elsewhere.node = "n2".into();
    let elsewhere = vec![put_node("n2", 0, "10.0.0.2"), Command::PutInstance(elsewhere)];
    assert_eq!(served(&with([elsewhere, vec![task(MESOS)]].concat())).len(), 2);
}

#[test]
fn the_worst_check_of_both_rows_counts() {
    let view = with(vec![task(MARATHON), task(MESOS)]);
    let (view, touched) = write(&view, vec![put_check("n1", "state", MESOS, "critical")]);
    check(&view, &[(MARATHON, Health::Critical)]);
    assert!(touched.instances().any(|(key, _)| *key == instance_key("n1", MARATHON)));
    let (passing, _) = write(&view, vec![put_check("n1", "state", MESOS, "passing")]);
    check(&passing, &[(MARATHON, Health::Passing)]);
    let (alone, touched) = write(&view, vec![remove(MESOS)]);
    check(&alone, &[(MARATHON, Health::Passing)]);
    assert!(touched.instances().any(|(key, _)| *key == instance_key("n1", MARATHON)));
    let (mesos, _) = write(&view, vec![remove(MARATHON)]);
    check(&mesos, &[(MESOS, Health::Critical)]);
}

#[test]
fn a_change_of_one_row_wakes_readers_of_the_service_of_the_other() {
    let Command::PutInstance(mut other) = task(MESOS) else { unreachable!() };
    other.service = "other".into();
    let view = with(vec![Command::PutInstance(other)]);
    let watch = |service: &str| Watch::Service(service_key(service));
    let (view, touched) = write(&view, vec![task(MARATHON)]);
    let mark = view.service_mark(&service_key("other")).expect(HELD);
    assert!(touched.concerns(&watch("other")) && mark.instances == view.index());
    let (view, touched) = write(&view, vec![put_check("n1", "state", MESOS, "critical")]);
    let mark = view.service_mark(&service_key("web")).expect(HELD);
    assert!(touched.concerns(&watch("web")) && mark.health == view.index());
    assert!(mark.instances < view.index(), "the list of instances is unchanged");
    let (_, touched) = write(&view, vec![put_check("n1", "health", MARATHON, "critical")]);
    assert!(!touched.concerns(&watch("other")), "it is withheld in any case");
}
