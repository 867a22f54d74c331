//! Closes the connections to dead machines, and to instances that a route no longer selects if the route asks for that.
//!
//! A database's clients keep their connections for days, so some of them are in workers from before a reload.

use super::build::Built;
use super::statistics;
use crate::process::Process;
use crate::routes::Lane;
use crate::routes::destination::{backend_of, is_exclusive};
use crate::runtime::{Mode, Running};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use tracing::{debug, warn};

/// How often the same connections are tried. An old worker that hangs must not hold up the sink for ever.
const MAX_ATTEMPTS: u32 = 8;

/// A server by its backend and its address.
type ServerAt = (String, SocketAddr);

/// What has been enforced.
#[derive(Default)]
pub struct Closing {
    /// The key of the route that each backend of a port serves or has served. Old workers still have the backends of a
    /// route's former service.
    ports: BTreeMap<String, String>,
    /// The key of the route that each server in a shared pool has served. Its backend may have other routes by now.
    hosts: BTreeMap<ServerAt, String>,
    closed: Unwanted,
    /// The worker that accepted connections at that time.
    worker: u32,
    /// How many attempts have failed in a row.
    failures: u32,
}

/// The servers that must have no connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Unwanted {
    /// In any backend.
    dead: BTreeSet<SocketAddr>,
    /// By backend, the only addresses that may stay.
    all_but: BTreeMap<String, BTreeSet<SocketAddr>>,
    servers: BTreeSet<ServerAt>,
}

/// The lanes of the routes that close connections, by key.
type ClosingLanes<'b> = BTreeMap<&'b String, (&'b Lane, &'b BTreeSet<SocketAddr>)>;

impl Closing {
    /// Notes the servers that such routes use now. They are unknown once the routes have moved on.
    pub fn note_servers(&mut self, running: &Running, built: &Built) {
        let Some(entries) = running.route_entries(&built.inputs.options) else { return };

        for (key, (lane, _)) in closing_lanes(built) {
            if lane.pool.profile.port > 0 {
                let pool = built.inputs.stored.backends.iter().filter(|it| it.pool == lane.pool);
                self.ports.extend(pool.map(|lane| (lane.name.clone(), key.clone())));
            } else if let Some(value) = entries.get(key).filter(|value| is_exclusive(value)) {
                let backend = backend_of(value);
                let servers = running.backends.get(backend).into_iter().flat_map(BTreeMap::values);
                let used =
                    servers.filter(|it| it.mode != Mode::Maintenance).filter_map(|it| it.address);
                self.hosts.extend(used.map(|address| ((backend.to_owned(), address), key.clone())));
            }
        }
    }

    /// Closes connections if the unwanted servers or the workers have changed. HAProxy has the desired servers already.
    ///
    /// Returns whether that is done. Otherwise it must be called again soon.
    pub async fn follow(
        &mut self,
        process: &Process,
        running: &Running,
        built: &Built,
        dead: BTreeSet<SocketAddr>,
    ) -> bool {
        self.note_servers(running, built);
        let unwanted = Unwanted { dead, ..self.no_longer_selected(running, built) };
        let worker = running.identity.pid;
        if unwanted == Unwanted::default() || (unwanted == self.closed && worker == self.worker) {
            self.closed = unwanted;
            return true;
        }

        let commands = unwanted.commands(running);
        let process = process.clone();
        let in_old_workers = unwanted.clone();
        let closed = tokio::task::spawn_blocking(move || {
            let in_old = in_old_workers.close_in_old_workers(&process);
            commands.iter().try_for_each(|command| process.query(command).map(drop)).and(in_old)
        });

        if let Err(error) = closed.await.unwrap_or_else(|error| Err(error.into())) {
            self.failures += 1;
            if self.failures < MAX_ATTEMPTS {
                debug!(%error, "connections to former instances not closed yet");
                return false;
            }
            warn!(%error, "connections to former instances not closed");
        }

        self.hosts.retain(|server, _| !unwanted.servers.contains(server));
        self.closed = unwanted;
        self.worker = worker;
        self.failures = 0;
        true
    }

    fn no_longer_selected(&mut self, running: &Running, built: &Built) -> Unwanted {
        let lanes = closing_lanes(built);
        self.ports.retain(|_, key| lanes.contains_key(key));
        self.hosts
            .retain(|server, key| lanes.contains_key(key) && !serves_others(built, server, key));

        let entries = running.route_entries(&built.inputs.options);
        let may_stay = |backend: &String, key: &String| {
            let (lane, addresses) = lanes[key];
            let routed = entries.and_then(|entries| entries.get(key)).map(|it| backend_of(it));

            // Until a switch has happened, the clients of the old lane would only reconnect to it.
            let awaits_switch = *backend != lane.name && routed == Some(backend);
            (!awaits_switch).then_some(addresses)
        };

        let mut unwanted = Unwanted::default();
        for (backend, key) in &self.ports {
            unwanted.all_but.extend(may_stay(backend, key).map(|it| (backend.clone(), it.clone())));
        }
        for (server @ (backend, address), key) in &self.hosts {
            if may_stay(backend, key).is_some_and(|addresses| !addresses.contains(address)) {
                unwanted.servers.insert(server.clone());
            }
        }
        unwanted
    }
}

/// Such a lane has one route, which can have further keys for longer paths.
fn closing_lanes(built: &Built) -> ClosingLanes<'_> {
    let lanes = built.inputs.stored.backends.iter();

    lanes
        .filter_map(|lane| Some((&lane.entries.first()?.0, (&**lane, lane.may_stay.as_ref()?))))
        .collect()
}

/// Whether a server has been given to other routes than `key`, whose connections must stay.
fn serves_others(built: &Built, (backend, address): &ServerAt, key: &str) -> bool {
    let lane = built.inputs.stored.backends.iter().find(|lane| lane.name == *backend);

    lane.is_some_and(|lane| {
        lane.entries.iter().all(|(own, _)| own != key)
            && lane.servers.iter().any(|server| server.address == *address)
    })
}

impl Unwanted {
    fn has(&self, backend: &str, address: SocketAddr) -> bool {
        self.dead.contains(&address)
            || self.all_but.get(backend).is_some_and(|staying| !staying.contains(&address))
            || self.servers.contains(&(backend.to_owned(), address))
    }

    /// The commands for the current worker.
    fn commands(&self, running: &Running) -> Vec<String> {
        let mut commands = Vec::new();

        for (backend, servers) in &running.backends {
            for (name, server) in servers {
                if server.address.is_some_and(|address| self.has(backend, address)) {
                    debug!(backend, server = name, "the connections to a server are closed");
                    commands.push(format!("shutdown sessions server {backend}/{name}"));
                }
            }
        }
        commands
    }

    /// A worker that is stopping refuses commands for servers, so each stream is closed by itself.
    fn close_in_old_workers(&self, process: &Process) -> io::Result<()> {
        let mut result = Ok(());

        process.visit_old_workers(|query| {
            if self.close_streams(query).is_none() {
                result = Err(io::Error::other("an old worker does not respond"));
            }
        });
        result
    }

    /// `None` if the worker does not respond.
    fn close_streams(&self, query: &dyn Fn(&str) -> Option<String>) -> Option<()> {
        let servers = self.connected_servers(&query(statistics::SERVERS)?);
        if servers.is_empty() {
            return Some(());
        }

        let streams = query("show sess")?;
        for stream in streams.lines().filter_map(|line| stream_to(line, &servers)) {
            query(&format!("shutdown session {stream}"))?;
        }
        Some(())
    }

    /// The unwanted servers that have connections, as `show sess` writes them.
    fn connected_servers(&self, stat: &str) -> Vec<String> {
        let mut servers = Vec::new();

        for row in statistics::all_rows(stat) {
            let field = |name| row.get(name).copied().unwrap_or_default();
            let backend = field("pxname");

            if field("scur") != "0"
                && statistics::address(&row).is_some_and(|it| self.has(backend, it))
            {
                servers.push(format!(" be={backend} srv={} ", field("svname")));
            }
        }
        servers
    }
}

/// The id of the stream in a line such as `0x55d0: proto=tcpv4 src=… fe=F be=B srv=S ts=00 …`, if it has one of the servers.
fn stream_to<'l>(line: &'l str, servers: &[String]) -> Option<&'l str> {
    let (id, _) = line.split_once(':')?;

    servers.iter().any(|server| line.contains(server)).then_some(id)
}
