//! bamboo's data: all apps with their tasks, healthy or not, and the services that its API has stored.
//!
//! Source: bamboo, `services/marathon` and `services/service`.

use super::{App, Task, texts};
use crate::reading::Reading;
use catalog::assessment::policy;
use catalog::{Interest, KvRowKey};
use gocompat::template::{Shape, Value};
use model::{Phase, PortPlace, TaskPort, Tenant};
use std::collections::BTreeMap;

/// The start of the keys of the services; the escaped id follows.
pub const PREFIX: &str = "bamboo/";

static DATA: Shape = Shape::new("templateData", &["Apps", "Services"]);
static APP: Shape = Shape {
    renamed: &[("IpAddress", "ipAddress")],
    ..Shape::new(
        "App",
        &[
            "Id",
            "MesosDnsId",
            "EscapedId",
            "HealthCheckPath",
            "HealthCheckProtocol",
            "HealthChecks",
            "ReadinessCheckPath",
            "Tasks",
            "ServicePort",
            "ServicePorts",
            "Env",
            "Labels",
            "SplitId",
            "IpAddress",
        ],
    )
};
static TASK: Shape =
    Shape::new("Task", &["Id", "Host", "Port", "Ports", "Alive", "State", "Ready"])
        .extended_by(&["OperatorWeight"]);
static CHECK: Shape = Shape::new("HealthCheck", &["Protocol", "Path", "PortIndex"]);
static SERVICE: Shape = Shape::new("Service", &["Id", "Acl", "Config"]);
static ADDRESS: Shape =
    Shape { renamed: &[("Discovery", "discovery")], ..Shape::new("AppIpAddress", &["Discovery"]) };
static DISCOVERY: Shape =
    Shape { renamed: &[("Ports", "ports")], ..Shape::new("Discovery", &["Ports"]) };
static PORT: Shape = Shape {
    renamed: &[("Number", "number"), ("Name", "name"), ("Protocol", "protocol")],
    ..Shape::new("Port", &["Number", "Name", "Protocol"])
};

/// The dot of a template.
pub fn data(reading: &Reading) -> Value {
    let reading = reading.clone();
    Value::record(
        &DATA,
        move |field| if field == "Apps" { apps(&reading) } else { services(&reading) },
    )
}

pub fn apps(reading: &Reading) -> Value {
    Value::list(super::apps(reading, policy::BAMBOO).into_iter().map(app))
}

/// The services by id. A value is JSON of version 2, or else the text of the ACL.
pub fn services(reading: &Reading) -> Value {
    #[derive(serde::Deserialize)]
    struct Stored {
        version: String,
        config: Option<BTreeMap<String, String>>,
    }
    let below = KvRowKey::new(Tenant::DEFAULT, PREFIX.as_bytes());
    let is_held = reading.holds(Interest::Kv(below.clone()));
    let rows = is_held.then(|| reading.view.kv_below(&below, None));
    let all = rows.into_iter().flatten().filter_map(|(key, row)| {
        let name = gocompat::url::query_unescape(
            key.to_string().strip_prefix(PREFIX).filter(|name| !name.is_empty())?,
        );
        let id = format!("/{}", name.strip_prefix('/').unwrap_or(&name));
        let config = match serde_json::from_slice(&row.value) {
            Ok(Stored { version, config }) if version == "2" => config.unwrap_or_default(),
            _ => [("Acl".to_owned(), String::from_utf8_lossy(&row.value).into_owned())].into(),
        };
        Some((id.clone(), service(id, config)))
    });
    Value::map(service(String::new(), BTreeMap::new()), all)
}

fn service(id: String, config: BTreeMap<String, String>) -> Value {
    Value::record(&SERVICE, move |field| match field {
        "Id" => id.as_str().into(),
        "Acl" => config.get("Acl").map_or("", String::as_str).into(),
        _ => texts(config.iter().map(|(key, value)| (key.as_str(), value.as_str()))),
    })
}

fn app(App { newest, tasks }: App) -> Value {
    Value::record(&APP, move |field| {
        let model::App { id, checks, service_ports, .. } = &*newest.definition;
        let http = checks.iter().find(|check| matches!(check.protocol.as_str(), "HTTP" | "HTTPS"));
        match field {
            "Id" => format!("/{}", id.trim_start_matches('/')).into(),
            "MesosDnsId" => {
                id.rsplit('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-").into()
            }
            "EscapedId" => id.as_str().replace('/', "::").into(),
            "HealthCheckPath" => http.map_or("", |check| &check.path).into(),
            "HealthCheckProtocol" => http.map_or("", |check| &check.protocol).into(),
            "HealthChecks" => Value::list(checks.iter().cloned().map(|check| {
                Value::record(&CHECK, move |field| match field {
                    "Protocol" => check.protocol.as_str().into(),
                    "Path" => check.path.as_str().into(),
                    _ => check.port_index.unwrap_or(0).into(),
                })
            })),
            "Tasks" => Value::list(tasks.iter().cloned().filter_map(task)),
            "ServicePort" => service_ports.first().copied().unwrap_or(0).into(),
            "ServicePorts" => {
                Value::appended(service_ports.iter().copied().filter(|port| *port > 0))
            }
            "Env" => texts(newest.variables()),
            "Labels" => texts(newest.labels()),
            "SplitId" => Value::list(id.split('/')),
            "IpAddress" => address(newest.clone()),
            _ => "".into(),
        }
    })
}

/// The ports of a task with an address of its own.
fn own_ports(task: &Task) -> impl Iterator<Item = &TaskPort> {
    let task = task.mesos();
    let ports = if task.host_ports.is_empty() { task.app_ports() } else { Vec::new() };
    ports.into_iter().flatten()
}

fn address(task: Task) -> Value {
    let port = |port: TaskPort| {
        Value::record(&PORT, move |field| match field {
            "Number" => port.number.into(),
            "Name" => port.name.as_str().into(),
            _ => port.protocol.as_str().into(),
        })
    };
    Value::record(&ADDRESS, move |_| {
        let task = task.clone();
        Value::record(&DISCOVERY, move |_| Value::appended(own_ports(&task).cloned().map(port)))
    })
}

/// `None` for a task that cannot be reached.
fn task(task: Task) -> Option<Value> {
    let (host, port) =
        match own_ports(&task).next().map(|port| (task.mesos().place(port), port.number)) {
            Some((PortPlace::Task(address), port)) => (address.to_string(), port),
            _ => (task.host.to_string(), *task.ports().first()?),
        };
    // The phase of a running task whose health checks succeed can only be due to its readiness check.
    let is_ready = task.is_running() && !(task.is_alive && task.row.phase == Phase::Unhealthy);
    Some(Value::record(&TASK, move |field| match field {
        "Id" => task.mesos().id.as_str().into(),
        "Host" => host.as_str().into(),
        "Port" => port.into(),
        "Ports" => Value::list(task.ports()),
        "Alive" => task.is_alive.into(),
        "OperatorWeight" => crate::consul::operator_weight(&task.row),
        "State" => task.state().into(),
        _ => is_ready.into(),
    }))
}
