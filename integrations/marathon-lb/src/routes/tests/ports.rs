//! From rows to servers: which port of a task is published, and where it is checked.

use super::options;
use crate::apps::{apps, listed};
use crate::routes::{Memory, Routed, routes};
use catalog::Command;
use doubles::rows::{self, TaskRow};
use model::{AppCheck, DefinedApp, PortScope, TaskPort};
use rutter_core::{BalancedApp, BalancedTask};
use std::sync::Arc;

/// A task of `/web`. Each of its ports is written as `NAME:SERVICE_PORT:NUMBER`.
fn task(version: &str, ports: &str) -> TaskRow {
    let ports: Vec<TaskPort> = ports.split(' ').map(port).collect();
    let app = model::App {
        id: "/web".into(),
        version: version.into(),
        service_ports: ports.iter().map(|port| port.service_port).collect(),
        ..model::App::default()
    };

    let row = TaskRow { id: version.into(), node: "n".into(), app, ports, ..TaskRow::default() };
    labelled(row, "GROUP=external")
}

fn port(text: &str) -> TaskPort {
    let fields: Vec<&str> = text.split(':').collect();

    TaskPort {
        name: fields[0].into(),
        service_port: fields[1].parse().unwrap(),
        number: fields[2].parse().unwrap(),
        ..TaskPort::default()
    }
}

fn labelled(mut row: TaskRow, labels: &str) -> TaskRow {
    for (name, value) in labels.split(' ').filter_map(|label| label.split_once('=')) {
        row.labels.push((format!("HAPROXY_{name}"), value.to_owned()));
    }
    row
}

/// The routes of these tasks, of which the first has the present definition.
fn routed(tasks: &[TaskRow], memory: &Memory) -> Routed {
    let app = Arc::new(tasks[0].app.clone());
    let present = DefinedApp { app, service: "web".into(), ..DefinedApp::default() };
    let mut commands = vec![rows::node("n", "10.0.0.1"), Command::PutApp(present.into())];
    commands.extend(tasks.iter().flat_map(TaskRow::commands));

    let found = apps(&rows::view(commands), &options()).unwrap();
    routes(&found.apps, &options(), memory)
}

/// Each server as `SERVICE_PORT>PORT`.
fn servers(routed: &Routed) -> String {
    let servers = routed.routes.iter().flat_map(|route| {
        route.servers.iter().map(|server| format!("{}>{}", route.port, server.address.port()))
    });

    servers.collect::<Vec<_>>().join(" ")
}

/// The mode of the first port, the kind of its check, and the port that is checked.
fn first_check(routed: &Routed) -> String {
    let route = &routed.routes[0];
    let is_request = route.checks_by_request();

    let mode = if route.is_http { "http" } else { "tcp" };
    let kind = if is_request { "request" } else { "connect" };
    let server = &route.servers[0];
    format!("{mode}, {kind} {}", server.check_port.unwrap_or(server.address.port()))
}

fn at_fixed_port(protocol: &str) -> AppCheck {
    AppCheck { protocol: protocol.into(), port: Some(8081), ..AppCheck::default() }
}

#[test]
fn a_service_port_leads_to_the_same_port_in_all_versions() {
    for (present, other, expected) in [
        (":1000:3", ":1001:1 :1000:2", "1000>2 1000>3"),
        (":1001:2 :1000:3", ":1000:1", "1000>1 1000>3 1001>2"),
        ("http:1002:3", "admin:1001:1 http:1000:2", "1002>2 1002>3"),
        ("http:1000:3", ":0:1 :0:2", "1000>3"),
    ] {
        // After a rollback, the other version is the newer one.
        for version in ["1", "3"] {
            let tasks = [task("2", present), task(version, other)];
            assert_eq!(servers(&routed(&tasks, &Memory::default())), expected, "{other} {version}");
        }
    }
}

#[test]
fn the_last_good_definition_finds_its_ports_in_newer_tasks_after_a_restart() {
    let mut memory = Memory::default();
    memory.accept(&routed(&[task("1", "http:1000:1")], &memory));
    let memory = serde_json::from_str(&serde_json::to_string(&memory).unwrap()).unwrap();

    let broken = labelled(task("2", "admin:1001:2 http:1002:3"), "0_PORT=none");

    assert_eq!(servers(&routed(&[broken], &memory)), "1000>3");
}

#[test]
fn the_ports_of_blue_and_green_match_by_name_or_else_by_position() {
    for (ports, expected) in
        [("admin:1001:2 http:1002:3", "1000>1 1000>3"), ("www:1001:2", "1000>1 1000>2")]
    {
        let mut green = task("2", ports);
        green.app.id = "/web-green".into();
        let tasks =
            [task("1", "http:1000:1"), green].map(|row| labelled(row, "DEPLOYMENT_GROUP=g"));

        assert_eq!(servers(&routed(&tasks, &Memory::default())), expected);
    }
}

#[test]
fn a_check_is_repeated_only_where_it_reaches_the_task_and_never_overrides_the_mode() {
    use PortScope::{Container, Host, Unknown};
    const HTTP: &str = "0_MODE=http";
    const SECOND: &str = "0_BACKEND_HEALTHCHECK_PORT_INDEX=1";
    let inside = at_fixed_port("MESOS_HTTP");
    let by_index = AppCheck { port: None, port_index: Some(1), ..inside.clone() };

    for (check, scopes, labels, expected) in [
        (&inside, [Host, Host], &[HTTP][..], "http, connect 1"),
        (&at_fixed_port("MESOS_TCP"), [Host, Container], &[], "tcp, connect 1"),
        (&inside, [Host, Host], &[HTTP, SECOND], "http, request 2"),
        (&inside, [Unknown, Unknown], &[HTTP], "http, request 8081"),
        (&inside, [Container, Host], &[HTTP], "http, request 8081"),
        (&at_fixed_port("HTTP"), [Host, Host], &[], "http, request 8081"),
        (&by_index, [Host, Container], &[SECOND], "http, connect 1"),
        (&by_index, [Host, Host], &[SECOND], "http, request 2"),
        (&by_index, [Host, Host], &["0_MODE=tcp", SECOND], "tcp, request 2"),
    ] {
        let mut row = labelled(task("1", ":1000:1 :1001:2"), &labels.join(" "));
        row.app.checks = vec![check.clone()];
        row.addresses = vec!["9.0.0.1".into()];
        for (port, scope) in row.ports.iter_mut().zip(scopes) {
            port.scope = scope;
        }

        let found = first_check(&routed(&[row], &Memory::default()));
        assert_eq!(found, expected, "{check:?} {scopes:?} {labels:?}");
    }
}

#[test]
fn a_command_checks_a_containers_port_through_its_mapping() {
    for (mapped_ports, expected) in [([80, 8081], "tcp, connect 2"), ([80, 81], "tcp, connect 1")] {
        let mut app = task("1", ":1000:1 :1001:2").app;
        app.checks = vec![at_fixed_port("MESOS_TCP")];
        let endpoints = vec!["10.0.0.1:1".parse().ok(), "10.0.0.1:2".parse().ok()];
        let app = BalancedApp {
            app: Arc::new(app),
            settings: [("HAPROXY_GROUP".into(), "external".into())].into_iter().collect(),
            mapped_ports: mapped_ports.into(),
            tasks: vec![BalancedTask { endpoints, ..BalancedTask::default() }],
        };

        let routed = routes(&listed::apps(&[app], false).apps, &options(), &Memory::default());
        assert_eq!(first_check(&routed), expected);
    }
}
