//! A cluster whose tasks are real processes. The live Marathon and the live Mesos master both serve it.
//!
//! `world` has the state and applies changes to it, `executor` runs one task, and `program` selects the program for an
//! app.
//!
//! It behaves like the recordings of the real Marathon: a replacement inherits the instance and the health results of its
//! predecessor, a task that is being killed is listed as running, and a rollback has an older version than any task.

mod executor;
mod program;
mod world;

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use anyhow::{Context, Result};
use jiff::Timestamp;
use serde_json::Value;

use crate::http::runtime;
pub(crate) use world::{App, Change, Deployment, Health, Task, World};

/// A host that runs tasks.
#[derive(Debug, Clone)]
pub struct Agent {
    /// Its host name or address, as Mesos and Marathon report it.
    pub host: String,
    /// Where its tasks listen.
    pub address: IpAddr,
    /// Arguments that precede a program to run it there, such as `nsenter --net=FILE --`.
    pub enter: Vec<String>,
}

impl Agent {
    /// An agent on this machine whose host name is its address.
    pub fn at(address: impl Into<IpAddr>) -> Agent {
        let address = address.into();
        Agent { host: address.to_string(), address, enter: Vec::new() }
    }
}

/// A running task and its addresses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Running {
    /// Its id.
    pub id: String,
    /// The address of its agent.
    pub address: IpAddr,
    /// Its ports on the agent.
    pub ports: Vec<u16>,
    /// When it was placed.
    pub staged: Timestamp,
    /// Whether all its checks pass; `None` while Marathon has no result.
    pub is_healthy: Option<bool>,
}

/// A cluster. Its processes are killed when it is dropped.
#[derive(Debug)]
pub struct Cluster(Handle);

impl Cluster {
    /// A cluster of these agents, without apps. The master's address is the framework's, too.
    pub fn new(master: IpAddr, agents: Vec<Agent>, check_every: Duration) -> Cluster {
        let world = World::new(master, agents);
        Cluster(Handle(Arc::new(Shared { world: Mutex::new(world), check_every })))
    }
}

impl Deref for Cluster {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.0
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Dropping a task ends its process and removes its files.
        let apps = std::mem::take(&mut self.world().apps);
        drop(apps);
    }
}

/// Access to the cluster, shared with the servers whose clients change it.
#[derive(Debug, Clone)]
pub struct Handle(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    world: Mutex<World>,
    /// How often health checks run. The interval of an app is ignored, because tests cannot wait for a minute.
    check_every: Duration,
}

impl Handle {
    /// The running tasks of an app, sorted, without those whose end a deployment has announced.
    pub fn running(&self, app: &str) -> Vec<Running> {
        let world = self.world();
        let tasks = world.apps.get(app).into_iter().flat_map(|app| &app.tasks);
        let running = tasks
            .filter(|task| task.state == "TASK_RUNNING" && !task.is_decommissioned)
            .map(|task| Running {
                id: task.id.clone(),
                address: world.agents[task.agent].at.address,
                ports: task.ports.clone(),
                staged: task.staged,
                is_healthy: task.health.iter().map(|result| result.alive).min(),
            });
        let mut running: Vec<Running> = running.collect();
        running.sort();
        running
    }

    /// Gives Marathon the feature `task_killing`, which is off by default.
    pub fn enable_task_killing(&self) {
        self.world().has_task_killing = true;
    }

    /// Replaces all tasks of an app.
    pub fn restart(&self, app: &str) -> Result<()> {
        self.world().restart(app).with_context(|| format!("App '{app}' does not exist"))?;
        self.settle(app);
        Ok(())
    }

    /// Cancels the last change of an app's definition, if there is one.
    pub fn roll_back(&self, app: &str) {
        self.world().roll_back(app);
        self.settle(app);
    }

    /// Kills a task as an operator does. When it has ended, another one is started on another agent.
    pub fn kill(&self, task: &str) -> Result<()> {
        self.order(task, Order::Kill)
    }

    /// Kills the process of a task, as a crash would. Another task is started on another agent.
    pub fn crash(&self, task: &str) -> Result<()> {
        self.order(task, Order::Crash)
    }

    /// Makes the checks of an `nginx` task fail, by deleting its page.
    pub fn spoil(&self, task: &str) -> Result<()> {
        let world = self.world();
        let task = world.task(task).with_context(|| format!("no task {task}"))?;
        std::fs::remove_file(task.sandbox.path().join(program::PAGE))?;
        Ok(())
    }

    /// Simulates the loss of a host: its tasks become unreachable, and others are started elsewhere.
    pub fn lose(&self, host: &str) -> Result<()> {
        let apps = self.world().lose(host).with_context(|| format!("no agent {host}"))?;
        apps.iter().for_each(|app| self.settle(app));
        Ok(())
    }

    /// Does what a new leader of Marathon does: it has no health results until [`Handle::resume_checks`].
    pub fn forget_health(&self) {
        let mut world = self.world();
        world.are_checks_paused = true;

        for task in world.apps.values_mut().flat_map(|app| &mut app.tasks) {
            task.health.clear();
            task.inherited.clear();
        }
    }

    /// Drops the results of checks until [`Handle::resume_checks`], as if their interval were long.
    pub fn pause_checks(&self) {
        self.world().are_checks_paused = true;
    }

    /// Lets the results of checks count again.
    pub fn resume_checks(&self) {
        self.world().are_checks_paused = false;
    }

    /// Places no task of an app for a while, as during Marathon's backoff after a failure.
    pub fn delay_starts(&self, app: &str, delay: Duration) {
        self.world().delayed_apps.insert(app.to_owned());

        let shared = Arc::downgrade(&self.0);
        let app = app.to_owned();
        runtime().spawn(async move {
            tokio::time::sleep(delay).await;

            if let Some(cluster) = cluster(&shared) {
                cluster.world().delayed_apps.remove(&app);
                cluster.settle(&app);
            }
        });
    }

    fn order(&self, task: &str, order: Order) -> Result<()> {
        let world = self.world();
        let task = world.task(task).with_context(|| format!("no task {task}"))?;
        task.orders.send_replace(order);
        Ok(())
    }

    pub(crate) fn world(&self) -> MutexGuard<'_, World> {
        self.0.world.lock().expect("no thread panics while it holds the cluster")
    }

    /// Adds an app, or changes it. The error is the text for the client.
    pub fn put(&self, definition: Value) -> Result<String> {
        let id = {
            let mut world = self.world();
            let id = world.define(definition.clone()).map_err(anyhow::Error::msg)?;
            world.notify(&Change::Defined(Deployment {
                app: &world.apps[&id],
                posted: Some(&definition),
            }));
            id
        };
        self.settle(&id);
        Ok(id)
    }

    /// Deletes an app; false if there is none.
    pub(crate) fn delete(&self, app: &str) -> bool {
        match self.world().apps.get_mut(app) {
            Some(app) => app.is_deleted = true,
            None => return false,
        }
        self.settle(app);
        true
    }

    /// Starts and kills tasks until an app runs as many as it is scaled to.
    fn settle(&self, app: &str) {
        let mut world = self.world();
        for _ in 0..world.missing(app) {
            match world.place(app) {
                Ok((task, plan)) => {
                    let orders = task.orders.subscribe();
                    let group = task.executor.group.clone();
                    let run = executor::run(Arc::downgrade(&self.0), plan, group, orders);
                    // It must be started by a worker: see `runtime`.
                    task.executor.running = Some(runtime().spawn(run).abort_handle());
                }
                Err(error) => eprintln!("fakes: {app} cannot run: {error:#}"),
            }
        }
        world.decommission_surplus(app);
        world.forget(app);
    }
}

/// A command to the executor of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Run,
    Kill,
    Crash,
    Lose,
}

/// The cluster, if it still exists.
fn cluster(shared: &Weak<Shared>) -> Option<Handle> {
    shared.upgrade().map(Handle)
}
