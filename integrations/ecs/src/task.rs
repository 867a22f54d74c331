//! What the documents say about one task: its phase, its addresses and its ports.
//!
//! | network mode | address | port |
//! |---|---|---|
//! | `awsvpc` | that of its network interface | the container's |
//! | `bridge` | the host's | the host's port in the container's binding |
//! | `host` | the host's | the same, or else the container's |

use super::documents::{
    Addresses, Binding, Definition, Host, Network, Task, last_segment, port_range,
};
use super::settings::Rules;
use model::Phase;

/// The values of `lastStatus` before a task is started, and while it is stopped.
const STARTING: &[&str] = &["", "PROVISIONING", "PENDING"];
const ENDING: &[&str] = &["DEACTIVATING", "STOPPING", "DEPROVISIONING"];

/// A task with the documents that it refers to.
#[derive(Debug, Clone, Copy)]
pub struct Described<'d> {
    pub task: &'d Task,
    pub definition: &'d Definition,
    pub host: Option<&'d Host>,
    /// The addresses of the host according to EC2.
    pub machine: Addresses,
}

/// Whether a task has ended.
pub fn is_stopped(task: &Task) -> bool {
    matches!(task.last_status.as_str(), "STOPPED" | "DELETED")
}

/// Whether ECS has decided to stop a task. This is known before its containers receive SIGTERM.
pub fn is_ending(task: &Task) -> bool {
    task.desired_status == "STOPPED" || ENDING.contains(&task.last_status.as_str())
}

/// The addresses of a task's host according to the configuration or the host's attribute, which count before EC2's.
pub fn given_addresses(task: &Task, host: &Host, rules: &Rules) -> Option<Addresses> {
    let names = [last_segment(&task.container_instance_arn), &host.machine_id, &host.attribute];
    let configured = names.into_iter().find_map(|name| rules.hosts.get(name)).copied();
    configured
        .or(Some(Addresses::among([host.attribute.as_str()])))
        .filter(|found| !found.is_empty())
}

impl Described<'_> {
    /// The phase, if the task can be reached. `fails_elsewhere` is set if it is unhealthy for a reason outside of ECS.
    pub fn phase(&self, rules: &Rules, fails_elsewhere: bool) -> Phase {
        let status = self.task.last_status.as_str();
        if is_ending(self.task) {
            Phase::Killing
        } else if STARTING.contains(&status) || (status == "ACTIVATING" && !rules.lists_activating)
        {
            Phase::Staging
        } else if fails_elsewhere || !self.is_healthy(rules) {
            Phase::Unhealthy
        } else if self.host.is_some_and(|host| host.is_draining) {
            Phase::Draining
        } else if self.task.connectivity == "DISCONNECTED" {
            Phase::Unreachable
        } else {
            Phase::Running
        }
    }

    /// ECS reports a task as `UNKNOWN` for ever if one of its essential containers has no check, so the containers that
    /// have one decide.
    fn is_healthy(&self, rules: &Rules) -> bool {
        let Task { health_status, containers, .. } = self.task;
        if *health_status == "HEALTHY" {
            return true;
        }
        let is_optional = |name: &str| {
            self.definition.containers.iter().any(|one| one.is_optional && one.name == name)
        };
        let mut statuses = containers
            .iter()
            .filter(|one| !is_optional(&one.name))
            .map(|one| &one.health_status)
            .chain([health_status]);
        if statuses.any(|status| *status == "UNHEALTHY") {
            return false;
        }
        let mut checked = self.definition.containers.iter().filter(|one| one.has_health_check);
        rules.is_unknown_healthy
            || checked.all(|defined| {
                containers.iter().any(|is| is.name == defined.name && is.health_status == "HEALTHY")
            })
    }

    /// The private addresses at which it is reached.
    pub fn addresses(&self, rules: &Rules) -> Addresses {
        match self.definition.network {
            Network::Awsvpc => self.task.own_addresses(),
            Network::Bridge | Network::Host => {
                let given = self.host.and_then(|host| given_addresses(self.task, host, rules));
                given.unwrap_or(self.machine)
            }
            Network::None => Addresses::default(),
        }
    }

    /// The port at its address that leads to a port of a container, or of any container if the name is empty.
    pub fn port(&self, container: &str, port: u16) -> Option<u16> {
        if self.definition.network == Network::Awsvpc {
            return Some(port);
        }
        let containers = self.task.containers.iter();
        let bindings = containers
            .filter(|one| container.is_empty() || one.name == container)
            .flat_map(|one| &one.network_bindings);
        let found = bindings.filter_map(|binding| Some((binding, host_port(binding, port)?)));
        // Docker lists a binding for each protocol and address family.
        let best = found.min_by_key(|(one, _)| (one.protocol == "udp", one.bind_ip.contains(':')));
        best.map(|(_, port)| port).or((self.definition.network == Network::Host).then_some(port))
    }
}

/// The port of the host that a binding has for a port of the container.
fn host_port(binding: &Binding, port: u16) -> Option<u16> {
    if binding.container_port == port {
        return Some(binding.host_port).filter(|port| *port > 0);
    }
    let (first, last) = port_range(&binding.container_port_range)?;
    let (host_first, host_last) = port_range(&binding.host_port_range)?;
    if !(first..=last).contains(&port) {
        return None;
    }

    let offset = port - first;
    host_first.checked_add(offset).filter(|found| (1..=host_last).contains(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::documents::ContainerDefinition;
    use crate::settings::tests::read;
    use serde_json::{Value, json};

    /// The phase of a task with the containers `a` and `b`, of which those in `checked` have a check.
    fn phase(block: &str, checked: &str, task: Value) -> Phase {
        let container = |name: &str| ContainerDefinition {
            name: name.into(),
            has_health_check: checked.contains(name),
            ..ContainerDefinition::default()
        };
        let definition =
            Definition { containers: ["a", "b"].map(container).into(), ..Definition::default() };
        let task = serde_json::from_value(task).unwrap();
        Described {
            task: &task,
            definition: &definition,
            host: None,
            machine: Addresses::default(),
        }
        .phase(&read(block).0.rules, false)
    }

    #[test]
    fn the_phase_follows_both_statuses() {
        let activating = r#"register_at = "activating""#;
        for (block, last, desired, expected) in [
            ("", "PROVISIONING", "RUNNING", Phase::Staging),
            (activating, "PENDING", "RUNNING", Phase::Staging),
            ("", "ACTIVATING", "RUNNING", Phase::Staging),
            (activating, "ACTIVATING", "RUNNING", Phase::Running),
            ("", "RUNNING", "RUNNING", Phase::Running),
            ("", "RUNNING", "STOPPED", Phase::Killing),
            ("", "PENDING", "STOPPED", Phase::Killing),
            ("", "DEACTIVATING", "RUNNING", Phase::Killing),
        ] {
            let task = json!({ "lastStatus": last, "desiredStatus": desired });
            assert_eq!(phase(block, "", task), expected, "{last} {desired}");
        }
        let task = json!({ "lastStatus": "RUNNING", "connectivity": "DISCONNECTED" });
        assert_eq!(phase("", "", task), Phase::Unreachable);
    }

    #[test]
    fn the_containers_with_a_check_decide_if_the_health_of_the_task_is_unknown() {
        let good = "HEALTHY";
        let bad = "UNHEALTHY";
        let unknown = "UNKNOWN";
        let lenient = r#"unknown = "healthy""#;
        for (block, checked, [task, a, b], is_healthy) in [
            ("", "ab", [good, good, bad], true),
            ("", "ab", [unknown, good, bad], false),
            (lenient, "a", [bad, unknown, unknown], false),
            ("", "", [unknown, unknown, unknown], true),
            ("", "", ["", "", ""], true),
            ("", "a", [unknown, good, unknown], true),
            ("", "ab", [unknown, good, unknown], false),
            (lenient, "ab", [unknown, good, unknown], true),
        ] {
            let containers =
                json!([{ "name": "a", "healthStatus": a }, { "name": "b", "healthStatus": b }]);
            let task =
                json!({ "lastStatus": "RUNNING", "healthStatus": task, "containers": containers });
            let expected = if is_healthy { Phase::Running } else { Phase::Unhealthy };
            assert_eq!(phase(block, checked, task.clone()), expected, "{checked}: {task}");
        }
    }

    #[test]
    fn a_port_of_a_container_is_reached_through_its_binding() {
        let bindings = json!([
            { "containerPort": 80, "hostPort": 30001, "protocol": "udp", "bindIP": "0.0.0.0" },
            { "containerPort": 80, "hostPort": 30002, "protocol": "tcp", "bindIP": "::" },
            { "containerPort": 80, "hostPort": 30003, "protocol": "tcp", "bindIP": "0.0.0.0" },
            { "containerPortRange": "8000-8010", "hostPortRange": "40000-40010" },
            { "containerPortRange": "9000-9010", "hostPortRange": "65535-65535" },
        ]);
        let task = json!({ "containers": [{ "name": "a", "networkBindings": bindings }] });
        let task = serde_json::from_value(task).unwrap();
        for (network, container, port, expected) in [
            (Network::Bridge, "a", 80, Some(30003)),
            (Network::Bridge, "", 8004, Some(40004)),
            (Network::Bridge, "a", 8011, None),
            (Network::Bridge, "a", 9001, None),
            (Network::Bridge, "b", 80, None),
            (Network::Host, "b", 80, Some(80)),
            (Network::Awsvpc, "a", 80, Some(80)),
        ] {
            let definition = Definition { network, ..Definition::default() };
            let described = Described {
                task: &task,
                definition: &definition,
                host: None,
                machine: Addresses::default(),
            };
            assert_eq!(described.port(container, port), expected, "{network:?} {container} {port}");
        }
    }
}
