//! The old workers of HAProxy that can still get a request (decision 0097).
//!
//! After a reload, an old worker answers one more request on each idle connection, with the routes and servers that it had.
//! It accepts no new server, and closing the connection would fail a request that is just being sent. So a route is not in
//! effect, and an instance is not drained, until those connections have ended.

use super::statistics::{self, Row};
use crate::configuration::Entries;
use crate::plan::lookup_key;
use crate::process::Process;
use crate::render::lookup;
use crate::runtime::{Running, map_entries};
use crate::settings::Options;
use model::route::RouteName;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;

/// The frontend for statistics, on which monitoring keeps its connections.
const STATISTICS: &str = "stats";

/// The old workers with idle connections.
pub struct OldWorkers(Vec<OldWorker>);

#[derive(Default)]
struct OldWorker {
    /// The number of connections that wait for a request, by frontend.
    idle: BTreeMap<String, u64>,
    /// The addresses that get requests, by backend in mode http.
    servers: BTreeMap<String, BTreeSet<SocketAddr>>,
    /// Its map of routes.
    entries: Entries,
}

impl OldWorkers {
    /// `None` if a worker does not respond.
    pub async fn read(process: &Process, options: &Options) -> Option<OldWorkers> {
        let map = options.directory.join(lookup::file_name(options));
        let show_map = format!("show map {}", map.display());
        let process = process.clone();

        let read = move || {
            let mut workers = Vec::new();
            process.visit_old_workers(|query| workers.push(OldWorker::read(query, &show_map)));
            workers.into_iter().collect::<Option<Vec<_>>>()
        };
        let mut workers = tokio::task::spawn_blocking(read).await.ok()??;

        workers.retain(|worker| !worker.idle.is_empty());
        Some(OldWorkers(workers))
    }

    /// The idle connections whose next request could go to an address.
    pub fn connections_to(&self, address: SocketAddr) -> u64 {
        let has_server = |it: &&OldWorker| it.servers.values().any(|own| own.contains(&address));

        self.0.iter().filter(has_server).flat_map(|worker| worker.idle.values()).sum()
    }

    /// Whether a request for a name could go elsewhere than in the current worker, where it goes to `backend`.
    pub fn disagree(
        &self,
        name: &RouteName,
        backend: Option<&str>,
        running: &Running,
        options: &Options,
    ) -> bool {
        let key = lookup_key(name);
        let entry = running.route_entries(options).and_then(|entries| entries.get(&key));

        // An equal entry is not enough: the instances may have changed since.
        self.0.iter().filter(|worker| worker.awaits_request_for(name)).any(|worker| {
            worker.entries.get(&key) != entry
                || backend.is_some_and(|backend| !worker.has_servers_of(backend, running))
        })
    }
}

/// Whether an old worker can still get a request. One that does not respond could.
pub fn awaits_requests(query: &dyn Fn(&str) -> Option<String>) -> bool {
    OldWorker::read_connections(query).is_none_or(|worker| !worker.idle.is_empty())
}

impl OldWorker {
    fn read(query: &dyn Fn(&str) -> Option<String>, show_map: &str) -> Option<OldWorker> {
        let mut worker = OldWorker::read_connections(query)?;

        if !worker.idle.is_empty() {
            worker.entries = map_entries(&query(show_map)?);
        }
        Some(worker)
    }

    /// Reads all but the map.
    fn read_connections(query: &dyn Fn(&str) -> Option<String>) -> Option<OldWorker> {
        let stat = query(statistics::SERVERS_AND_FRONTENDS)?;
        let mut worker = OldWorker::default();
        statistics::all_rows(&stat).iter().for_each(|row| worker.add(row));
        if worker.idle.is_empty() {
            return Some(worker);
        }

        // A connection with a stream is a tunnel, or ends with its response.
        let streams = query("show sess")?;
        let busy: HashSet<_> = streams.lines().filter_map(connection_of).collect();
        for (frontend, _) in busy {
            if let Some(count) = worker.idle.get_mut(frontend) {
                *count = count.saturating_sub(1);
            }
        }
        worker.idle.retain(|_, count| *count > 0);
        Some(worker)
    }

    /// Adds a server, or all connections of a frontend.
    fn add(&mut self, row: &Row<'_>) {
        let field = |name| row.get(name).copied().unwrap_or_default();
        let proxy = field("pxname");
        if field("mode") != "http" || proxy == STATISTICS {
            return;
        }

        if field("svname") == "FRONTEND" {
            if let Ok(connections @ 1..) = field("scur").parse() {
                self.idle.insert(proxy.to_owned(), connections);
            }
        } else if statistics::is_served(row) {
            self.servers.entry(proxy.to_owned()).or_default().extend(statistics::address(row));
        }
    }

    fn awaits_request_for(&self, name: &RouteName) -> bool {
        // A template can rename the shared frontends.
        let Some(port) = name.port() else { return true };

        self.idle.keys().any(|frontend| frontend.contains(&format!("_{port}")))
    }

    fn has_servers_of(&self, backend: &str, running: &Running) -> bool {
        let current = running.backends.get(backend).into_iter().flat_map(BTreeMap::values);
        let current = current.filter(|it| it.is_serving()).filter_map(|it| it.address);

        self.servers.get(backend).into_iter().flatten().copied().eq(BTreeSet::from_iter(current))
    }
}

/// The frontend and the client in a line of `show sess`. With HTTP/2, several streams have the same.
fn connection_of(line: &str) -> Option<(&str, &str)> {
    let field = |name| line.split(' ').find_map(|word| word.strip_prefix(name));

    field("fe=").zip(field("src="))
}
