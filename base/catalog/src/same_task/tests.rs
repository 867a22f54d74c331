//! Two sources list a task: which row is served, with which health, and which keys a change touches.

use crate::assessment::Reason;
use crate::entry::{Command, Entry};
use crate::tables::rig::{
    HELD, Rig, instance_key, node_key, put_check, put_instance, put_node, service_key,
};
use crate::why::{Judge, Terms};
use crate::{Health, Touched, View, Watch, apply};
use model::{App, DefinedApp, Index, Instance, Mesos, MesosTask, Tenant, TextMap, Timestamp};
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
    let judge = Judge::new(Terms::dns(false), view, Tenant::DEFAULT);
    let listed = offers.iter().map(|offer| &offer.instance.claim);
    let health = |instance: &Instance| {
        let health = view.health(Tenant::DEFAULT, instance);
        let dns = Terms::dns(false).admit(view, Tenant::DEFAULT, instance);
        assert_eq!(dns.is_some(), health < Health::Critical, "{}", instance.id);
        assert_eq!(judge.judge(instance).is_ok(), dns.is_some(), "{}", instance.id);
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

#[test]
fn every_list_has_only_the_row_that_stands_for_a_task() {
    let at_address = |id| {
        let Command::PutInstance(mut row) = task(id) else { unreachable!() };
        row.address = "10.0.0.7".into();
        Command::PutInstance(row)
    };
    let view = with(vec![at_address(MARATHON), at_address(MESOS)]);
    let web = service_key("web");
    let offers = [
        view.service(&web).expect(HELD),
        view.service_on(&web, &"n1".into()).expect(HELD),
        view.at_address(Tenant::DEFAULT, [10, 0, 0, 7].into()).expect(HELD).1,
    ];

    let mut lists = Vec::from(offers.map(|list| list.iter().map(|it| it.instance).collect()));
    lists.push(view.services(Tenant::DEFAULT).expect(HELD).value);
    lists.push(view.instances_on(&node_key("n1")).expect(HELD));
    lists.push(Vec::from_iter(view.instance_for(&instance_key("n1", MESOS)).expect(HELD)));

    for list in lists {
        assert_eq!(Vec::from_iter(list.iter().map(|row| row.id.as_str())), [MARATHON]);
    }
    assert_eq!(view.stored_on(&node_key("n1")).expect(HELD).len(), 2);
}

/// Executes steps such as `mesos/main shop_web.1 marathon` (source, task, framework) and `marathon/main /shop/web` (source,
/// app). A last word with `=` is a label. Returns the ids of the unconfirmed tasks.
fn unconfirmed_after(steps: &[&str]) -> String {
    let mut rig = Rig::new();
    rig.does(put_node("n1", 0, "10.0.0.1"));

    for step in steps {
        let words = Vec::from_iter(step.split(' '));
        let labels = words.iter().filter_map(|word| word.split_once('='));
        let labels: TextMap = labels.map(|(name, value)| (name.into(), value.into())).collect();
        let (kind, _) = words[0].split_once('/').expect("a kind and a name");

        let command = if words[1].starts_with('/') {
            let app = Arc::new(App { id: words[1].into(), ..App::default() });
            let app = DefinedApp { app, service: "web".into(), labels, is_suspended: false };
            Command::PutApp(Box::new(app))
        } else {
            let Command::PutInstance(mut row) = task(&format!("{kind}:{}", words[1])) else {
                unreachable!()
            };
            let facts =
                MesosTask { id: words[1].into(), framework: words[2].into(), ..Default::default() };
            row.mesos = Some(Arc::new(Mesos::Task(Box::new(facts))));
            row.meta = Some(labels);
            Command::PutInstance(row)
        };
        rig.reconciles(&format!("source/{}", words[0]), command);
    }

    let mut unconfirmed = Vec::new();
    for (id, health) in served(&rig.view) {
        let row = rig.instance("n1", &id).expect("it is listed");
        let has_reason = rig.view.assess(Tenant::DEFAULT, row).has(Reason::UnconfirmedByMarathon);

        assert_eq!(has_reason, health == Health::Critical, "{id}");
        if has_reason {
            unconfirmed.push(id);
        }
    }
    unconfirmed.join(" ")
}

#[test]
fn a_task_that_only_mesos_lists_is_unconfirmed_if_a_marathon_source_knows_its_app() {
    const APP: &str = "marathon/main /shop/web HAPROXY_GROUP=a";
    const OLD: &str = "marathon/main shop_web.0 m";
    const OLD_IN_MESOS: &str = "mesos/main shop_web.0 m";
    const NEW: &str = "mesos/main shop_web.1 m";
    const UNCONFIRMED: &str = "mesos:shop_web.1";

    for (steps, expected) in [
        (&[NEW][..], ""),
        (&[APP, NEW], UNCONFIRMED),
        (&[APP, "mesos/main shop_web.instance-1._app.1 m"], "mesos:shop_web.instance-1._app.1"),
        (&[APP, NEW, "marathon/main shop_web.1 m"], ""),
        (&[APP, "mesos/main shop.1 m", "mesos/main shop_web_2.1 m"], ""),
        // Without a task of the app, its labels tell it from a namesake in a Marathon that no source reads.
        (&[APP, "mesos/main shop_web.1 m HAPROXY_GROUP=a TEAM=x"], UNCONFIRMED),
        (&[APP, "mesos/main shop_web.1 m HAPROXY_GROUP=b"], ""),
        // With one, its framework does, even if a deployment that nobody has read changes the labels.
        (&[APP, OLD, "mesos/main shop_web.1 m HAPROXY_GROUP=b"], UNCONFIRMED),
        (&[APP, OLD, "mesos/main shop_web.1 other"], ""),
        (&[APP, OLD, OLD_IN_MESOS, "mesos/other shop_web.1 m"], ""),
        (&[APP, "marathon/main shop_web.0 hidden", OLD_IN_MESOS, NEW], UNCONFIRMED),
    ] {
        let reversed = Vec::from_iter(steps.iter().rev().copied());

        assert_eq!(unconfirmed_after(steps), expected, "{steps:?}");
        assert_eq!(unconfirmed_after(&reversed), expected, "{reversed:?}");
    }
}

/// Servers of older versions apply the same log, and must arrive at the same rows.
#[test]
fn an_app_raises_the_index_of_its_unconfirmed_tasks_without_writing_it() {
    let Command::PutInstance(mut row) = task(MESOS) else { unreachable!() };
    let facts = MesosTask { id: "web.1".into(), ..MesosTask::default() };
    row.mesos = Some(Arc::new(Mesos::Task(Box::new(facts))));
    let before = with(vec![Command::PutInstance(row)]);

    let app = Arc::new(App { id: "/web".into(), ..App::default() });
    let app = DefinedApp { app, service: "web".into(), ..DefinedApp::default() };
    let (view, _) = write(&before, vec![Command::PutApp(Box::new(app))]);

    check(&view, &[(MESOS, Health::Critical)]);
    assert_eq!(view.service_mark(&service_key("web")).expect(HELD).health, view.index());
    assert_eq!(view.state().services, before.state().services);
}

#[test]
fn a_task_is_gone_once_when_both_its_rows_are() {
    let gone = |view: &View| view.gone(&service_key("web"), 10, |_| true).len();

    let view = with(vec![task(MARATHON), task(MESOS)]);
    let (view, _) = write(&view, vec![remove(MESOS)]);
    assert_eq!(gone(&view), 0);

    let (view, _) = write(&view, vec![remove(MARATHON)]);
    assert_eq!(gone(&view), 1);
}
