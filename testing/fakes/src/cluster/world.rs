//! The state of a live cluster: places tasks, applies changes, and notifies listeners.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;

use anyhow::{Context, Result};
use jiff::Timestamp;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use uuid::Uuid;

use super::executor::Group;
use super::program::Plan;
use super::{Agent, Order};
use crate::marathon::definition::{self, ports};

/// Ended tasks that a master still lists.
const COMPLETED: usize = 100;

/// Host ports of tasks: those that Mesos agents offer, below the ports that the kernel gives to clients.
const HOST_PORTS: std::ops::Range<u16> = 31000..32000;

/// An event for clients of a stream.
#[derive(Debug)]
pub(crate) enum Change<'w> {
    /// A deployment begins.
    Defined(Deployment<'w>),
    /// Marathon has decided to stop a task for good.
    Decommissioned(&'w Task),
    /// A task is placed.
    Placed(&'w Task),
    /// A task has another state.
    State(&'w Task),
    /// A task's checks have another result.
    Health(&'w Task),
    /// A deployment has ended: the app runs as many tasks as it is scaled to.
    Deployed(&'w App),
    /// An app was removed with its tasks.
    Deleted(&'w App),
}

/// The beginning of a deployment.
#[derive(Debug)]
pub(crate) struct Deployment<'w> {
    pub app: &'w App,
    /// The definition as the client has sent it; `None` for a restart or a rollback.
    pub posted: Option<&'w Value>,
}

/// Called with each change and the state of the cluster after it.
pub(crate) type Listener = Box<dyn Fn(&World, &Change<'_>) + Send>;

/// An agent as the master sees it.
#[derive(Debug)]
pub(crate) struct Host {
    pub id: String,
    pub at: Agent,
    pub is_lost: bool,
}

/// An app.
#[derive(Debug)]
pub(crate) struct App {
    pub id: String,
    /// Complete: with all defaults.
    pub definition: Value,
    pub tasks: Vec<Task>,
    /// The tasks that have ended although they were needed. Marathon lists each until its instance has the next task.
    pub fallen: Vec<Task>,
    /// The version of the last change other than scaling. Tasks of another generation are replaced.
    generation: String,
    /// The definition to which a rollback returns.
    previous: Option<Value>,
    pub is_deleted: bool,
    pub deployment: Option<String>,
    /// The agent on which its last task ended; the next one is placed elsewhere.
    left: Option<usize>,
}

/// A result of a task's checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Health {
    pub alive: bool,
    pub cause: Option<String>,
    pub since: Timestamp,
}

/// A task.
#[derive(Debug)]
pub(crate) struct Task {
    pub id: String,
    pub app: String,
    pub agent: usize,
    pub ports: Vec<u16>,
    pub state: &'static str,
    /// The app's definition that it runs.
    pub version: String,
    pub definition: Value,
    generation: String,
    /// Whether its instance ends with it.
    pub is_decommissioned: bool,
    pub staged: Timestamp,
    pub started: Option<Timestamp>,
    /// When its state or health last changed.
    pub changed: Timestamp,
    pub health: Vec<Health>,
    /// The results of its predecessor, which Marathon lists until the task has its own.
    pub inherited: Vec<Health>,
    pub container: String,
    pub sandbox: TempDir,
    pub orders: watch::Sender<Order>,
    pub executor: Executor,
}

/// What runs a task. Its processes are killed when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Executor {
    pub running: Option<AbortHandle>,
    pub group: Group,
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(running) = &self.running {
            running.abort();
        }
        self.group.kill();
    }
}

/// The cluster's state.
pub(crate) struct World {
    pub id: String,
    pub master: IpAddr,
    pub agents: Vec<Host>,
    pub apps: BTreeMap<String, App>,
    pub completed: VecDeque<Value>,
    /// While this is set, the results of checks are dropped.
    pub are_checks_paused: bool,
    /// The apps for which no task is placed at the moment.
    pub delayed_apps: BTreeSet<String>,
    /// Whether Marathon has the feature `task_killing`, without which Mesos never reports `TASK_KILLING`.
    pub has_task_killing: bool,
    began: Timestamp,
    listeners: Vec<Listener>,
    placed: usize,
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut shown = f.debug_struct("World");
        shown.field("agents", &self.agents).field("apps", &self.apps).finish_non_exhaustive()
    }
}

impl World {
    pub fn new(master: IpAddr, agents: Vec<Agent>) -> World {
        let id = Uuid::new_v4().to_string();
        let agents = agents.into_iter().enumerate();
        let agents = agents.map(|(n, at)| Host { id: format!("{id}-S{n}"), at, is_lost: false });
        let agents = agents.collect();

        World {
            id,
            master,
            agents,
            apps: BTreeMap::new(),
            completed: VecDeque::new(),
            are_checks_paused: false,
            delayed_apps: BTreeSet::new(),
            has_task_killing: false,
            began: Timestamp::now() - jiff::SignedDuration::from_secs(1),
            listeners: Vec::new(),
            placed: 0,
        }
    }

    /// The framework's id.
    pub fn framework(&self) -> String {
        format!("{}-0000", self.id)
    }

    pub fn listen(&mut self, listener: Listener) {
        self.listeners.push(listener);
    }

    pub fn notify(&self, change: &Change<'_>) {
        self.listeners.iter().for_each(|listener| listener(self, change));
    }

    pub fn task(&self, id: &str) -> Option<&Task> {
        self.apps.values().flat_map(|app| &app.tasks).find(|task| task.id == id)
    }

    fn task_mut(&mut self, id: &str) -> Option<&mut Task> {
        self.apps.values_mut().flat_map(|app| &mut app.tasks).find(|task| task.id == id)
    }

    /// Stores a definition. Missing fields keep the app's previous values, or get Marathon's defaults.
    pub fn define(&mut self, given: Value) -> Result<String, String> {
        let id = definition::id(&given)?;
        let now = format!("{:.3}", Timestamp::now());
        let before = self.apps.get(&id).map(|app| &app.definition);
        let others = self.apps.values().filter(|app| app.id != id);
        let others = others.flat_map(|app| ports(&app.definition)).map(|port| port.service);
        let definition = definition::complete(given, before, &others.collect(), &now)?;
        let app = self.apps.entry(id.clone()).or_insert_with(|| App {
            id: id.clone(),
            definition: Value::Null,
            tasks: Vec::new(),
            fallen: Vec::new(),
            generation: String::new(),
            previous: None,
            is_deleted: false,
            deployment: None,
            left: None,
        });

        if definition["versionInfo"]["lastConfigChangeAt"] == now {
            app.generation = now;
            app.previous = Some(app.definition.take()).filter(Value::is_object);
        }
        app.definition = definition;
        app.is_deleted = false;
        app.deployment = Some(Uuid::new_v4().to_string());
        Ok(id)
    }

    /// Replaces all tasks of an app. Like a scaling, it gives the same definition another version.
    pub fn restart(&mut self, id: &str) -> Option<()> {
        let app = self.apps.get_mut(id)?;
        app.begin_generation(Timestamp::now());

        self.notify(&Change::Defined(Deployment { app: &self.apps[id], posted: None }));
        Some(())
    }

    /// Returns to the previous definition. Marathon 1.9 gives it the time of its own start as its version.
    pub fn roll_back(&mut self, id: &str) -> Option<()> {
        let app = self.apps.get_mut(id)?;
        app.definition = app.previous.take()?;
        app.begin_generation(self.began);
        app.definition["versionInfo"]["lastConfigChangeAt"] = app.generation.clone().into();

        self.notify(&Change::Defined(Deployment { app: &self.apps[id], posted: None }));
        Some(())
    }

    /// Kills the tasks that an app no longer needs.
    pub fn decommission_surplus(&mut self, app: &str) {
        for id in self.superfluous(app) {
            let Some(task) = self.task_mut(&id) else { continue };
            task.is_decommissioned = true;
            task.orders.send_replace(Order::Kill);

            if let Some(task) = self.task(&id) {
                self.notify(&Change::Decommissioned(task));
            }
        }
    }

    /// How many tasks of its present definition an app lacks.
    pub fn missing(&self, app: &str) -> usize {
        if self.delayed_apps.contains(app) {
            return 0;
        }

        let Some(app) = self.apps.get(app) else { return 0 };
        app.instances().saturating_sub(app.current().count())
    }

    /// The surplus tasks of an app: the youngest ones, and those of an older definition once all new ones are ready.
    fn superfluous(&self, app: &str) -> Vec<String> {
        let Some(app) = self.apps.get(app) else { return Vec::new() };
        let mut surplus: Vec<&Task> = app.current().skip(app.instances()).collect();

        let ready = app.current().filter(|task| task.is_ready()).count();
        if ready >= app.instances() {
            let active = app.tasks.iter().filter(|task| task.is_active());
            surplus.extend(active.filter(|task| task.generation != app.generation));
        }

        surplus.iter().map(|task| task.id.clone()).collect()
    }

    /// Places a task on the agent that has the fewest tasks of the app, and if possible not where the last one ended.
    pub(super) fn place(&mut self, id: &str) -> Result<(&mut Task, Plan)> {
        let app = self.apps.get(id).context("the app is gone")?;
        let count = self.agents.len();
        let near = |agent: usize| (agent + count - self.placed % count) % count;
        let load = |agent: &usize| app.current().filter(|task| task.agent == *agent).count();
        let open = (0..count).filter(|agent| !self.agents[*agent].is_lost);
        let agent = open.min_by_key(|agent| (app.left == Some(*agent), load(agent), near(*agent)));
        let agent = agent.context("no agent is left")?;
        let mut task = self.new_task(app, agent)?;

        let fallen = &mut self.apps.get_mut(id).context("the app is gone")?.fallen;
        fallen.retain(|predecessor| predecessor.generation == task.generation);
        if let Some(predecessor) = fallen.pop() {
            let (instance, incarnation) =
                predecessor.id.rsplit_once('.').context("no incarnation")?;
            task.id = format!("{instance}.{}", incarnation.parse::<u32>()? + 1);
            task.inherited = predecessor.listed_health().to_vec();
        }

        let plan = Plan::of(&task.definition, &task, &self.agents[agent].at)?;
        let name = task.id.clone();
        self.placed = agent + 1;
        self.apps.get_mut(id).context("the app is gone")?.tasks.push(task);
        self.notify(&Change::Placed(self.task(&name).context("it was placed just now")?));
        Ok((self.task_mut(&name).context("it was placed just now")?, plan))
    }

    fn new_task(&self, app: &App, agent: usize) -> Result<Task> {
        let now = Timestamp::now();
        let name = app.id.trim_start_matches('/').replace('/', "_");
        let number = self.placed % 250 + 2;
        let container = match app.definition["networks"][0]["mode"].as_str() {
            Some("container/bridge") => format!("172.17.0.{number}"),
            _ => self.agents[agent].at.address.to_string(),
        };
        Ok(Task {
            id: format!("{name}.instance-{}._app.1", Uuid::new_v4()),
            app: app.id.clone(),
            agent,
            ports: self.free_ports(app, agent),
            state: "TASK_STAGING",
            version: app.definition["version"].as_str().unwrap_or_default().to_owned(),
            generation: app.generation.clone(),
            is_decommissioned: false,
            definition: app.definition.clone(),
            staged: now,
            started: None,
            changed: now,
            health: Vec::new(),
            inherited: Vec::new(),
            container,
            sandbox: TempDir::with_prefix("fakes-task-")?,
            orders: watch::Sender::new(Order::Run),
            executor: Executor::default(),
        })
    }

    /// Chooses a host port for each declared port: a random one, or the one that the app requires.
    fn free_ports(&self, app: &App, agent: usize) -> Vec<u16> {
        let tasks = self.apps.values().flat_map(|app| &app.tasks);
        let mut taken: Vec<u16> =
            tasks.filter(|task| task.agent == agent).flat_map(|task| task.ports.clone()).collect();

        // Tests recognise a task by its address and port, also for a while after it has ended.
        let of_ended = self.completed.iter().map(|task| &task["discovery"]["ports"]["ports"]);
        let of_ended = of_ended.filter_map(Value::as_array).flatten();
        taken.extend(of_ended.filter_map(|port| u16::try_from(port["number"].as_u64()?).ok()));

        let declared = ports(&app.definition).into_iter();
        let free = declared.map(|port| {
            let mut number = port.required;
            while number == 0 || (port.required == 0 && taken.contains(&number)) {
                number = fastrand::u16(HOST_PORTS);
            }
            taken.push(number);
            number
        });
        free.collect()
    }

    /// Changes the state of a task. Returns its app, which may need other tasks now.
    pub fn set_state(&mut self, id: &str, state: &'static str) -> Option<String> {
        if state == "TASK_KILLING" && !self.has_task_killing {
            return None;
        }

        let task = self.task_mut(id)?;
        task.state = state;
        task.changed = Timestamp::now();
        if state == "TASK_RUNNING" {
            task.started = Some(task.changed);
        }
        let agent = task.agent;
        let app = task.app.clone();
        let is_over = matches!(state, "TASK_FINISHED" | "TASK_FAILED" | "TASK_KILLED");
        if !matches!(state, "TASK_STAGING" | "TASK_RUNNING") {
            self.apps.get_mut(&app)?.left = Some(agent);
        }
        if is_over {
            self.complete(id);
        }
        self.notify(&Change::State(self.task(id)?));
        if is_over {
            let App { tasks, fallen, generation, .. } = self.apps.get_mut(&app)?;
            let ended = tasks.extract_if(.., |task| task.id == id);
            fallen.extend(
                ended.filter(|task| !task.is_decommissioned && task.generation == *generation),
            );
        }
        self.deployed(&app);
        Some(app)
    }

    fn complete(&mut self, id: &str) {
        let ended = self.task(id).map(|task| crate::mesos::state::task(self, task));
        self.completed.extend(ended);
        if self.completed.len() > COMPLETED {
            self.completed.pop_front();
        }
    }

    /// Ends the app's deployment once as many tasks are ready as it is scaled to.
    fn deployed(&mut self, id: &str) {
        let Some(app) = self.apps.get_mut(id) else { return };
        let ready = app.current().filter(|task| task.is_ready()).count();
        let others = app.tasks.iter().filter(|task| task.state != "TASK_UNREACHABLE").count();
        if ready == app.instances() && others == ready && app.deployment.is_some() {
            self.notify(&Change::Deployed(&self.apps[id]));
            if let Some(app) = self.apps.get_mut(id) {
                app.deployment = None;
            }
        }
    }

    /// Stores the results of a task's checks. Returns its app if they have changed, which may be the end of its
    /// deployment.
    pub fn set_health(&mut self, id: &str, results: &[Result<(), String>]) -> Option<String> {
        if self.are_checks_paused {
            return None;
        }

        let task = self.task_mut(id)?;
        let now = Timestamp::now();
        let health = results.iter().enumerate().map(|(n, result)| {
            let cause = result.as_ref().err().cloned();
            let since = task.health.get(n).filter(|before| before.alive == result.is_ok());
            Health { alive: result.is_ok(), cause, since: since.map_or(now, |before| before.since) }
        });
        let health: Vec<Health> = health.collect();
        if task.health == health {
            return None;
        }
        task.health = health;
        task.changed = now;
        let app = task.app.clone();
        self.notify(&Change::Health(self.task(id)?));
        self.task_mut(id)?.inherited.clear();
        self.deployed(&app);
        Some(app)
    }

    /// Marks an agent as lost and its tasks as unreachable. Returns the apps of these tasks.
    pub fn lose(&mut self, host: &str) -> Option<Vec<String>> {
        let lost = self.agents.iter().position(|agent| agent.at.host == host)?;
        self.agents[lost].is_lost = true;
        let tasks = self.apps.values().flat_map(|app| &app.tasks);
        let tasks = tasks.filter(|task| task.agent == lost && task.state != "TASK_UNREACHABLE");
        let ids: Vec<String> = tasks.map(|task| task.id.clone()).collect();
        let mut apps = Vec::new();
        for id in ids {
            if let Some(task) = self.task(&id) {
                task.orders.send_replace(Order::Lose);
            }
            apps.extend(self.set_state(&id, "TASK_UNREACHABLE"));
        }
        Some(apps)
    }

    /// Removes a deleted app once only unreachable tasks of it are left.
    pub fn forget(&mut self, id: &str) {
        let is_over = |app: &App| app.tasks.iter().all(|task| task.state == "TASK_UNREACHABLE");
        if self.apps.get(id).is_some_and(|app| app.is_deleted && is_over(app)) {
            self.notify(&Change::Deleted(&self.apps[id]));
            self.apps.remove(id);
        }
    }
}

impl App {
    fn begin_generation(&mut self, version: Timestamp) {
        self.generation = format!("{version:.3}");
        self.definition["version"] = self.generation.clone().into();
        self.definition["versionInfo"]["lastScalingAt"] = self.generation.clone().into();
        self.deployment = Some(Uuid::new_v4().to_string());
    }

    fn instances(&self) -> usize {
        let instances = self.definition["instances"].as_u64().unwrap_or(0) as usize;
        if self.is_deleted { 0 } else { instances }
    }

    /// The tasks of its present definition that run or are about to.
    fn current(&self) -> impl Iterator<Item = &Task> {
        self.tasks.iter().filter(|task| task.is_active() && task.generation == self.generation)
    }
}

impl Task {
    /// The results that Marathon has for its instance.
    pub fn listed_health(&self) -> &[Health] {
        if self.health.is_empty() { &self.inherited } else { &self.health }
    }

    /// Whether it may replace an older task: it runs, and its checks succeed.
    fn is_ready(&self) -> bool {
        let checks = self.definition["healthChecks"].as_array().map_or(0, Vec::len);
        let is_healthy = self.health.len() >= checks && self.health.iter().all(|one| one.alive);
        self.state == "TASK_RUNNING" && is_healthy
    }

    /// Whether it counts for its app: a task that an operator kills is replaced only when it has ended.
    fn is_active(&self) -> bool {
        !self.is_decommissioned
            && matches!(self.state, "TASK_STAGING" | "TASK_RUNNING" | "TASK_KILLING")
    }
}
