//! Apps and tasks in one form for all versions of Marathon.

use super::definition::Definition;
use super::types::{self, Part, reason, text};
use model::{Phase, Text};
use rutter_core::Finding;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// An app, or a pod.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct App {
    /// The absolute path.
    pub id: Text,
    /// The current definition.
    pub definition: Arc<Definition>,
    /// With this many tasks, those that are missing have ended.
    pub desired_tasks: usize,
    /// Whether it is scaled to zero tasks.
    pub is_suspended: bool,
    /// Its tasks.
    pub tasks: Vec<Task>,
    /// Whether there are tasks that cannot be read.
    pub is_partial: bool,
    /// What is wrong with it.
    pub diagnostics: Vec<Finding>,
}

/// A task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Task {
    /// Its id, the same as in Mesos.
    pub id: Text,
    /// The name that Mesos has for it, if that is not the definition's.
    pub name: Option<Text>,
    /// Its definition, if that is not its app's: the containers of a pod differ.
    pub definition: Option<Arc<Definition>>,
    /// The name or address of its host; empty if it has none yet.
    pub host: Text,
    /// The id of the Mesos agent.
    pub agent: Text,
    /// The version of its app when it started.
    pub version: Text,
    /// What Marathon has said about that version, if it is not the current one.
    pub old_version: OldVersion,
    /// Its state.
    pub state: State,
    /// The ports of the host that it was given.
    pub host_ports: Vec<u16>,
    /// Its own addresses.
    pub addresses: Vec<IpAddr>,
    /// The results of its health checks.
    pub health: Vec<Health>,
    /// Whether an event reported after these results that one of several health checks fails.
    pub is_reported_unhealthy: bool,
    /// Whether a deployment still waits for it.
    pub readiness: Readiness,
    /// When it started. Up to 1.4, a task with a persistent volume starts again under its id.
    pub started: Text,
}

/// The result of looking up an earlier version of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum OldVersion {
    /// It was not looked up, or that has failed.
    #[default]
    Unknown,
    /// Its definition.
    Found(Arc<Definition>),
    /// Marathon no longer has it.
    Forgotten,
}

/// The state of a readiness check. Marathon runs it only for the new tasks of a deployment, and sends no event for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Readiness {
    /// It has succeeded, or does not apply.
    #[default]
    Ready,
    /// There is no result: not yet, or no longer, since each step of a deployment begins without any.
    Unknown,
    /// It has failed.
    NotReady,
}

/// The result of a health check.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Health {
    /// Whether it succeeded; `None` if there is no result yet.
    pub is_alive: Option<bool>,
    /// Why it did not.
    pub cause: Text,
}

/// The state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum State {
    /// Not started yet.
    #[default]
    Staging,
    /// Started.
    Running,
    /// Being killed.
    Killing,
    /// Its host cannot be reached.
    Unreachable,
    /// Ended, or lost.
    Ended,
}

impl State {
    /// The state of this name. A lost task that is still listed may come back.
    pub fn parse(name: &str, is_listed: bool) -> State {
        match name.strip_prefix("TASK_").unwrap_or(name) {
            "STAGING" | "STARTING" => State::Staging,
            "RUNNING" => State::Running,
            "KILLING" => State::Killing,
            "UNREACHABLE" => State::Unreachable,
            "LOST" if is_listed => State::Unreachable,
            _ => State::Ended,
        }
    }
}

impl Task {
    /// Whether it was started before its app got this definition.
    pub fn is_older_than(&self, definition: &Definition) -> bool {
        !self.version.is_empty() && self.version < definition.since
    }

    /// The phase, for an app with this number of health checks.
    pub fn phase(&self, checks: usize) -> Phase {
        let is_alive = self.health.iter().all(|result| result.is_alive == Some(true));
        let is_healthy = is_alive && self.health.len() >= checks && !self.is_reported_unhealthy;
        match self.state {
            State::Staging | State::Ended => Phase::Staging,
            State::Running if is_healthy && self.readiness == Readiness::Ready => Phase::Running,
            State::Running => Phase::Unhealthy,
            State::Killing => Phase::Killing,
            State::Unreachable => Phase::Unreachable,
        }
    }

    /// Keeps the results of before that are missing now: Marathon forgets those of a task that is unreachable, and a
    /// new leader begins without any. `checks` is the number of health checks.
    pub fn keep_health(&mut self, before: &Task, checks: usize) {
        if self.health.iter().all(|result| result.is_alive.is_none()) {
            self.is_reported_unhealthy |= before.is_reported_unhealthy;
        }
        for (position, known) in before.health.iter().enumerate().take(checks) {
            match self.health.get_mut(position) {
                Some(result) if result.is_alive.is_some() => {}
                Some(result) => *result = known.clone(),
                None => self.health.push(known.clone()),
            }
        }
    }
}

/// The apps of a response.
#[derive(Debug, Default)]
pub struct Apps {
    /// Those that can be read.
    pub apps: Vec<App>,
    /// The ids of the others; an empty one stands for any app.
    pub unread: BTreeSet<Text>,
    /// The apps that are not listed, and were not found when they were looked up.
    pub deleted: BTreeSet<Text>,
    /// What is wrong with them.
    pub diagnostics: Vec<Finding>,
}

/// The response to `/v2/apps`, with each app unparsed, so that one that cannot be read costs only itself.
#[derive(Deserialize)]
pub struct ManyApps<'a> {
    #[serde(borrow)]
    pub apps: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct OneApp {
    app: types::App,
}

/// Anything with an id.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Named {
    id: String,
}

/// Reads the response to `/v2/apps`; an error means that it is incomplete or something else.
pub fn many(body: &[u8]) -> Result<Apps, serde_json::Error> {
    let ManyApps { apps } = serde_json::from_slice(body)?;
    let mut read = Apps::default();
    for raw in apps {
        match serde_json::from_str::<types::App>(raw.get()) {
            Ok(app) if !app.id.is_empty() => read.apps.push(one(&app)),
            failed => {
                let why = failed.err().map_or("it has no id".to_owned(), |error| reason(&error));
                let id = id_in(raw);
                let detail = format!("app {}: {why}", id.escape_debug());
                read.diagnostics.push(Finding::bad_input("app cannot be read", detail));
                read.unread.insert(id);
            }
        }
    }
    Ok(read)
}

/// Reads the response to `/v2/apps/ID`.
pub fn single(body: &[u8]) -> Result<App, serde_json::Error> {
    let OneApp { app } = serde_json::from_slice(body)?;
    Ok(one(&app))
}

fn id_in(raw: &RawValue) -> Text {
    let Named { id } = serde_json::from_str(raw.get()).unwrap_or_default();
    Text::from(id)
}

/// Takes over what is needed of an app.
pub fn one(app: &types::App) -> App {
    let mut wrong = Vec::new();
    let mut read = App {
        id: Text::new(&app.id),
        definition: Arc::new(Definition::of(app, &mut wrong)),
        desired_tasks: usize::try_from(app.instances.unwrap_or(1)).unwrap_or(usize::MAX),
        is_suspended: app.instances == Some(0),
        ..App::default()
    };
    // Between deployments, results of readiness checks are left over from the last one.
    let is_deploying = app.deployments.iter().flatten().next().is_some();
    let results = app.readiness_check_results.iter().flatten();
    let results: BTreeMap<&str, bool> = results.map(|it| (it.task_id.as_str(), it.ready)).collect();
    for Part(task) in app.tasks.iter().flatten() {
        match task {
            Ok(given) if !given.id.is_empty() => {
                let ports = given.ports.iter().flatten();
                for port in ports.filter(|port| u16::try_from(**port).is_err()) {
                    wrong.push(format!("task {}: {port} is no port", given.id.escape_debug()));
                }
                let readiness = match results.get(given.id.as_str()) {
                    Some(false) if is_deploying => Readiness::NotReady,
                    None if is_deploying
                        && read.definition.has_readiness
                        && given.version >= app.version =>
                    {
                        Readiness::Unknown
                    }
                    _ => Readiness::Ready,
                };
                read.tasks.push(Task { readiness, ..self::task(given) });
            }
            failed => {
                let why = failed.as_ref().err().map_or("it has no id", String::as_str);
                wrong.push(format!("a task cannot be read: {why}"));
                read.is_partial = true;
            }
        }
    }
    let diagnostic = |why| {
        Finding::bad_input(
            "part of an app cannot be read",
            format!("app {}: {why}", app.id.escape_debug()),
        )
    };
    read.diagnostics = wrong.into_iter().map(diagnostic).collect();
    read
}

fn task(task: &types::Task) -> Task {
    let state = match &task.state {
        Some(name) => State::parse(name, true),
        // Up to 1.1.
        None if task.started_at.is_some() => State::Running,
        None => State::Staging,
    };
    let results = task.health_check_results.iter().flatten();
    let health = results.map(|result| result.as_ref().map(health).unwrap_or_default());
    Task {
        id: Text::new(&task.id),
        host: text(&task.host),
        agent: text(&task.slave_id),
        version: text(&task.version),
        started: text(&task.started_at),
        state,
        host_ports: host_ports(task.ports.as_deref().unwrap_or_default()),
        addresses: addresses(task.ip_addresses.as_deref().unwrap_or_default()),
        health: health.collect(),
        ..Task::default()
    }
}

/// Marathon ignores failures after a start. Then the result has neither a success nor a failure.
fn health(result: &types::HealthResult) -> Health {
    let has_result = result.last_success.is_some() || result.last_failure.is_some();
    Health {
        is_alive: (result.alive || has_result).then_some(result.alive),
        cause: text(&result.last_failure_cause),
    }
}

/// The ports of the host that a task was given, in their order.
pub fn host_ports(ports: &[i64]) -> Vec<u16> {
    ports.iter().map(|port| u16::try_from(*port).unwrap_or_default()).collect()
}

/// The addresses that can be parsed.
pub fn addresses(addresses: &[types::Address]) -> Vec<IpAddr> {
    let texts = addresses.iter().filter_map(|address| address.ip_address.as_deref());
    texts.filter_map(|address| address.parse().ok()).collect()
}
