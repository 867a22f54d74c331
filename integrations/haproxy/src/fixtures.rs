//! The fixtures of `testing/fixtures/haproxy`: a response of Marathon, and what HAProxy must do with it.

use super::settings::Options;
use catalog::View;
use doubles::rows::{self, TaskRow};
use marathon_lb::apps::apps;
use marathon_lb::route::LabelRoute;
use marathon_lb::routes::{Memory, routes};
use model::{App, AppCheck, Phase, PortScope, TaskPort};
use serde_json::Value;
use std::collections::BTreeSet;

/// All of them.
pub const CASES: [&str; 9] = [
    "01-nginx2",
    "02-vhost-two-hosts",
    "03-sticky-redirect",
    "04-ssl-termination",
    "05-tcp-app",
    "06-path-proxypass",
    "07-http-health-path",
    "08-states-groups-bluegreen",
    "09-map-mode",
];

/// A file of a fixture.
pub fn read(case: &str, file: &str) -> Value {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/haproxy");
    let path = format!("{root}/{case}/{file}");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    serde_json::from_str(&text).expect("JSON")
}

/// The options with which a fixture is rendered.
pub fn options(case: &str) -> Options {
    let expected = read(case, "expected.json");
    let router = &expected["lb"];
    let is = |name: &str| router[name].as_bool().expect(name);
    Options {
        router: marathon_lb::Options {
            groups: texts(&router["groups"]),
            bind_http_https: is("bind_http_https"),
            haproxy_map: is("haproxy_map"),
            health_check: is("health_check"),
            strict: is("strict"),
            ssl_certs: texts(&router["ssl_certs"]),
            checks: true,
            http_bind: "*:80".into(),
            https_bind: "*:443".into(),
            appid_bind: "*:9091".into(),
            admin_bind: "0.0.0.0:9090".into(),
            ..Default::default()
        },
        ..Options::default()
    }
}

/// The rows that the Marathon source makes of a fixture.
pub fn view(case: &str) -> View {
    let response = read(case, "marathon-apps.json");
    let mut nodes = BTreeSet::new();
    let mut commands = Vec::new();
    for app in list(&response["apps"]) {
        for task in list(&app["tasks"]) {
            if let Some(task) = task_row(app, task) {
                nodes.insert(task.node.clone());
                commands.extend(task.commands());
            }
        }
    }
    let nodes = nodes.into_iter().map(|host| rows::node(&host, &host));
    rows::view(nodes.chain(commands))
}

/// The routes of a fixture.
pub fn routed(case: &str) -> Vec<LabelRoute> {
    let options = options(case).router;
    let apps = apps(&view(case), &options).expect("a server holds all rows");
    assert_eq!(apps.diagnostics, [], "{case}");
    let routed = routes(&apps.apps, &options, &Memory::default());
    assert_eq!(routed.diagnostics, [], "{case}");
    routed.routes
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn texts(value: &Value) -> Vec<String> {
    list(value).iter().map(text).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn number<N: TryFrom<u64> + Default>(value: &Value) -> N {
    value.as_u64().and_then(|number| number.try_into().ok()).unwrap_or_default()
}

/// The row of a task; `None` if it has ended or has no host.
fn task_row(app: &Value, task: &Value) -> Option<TaskRow> {
    let mut health: Vec<Option<bool>> =
        list(&task["healthCheckResults"]).iter().map(|result| result["alive"].as_bool()).collect();
    health.resize(list(&app["healthChecks"]).len(), None);
    let phase = match task["state"].as_str()? {
        "TASK_STAGING" | "TASK_STARTING" => Phase::Staging,
        "TASK_RUNNING" if health.iter().all(|alive| *alive == Some(true)) => Phase::Running,
        "TASK_RUNNING" => Phase::Unhealthy,
        "TASK_UNREACHABLE" | "TASK_LOST" => Phase::Unreachable,
        "TASK_KILLING" => Phase::Killing,
        _ => return None,
    };
    let labels = app["labels"].as_object().into_iter().flatten();
    let row = TaskRow {
        id: text(&task["id"]),
        node: text(&task["host"]),
        app: definition(app),
        labels: labels.map(|(name, value)| (name.clone(), text(value))).collect(),
        ports: ports(app, task),
        addresses: list(&task["ipAddresses"]).iter().map(|it| text(&it["ipAddress"])).collect(),
        phase,
        health,
    };
    Some(row).filter(|row| !row.node.is_empty())
}

fn mappings(app: &Value) -> &[Value] {
    let container = &app["container"];
    match list(&container["docker"]["portMappings"]) {
        [] => list(&container["portMappings"]),
        in_docker => in_docker,
    }
}

fn ports(app: &Value, task: &Value) -> Vec<TaskPort> {
    let port = |(position, mapping): (usize, &Value)| {
        let (scope, number) = match &mapping["hostPort"] {
            Value::Null => (PortScope::Container, number(&mapping["containerPort"])),
            _ => (PortScope::Host, number(list(&task["ports"]).get(position)?)),
        };
        let service_port = number_of_service(mapping);
        Some(TaskPort { number, scope, service_port, ..TaskPort::default() })
    };
    mappings(app).iter().enumerate().filter_map(port).collect()
}

fn number_of_service(mapping: &Value) -> u16 {
    number(&mapping["servicePort"])
}

fn definition(app: &Value) -> App {
    let check = |check: &Value| AppCheck {
        protocol: text(&check["protocol"]).into(),
        path: text(&check["path"]).into(),
        port_index: check["portIndex"].as_u64().map(|_| number(&check["portIndex"])),
        port: check["port"].as_u64().map(|_| number(&check["port"])),
        interval_s: number(&check["intervalSeconds"]),
        timeout_s: number(&check["timeoutSeconds"]),
        grace_period_s: number(&check["gracePeriodSeconds"]),
        max_failures: number(&check["maxConsecutiveFailures"]),
    };
    App {
        id: text(&app["id"]).into(),
        version: text(&app["versionInfo"]["lastConfigChangeAt"]).into(),
        instances: number(&app["instances"]),
        scaled: text(&app["versionInfo"]["lastScalingAt"]).into(),
        service_ports: mappings(app).iter().map(number_of_service).collect(),
        checks: list(&app["healthChecks"]).iter().map(check).collect(),
    }
}

#[test]
fn the_routes_of_each_fixture_have_the_expected_servers() {
    for case in CASES {
        let expected = read(case, "expected.json");
        let mut backends = expected["backends"].as_object().expect("backends").clone();
        for route in routed(case) {
            let at = format!("{case} {}", route.backend);
            let backend = backends.remove(&route.backend).unwrap_or_else(|| panic!("{at}"));
            assert_eq!(text(&backend["mode"]), if route.is_http { "http" } else { "tcp" }, "{at}");
            assert_eq!(text(&backend["balance"]), route.balance, "{at}");
            let servers = list(&backend["servers"]).iter().map(|server| {
                let port =
                    server["check"]["port"].as_u64().map(|_| number(&server["check"]["port"]));
                let is_disabled = server["disabled"] == true;
                (text(&server["name"]), text(&server["address"]), port, is_disabled)
            });
            let is_listed = |server: &&marathon_lb::route::Server| server.condition.is_listed();
            let found = route.servers.iter().filter(is_listed).map(|server| {
                let is_disabled = server.condition == marathon_lb::app::Condition::Draining;
                (server.name.clone(), server.address.to_string(), server.check_port, is_disabled)
            });
            assert_eq!(found.collect::<Vec<_>>(), servers.collect::<Vec<_>>(), "{at}");
            let frontend = &expected["frontends"][&route.backend]["binds"][0]["address"];
            assert_eq!(text(frontend), format!("{}:{}", route.bind_address, route.port), "{at}");
        }
        assert_eq!(backends.keys().collect::<Vec<_>>(), [""; 0], "{case}");
    }
}
