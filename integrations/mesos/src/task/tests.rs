//! One task as an instance, field by field.

use super::*;
use model::{AddressSource, PortScope, TaskAddress, TaskPort};

fn text(name: &str) -> Text {
    Text::new(name)
}

fn port(number: u16, name: &str, protocol: &str) -> TaskPort {
    TaskPort { number, name: text(name), protocol: text(protocol), ..TaskPort::default() }
}

fn listed(task: MesosTask) -> Instance {
    let name = if task.name.is_empty() { text("web") } else { task.name.clone() };
    let task = ListedTask {
        id: "mesos:t".into(),
        host: "10.0.0.1".into(),
        task: MesosTask { name, host_addresses: vec![ip("10.0.0.1")], ..task },
        ..ListedTask::default()
    };
    task.listed().expect("it has a name").registration.instance
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect(text)
}

#[test]
fn a_service_has_the_name_of_the_tasks_dns_label() {
    for (name, expected) in [
        ("api.product", Some("api-product")),
        ("dev/kafka_Prod.eu-1", Some("devkafka-prod-eu-1")),
        ("--a--", Some("a")),
        ("-._-", None),
        ("…", None),
    ] {
        assert_eq!(service(name), expected.map(ServiceName::from), "{name}");
    }
    let long = |head: usize, tail: &str| "a".repeat(head) + tail;
    assert_eq!(service(&long(62, "-bbb")), Some(long(62, "b").as_str().into()));
    assert_eq!(service(&long(70, "")), Some(long(63, "").as_str().into()));
}

#[test]
fn several_ports_have_different_names() {
    #[track_caller]
    fn check(ports: &[(u16, &str, &str)], expected: &[&str]) {
        let ports = ports.iter().map(|(number, name, protocol)| port(*number, name, protocol));
        let instance = listed(MesosTask { ports: ports.collect(), ..MesosTask::default() });
        let names: Vec<&str> = instance.ports.iter().map(|port| port.name.as_str()).collect();
        assert_eq!(names, expected);
    }
    check(&[(80, "http", "tcp")], &[]);
    check(&[(80, "http", "tcp"), (81, "", "tcp"), (0, "x", "")], &["http", "81"]);
    check(&[(80, "a", ""), (81, "a", ""), (82, " ", "")], &["a", "81", "82"]);
    check(&[(53, "a", "tcp"), (53, "b", "udp"), (53, "", "udp")], &["a", "b", "53"]);
    check(&[(1, "2-1", ""), (1, "2-", ""), (2, "2", ""), (2, "", "")], &["2-1", "2-", "2", "2-2"]);
}

/// Marathon announces a port for each protocol and each network.
#[test]
fn a_port_that_is_announced_several_times_is_one_port() {
    let ports = [(53, "", "udp"), (80, "admin", "udp"), (80, "admin", "tcp"), (80, "admin", "tcp")];
    let listed = |ports: &[(u16, &str, &str)]| {
        let ports = ports.iter().map(|(number, name, protocol)| port(*number, name, protocol));
        listed(MesosTask { ports: ports.collect(), ..MesosTask::default() })
    };
    let instance = listed(&ports);
    let found = instance.ports.iter().map(|port| (port.name.as_str(), port.protocol.as_str()));
    assert_eq!(found.collect::<Vec<_>>(), [("53", "udp"), ("admin", "udp,tcp")]);
    let single = listed(&ports[1..]);
    assert_eq!((single.port, single.ports.len()), (80, 0));
}

#[test]
fn a_task_without_announced_ports_has_those_that_it_was_given() {
    let instance = listed(MesosTask { host_ports: vec![9092, 9093], ..MesosTask::default() });
    assert_eq!((instance.port, instance.ports.len()), (9092, 2));
    assert_eq!(listed(MesosTask::default()).port, 0);
}

#[test]
fn the_address_is_where_the_first_port_is_reached() {
    let own = TaskAddress { ip: ip("9.0.0.5"), from: AddressSource::NetworkInfo };
    for (scope, host_ports, expected) in [
        (PortScope::Host, vec![], ""),
        (PortScope::Container, vec![80], "9.0.0.5"),
        (PortScope::Unknown, vec![80], ""),
        (PortScope::Unknown, vec![], "9.0.0.5"),
    ] {
        let ports = vec![TaskPort { scope, ..port(80, "", "") }];
        let task = MesosTask { ports, host_ports, addresses: vec![own], ..MesosTask::default() };
        assert_eq!(listed(task).address, expected, "{scope:?}");
    }
}

/// The same number on the agent is another program's port.
#[test]
fn a_container_without_an_address_has_no_port_and_is_critical() {
    let of = |scope, number| TaskPort { scope, ..port(number, "", "") };
    let ports = vec![of(PortScope::Container, 80), of(PortScope::Host, 31000)];
    let task = MesosTask { name: "web".into(), ports, ..MesosTask::default() };
    let registration = |task: &MesosTask, phase| {
        let listed = ListedTask { task: task.clone(), phase, ..ListedTask::default() };
        listed.listed().expect("it has a name").registration
    };
    for (phase, expected) in [
        (Phase::Running, "the task has no address yet"),
        (Phase::Draining, "the task has no address yet"),
        (Phase::Killing, "the task is being killed"),
    ] {
        let Registration { instance, checks, .. } = registration(&task, phase);
        assert_eq!((instance.port, instance.ports.len()), (0, 0));
        let found = checks.iter().map(|check| (check.status.as_str(), check.output.as_str()));
        assert_eq!(found.collect::<Vec<_>>(), [("critical", expected)], "{phase:?}");
    }
    let own = TaskAddress { ip: ip("9.0.0.5"), from: AddressSource::NetworkInfo };
    let task = MesosTask { addresses: vec![own], ..task };
    let Registration { instance, checks, .. } = registration(&task, Phase::Running);
    // The other port is at the agent's address.
    assert_eq!((instance.address.as_str(), instance.port), ("9.0.0.5", 80));
    assert_eq!((instance.ports.len(), checks.len()), (0, 0));
}

#[test]
fn a_phase_other_than_running_has_a_check_that_says_so() {
    let health = |is_healthy| Health { name: "health".into(), is_healthy, output: Text::EMPTY };
    for (phase, health, expected) in [
        (Phase::Running, None, vec![]),
        (Phase::Running, Some(health(Some(true))), vec![("mesos:t:health", "passing")]),
        (Phase::Unhealthy, Some(health(None)), vec![("mesos:t:health", "critical")]),
        (Phase::Unhealthy, None, vec![("mesos:t:phase", "critical")]),
        (Phase::Draining, None, vec![("mesos:t:phase", "warning")]),
        (
            Phase::Unreachable,
            Some(health(Some(true))),
            vec![("mesos:t:health", "passing"), ("mesos:t:phase", "critical")],
        ),
    ] {
        let health = health.into_iter().collect();
        let checks = checks(&"mesos:t".into(), phase, PortPlace::Agent, health);
        let found = checks.iter().map(|check| (check.id.as_str(), check.status.as_str()));
        assert_eq!(found.collect::<Vec<_>>(), expected, "{phase:?}");
    }
}
