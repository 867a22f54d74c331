//! The apps of Marathon as the catalog has them, from which the data of nixy and bamboo are made.
//!
//! The catalog has tasks, so an app without any is absent. It has no environment of an app, which may hold secrets;
//! labels take its place.

pub mod bamboo;
pub mod nixy;

use super::reading::Reading;
use catalog::assessment::{CheckRole, Policy, Treatment};
use catalog::{Interest, NodeKey};
use gocompat::template::Value;
use model::{Instance, MesosTask, Owner, Phase, PortScope, Row, Status, Tenant, Text};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The start of the labels that are variables of `Env`.
const VARIABLE: &str = "env.";

/// An app with its tasks by id.
struct App {
    /// The task with the newest definition.
    newest: Task,
    tasks: Vec<Task>,
}

#[derive(Clone)]
struct Task {
    row: Arc<Row<Instance>>,
    definition: Arc<model::App>,
    host: Text,
    /// Whether all its health checks have succeeded.
    is_alive: bool,
    treatment: Treatment,
}

/// All apps, by id, with the tasks that the policy serves.
///
/// If several Marathons have an app with one id, the first source by name keeps that id. The others get `/web@SOURCE`.
fn apps(reading: &Reading, policy: Policy) -> Vec<App> {
    let reading = &reading.in_datacenter("");
    let tenant = Tenant::DEFAULT;
    let view = &reading.view;
    let mut apps: BTreeMap<(Text, Owner), App> = BTreeMap::new();
    let is_held = reading.holds(Interest::Registry(tenant));
    let services = if is_held { view.services(tenant).ok() } else { None };
    for row in services.into_iter().flat_map(|found| found.value) {
        let Some(definition) = row.app().cloned() else { continue };
        let key = NodeKey::new(tenant, &row.node);
        let Ok(Some(node)) = view.node_row(&key) else { continue };

        let treatment = policy.treat(view.assess(tenant, row));
        let instance = key.instance(&row.id);
        let mut results = view
            .instance_checks(&instance)
            .filter(|check| CheckRole::of(check) != CheckRole::Phase);
        let is_alive = results.all(|check| check.status == Status::Passing);
        let mut task = Task {
            row: Arc::clone(row),
            definition,
            host: node.address.clone(),
            is_alive,
            treatment,
        };

        // The node of an agent can have several addresses; a node that the source made has the host as it was given.
        if let (Some(address), false) =
            (task.mesos().host_addresses.first(), node.owner.is_source())
        {
            task.host = address.to_string().into();
        }
        let app = apps.entry((task.definition.id.clone(), row.owner.clone()));
        let app = app.or_insert_with(|| App { newest: task.clone(), tasks: Vec::new() });
        if task.definition.version > app.newest.definition.version {
            app.newest = task.clone();
        }
        app.tasks.push(task);
    }

    let mut listed: Vec<App> = Vec::with_capacity(apps.len());
    let mut last_id = None;
    for ((id, source), mut app) in apps {
        retain_served(&mut app.tasks);
        app.tasks.sort_by(|one, other| one.mesos().id.cmp(&other.mesos().id));

        if last_id.as_ref() == Some(&id) {
            let long_id = model::App::id_in_source(&id, &source);
            for task in app.tasks.iter_mut().chain([&mut app.newest]) {
                Arc::make_mut(&mut task.definition).id = long_id.clone();
            }
        }

        last_id = Some(id);
        listed.push(app);
    }

    listed
}

fn retain_served(tasks: &mut Vec<Task>) {
    let has_served = tasks.iter().any(|task| task.treatment == Treatment::Serve);

    tasks.retain(|task| match task.treatment {
        Treatment::Serve => true,
        Treatment::LastResort => !has_served,
        Treatment::Drain | Treatment::Omit => false,
    });
}

impl Task {
    fn mesos(&self) -> &MesosTask {
        self.row.task().expect("only a task has an app")
    }

    /// The ports of the host, in the order of the app's definition.
    fn ports(&self) -> Vec<u16> {
        let ports = self.mesos().app_ports().into_iter().flatten();
        let ports: Vec<u16> = ports
            .filter(|port| port.scope != PortScope::Container)
            .map(|port| port.number)
            .collect();
        if ports.is_empty() { self.mesos().host_ports.clone() } else { ports }
    }

    fn is_running(&self) -> bool {
        matches!(self.row.phase, Phase::Running | Phase::Unhealthy | Phase::Draining)
    }

    fn state(&self) -> &'static str {
        match self.row.phase {
            Phase::Running | Phase::Unhealthy | Phase::Draining => "TASK_RUNNING",
            Phase::Staging => "TASK_STAGING",
            Phase::Unreachable => "TASK_UNREACHABLE",
            Phase::Killing => "TASK_KILLING",
        }
    }

    fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.row.meta.iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    fn label(&self, name: &str) -> Option<&str> {
        self.row.meta.as_ref()?.get(name).map(Text::as_str)
    }

    /// The labels `env.NAME` and `BAMBOO_…`.
    fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels().filter_map(|(name, value)| {
            Some((
                name.strip_prefix(VARIABLE).or(name.starts_with("BAMBOO_").then_some(name))?,
                value,
            ))
        })
    }
}

fn texts<'t>(entries: impl Iterator<Item = (&'t str, &'t str)>) -> Value {
    Value::map("".into(), entries)
}
