//! The response to `/v2/apps` as Marathon-LB understands it.
//!
//! It differs from the source in three points: a task without a state counts as running, one successful health check is
//! enough, and a task in a network of containers is reached at its own address even if it has a port on the host.

use super::app::{ManyApps, State, addresses, host_ports};
use super::definition::Definition;
use super::ports::{self, Mode, Place};
use super::types::{self, Part, reason};
use crate::hosts::Hosts;
use model::{Text, TextMap};
use rutter_core::{BalancedApp, BalancedTask, Finding};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Where apps have the settings of a load balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Configured {
    /// In their labels, for Marathon-LB.
    ByLabels,
    /// In their environment variables, for servicerouter.
    ByEnvironment,
}

/// The apps of a response, before the names of their hosts are resolved.
#[derive(Debug, Default)]
pub struct Reading {
    /// Those that can be read.
    pub apps: Vec<ReadApp>,
    /// What is wrong with them and the others.
    pub diagnostics: Vec<Finding>,
}

/// An app of a response.
#[derive(Debug)]
pub struct ReadApp {
    app: Arc<model::App>,
    settings: TextMap,
    has_checks: bool,
    tasks: Vec<ReadTask>,
}

#[derive(Debug)]
struct ReadTask {
    id: Text,
    host: Text,
    /// Its own address, if it is not reached at its host's.
    address: Option<IpAddr>,
    /// Its ports by the index of the service port; 0 for one that it does not have.
    ports: Vec<u16>,
    /// Whether one of its health checks succeeds; `None` without any result.
    is_alive: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Others {
    id: String,
    env: types::Labels,
}

/// Reads the response; an error means that it is incomplete or something else.
pub fn parse(body: &[u8], configured: Configured) -> Result<Reading, serde_json::Error> {
    let ManyApps { apps } = serde_json::from_slice(body)?;
    let mut read = Reading::default();
    for raw in apps {
        let others = || serde_json::from_str::<Others>(raw.get()).unwrap_or_default();
        let mut wrong = Vec::new();
        match serde_json::from_str::<types::App>(raw.get()) {
            Ok(given) if !given.id.is_empty() => {
                let mut app = one(&given, &mut wrong);
                if configured == Configured::ByEnvironment {
                    // The values that are no text refer to secrets.
                    app.settings = ports::text_map(&others().env, &mut Vec::new());
                }
                read.apps.push(app);
            }
            Ok(_) => wrong.push("it has no id".to_owned()),
            Err(error) => wrong.push(reason(&error)),
        }
        read.diagnostics.extend(wrong.into_iter().map(|why| {
            Finding::bad_input(
                "app cannot be read completely",
                format!("app {}: {why}", others().id.escape_debug()),
            )
        }));
    }
    Ok(read)
}

fn one(given: &types::App, wrong: &mut Vec<String>) -> ReadApp {
    let Definition { labels, ports, checks, app, .. } = Definition::of(given, wrong);
    let in_container =
        (ports::mode(given) == Mode::Container).then(|| container_ports(given, &ports));
    let mut tasks = Vec::new();
    for Part(task) in given.tasks.iter().flatten() {
        match task {
            Ok(task) => tasks.extend(self::task(task, &ports, in_container.as_deref())),
            Err(why) => wrong.push(format!("a task cannot be read: {why}")),
        }
    }
    ReadApp { app: app.unwrap_or_default(), settings: labels, has_checks: checks > 0, tasks }
}

/// The ports of an app's containers, also of those that are mapped to the host.
fn container_ports(app: &types::App, ports: &[ports::Port]) -> Vec<u16> {
    let mappings = app.port_mappings();
    let number = |(index, port): (usize, &ports::Port)| match port.place {
        Place::Container { number, .. } => Some(number),
        _ => u16::try_from(mappings?.get(index)?.0.as_ref().ok()?.container_port).ok(),
    };
    ports.iter().enumerate().map(|port| number(port).unwrap_or_default()).collect()
}

/// `None` for a task that cannot get traffic.
fn task(
    task: &types::Task,
    ports: &[ports::Port],
    in_container: Option<&[u16]>,
) -> Option<ReadTask> {
    let state = task.state.as_deref().map_or(State::Running, |name| State::parse(name, true));
    let host = task.host.as_deref().filter(|host| !host.is_empty())?;
    if !matches!(state, State::Running | State::Unreachable) {
        return None;
    }
    let given = task.ports.as_deref().unwrap_or_default();
    let (address, ports) = match in_container {
        Some(ports) => (Some(*addresses(task.ip_addresses.as_deref()?).first()?), ports.to_vec()),
        // A task that was given no ports listens at those that its app defines.
        None if given.is_empty() => (None, ports.iter().map(|port| port.service_port).collect()),
        None => (None, host_ports(given)),
    };
    let results = task.health_check_results.iter().flatten().flatten();
    let is_alive = results.map(|result| result.alive).reduce(|one, other| one || other);
    Some(ReadTask { id: Text::new(&task.id), host: Text::new(host), address, ports, is_alive })
}

impl Reading {
    /// The hosts at whose addresses tasks are reached.
    pub fn hosts(&self) -> impl Iterator<Item = &Text> {
        let tasks = self.apps.iter().flat_map(|app| &app.tasks);
        tasks.filter(|task| task.address.is_none()).map(|task| &task.host)
    }

    /// The apps with the addresses of their tasks.
    ///
    /// `healthy` has the tasks that were healthy before, and gets those that are now. Marathon forgets the results of a
    /// task that is unreachable, and a new leader begins without any.
    pub fn finish(
        self,
        hosts: &mut Hosts,
        healthy: &mut BTreeSet<Text>,
    ) -> (Vec<BalancedApp>, Vec<Finding>) {
        let Reading { apps, mut diagnostics } = self;
        let before = std::mem::take(healthy);
        let mut finish = |task: ReadTask, has_checks: bool| {
            let ReadTask { id, host, address, ports, is_alive } = task;
            let is_alive = is_alive.unwrap_or_else(|| before.contains(&id));
            if is_alive {
                healthy.insert(id.clone());
            }
            // IPv4 addresses are first.
            let ip = address.or_else(|| hosts.addresses(&host).first().copied())?;
            let endpoint = |port: u16| (port > 0).then(|| SocketAddr::new(ip, port));
            let endpoints = ports.into_iter().map(endpoint).collect();
            Some(BalancedTask {
                id,
                host,
                endpoints,
                host_ports: Vec::new(),
                is_healthy: is_alive || !has_checks,
            })
        };
        let apps = apps.into_iter().map(|ReadApp { app, settings, has_checks, tasks }| {
            let tasks = tasks.into_iter().filter_map(|task| finish(task, has_checks)).collect();
            BalancedApp { app, settings, mapped_ports: Vec::new(), tasks }
        });
        let apps = apps.collect();
        diagnostics.extend(hosts.unresolved().map(|(host, why)| {
            Finding::bad_input(
                "host name cannot be resolved",
                format!("host {}: {why}", host.escape_debug()),
            )
        }));
        (apps, diagnostics)
    }
}
