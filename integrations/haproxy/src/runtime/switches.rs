//! The commands that change where routes lead. Pure.
//!
//! Each is one change of one entry of a map, and so is atomic. It is planned only when the servers need no further command,
//! and waits until the new backend can answer. Running requests finish in the old backend.

use super::command::Command;
use super::state::{Mode, Running};
use crate::configuration::{Backend, Configuration};
use crate::plan::{LABELS, NOWHERE};
use crate::routes::destination::backend_of;
use imbl::ordmap::DiffItem;
use marathon_lb::app::Condition;
use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use tracing::debug;

/// What to do about the entries that differ.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Switches {
    /// To be executed now, in this order.
    pub commands: Vec<Command>,
    /// Whether others wait for a server or for a reload.
    pub has_waiting: bool,
}

/// Plans the changes of the map of routes. `is_unreachable` tells whether the new servers of a backend have had their time.
pub fn plan(
    running: &Running,
    desired: &Configuration,
    is_unreachable: impl Fn(&str) -> bool,
) -> Switches {
    let Some(map) = &desired.route_map else { return Switches::default() };
    let Some((path, entries)) = running.map(&map.name) else { return Switches::default() };

    let is_loaded = LazyCell::new(|| desired.structure() == running.identity.structure);

    let mut differing = Vec::new();
    let mut superfluous = Vec::new();
    for difference in entries.diff(&map.entries) {
        match difference {
            DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                differing.push((key, value))
            }
            DiffItem::Remove(key, _) => superfluous.push(key),
        }
    }

    let targets: BTreeSet<&str> = differing.iter().map(|(_, value)| backend_of(value)).collect();
    let targeted = desired.backends().filter(|it| targets.contains(it.name.as_str()));
    let backends: HashMap<&str, &Backend> = targeted.map(|it| (it.name.as_str(), it)).collect();

    // Longer paths come first, so that the root of a new host never gets their requests.
    let (ready, waiting): (Vec<_>, Vec<_>) =
        differing.into_iter().rev().partition(|&(key, value)| {
            if value == LABELS {
                // A label that gets its host back needs its rules first.
                return !entries.contains_key(key) || *is_loaded;
            }
            let backend = backends.get(backend_of(value));
            backend.is_some_and(|backend| can_answer(running, backend, &is_unreachable))
        });

    // A key that comes or goes moves requests between the paths of its host, so it waits for all of them.
    let unsettled: HashSet<&str> = waiting.iter().map(|(key, _)| host_of(key)).collect();
    let mut commands = Vec::new();

    for (key, value) in ready {
        let is_new = !entries.contains_key(key);
        if (is_new || value == NOWHERE) && unsettled.contains(host_of(key)) {
            continue;
        }

        debug!(key, value, "a route is switched");
        let (key, value) = (key.clone(), value.clone());
        commands.push(Command::SetEntry { map: path.clone(), key, value, is_new });
    }

    for key in superfluous.into_iter().filter(|key| !unsettled.contains(host_of(key))) {
        // The frontend of a port stays until the reload, which may turn it into a plain service port.
        if key.starts_with(':') && !*is_loaded {
            continue;
        }
        commands.push(Command::DeleteEntry { map: path.clone(), key: key.clone() });
    }

    Switches { commands, has_waiting: !waiting.is_empty() }
}

/// Closes the routes whose protected backend HAProxy lacks. Otherwise they would stay open, or keep a former password.
pub fn close_unprotected(running: &Running, desired: &Configuration) -> Vec<Command> {
    let Some(map) = &desired.route_map else { return Vec::new() };
    let Some((path, entries)) = running.map(&map.name) else { return Vec::new() };

    let lacking =
        desired.backends().filter(|it| it.is_protected && !running.backends.contains_key(&it.name));
    let lacking: HashSet<&str> = lacking.map(|backend| backend.name.as_str()).collect();

    let mut commands = Vec::new();
    for (key, value) in &map.entries {
        let present = entries.get(key);

        if lacking.contains(backend_of(value)) && present.is_none_or(|present| present != NOWHERE) {
            debug!(key, "a route is closed until HAProxy can protect it");
            let map = path.clone();
            let key = key.clone();
            let value = NOWHERE.to_owned();
            commands.push(Command::SetEntry { map, key, value, is_new: present.is_none() });
        }
    }
    commands
}

/// Whether HAProxy has a backend, and no longer waits for its first server.
fn can_answer(running: &Running, backend: &Backend, is_unreachable: impl Fn(&str) -> bool) -> bool {
    let Some(servers) = running.backends.get(&backend.name) else { return false };
    let mut ready = backend.servers.iter().filter(|it| it.condition == Condition::Ready).peekable();
    if ready.peek().is_none() {
        return true;
    }

    let in_use = servers.values().filter(|server| server.mode == Mode::Ready);
    let in_use: HashSet<_> = in_use.filter_map(|server| server.address).collect();

    // A route must not stay with its former target for ever, which may be another service.
    ready.any(|line| in_use.contains(&line.address)) || is_unreachable(&backend.name)
}

fn host_of(key: &str) -> &str {
    key.split('/').next().unwrap_or(key)
}
