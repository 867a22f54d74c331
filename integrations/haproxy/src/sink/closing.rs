//! Closes the connections to instances that a route no longer selects, if the route asks for that.
//!
//! A database's clients keep their connections for days, so most of them are in workers from before a reload.

use super::build::Built;
use super::statistics;
use crate::process::Process;
use crate::runtime::Running;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use tracing::{debug, warn};

/// The addresses that may keep their connections, by backend.
type Allowed = BTreeMap<String, BTreeSet<SocketAddr>>;

/// What has been enforced.
#[derive(Default)]
pub struct Closing {
    /// The key of the route that each backend serves or has served. Old workers still have the backends of a route's
    /// former service.
    routes: BTreeMap<String, String>,
    allowed: Allowed,
    /// The worker that accepted connections at that time.
    worker: u32,
}

impl Closing {
    /// Closes connections if the selected instances or the workers have changed. HAProxy has the desired servers already.
    pub async fn follow(&mut self, process: &Process, running: &Running, built: &Built) {
        let allowed = self.allowed_now(running, built);
        let worker = running.identity.pid;
        if allowed.is_empty() || (allowed == self.allowed && worker == self.worker) {
            self.allowed = allowed;
            return;
        }

        let commands = commands_for_current_worker(running, &allowed);
        let process = process.clone();
        let for_old_workers = allowed.clone();
        let closed = tokio::task::spawn_blocking(move || {
            close_in_old_workers(&process, &for_old_workers);
            commands.iter().try_for_each(|command| process.query(command).map(drop))
        });

        match closed.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => {
                self.allowed = allowed;
                self.worker = worker;
            }
            Err(error) => {
                warn!(%error, "connections to former instances of a route not closed yet")
            }
        }
    }

    fn allowed_now(&mut self, running: &Running, built: &Built) -> Allowed {
        let mut by_key = BTreeMap::new();

        for pool in built.inputs.stored.backends.chunk_by(|one, other| one.app == other.app) {
            // Such a pool has one route.
            let mut lanes = pool.iter().filter_map(|route| Some((route, route.lane.as_ref()?)));
            let Some((active, lane)) = lanes.find(|(_, lane)| !lane.keys.is_empty()) else {
                continue;
            };
            let Some(may_stay) = &lane.may_stay else { continue };

            let key = &lane.keys[0];
            by_key.insert(key, (&active.backend, may_stay));
            self.routes.extend(pool.iter().map(|route| (route.backend.clone(), key.clone())));
        }
        self.routes.retain(|_, key| by_key.contains_key(key));

        let entries = running.route_entries(&built.inputs.options);
        let allowed = self.routes.iter().filter_map(|(backend, key)| {
            let (active, may_stay) = by_key[key];

            // Until a switch has happened, the clients of the old lane would only reconnect to it.
            let awaits_switch = backend != active && entries?.get(key) == Some(backend);
            (!awaits_switch).then(|| (backend.clone(), may_stay.clone()))
        });
        allowed.collect()
    }
}

fn commands_for_current_worker(running: &Running, allowed: &Allowed) -> Vec<String> {
    let mut commands = Vec::new();

    for (backend, addresses) in allowed {
        for (name, server) in running.backends.get(backend).into_iter().flatten() {
            if server.address.is_some_and(|address| !addresses.contains(&address)) {
                debug!(backend, server = name, "the connections to a server are closed");
                commands.push(format!("shutdown sessions server {backend}/{name}"));
            }
        }
    }
    commands
}

/// A worker that is stopping refuses commands for servers, so each stream is closed by itself.
fn close_in_old_workers(process: &Process, allowed: &Allowed) {
    process.visit_old_workers(|query| {
        let Some(stat) = query(statistics::SERVERS) else { return };
        let former = former_servers(&stat, allowed);
        if former.is_empty() {
            return;
        }

        let streams = query("show sess").unwrap_or_default();
        for stream in streams.lines().filter_map(|line| stream_to(line, &former)) {
            query(&format!("shutdown session {stream}"));
        }
    });
}

/// The servers whose connections must be closed, as `show sess` writes them.
fn former_servers(stat: &str, allowed: &Allowed) -> Vec<String> {
    let mut former = Vec::new();

    for (backend, addresses) in allowed {
        for row in statistics::rows(stat, backend) {
            let address = statistics::address(&row);
            let is_former = address.is_some_and(|address| !addresses.contains(&address));

            if is_former && row.get("scur") != Some(&"0") {
                let server = row.get("svname").copied().unwrap_or_default();
                former.push(format!(" be={backend} srv={server} "));
            }
        }
    }
    former
}

/// The id of the stream in a line such as `0x55d0: proto=tcpv4 src=… fe=F be=B srv=S ts=00 …`, if it has one of the servers.
fn stream_to<'l>(line: &'l str, servers: &[String]) -> Option<&'l str> {
    let (id, _) = line.split_once(':')?;

    servers.iter().any(|server| line.contains(server)).then_some(id)
}
