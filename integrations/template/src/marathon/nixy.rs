//! nixy's data: the apps of a realm with their healthy tasks and their host names.
//!
//! Source: nixy, `syncApps` and `MergeAppsByLabel`.

use super::{App, Task, texts};
use crate::reading::Reading;
use algorithms::sync::lock;
use catalog::assessment::policy;
use gocompat::template::{Function, Shape, Value};
use model::{PortScope, TaskPort};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The causes for which a name or an app is left out.
pub const INVALID: &str = "invalid subdomain label";
pub const DUPLICATE: &str = "duplicate subdomain label";

static CONFIG: Shape = Shape {
    methods: &[Function::of_host("MergeAppsByLabel", 1, 1)],
    ..Shape::new("Config", &["Xproxy", "Realm", "Apps"])
};
static APP: Shape = Shape::new(
    "App",
    &["Tasks", "Labels", "Env", "Hosts", "PortDefinitions", "HealthChecks", "Container"],
);
static TASK: Shape = Shape::new(
    "Task",
    &[
        "AppID",
        "Host",
        "ID",
        "Ports",
        "ServicePorts",
        "SlaveID",
        "StagedAt",
        "StartedAt",
        "State",
        "Version",
        "Labels",
    ],
)
.extended_by(&["OperatorWeight"]);
static DEFINITION: Shape = Shape::new("PortDefinition", &["Port", "Protocol", "Name", "Labels"]);
static MAPPING: Shape =
    Shape::new("PortMapping", &["ContainerPort", "HostPort", "Labels", "Protocol", "ServicePort"]);
static CONTAINER: Shape = Shape::new("Container", &["PortMappings"]);
static CHECK: Shape = Shape::new("HealthCheck", &["Path"]);

/// An app with its host names.
type Named = (App, Vec<String>);

/// The dot of a template.
pub fn config(reading: &Reading) -> Value {
    let reading = reading.clone();
    Value::record(&CONFIG, move |field| match field {
        "Xproxy" => xproxy(&reading).into(),
        "Realm" => reading.options.realm.as_str().into(),
        _ => apps(&reading, None),
    })
}

pub fn xproxy(reading: &Reading) -> String {
    match reading.options.xproxy.as_str() {
        "" => nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
        given => given.to_owned(),
    }
}

/// The apps by id; those that have the label are merged by its value.
pub fn apps(reading: &Reading, label: Option<&str>) -> Value {
    let mut groups: BTreeMap<String, (Vec<Named>, bool)> = BTreeMap::new();
    for (app, hosts) in named(reading) {
        let value = label.and_then(|label| app.newest.label(label));
        let group =
            groups.entry(value.unwrap_or(&app.newest.definition.id).to_owned()).or_default();
        group.1 = value.is_some();
        group.0.push((app, hosts));
    }
    let all = groups.into_iter().map(|(id, (apps, is_merged))| (id, app(apps, is_merged)));
    Value::map(app(Vec::new(), false), all)
}

/// Whether a text is a host name by nixy's rule.
pub fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| {
        let is_allowed = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_allowed && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
    })
}

fn named(reading: &Reading) -> Vec<Named> {
    let realm = reading.options.realm.as_str();
    let mut named = Vec::new();
    let mut taken = BTreeSet::new();
    for mut app in super::apps(reading, policy::NIXY) {
        app.tasks.retain(|task| !task.ports().is_empty());
        if app.tasks.is_empty()
            || !realm.is_empty() && app.newest.label("NIXY_REALM") != Some(realm)
        {
            continue;
        }
        let id = &app.newest.definition.id;
        let warn = |cause, host: &str| {
            lock(&reading.reads).warnings.insert((cause, format!("app {id}: {host:?}")))
        };
        let hosts: Vec<String> =
            match app.newest.label("subdomain").or(app.newest.label("moxy_subdomain")) {
                Some(given) => {
                    let (valid, others): (Vec<_>, Vec<_>) =
                        given.split(' ').partition(|host| is_host_name(host));
                    others.into_iter().for_each(|host| _ = warn(INVALID, host));
                    valid.into_iter().map(str::to_owned).collect()
                }
                None => vec![id.trim_start_matches('/').rsplit('/').collect::<Vec<_>>().join(".")],
            };
        if let Some(host) = hosts.iter().find(|host| taken.contains(*host)) {
            warn(DUPLICATE, host);
        } else if !hosts.is_empty() {
            taken.extend(hosts.iter().cloned());
            named.push((app, hosts));
        }
    }
    named
}

/// One app, or several as one.
fn app(apps: Vec<Named>, is_merged: bool) -> Value {
    Value::record(&APP, move |field| {
        let definitions = apps.iter().map(|(app, _)| &app.newest);
        match field {
            "Tasks" => Value::appended(apps.iter().flat_map(|(app, _)| {
                app.tasks.iter().map(|one| task(one.clone(), is_merged.then(|| app.newest.clone())))
            })),
            "Labels" => texts(definitions.flat_map(Task::labels)),
            "Env" => texts(definitions.flat_map(Task::variables)),
            "Hosts" => {
                Value::appended(apps.iter().flat_map(|(_, hosts)| hosts).map(String::as_str))
            }
            "PortDefinitions" => {
                let mut known = BTreeSet::new();
                let all = definitions.flat_map(ports).filter(|port| {
                    port.scope == PortScope::Unknown
                        || port.labels.get(model::ALSO_DEFINED).is_some()
                });
                let all = all.filter(|port| known.insert(port.service_port) || !is_merged);
                Value::appended(all.map(|one| port(&DEFINITION, one)))
            }
            "HealthChecks" => Value::appended(
                definitions.take(1).flat_map(|task| &task.definition.checks).map(|check| {
                    let path = check.path.clone();
                    Value::record(&CHECK, move |_| path.as_str().into())
                }),
            ),
            _ => {
                let all: Arc<[TaskPort]> = if is_merged {
                    Arc::default()
                } else {
                    definitions
                        .flat_map(ports)
                        .filter(|port| port.scope != PortScope::Unknown)
                        .collect()
                };
                Value::record(&CONTAINER, move |_| {
                    Value::appended(all.iter().map(|one| port(&MAPPING, one.clone())))
                })
            }
        }
    })
}

/// The ports of an app, each with all its protocols.
fn ports(task: &Task) -> Vec<TaskPort> {
    let whole = |port: &TaskPort| {
        let same = task
            .mesos()
            .ports
            .iter()
            .filter(|other| (other.number, &other.name) == (port.number, &port.name));
        let mut protocols: Vec<&str> = same.map(|other| other.protocol.as_str()).collect();
        protocols.dedup();
        let protocol = if protocols == [""] { "tcp".to_owned() } else { protocols.join(",") };
        TaskPort { protocol: protocol.into(), ..port.clone() }
    };
    task.mesos().app_ports().into_iter().flatten().map(whole).collect()
}

fn port(shape: &'static Shape, port: TaskPort) -> Value {
    Value::record(shape, move |field| match field {
        "Port" | "ServicePort" => port.service_port.into(),
        "Protocol" => port.protocol.as_str().into(),
        "Name" => port.name.as_str().into(),
        "Labels" => {
            let labels = port.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            // The source adds these, as Marathon does for Mesos.
            texts(labels.filter(|(name, _)| {
                !matches!(*name, "network-scope" | "network-name" | model::ALSO_DEFINED)
            }))
        }
        "ContainerPort" if port.scope == PortScope::Container => port.number.into(),
        _ => Value::Int(0),
    })
}

/// A task; that of a merged app has the labels of its own one.
fn task(task: Task, of_app: Option<Task>) -> Value {
    Value::record(&TASK, move |field| match field {
        "AppID" => task.definition.id.as_str().into(),
        "Host" => task.host.as_str().into(),
        "ID" => task.mesos().id.as_str().into(),
        "Ports" => Value::list(task.ports()),
        "ServicePorts" => Value::appended(task.definition.service_ports.iter().copied()),
        "SlaveID" => task.mesos().agent.as_str().into(),
        "OperatorWeight" => crate::consul::operator_weight(&task.row),
        "State" => task.state().into(),
        "Version" => task.definition.version.as_str().into(),
        "Labels" => {
            of_app.as_ref().map_or_else(|| Value::nil_map("".into()), |app| texts(app.labels()))
        }
        _ => "".into(),
    })
}
