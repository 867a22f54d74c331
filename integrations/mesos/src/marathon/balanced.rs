//! The response to `/v2/apps` for the commands that replace Marathon-LB.
//!
//! Tasks are judged as by the source, except where Marathon-LB differs: a task without a state counts as running, one
//! successful health check is enough, a failure counts in the grace period too, and a task in a network of containers is
//! reached at its own address even if it has a port on the host.

use super::api::Api;
use super::app::{self, Apps, ManyApps, State, Task};
use super::definition::Definition;
use super::events::{self, Action, Condition};
use super::known::{Known, KnownTask, Scope};
use super::ports::{self, Mode, Place};
use super::readiness::Readiness;
use super::sse::Event;
use super::stream::StreamUpdate;
use super::types::{self, id_in, reason};
use super::versions;
use crate::hosts::Hosts;
use crate::{PortIdentity, matching_port};
use algorithms::sync::lock;
use model::{Phase, Text, TextMap};
use rutter_core::{BalancedApp, BalancedTask, Finding};
use serde::Deserialize;
use sources::deadline::Deadline;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The interval from which the time limit for looking up earlier versions follows.
const LOOKUP_ROUND: Duration = Duration::from_secs(15);

/// The cause of a finding about an app that is left out, or lacks a part.
const INCOMPLETE: &str = "app cannot be read completely";

/// Where apps have the settings of a load balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Configured {
    /// In their labels, for Marathon-LB.
    ByLabels,
    /// In their environment variables, for servicerouter.
    ByEnvironment,
}

/// The apps of a response, before their tasks are judged.
#[derive(Debug, Default)]
pub struct Reading {
    apps: Apps,
    outlines: Vec<Outline>,
    diagnostics: Vec<Finding>,
}

/// What a load balancer needs of an app besides the state of its tasks.
#[derive(Debug)]
struct Outline {
    id: Text,
    definition: Arc<Definition>,
    settings: TextMap,
    is_bridged: bool,
    /// In the order of the response.
    tasks: Vec<Text>,
}

/// What reads and events have revealed about the tasks. Clones share it.
#[derive(Clone)]
pub struct Tracker {
    memory: Arc<Mutex<Memory>>,
    deadline: Deadline,
    began: Instant,
}

#[derive(Default)]
struct Memory {
    known: Known,
    /// The tasks that the first read found running without a result of their readiness check; `None` before that read.
    found_pending: Option<BTreeSet<Text>>,
    is_waiting: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Environment {
    env: types::Labels,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Typed {
    event_type: String,
}

/// Reads the response; an error means that it is incomplete or something else.
pub fn parse(body: &[u8], configured: Configured) -> Result<Reading, serde_json::Error> {
    let ManyApps { apps } = serde_json::from_slice(body)?;
    let mut read = Reading::default();

    for raw in apps {
        let mut given = match serde_json::from_str::<types::App>(raw.get()) {
            Ok(given) if !given.id.is_empty() => given,
            failed => {
                let why = failed.err().map_or("it has no id".to_owned(), |error| reason(&error));
                let detail = format!("app {}: {why}", id_in(raw).escape_debug());
                read.diagnostics.push(Finding::bad_input(INCOMPLETE, detail));
                continue;
            }
        };
        for task in given.tasks.iter_mut().flatten().filter_map(|entry| entry.0.as_mut().ok()) {
            read_as_marathon_lb(task);
        }

        let mut app = app::one(&given);
        for finding in app.diagnostics.drain(..) {
            read.diagnostics.push(Finding::bad_input(INCOMPLETE, finding.detail));
        }

        let settings = match configured {
            Configured::ByLabels => app.definition.labels.clone(),
            Configured::ByEnvironment => {
                let Environment { env } = serde_json::from_str(raw.get()).unwrap_or_default();
                // The values that are no text refer to secrets.
                ports::text_map(&env, &mut Vec::new())
            }
        };
        read.outlines.push(Outline {
            id: app.id.clone(),
            definition: Arc::clone(&app.definition),
            settings,
            is_bridged: ports::mode(&given) == Mode::Bridge,
            tasks: app.tasks.iter().map(|task| task.id.clone()).collect(),
        });
        read.apps.apps.push(app);
    }
    Ok(read)
}

/// Fills in what Marathon-LB assumes where a task lacks a state, or a result lacks its time.
fn read_as_marathon_lb(task: &mut types::Task) {
    task.state.get_or_insert_with(|| "TASK_RUNNING".to_owned());

    for result in task.health_check_results.iter_mut().flatten().flatten() {
        if !result.alive && result.last_success.is_none() && result.last_failure.is_none() {
            result.last_failure = Some(task.started_at.clone().unwrap_or_default());
        }
    }
}

impl Reading {
    /// Why no app can be read, if there are any.
    pub fn total_failure(&self) -> Option<&Finding> {
        if self.outlines.is_empty() { self.diagnostics.first() } else { None }
    }

    /// The hosts at whose addresses tasks may be reached.
    pub fn hosts(&self) -> impl Iterator<Item = &Text> {
        // During a deployment, old tasks may be in another kind of network.
        let apps =
            self.apps.apps.iter().filter(|app| !app.definition.has_own_address || !app.is_steady);
        let tasks = apps.flat_map(|app| &app.tasks);

        tasks
            .filter(|task| matches!(task.state, State::Running | State::Unreachable))
            .map(|task| &task.host)
    }
}

impl Default for Tracker {
    fn default() -> Tracker {
        Tracker {
            memory: Arc::default(),
            deadline: Deadline::new(LOOKUP_ROUND),
            began: Instant::now(),
        }
    }
}

impl Tracker {
    /// Takes note of what has happened on the stream. Returns whether the apps must be read again.
    pub fn hear(&self, update: &StreamUpdate) -> bool {
        let known = &mut lock(&self.memory).known;

        match update {
            StreamUpdate::Opened | StreamUpdate::FailedOver => {
                known.begin_stream(Instant::now());
                true
            }
            StreamUpdate::Stalled(_) | StreamUpdate::Resumed | StreamUpdate::Closed(_) => false,
            StreamUpdate::Event(event) => {
                let action = action(event);
                let is_change = match &action {
                    Action::None | Action::ReadPods => false,
                    Action::InstanceChanged { condition, .. } => {
                        *condition != Condition::Provisioned
                    }
                    _ => true,
                };

                known.overhear(action, Instant::now());
                is_change
            }
        }
    }

    /// Call it before sending the request, so that the response does not undo later events.
    pub fn begin_read(&self) {
        lock(&self.memory).known.begin_read(&Scope::All);
    }

    /// Judges the tasks of a response, after looking up their versions. Also returns what is wrong with single apps.
    pub async fn finish_read(
        &self,
        Reading { mut apps, outlines, mut diagnostics }: Reading,
        api: &dyn Api,
        hosts: &mut Hosts,
    ) -> (Vec<BalancedApp>, Vec<Finding>) {
        let settled = lock(&self.memory).known.expected(&Scope::All).settled;
        // The next read repeats what is not looked up in time.
        let lookups = versions::look_up(api, &mut apps, &settled, &self.deadline);
        let _ = timeout(self.deadline.limit(), lookups).await;
        diagnostics.extend(apps.apps.iter_mut().flat_map(|app| app.diagnostics.drain(..)));

        let mut memory = lock(&self.memory);
        memory.found_pending.get_or_insert_with(|| {
            let tasks = apps.apps.iter().flat_map(|app| &app.tasks);
            tasks.filter(|task| is_pending(task)).map(|task| task.id.clone()).collect()
        });
        memory.known.replace(&Scope::All, apps, Instant::now());
        memory.known.forget(self.began, Instant::now());
        memory.known.skip_set();
        memory.is_waiting =
            !memory.known.awaited(outlines.iter().map(|app| &app.id), true).is_empty();

        let apps =
            outlines.into_iter().map(|app| memory.app(app, hosts, &mut diagnostics)).collect();
        for (host, why) in hosts.unresolved() {
            let detail = format!("host {}: {why}", host.escape_debug());
            diagnostics.push(Finding::bad_input("host name cannot be resolved", detail));
        }
        (apps, diagnostics)
    }

    /// Whether the last read had a task that may become usable without an event.
    pub fn is_waiting(&self) -> bool {
        lock(&self.memory).is_waiting
    }
}

/// Marathon-LB reads the type of an event from its data, so it may be only there.
fn action(event: &Event) -> Action {
    let action = if event.kind.is_empty() {
        let Typed { event_type } = serde_json::from_str(&event.data).unwrap_or_default();
        events::action(&event_type, &event.data)
    } else {
        events::action(&event.kind, &event.data)
    };

    // An event that cannot be parsed may have been about anything.
    action.unwrap_or(Action::ReadAll)
}

fn is_pending(task: &Task) -> bool {
    task.state == State::Running && task.readiness == Readiness::Pending
}

impl Memory {
    fn app(&self, app: Outline, hosts: &mut Hosts, diagnostics: &mut Vec<Finding>) -> BalancedApp {
        let known = app.tasks.iter().filter_map(|id| self.known.task(&app.id, id));
        let mut tasks: Vec<&KnownTask> =
            known.filter(|known| !known.task.host.is_empty()).collect();
        diagnostics.extend(tasks.iter().filter_map(|task| task.finding(&app.id)));

        if tasks.iter().any(|task| task.is_in_service()) {
            tasks.retain(|task| task.is_in_service());
        } else {
            tasks.retain(|task| self.may_have_been_ready(task));
        }

        let mapped = if app.is_bridged { &app.definition.ports[..] } else { &[] };
        BalancedApp {
            app: app.definition.app.clone().unwrap_or_default(),
            settings: app.settings,
            mapped_ports: mapped.iter().map(|port| port.container_port).collect(),
            tasks: tasks.into_iter().map(|known| task(known, &app.definition, hosts)).collect(),
        }
    }

    /// A command has no catalog to resume from. If it starts between two steps of a deployment, ready tasks look like new
    /// ones, and withholding them all would take the app down.
    fn may_have_been_ready(&self, known: &KnownTask) -> bool {
        let was_found = self.found_pending.as_ref().is_some_and(|ids| ids.contains(&known.task.id));
        was_found && is_pending(&known.task) && known.phase() != Phase::Killing
    }
}

/// A task with its ports in the order of its app's `present` definition.
fn task(known: &KnownTask, present: &Definition, hosts: &mut Hosts) -> BalancedTask {
    let KnownTask { task, definition, .. } = known;
    let wanted = identities(present);
    let own = identities(definition);

    // IPv4 addresses are first.
    let ip = if definition.has_own_address {
        task.addresses.first().copied()
    } else {
        hosts.addresses(&task.host).first().copied()
    };

    let mut endpoints = Vec::new();
    let mut host_ports = Vec::new();
    for index in 0..wanted.len() {
        let port = matching_port(&wanted, &own, index).map(|position| &definition.ports[position]);
        let on_host = match port.map(|port| &port.place) {
            Some(Place::Host { position, .. }) => {
                task.host_ports.get(*position).copied().unwrap_or(0)
            }
            _ => 0,
        };
        let number = match port {
            Some(port) if definition.has_own_address => port.container_port,
            // A task that was given no ports listens at those that its app defines.
            Some(port) if task.host_ports.is_empty() => port.service_port,
            _ => on_host,
        };

        host_ports.push(on_host);
        if let Some(ip) = ip {
            endpoints.push((number > 0).then(|| SocketAddr::new(ip, number)));
        }
    }

    let is_alive = task.health.iter().any(|result| result.is_alive == Some(true));
    BalancedTask {
        id: task.id.clone(),
        host: task.host.clone(),
        endpoints,
        host_ports,
        is_healthy: is_alive || definition.checks == 0,
    }
}

fn identities(definition: &Definition) -> Vec<PortIdentity<'_>> {
    let ports = definition.ports.iter();
    ports.map(|port| PortIdentity { name: &port.name, service_port: port.service_port }).collect()
}
