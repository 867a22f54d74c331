//! What the tasks of an app have in common.

use super::ports::{self, Mode, Port};
use super::types::{self, HealthCheck, Part, text};
use model::{AppCheck, TaskPort, Text, TextMap};
use std::sync::Arc;

/// The label of an app that replaces another one step by step. Load balancers need the number of its tasks, and when it
/// changed.
const DEPLOYMENT_GROUP: &str = "HAPROXY_DEPLOYMENT_GROUP";

/// The protocol of a health check that runs a command, which uses no port.
const COMMAND: &str = "COMMAND";

/// What the tasks of an app have in common.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Definition {
    /// The name in Mesos: the app's path reversed, `/product/api` → `api.product`.
    pub name: Text,
    /// The version that introduced it. Scaling and restarting give it further versions.
    pub since: Text,
    /// The app's labels.
    pub labels: TextMap,
    /// Its ports.
    pub ports: Vec<Port>,
    /// In place of `ports`, for the definition that was restored from the row of one task: the ports of that task.
    pub task_ports: Option<Vec<TaskPort>>,
    /// Whether `ports` is empty because the definition is a guess that does not fit the task's ports.
    pub has_unknown_ports: bool,
    /// Whether it belongs to a container of a pod that does not have the pod's first port.
    pub is_sidecar: bool,
    /// The number of health checks.
    pub checks: usize,
    /// Whether a deployment waits for a readiness check.
    pub has_readiness: bool,
    /// Whether each task has an address in a container network.
    pub has_own_address: bool,
    /// Whether Docker runs the tasks in a network of their own.
    pub is_in_docker_network: bool,
    /// What load balancers need; `None` for a pod, and for an app that was not read yet.
    pub app: Option<Arc<model::App>>,
}

impl Definition {
    /// The definition in an app as Marathon returns it. Adds what is wrong with it to `wrong`.
    pub fn of(app: &types::App, wrong: &mut Vec<String>) -> Definition {
        let info = app.version_info.as_ref();
        let changed = info.and_then(|info| info.last_config_change_at.as_deref());
        let kind = app.container.as_ref().and_then(|container| container.kind.as_deref());
        let since = Text::new(changed.or(app.version.as_deref()).unwrap_or_default());
        let labels = ports::text_map(&app.labels, wrong);
        let ports = ports::defined(app, wrong);
        let given = app.health_checks.as_deref().unwrap_or_default();
        let (instances, scaled) = match labels.get(DEPLOYMENT_GROUP) {
            Some(_) => (
                app.instances.unwrap_or(1).try_into().unwrap_or(u32::MAX),
                info.and_then(|info| info.last_scaling_at.as_deref()).or(app.version.as_deref()),
            ),
            None => (0, None),
        };
        let for_balancers = model::App {
            id: Text::new(&app.id),
            version: since.clone(),
            instances,
            scaled: Text::new(scaled.unwrap_or_default()),
            service_ports: ports.iter().map(|port| port.service_port).collect(),
            checks: checks(given, wrong),
        };
        Definition {
            name: reversed(&app.id),
            since,
            labels,
            ports,
            checks: given.len(),
            has_readiness: matches!(&app.readiness_checks, Some(Part(Ok(all))) if !all.is_empty()),
            has_own_address: ports::mode(app) == Mode::Container,
            is_in_docker_network: kind == Some("DOCKER") && ports::mode(app) != Mode::Host,
            app: Some(Arc::new(for_balancers)),
            ..Definition::default()
        }
    }

    /// Whether Mesos runs the health check at this position, and not Marathon.
    pub fn is_checked_by_mesos(&self, position: usize) -> bool {
        let check = self.app.as_ref().and_then(|app| app.checks.get(position));
        check.is_some_and(|check| check.protocol == COMMAND || check.protocol.starts_with("MESOS_"))
    }
}

/// The name of an app in Mesos.
pub fn reversed(id: &str) -> Text {
    let segments: Vec<&str> = id.split('/').filter(|segment| !segment.is_empty()).rev().collect();
    Text::from(segments.join("."))
}

/// The health checks that can be read, with Marathon's defaults.
fn checks(given: &[Part<HealthCheck>], wrong: &mut Vec<String>) -> Vec<AppCheck> {
    let mut checks = Vec::with_capacity(given.len());
    for (position, Part(check)) in given.iter().enumerate() {
        match check {
            Ok(check) => checks.push(self::check(check)),
            Err(why) => wrong.push(format!("health check {position}: {why}")),
        }
    }
    checks
}

/// Source: Marathon, `healthCheck.raml`, `AppNormalization.normalizeHealthChecks`.
fn check(given: &HealthCheck) -> AppCheck {
    let protocol = given.protocol.as_deref().unwrap_or("HTTP");
    let first = (given.port.is_none() && protocol != COMMAND).then_some(0);
    AppCheck {
        protocol: protocol.into(),
        path: text(&given.path),
        port_index: given.port_index.or(first),
        port: given.port,
        interval_s: given.interval_seconds.unwrap_or(60),
        timeout_s: given.timeout_seconds.unwrap_or(20),
        grace_period_s: given.grace_period_seconds.unwrap_or(300),
        max_failures: given.max_consecutive_failures.unwrap_or(3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// The definition of an app with these fields, and what is wrong with it.
    fn read(fields: Value) -> (model::App, Vec<String>) {
        let mut app = json!({"id": "/shop/web", "version": "2"});
        app.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let mut wrong = Vec::new();
        let app = serde_json::from_str(&app.to_string()).unwrap();
        let definition = Definition::of(&app, &mut wrong);
        let app = definition.app.expect("it was read");
        (Arc::unwrap_or_clone(app), wrong)
    }

    #[test]
    fn health_checks_have_marathons_defaults() {
        #[track_caller]
        fn check(given: Value, expected: &str) {
            let (app, wrong) = read(json!({"healthChecks": [given]}));
            assert_eq!(wrong, [""; 0]);
            let [check] = &app.checks[..] else { panic!("{app:?}") };
            let AppCheck { protocol, path, port_index, port, .. } = check;
            let times = [check.interval_s, check.timeout_s, check.grace_period_s];
            let found = format!(
                "{protocol} {path:?} {port_index:?} {port:?} {times:?} {}",
                check.max_failures
            );
            assert_eq!(found, expected);
        }
        check(json!({}), "HTTP \"\" Some(0) None [60, 20, 300] 3");
        check(json!({"path": "/"}), "HTTP \"/\" Some(0) None [60, 20, 300] 3");
        check(json!({"port": 80}), "HTTP \"\" None Some(80) [60, 20, 300] 3");
        check(json!({"port": 80, "portIndex": 1}), "HTTP \"\" Some(1) Some(80) [60, 20, 300] 3");
        let command = json!({"protocol": "COMMAND", "command": {"value": "true"}});
        check(command, "COMMAND \"\" None None [60, 20, 300] 3");
        let full = json!({"protocol": "MESOS_TCP", "portIndex": 2, "intervalSeconds": 5,
            "timeoutSeconds": 2, "gracePeriodSeconds": 0, "maxConsecutiveFailures": 0,
            "delaySeconds": 15, "ipProtocol": "IPv4", "ignoreHttp1xx": false, "path": null});
        check(full, "MESOS_TCP \"\" Some(2) None [5, 2, 0] 0");
    }

    #[test]
    fn a_health_check_that_cannot_be_read_is_reported() {
        let (app, wrong) = read(json!({"healthChecks": [{"port": 70000}, {}]}));
        assert_eq!(app.checks.len(), 1);
        let expected = "health check 0: invalid value: integer `70000`, expected a whole number from 0 to 65535";
        assert_eq!(wrong, [expected]);
    }

    #[test]
    fn only_an_app_that_replaces_another_has_its_number_of_tasks() {
        #[track_caller]
        fn check(labels: Value, info: Value, expected: (u32, &str)) {
            let app = read(json!({"instances": 3, "labels": labels, "versionInfo": info})).0;
            assert_eq!((app.instances, app.scaled.as_str()), expected);
        }
        let group = || json!({"HAPROXY_DEPLOYMENT_GROUP": "pay"});
        let info = json!({"lastScalingAt": "3", "lastConfigChangeAt": "1"});
        check(group(), info.clone(), (3, "3"));
        // An event has no more than the version.
        check(group(), json!(null), (3, "2"));
        check(json!({}), info, (0, ""));
    }

    #[test]
    fn the_version_is_that_of_the_last_change_and_not_of_a_scaling() {
        let info = json!({"lastScalingAt": "2", "lastConfigChangeAt": "1"});
        assert_eq!(read(json!({"versionInfo": info})).0.version, "1");
        assert_eq!(read(json!({})).0.version, "2");
    }

    /// The service ports in each form that Marathon has had.
    #[test]
    fn service_ports_are_read_in_their_order() {
        #[track_caller]
        fn check(fields: Value, expected: &[u16]) {
            assert_eq!(read(fields).0.service_ports, expected);
        }
        let mappings = json!([{"containerPort": 80, "hostPort": 0, "servicePort": 10001},
            {"containerPort": 81, "servicePort": 10000}]);
        check(json!({"ports": [9000, 9001]}), &[9000, 9001]);
        check(json!({"ports": [9000], "portDefinitions": [{"port": 9002}]}), &[9002]);
        let docker = json!({"docker": {"network": "BRIDGE", "portMappings": mappings}});
        check(json!({"container": docker, "ports": [10001, 10000]}), &[10001, 10000]);
        for mode in ["container", "container/bridge"] {
            let networks = json!([{"mode": mode}]);
            let container = json!({"portMappings": mappings});
            check(json!({"networks": networks, "container": container}), &[10001, 10000]);
        }
        let unset = json!({"docker": {"network": "USER", "portMappings": [{"containerPort": 80}]}});
        check(json!({"container": unset, "ports": [10002]}), &[10002]);
        check(json!({"container": unset, "portDefinitions": [{"port": 10003}]}), &[10003]);
        let discovery = json!({"discovery": {"ports": [{"number": 9000, "name": "api"}]}});
        check(json!({"ipAddress": discovery, "ports": []}), &[0]);
        // One that cannot be read keeps its place, on which the names of labels depend.
        check(json!({"ports": ["x", 9001]}), &[0, 9001]);
        let mappings = json!([7, {"containerPort": 99999, "servicePort": 1}, {"servicePort": 2}]);
        let container = json!({"networks": [{"mode": "container"}],
            "container": {"portMappings": mappings}});
        check(container, &[0, 1, 2]);
    }
}
