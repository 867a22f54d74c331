//! Apps and tasks in one form for all versions of Marathon.

use super::definition::Definition;
use super::health::{self, Health};
use super::readiness::Readiness;
use super::types::{self, Entry, id_in, reason, sortable_time, text};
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
    /// The current version.
    pub version: Text,
    /// The number of instances that it is scaled to.
    pub instances: usize,
    /// Whether a deployment affects it.
    pub is_deploying: bool,
    /// Whether Marathon has no reason to kill one of its tasks: there is no deployment and no surplus.
    pub is_steady: bool,
    /// With this many tasks, those that are missing have ended.
    pub desired_tasks: usize,
    /// Whether it is scaled to zero tasks.
    pub is_suspended: bool,
    /// Its tasks.
    pub tasks: Vec<Task>,
    /// The ids of the tasks, or of a pod's instances, that cannot be read; an empty id stands for any.
    pub unread: Vec<Text>,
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
    /// Whether that version has the current definition.
    pub version_match: VersionMatch,
    /// What Marathon has said about that version, if it is not the current one.
    pub old_version: OldVersion,
    /// Its state.
    pub state: State,
    /// The ports of the host that it was given.
    pub host_ports: Vec<u16>,
    /// For a pod's container, the names of the endpoints that have these ports, until its definition has ordered them.
    pub port_names: Vec<Text>,
    /// Its own addresses.
    pub addresses: Vec<IpAddr>,
    /// The results of its health checks.
    pub health: Vec<Health>,
    /// Whether Marathon still lists a result of its predecessor. An equal result of its own causes no event.
    pub has_inherited_health: bool,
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

/// What the version of a task says about its definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum VersionMatch {
    /// The task has the current definition.
    #[default]
    Present,
    /// It lies between the last change of the definition and the last scaling. That makes it an earlier scaling, unless
    /// the change was a rollback, which Marathon backdates.
    Between,
    /// The task has another definition.
    Other,
}

impl VersionMatch {
    /// Compares the version of a task with the current definition and version of its app.
    pub fn of(task: &str, definition: &Definition, current: &str) -> VersionMatch {
        let task = sortable_time(task);
        let first = sortable_time(&definition.since);
        let last = sortable_time(current);

        if task.is_empty() || first.is_empty() || task == first || task == last {
            VersionMatch::Present
        } else if first < task && task < last {
            VersionMatch::Between
        } else {
            VersionMatch::Other
        }
    }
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
    /// Whether it was already running when this version of its app was made.
    pub fn started_before(&self, version: &str) -> bool {
        !self.started.is_empty() && sortable_time(&self.started) < sortable_time(version)
    }

    /// The phase, for an app with this number of health checks.
    pub fn phase(&self, checks: usize) -> Phase {
        let is_alive = self.health.iter().all(|result| result.is_alive == Some(true));
        let is_healthy = is_alive && self.health.len() >= checks && !self.is_reported_unhealthy;
        match self.state {
            State::Staging | State::Ended => Phase::Staging,
            State::Running if is_healthy && self.readiness.is_ready() => Phase::Running,
            State::Running => Phase::Unhealthy,
            State::Killing => Phase::Killing,
            State::Unreachable => Phase::Unreachable,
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

/// Takes over what is needed of an app.
pub fn one(app: &types::App) -> App {
    let mut wrong = Vec::new();
    let instances = usize::try_from(app.instances.unwrap_or(1)).unwrap_or(usize::MAX);
    let mut read = App {
        id: Text::new(&app.id),
        definition: Arc::new(Definition::of(app, &mut wrong)),
        version: text(&app.version),
        instances,
        is_deploying: app.deployments.iter().flatten().next().is_some(),
        desired_tasks: instances,
        is_suspended: instances == 0,
        tasks: Vec::with_capacity(app.tasks.as_ref().map_or(0, Vec::len)),
        ..App::default()
    };

    for Entry(task) in app.tasks.iter().flatten() {
        match task {
            Ok(given) if given.id.is_empty() => {
                wrong.push("a task cannot be read: it has no id".to_owned());
                read.unread.push(Text::EMPTY);
            }
            Ok(given) => {
                let ports = given.ports.iter().flatten();
                for port in ports.filter(|port| u16::try_from(**port).is_err()) {
                    wrong.push(format!("task {}: {port} is no port", given.id.escape_debug()));
                }
                read.tasks.push(self::task(given));
            }
            Err(unreadable) => {
                wrong.push(unreadable.describe("task"));
                read.unread.push(unreadable.id.clone());
            }
        }
    }

    let running = read.tasks.iter().filter(|task| task.state == State::Running).count();
    read.is_steady = !read.is_deploying && running <= instances;
    match_versions(&mut read);
    // Between deployments, results of readiness checks are left over from the last one.
    if read.is_deploying {
        add_readiness(&mut read, app.readiness_check_results.as_deref().unwrap_or_default());
    }

    for why in wrong {
        let detail = format!("app {}: {why}", app.id.escape_debug());
        read.diagnostics.push(Finding::bad_input("part of an app cannot be read", detail));
    }
    read
}

fn match_versions(app: &mut App) {
    for task in &mut app.tasks {
        task.version_match = match VersionMatch::of(&task.version, &app.definition, &app.version) {
            // No rollback is under way. This spares a lookup for most apps that were ever scaled.
            VersionMatch::Between if app.is_steady => VersionMatch::Present,
            other => other,
        };
    }
}

fn add_readiness(app: &mut App, results: &[types::Readiness]) {
    let results: BTreeMap<&str, bool> =
        results.iter().map(|result| (result.task_id.as_str(), result.ready)).collect();

    // A rollback can restore the version of a task that ran before the reverted deployment. Marathon does not check it again.
    let present = sortable_time(&app.version);
    let versions = app.tasks.iter().map(|task| sortable_time(&task.version));
    let reverted = versions.filter(|version| *version > present).max().map(Text::new);

    for task in &mut app.tasks {
        let is_restored = reverted.as_ref().is_some_and(|version| task.started_before(version));
        let is_new = sortable_time(&task.version) == present && !is_restored;
        task.readiness = match results.get(task.id.as_str()) {
            Some(true) => Readiness::Passed,
            Some(false) => Readiness::Failing,
            None if is_new && app.definition.has_readiness => Readiness::Pending,
            None => Readiness::Unchecked,
        };
    }
}

fn task(task: &types::Task) -> Task {
    let state = match &task.state {
        Some(name) => State::parse(name, true),
        // Up to 1.1.
        None if task.started_at.is_some() => State::Running,
        None => State::Staging,
    };

    Task {
        id: Text::new(&task.id),
        host: text(&task.host),
        agent: text(&task.slave_id),
        version: text(&task.version),
        started: text(&task.started_at),
        state,
        host_ports: host_ports(task.ports.as_deref().unwrap_or_default()),
        addresses: addresses(task.ip_addresses.as_deref().unwrap_or_default()),
        health: health::own_results(task),
        has_inherited_health: health::has_inherited(task),
        ..Task::default()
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
