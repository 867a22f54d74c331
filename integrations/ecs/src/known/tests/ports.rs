//! Which port a task gets, in either order of its containers.

use super::*;
use crate::documents::Balancer;

const TCP: bool = false;
const UDP: bool = true;

/// A task whose container `app` has these TCP ports, beside the optional container `sidecar` with port 2000.
fn with_sidecar(ports: &[u16], is_udp: bool) -> Case {
    let mut case = case(Network::Awsvpc, ports);
    case.definition.containers.push(ContainerDefinition {
        name: "sidecar".into(),
        is_optional: true,
        ports: vec![PortMapping { name: Text::EMPTY, container_port: 2000, is_udp }],
        ..Default::default()
    });
    case
}

impl Case {
    fn balanced(mut self, container: &str, container_port: u16) -> Case {
        let container_name = container.into();
        self.service.balancers.push(Balancer {
            container_name,
            container_port,
            ..Default::default()
        });
        self
    }

    fn published(mut self, container: usize, key: &str, value: &str) -> Case {
        let labels = [(Text::new(key), Text::new(value))];
        self.definition.containers[container].labels = labels.into_iter().collect();
        self
    }

    fn superseded(mut self) -> Case {
        let id = self.task.started_by.clone();
        self.service.deployments =
            vec![Deployment { id, is_superseded: true, ..Default::default() }];
        self
    }
}

fn port_in(set: &Set) -> Option<u16> {
    let instance = &set.items().next().unwrap().services[0].instances[0];
    instance.attributes.get(attribute::PORT).map(|port| port.parse().unwrap())
}

#[track_caller]
fn check_port(mut case: Case, expected: Option<u16>) {
    assert_eq!(port_in(&case.set("")), expected);

    case.definition.containers.reverse();
    assert_eq!(port_in(&case.set("")), expected, "with the sidecar first");
}

#[test]
fn the_port_is_that_of_the_registry_then_a_label_then_the_load_balancer() {
    let plain = with_sidecar(&[80, 81, 82, 83], TCP);
    let balanced = plain.clone().balanced("app", 81);
    let labelled = balanced.clone().labelled(&[("port", "82")]);

    for (case, port) in [(plain, 80), (balanced, 81), (labelled, 82)] {
        for registry in ["srv-local", "srv-unknown"] {
            check_port(case.clone().registered(registry, 0, 0), Some(port));
            check_port(case.clone().registered(registry, 0, 83), Some(83));
        }
        check_port(case, Some(port));
    }
}

#[test]
fn a_sidecar_supplies_the_port_only_if_it_is_named() {
    let case = || with_sidecar(&[80], TCP);

    check_port(with_sidecar(&[], TCP), None);
    check_port(case().balanced("sidecar", 2000), Some(2000));
    check_port(case().balanced("sidecar", 2000).balanced("app", 80), Some(80));
    check_port(case().balanced("app", 80).labelled(&[("container", "sidecar")]), Some(2000));
    check("", case(), "web-1.prod.local [A, Srv] 10.0.0.1:80 Running");
}

#[test]
fn a_udp_port_is_the_last_resort() {
    for (ports, expected) in [(&[80][..], 80), (&[], 2000)] {
        let mut case = with_sidecar(ports, UDP);
        case.definition.containers[1].is_optional = false;
        check_port(case, Some(expected));
    }
}

#[test]
fn a_service_that_labels_name_has_their_port_and_an_invalid_port_is_reported() {
    let case = case(Network::Bridge, &[80, 81]).registered("srv-local", 0, 80);

    let named = case.clone().labelled(&[("service", "admin"), ("port", "81")]);
    check(r#"map = ["label"]"#, named, "admin.prod.local [A, Srv] 10.9.0.1:30081 Running");
    check(
        "",
        case.labelled(&[("port", "http")]),
        "srv-local 10.9.0.1:30080 Running; label cannot be used",
    );
}

#[test]
fn a_task_keeps_its_port_when_a_deployment_moves_the_load_balancer() {
    let case = || with_sidecar(&[80, 81], TCP);
    let mut known = case().balanced("app", 81).polled("");
    case().complete(&mut known, |_| false);

    let found = vec![case().balanced("app", 80).superseded().service];
    known.apply_services("Prod", Ok(Descriptions { found, ..Default::default() }));
    assert_eq!(port_in(&case().complete(&mut known, |_| false)), Some(81));

    // A task that was never listed cannot have started with a port that its definition lacks.
    check_port(case().balanced("app", 90).superseded(), Some(80));
    check_port(case().registered("srv-local", 0, 90).superseded(), Some(80));
}

#[test]
fn labels_for_haproxy_or_a_virtual_ip_select_their_container() {
    let optional = with_sidecar(&[80], TCP);
    let mut essential = optional.clone();
    essential.definition.containers[1].is_optional = false;

    for key in ["HAPROXY_GROUP", "haproxy_0_port", "VIP_0"] {
        check_port(essential.clone().published(0, key, "1"), Some(80));
        check_port(optional.clone().published(1, key, "1"), Some(2000));
        check_port(optional.clone().published(1, key, "1").published(0, key, "1"), Some(80));
    }

    let grouped = essential.published(1, "HAPROXY_GROUP", "external");
    check_port(grouped.published(0, "HAPROXY_0_PORT", "1"), Some(80));
}

#[test]
fn the_container_with_the_port_wins_a_conflict_of_labels_which_is_reported() {
    const KEY: &str = "HAPROXY_0_PORT";
    let mut case = with_sidecar(&[80], TCP).published(0, KEY, "1").published(1, KEY, "2");
    case.definition.containers.reverse();

    let set = case.set("");
    let instance = &set.items().next().unwrap().services[0].instances[0];
    assert_eq!(instance.attributes.get(KEY), Some(&Text::new("1")));
    assert_eq!(shown(&set), "web-1.prod.local [A, Srv] 10.0.0.1:80 Running; label cannot be used");
}
