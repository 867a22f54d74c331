//! The apps of made-up rows: which tasks get traffic, where they are reached, and whose definition counts.

use super::*;
use catalog::{Command, drain};
use doubles::rows::{TaskRow, check, node, view};
use model::{AppCheck, Instance, Mesos, NamedPort, Phase, PortScope, Status, TaskPort};

fn options() -> Options {
    Options { groups: vec!["external".into()], health_check: true, ..Options::default() }
}

fn published() -> Vec<(String, String)> {
    vec![("HAPROXY_GROUP".into(), "external".into())]
}

/// A task of the app `/web` on the node `n1`, whose port 31000 is reached there.
fn task(id: &str) -> TaskRow {
    let port = TaskPort {
        number: 31000,
        scope: PortScope::Host,
        service_port: 10000,
        ..TaskPort::default()
    };
    TaskRow {
        id: id.into(),
        node: "n1".into(),
        app: app("/web", "1"),
        labels: published(),
        ports: vec![port],
        ..TaskRow::default()
    }
}

fn app(id: &str, version: &str) -> model::App {
    model::App {
        id: id.into(),
        version: version.into(),
        service_ports: vec![10000],
        ..model::App::default()
    }
}

/// An instance of the service `web` on the node `n1`.
fn instance(id: &str, change: impl FnOnce(&mut Instance)) -> Command {
    let mut instance = Instance {
        node: "n1".into(),
        id: id.into(),
        service: "Web".into(),
        port: 80,
        tags: ["HAPROXY_GROUP=external".into()].into(),
        ..Instance::default()
    };
    change(&mut instance);
    Command::PutInstance(Box::new(instance))
}

fn found(commands: Vec<Command>, options: &Options) -> Apps {
    let nodes = [node("n1", "10.0.0.1"), node("n2", "db.example")];
    let entries = nodes.into_iter().chain(commands).map(|command| catalog::Entry {
        owner: writer_of(&command),
        ..doubles::entry(vec![command])
    });

    let applied = catalog::apply(&View::default(), (1..).map(Index).zip(entries));
    assert!(applied.outcomes.iter().all(|outcome| matches!(outcome, catalog::Outcome::Done(_))));

    apps(&applied.view, options).expect("a server holds all rows")
}

/// Some checks have their role only if the right owner writes them.
fn writer_of(command: &Command) -> Owner {
    let Command::PutCheck(check) = command else { return Owner::http() };

    match check.id.as_str() {
        "marathon:t:phase" => Owner::source("marathon", "main"),
        "marathon:t:machine-gone" => Owner::leader(),
        _ => Owner::http(),
    }
}

/// The condition of each task, by id.
fn conditions(apps: &Apps) -> Vec<(&str, Condition)> {
    let tasks = apps.apps.iter().flat_map(|app| &app.tasks);
    tasks.map(|task| (task.instance.id.as_str(), task.condition)).collect()
}

#[test]
fn phase_and_health_checks_decide_whether_a_task_gets_traffic() {
    const READY: Option<Condition> = Some(Condition::Ready);
    const LEAVING: Option<Condition> = Some(Condition::Leaving);
    const OUT: Option<Condition> = None;
    let good = Some(true);
    let bad = Some(false);
    let none = None;
    // Expected with `health_check`, with `any_alive` too, and without both.
    for (phase, health, expected) in [
        (Phase::Staging, vec![], [OUT, OUT, OUT]),
        (Phase::Running, vec![], [READY, READY, READY]),
        (Phase::Running, vec![good], [READY, READY, READY]),
        (Phase::Unhealthy, vec![bad], [OUT, OUT, READY]),
        (Phase::Unhealthy, vec![none], [OUT, OUT, READY]),
        (Phase::Unhealthy, vec![good, bad], [OUT, READY, READY]),
        (Phase::Unhealthy, vec![good], [OUT, OUT, READY]),
        (Phase::Unreachable, vec![], [READY, READY, READY]),
        (Phase::Unreachable, vec![good], [READY, READY, READY]),
        (Phase::Unreachable, vec![bad], [OUT, OUT, READY]),
        (Phase::Draining, vec![good], [READY, READY, READY]),
        (Phase::Killing, vec![good], [LEAVING, LEAVING, LEAVING]),
    ] {
        let row = TaskRow { phase, health: health.clone(), ..task("t") };
        let mut commands = row.commands();
        if phase == Phase::Unreachable {
            commands.push(check("n1", "marathon:t", "marathon:t:phase", Status::Critical));
            commands.push(check("n1", "", "serfHealth", Status::Critical));
        }
        let any = Options { any_alive: true, ..options() };
        let off = Options { health_check: false, ..options() };
        for (options, expected) in [options(), any, off].iter().zip(expected) {
            let found = found(commands.clone(), options);
            let expected: Vec<_> = expected.map(|it| ("marathon:t", it)).into_iter().collect();
            assert_eq!(conditions(&found), expected, "{phase:?} {health:?}");
            // The app keeps its ports without a task.
            assert_eq!(found.apps.len(), 1);
        }
    }
}

#[test]
fn a_flapping_task_gets_no_traffic_unless_health_is_ignored() {
    let task = TaskRow { health: vec![Some(true)], ..task("t") };
    let before = view([node("n1", "10.0.0.1")].into_iter().chain(task.commands()));
    let mark = check("n1", "marathon:t", "_flapping:marathon:t", Status::Critical);
    let entry = catalog::Entry { owner: Owner::leader(), ..doubles::entry(vec![mark]) };
    let damped = catalog::apply(&before, [(Index(before.index().0 + 1), entry)]).view;
    let any = Options { any_alive: true, ..options() };
    let off = Options { health_check: false, ..options() };
    for (options, expected) in [(options(), 0), (any, 0), (off, 1)] {
        assert_eq!(conditions(&apps(&damped, &options).unwrap()).len(), expected);
    }
}

#[test]
fn operators_and_mesos_can_take_a_task_out_of_use() {
    let other = |phase: Phase| {
        let mut row = Instance {
            node: "n1".into(),
            id: "mesos:t".into(),
            service: "web".into(),
            ..Instance::default()
        };
        row.phase = phase;
        row.mesos = Some(Arc::new(Mesos::Task(Box::default())));
        Command::PutInstance(Box::new(row))
    };
    let drained = |id: &str| {
        let row = Instance { node: "n1".into(), id: id.into(), ..Instance::default() };
        Command::PutCheck(Box::new(drain::check(&row, "new kernel", model::Timestamp(0))))
    };
    let maintenance = |id: &str, name: &str| check("n1", id, name, Status::Critical);
    // The last column is the condition if another task is ready.
    for (commands, alone, beside) in [
        (vec![drained("marathon:t")], Condition::Draining, Condition::Draining),
        (vec![other(Phase::Running), drained("mesos:t")], Condition::Draining, Condition::Draining),
        (vec![other(Phase::Draining)], Condition::Ready, Condition::Draining),
        (
            vec![check("n1", "", "serfHealth", Status::Critical)],
            Condition::Ready,
            Condition::Draining,
        ),
        (
            vec![check("n1", "marathon:t", "marathon:t:machine-gone", Status::Critical)],
            Condition::Ready,
            Condition::Draining,
        ),
        (vec![check("n1", "", "disk", Status::Critical)], Condition::Ready, Condition::Draining),
        (vec![other(Phase::Killing)], Condition::Leaving, Condition::Leaving),
        (vec![other(Phase::Unhealthy)], Condition::Ready, Condition::Ready),
        (
            vec![maintenance("marathon:t", "_service_maintenance:marathon:t")],
            Condition::Withdrawn,
            Condition::Withdrawn,
        ),
        (vec![maintenance("", "_node_maintenance")], Condition::Withdrawn, Condition::Withdrawn),
    ] {
        let all = [task("t").commands(), commands.clone()].concat();
        assert_eq!(conditions(&found(all.clone(), &options())), [("marathon:t", alone)]);
        let second = TaskRow { node: "n2".into(), ..task("u") }.commands();
        let both = found([all, second].concat(), &options());
        assert_eq!(conditions(&both), [("marathon:t", beside), ("marathon:u", Condition::Ready)]);
    }
}

#[test]
fn a_port_is_reached_at_the_host_or_at_the_task() {
    let port = |number, scope, service_port| TaskPort {
        number,
        scope,
        service_port,
        ..TaskPort::default()
    };
    let endpoints = |node: &str, addresses: &[&str], ports: &[TaskPort]| -> Vec<String> {
        let mut row = task("t");
        row.app.service_ports = vec![1, 2];
        row.node = node.into();
        row.addresses = addresses.iter().map(|address| (*address).into()).collect();
        row.ports = ports.to_vec();
        let found = found(row.commands(), &options());
        let endpoints = found.apps[0].tasks[0].endpoints.iter();
        endpoints.map(|endpoint| endpoint.address.map_or("-".into(), |it| it.to_string())).collect()
    };
    let host = port(31000, PortScope::Host, 1);
    let own = port(80, PortScope::Container, 2);
    let both = [host.clone(), own.clone()];
    assert_eq!(endpoints("n1", &["9.0.0.1"], &both), ["10.0.0.1:31000", "9.0.0.1:80"]);
    assert_eq!(endpoints("n1", &["fd00::1"], &both), ["10.0.0.1:31000", "[fd00::1]:80"]);
    assert_eq!(endpoints("n1", &[], &both), ["10.0.0.1:31000", "-"]);
    assert_eq!(endpoints("n2", &["9.0.0.1"], &both), ["-", "9.0.0.1:80"]);
    assert_eq!(endpoints("n1", &[], &[host]), ["10.0.0.1:31000", "-"]);
    assert_eq!(endpoints("n1", &["9.0.0.1"], &[own]), ["-", "9.0.0.1:80"]);
}

#[test]
fn the_newest_definition_of_a_task_with_traffic_counts() {
    let row = |id: &str, version: &str, phase| {
        let mut row = TaskRow { phase, ..task(id) };
        row.app.version = version.into();
        row.app.checks = vec![AppCheck { path: version.into(), ..AppCheck::default() }];
        row.commands()
    };
    let version = |rows: [Vec<Command>; 3]| {
        let found = found(rows.concat(), &options());
        let definition = &found.apps[0].definition;
        assert_eq!(definition.checks[0].path, definition.version);
        definition.version.to_string()
    };
    assert_eq!(
        version([
            row("a", "2", Phase::Running),
            row("b", "3", Phase::Staging),
            row("c", "1", Phase::Running)
        ]),
        "2"
    );
    assert_eq!(
        version([
            row("a", "2", Phase::Staging),
            row("b", "3", Phase::Staging),
            row("c", "1", Phase::Staging)
        ]),
        "3"
    );
    assert_eq!(
        version([
            row("a", "2", Phase::Running),
            row("b", "3", Phase::Running),
            row("c", "1", Phase::Running)
        ]),
        "3"
    );
}

#[test]
fn instances_with_labels_are_an_app() {
    #[track_caller]
    fn check(change: impl FnOnce(&mut Instance), expected: &[(&str, &str)]) {
        let found = found(vec![instance("web-1", change)], &options());
        let apps = found
            .apps
            .iter()
            .inspect(|app| assert_eq!((app.id.as_str(), app.tasks.len()), ("web", 1)));
        let labels: Vec<(&str, &str)> = apps
            .flat_map(|app| &app.definition.labels)
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        assert_eq!((labels, found.diagnostics), (expected.to_vec(), vec![]));
    }
    let group = ("HAPROXY_GROUP", "external");
    check(|_| {}, &[group]);
    check(
        |row| row.tags = ["haproxy_0_vhost = x.example".into()].into(),
        &[("HAPROXY_0_VHOST", "x.example")],
    );
    check(
        |row| {
            row.meta = Some(
                [("HAPROXY_0_PORT".into(), "10000".into()), ("team".into(), "a".into())].into(),
            );
        },
        &[("HAPROXY_0_PORT", "10000"), group],
    );
    check(|row| row.tags = ["HAPROXY_GROUP".into(), "external".into()].into(), &[]);
    check(|row| row.kind = "connect-proxy".into(), &[]);
}

#[test]
fn the_oldest_served_labels_define_a_service_and_the_others_are_variants() {
    let port = |id: &str, port: &str| {
        let tag = Text::from(format!("HAPROXY_0_PORT={port}"));
        instance(id, |row| row.tags = [tag].into())
    };
    let critical = |id| check("n1", id, id, Status::Critical);

    for (commands, expected) in [
        (vec![port("a", "1"), port("b", "2")], "1 2"),
        (vec![port("b", "2"), port("a", "1")], "2 1"),
        (vec![port("a", "1"), port("b", "2"), port("a", "3")], "2 3"),
        (vec![port("a", "1"), port("b", "2"), port("c", "1"), port("d", "3")], "1 2 3"),
        (vec![port("a", "1"), port("b", "1")], "1"),
        (vec![port("a", "1"), port("b", "2"), critical("a")], "2"),
        (vec![port("a", "1"), port("b", "2"), critical("b")], "1"),
    ] {
        let found = found(commands, &options());
        let [app] = &found.apps[..] else { panic!("{found:?}") };

        let variants = app.variants.iter().map(|variant| &variant.definition);
        let definitions = [&app.definition].into_iter().chain(variants);
        let ports = definitions.map(|it| it.labels.get("HAPROXY_0_PORT").unwrap().as_str());
        assert_eq!(Vec::from_iter(ports).join(" "), expected);
    }
}

#[test]
fn a_healthy_instance_without_labels_is_noted_and_gets_no_traffic() {
    let bare = || instance("bare", |row| row.tags = [].into());
    let of_other_service = instance("db", |row| {
        row.tags = [].into();
        row.service = "db".into();
    });

    for (further, expected) in [
        (vec![bare()], Some("bare")),
        (vec![bare(), check("n1", "bare", "c", Status::Critical)], None),
        (vec![of_other_service], None),
    ] {
        let found = found([vec![instance("a", |_| {})], further].concat(), &options());
        let [app] = &found.apps[..] else { panic!("{found:?}") };

        assert_eq!(app.unlabelled.as_ref().map(|key| key.id.as_str()), expected);
        assert_eq!(app.tasks.len(), 1);
    }
}

/// An HTTP check in the definition would switch the service's port from mode `tcp` to `http`.
#[test]
fn the_http_check_of_a_service_is_not_part_of_its_definition() {
    let details = model::CheckDetails { kind: "http".into(), ..Default::default() };
    let http_check = Command::PutCheck(Box::new(model::Check {
        node: "n1".into(),
        id: model::CheckId::new("service:web-1"),
        instance: "web-1".into(),
        status: Status::Passing,
        details: details.into(),
        ..Default::default()
    }));

    let found = found(vec![instance("web-1", |_| {}), http_check], &options());
    assert!(found.apps[0].definition.checks.is_empty());
}

#[test]
fn health_decides_about_services_as_in_dns() {
    #[track_caller]
    fn is_ready(checks: &[(&str, &str, Status)], options: &Options) -> bool {
        let mut commands = vec![instance("web-1", |_| {})];
        let checks =
            checks.iter().map(|(instance, id, status)| check("n1", instance, id, status.clone()));
        commands.extend(checks);
        let found = found(commands, options);
        conditions(&found) == [("web-1", Condition::Ready)]
    }
    let any = Options { any_alive: true, ..options() };
    let off = Options { health_check: false, ..options() };
    let warning = [("web-1", "a", Status::Warning), ("", "b", Status::Warning)];
    assert!(is_ready(&warning, &options()));
    let half = [("web-1", "a", Status::Critical), ("web-1", "b", Status::Passing)];
    assert!(!is_ready(&half, &options()) && is_ready(&half, &any) && is_ready(&half, &off));
    let dead_agent = [("", "serfHealth", Status::Critical), ("web-1", "b", Status::Passing)];
    assert!(is_ready(&dead_agent, &options()), "the only instance is a last resort");
    let of_node = [("", "disk", Status::Critical), ("web-1", "b", Status::Passing)];
    assert!(
        !is_ready(&of_node, &options()) && !is_ready(&of_node, &any) && is_ready(&of_node, &off)
    );
}

#[test]
fn a_service_is_reached_at_its_port_and_its_other_named_ports() {
    let ports = |row: &mut Instance| {
        let port = |name: &str, number, is_default| NamedPort {
            name: name.into(),
            number,
            is_default,
            ..NamedPort::default()
        };
        row.name_ports(vec![port("admin", 81, false), port("http", 80, true)]).expect("valid");
        row.address = "fd00::5".into();
    };
    let found = found(vec![instance("web-1", ports)], &options());
    let task = &found.apps[0].tasks[0];
    let endpoints: Vec<String> =
        task.endpoints.iter().filter_map(|port| port.address).map(|it| it.to_string()).collect();
    assert_eq!(endpoints, ["[fd00::5]:80", "[fd00::5]:81"]);
    assert_eq!(
        (task.host.as_str(), &found.apps[0].definition.service_ports[..]),
        ("10.0.0.1", &[0, 0][..])
    );
}

#[test]
fn an_instance_that_cannot_be_reached_is_reported() {
    #[track_caller]
    fn check(change: impl FnOnce(&mut Instance), expected: &str) {
        let found = found(vec![instance("web-1", change)], &options());
        let details: Vec<&str> = found.diagnostics.iter().map(|it| it.detail.as_str()).collect();
        assert_eq!(details, [expected]);
    }
    check(|row| row.port = 0, "instance web-1 on n1: it has no port");
    check(|row| row.port = 65536, "instance web-1 on n1: it has no port");
    check(
        |row| row.address = "a.example\n".into(),
        "instance web-1 on n1: its address, a.example\\n, is no IP address; register it with one",
    );
    check(
        |row| row.node = "n2".into(),
        "instance web-1 on n2: its address, db.example, is no IP address; register it with one",
    );
}

#[test]
fn as_many_old_tasks_are_drained_as_new_ones_replace() {
    let app = |colour: &str, desired: u32, tasks: usize, labels: &[(&str, &str)]| {
        let id = format!("/pay-{colour}");
        let row = |number: usize| {
            let mut row = task(&format!("{colour}{number}"));
            row.app = model::App { instances: desired, ..app(&id, colour) };
            let group =
                [("HAPROXY_DEPLOYMENT_GROUP", "pay"), ("HAPROXY_DEPLOYMENT_STARTED_AT", colour)];
            let labels = group.iter().chain(labels);
            row.labels.extend(labels.map(|(name, value)| ((*name).into(), (*value).into())));
            row.commands()
        };
        (0..tasks).flat_map(row).collect::<Vec<Command>>()
    };
    // `blue` sorts before `green`, so it is the old one.
    let drained = |old: (u32, usize), new: (u32, usize), labels: &[(&str, &str)]| {
        let commands = [app("green", new.0, new.1, labels), app("blue", old.0, old.1, labels)];
        let found = found(commands.concat(), &options());
        let [app] = &found.apps[..] else { panic!("{found:?}") };
        assert_eq!((app.id.as_str(), app.definition.version.as_str()), ("/pay", "blue"));
        assert_eq!(app.tasks.len(), old.1 + new.1);
        let draining = app.tasks.iter().filter(|task| task.condition == Condition::Draining);
        let ids: Vec<&str> = draining.map(|task| task.instance.id.as_str()).collect();
        assert!(
            ids.iter().enumerate().all(|(at, id)| *id == format!("marathon:blue{at}")),
            "{ids:?}"
        );
        ids.len()
    };
    let target = |count| {
        [("HAPROXY_DEPLOYMENT_NEW_INSTANCES", "0"), ("HAPROXY_DEPLOYMENT_TARGET_INSTANCES", count)]
    };
    assert_eq!(drained((3, 3), (1, 1), &target("3")), 1);
    assert_eq!(drained((3, 3), (3, 2), &target("3")), 2);
    assert_eq!(drained((3, 3), (3, 3), &target("3")), 3);
    assert_eq!(drained((1, 1), (3, 3), &target("3")), 1);
    assert_eq!(drained((3, 3), (1, 1), &target("4")), 0);
    assert_eq!(drained((3, 3), (1, 1), &target("x")), 0);
    assert_eq!(drained((3, 3), (3, 3), &[]), 3);
    assert_eq!(drained((1, 1), (1, 1), &[]), 1);
    // A new task that has not started replaces nothing.
    assert_eq!(drained((1, 1), (1, 0), &[]), 0);
}

#[test]
fn of_two_apps_that_both_remain_the_one_scaled_last_is_the_new_one() {
    let row = |colour: &str, scaled: &str| {
        let mut row = task(colour);
        row.app = model::App { instances: 1, scaled: scaled.into(), ..app(colour, colour) };
        let labels = [
            ("HAPROXY_DEPLOYMENT_GROUP", "pay"),
            ("HAPROXY_DEPLOYMENT_STARTED_AT", colour),
            ("HAPROXY_DEPLOYMENT_NEW_INSTANCES", "1"),
            ("HAPROXY_DEPLOYMENT_TARGET_INSTANCES", "1"),
        ];
        row.labels.extend(labels.map(|(name, value)| (name.into(), value.into())));
        row.commands()
    };
    for (blue, green, old) in [("1", "2", "blue"), ("2", "1", "green")] {
        let found = found([row("blue", blue), row("green", green)].concat(), &options());
        let [app] = &found.apps[..] else { panic!("{found:?}") };
        assert_eq!(app.definition.version, old);
        let is_drained = |task: &&Task| task.condition == Condition::Draining;
        let drained: Vec<&str> =
            app.tasks.iter().filter(is_drained).map(|task| task.instance.id.as_str()).collect();
        assert_eq!(drained, [format!("marathon:{old}")]);
    }
}

#[test]
fn a_task_that_mesos_reports_first_does_not_compete_with_its_app() {
    for (task_id, group, expected) in [
        ("shop_web.1f0c", "external", &["/shop/web"][..]),
        ("shop_web.instance-1f0c._app.1", "external", &["/shop/web"]),
        ("other.1f0c", "external", &["/shop/web", "web"]),
        ("shop_web.1f0c", "internal", &["/shop/web", "web"]),
    ] {
        let defined = DefinedApp {
            app: Arc::new(app("/shop/web", "1")),
            service: "web".into(),
            labels: [("HAPROXY_GROUP".into(), group.into())].into_iter().collect(),
            is_suspended: false,
        };
        let task = model::MesosTask { id: task_id.into(), ..Default::default() };
        let row = instance("mesos:t", |row| {
            row.meta = Some([("HAPROXY_GROUP".into(), "external".into())].into_iter().collect());
            row.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
        });

        let found = found(vec![Command::PutApp(defined.into()), row], &options());

        let ids = Vec::from_iter(found.apps.iter().map(|app| app.id.as_str()));
        assert_eq!(ids, expected, "{task_id} {group}");
    }
}

/// The containers of an instance of the pod `web`, each given as `NAME` or `NAME:PUBLIC_PORT`. They listen from `first` on.
fn pod(containers: &str, first: u16) -> Vec<Command> {
    let mut commands = Vec::new();
    for (number, container) in (first..).zip(containers.split(' ')) {
        let (name, public) = container.split_once(':').unwrap_or((container, ""));
        let id = format!("web.instance-{first}.{name}.1");
        let task = model::MesosTask {
            id: Text::new(&id),
            discovery_name: "web".into(),
            ports: vec![TaskPort { number, name: Text::new(name), ..TaskPort::default() }],
            ..model::MesosTask::default()
        };
        let service = if number == first { "web".to_owned() } else { format!("{name}-web") };

        commands.push(instance(&format!("marathon:{id}"), |row| {
            row.service = service.as_str().into();
            row.port = number.into();
            row.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
            if !public.is_empty() {
                let label = (Text::new("HAPROXY_0_PORT"), Text::new(public));
                row.meta = Some([label].into_iter().collect());
            }
        }));
    }
    commands
}

#[test]
fn a_pod_keeps_its_port_and_serves_it_from_both_versions_during_a_rollout() {
    use crate::routes::{Memory, routes};

    let rival = instance("rival", |row| {
        row.service = "rival".into();
        row.tags = ["HAPROXY_GROUP=external".into(), "HAPROXY_0_PORT=7000".into()].into();
    });

    for (old, new, expected) in [
        ("app proxy:7000", "app envoy:7000", [101, 201]),
        ("app:7000", "exporter app:7000", [100, 201]),
        ("app:7000", "app envoy:7000", [100, 201]),
        ("app envoy:7000", "app:7000", [101, 200]),
        ("app:7000 admin:7001", "app:7001 admin:7000", [100, 201]),
    ] {
        let mut memory = Memory::default();
        for (rows, expected) in [
            (pod(old, 100), &expected[..1]),
            ([vec![rival.clone()], pod(old, 100), pod(new, 200)].concat(), &expected[..]),
            ([vec![rival.clone()], pod(new, 200)].concat(), &expected[1..]),
        ] {
            let routed = routes(&found(rows, &options()).apps, &options(), &memory);
            memory.accept(&routed);

            let public = routed.routes.iter().filter(|route| route.port == 7000);
            let servers = public.flat_map(|route| &route.servers);
            let ports: Vec<u16> = servers.map(|server| server.address.port()).collect();
            assert_eq!(ports, expected, "from {old} to {new}: {:?}", routed.diagnostics);
        }
    }
}
