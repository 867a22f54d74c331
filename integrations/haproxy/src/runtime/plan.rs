//! The next commands that bring a running HAProxy closer to a configuration.
//!
//! Each plan depends only on the present state, never on earlier plans: after its commands the next one goes on, until
//! there is nothing left to do. A server that replaces another is put into use first, and the other is taken out of use
//! afterwards, so that a backend is never without a server in between.
//!
//! | server | HAProxy has | next |
//! |---|---|---|
//! | desired | nothing | add it; it begins in maintenance |
//! | desired | maintenance | put it into use, once it accepts a connection |
//! | desired | draining | put it into use |
//! | draining, withdrawn | in use | drain it |
//! | leaving | in use | drain it while another server is in use |
//! | leaving, withdrawn | maintenance, draining | nothing |
//! | not desired | in use, draining | maintenance, once another server is in use or if none is desired |
//! | not desired | maintenance | delete it |
//!
//! A backend with cookies or a static algorithm accepts no new server. It keeps its last one as a spare, which the next
//! instance takes over, so that a crash costs no reload there either.
//!
//! A lane that a route leaves keeps its servers until the map has been changed.
//!
//! The frontend of a vacant route is disabled at once, and enabled again when a server is in use.

use super::command::Command;
use super::state::{Mode, Running, Server, Servers, differ_only_in, weight_of};
use crate::configuration::{Backend, Configuration, Frontend, Map, ServerLine};
use crate::renaming;
use crate::routes::destination::backend_of;
use crate::settings::Runtime;
use marathon_lb::app::Condition;
use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// To be executed now, in this order.
    pub commands: Vec<Command>,
    /// The servers to put into use once they accept a connection.
    pub arrivals: Vec<Arrival>,
    /// Why the rest needs a reload.
    pub reload: Option<String>,
    /// The backends whose only server works, but still has the cookie of its predecessor. Their reload can wait.
    pub provisional: BTreeSet<String>,
}

/// A server that is in maintenance until it accepts a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arrival {
    /// Its backend.
    pub backend: String,
    /// Its name in HAProxy.
    pub server: String,
    /// Where it is reached.
    pub address: SocketAddr,
}

/// Plans for all backends and maps. Backends that HAProxy does not have need a reload anyway and are left out.
///
/// If `only` is given, the plan covers just these backends, and no maps.
pub fn plan(
    running: &Running,
    desired: &Configuration,
    runtime: Runtime,
    only: Option<&BTreeSet<String>>,
) -> Plan {
    let mut plan = Plan::default();
    let routed = LazyCell::new(|| routed_backends(running, desired));

    for backend in desired.backends() {
        if only.is_some_and(|only| !only.contains(&backend.name)) {
            continue;
        }
        let Some(servers) = running.backends.get(&backend.name) else { continue };

        let is_routed = || routed.contains(backend.name.as_str());
        if backend.is_idle && !servers.is_empty() && is_routed() {
            continue;
        }
        if backend.is_lane && runtime != Runtime::None && !backend.is_static {
            plan.evict(servers, backend, is_routed);
        }
        plan.sync_backend(servers, backend, runtime);
    }

    for frontend in desired.frontends.iter() {
        if only.is_none_or(|only| only.contains(&frontend.backend)) {
            plan.sync_frontend(running, desired, frontend);
        }
    }

    if runtime != Runtime::None && only.is_none() {
        for map in desired.maps.iter() {
            plan.sync_map(running, map);
        }
    }
    plan
}

/// The backends to which the running map of routes leads.
fn routed_backends<'r>(running: &'r Running, desired: &Configuration) -> BTreeSet<&'r str> {
    let map = desired.route_map.as_ref().and_then(|map| running.map(&map.name));

    map.into_iter()
        .flat_map(|(_, entries)| entries.values())
        .map(|value| backend_of(value))
        .collect()
}

/// A server of the configuration, with the one in HAProxy that stands for it.
struct Pair<'a> {
    line: &'a ServerLine,
    running: Option<(&'a String, &'a Server)>,
}

impl Pair<'_> {
    fn is_in_use(&self) -> bool {
        self.running.is_some_and(|(_, server)| server.mode == Mode::Ready)
    }
}

impl Plan {
    /// Takes the obsolete servers of a lane out of use that must not wait for a successor: those whose connections are to
    /// be closed, and those of the lane's former selector, which a switch would otherwise bring back.
    fn evict(&mut self, servers: &Servers, desired: &Backend, is_routed: impl Fn() -> bool) {
        let listed: BTreeSet<SocketAddr> = desired.servers.iter().map(|it| it.address).collect();

        for (name, server) in servers.iter().filter(|(_, it)| it.mode != Mode::Maintenance) {
            let Some(address) = server.address.filter(|it| !listed.contains(it)) else { continue };
            let must_close = desired.may_stay.as_ref().is_some_and(|it| !it.contains(&address));

            if !desired.own_servers.contains(name) && (must_close || !is_routed()) {
                let (backend, server) = (desired.name.clone(), name.clone());
                self.commands.push(Command::Set { backend, server, mode: Mode::Maintenance });
            }
        }
    }

    fn sync_backend(&mut self, servers: &Servers, desired: &Backend, runtime: Runtime) {
        // The servers of a static backend are part of the file's text, so only a reload changes them.
        if desired.is_static {
            return;
        }

        // Servers that a template declares itself stand for no instance, and must not be removed as obsolete.
        let mut servers = Cow::Borrowed(servers);
        for name in &desired.own_servers {
            servers.to_mut().remove(name);
        }
        let servers = &*servers;

        match runtime {
            Runtime::None => {
                if servers_differ(servers, desired) {
                    self.needs_reload(format!("other servers in backend {}", desired.name));
                }
            }
            Runtime::Dynamic if !desired.accepts_servers => {
                // A server that was taken over keeps its name.
                let names = by_address(servers);
                let find = |line: &ServerLine| {
                    let namesake = servers.get_key_value(&line.name);
                    let unmoved =
                        namesake.filter(|(_, it)| it.address.is_none_or(|at| at == line.address));
                    unmoved.or_else(|| servers.get_key_value(*names.get(&line.address)?))
                };
                self.sync_servers(servers, desired, &pairs(desired, find), runtime);
            }
            Runtime::Dynamic => {
                let find = |line: &ServerLine| servers.get_key_value(&line.name);
                self.sync_servers(servers, desired, &pairs(desired, find), runtime);
            }
            Runtime::Slots => {
                // A slot keeps its name when it is given to another instance, so only its address identifies it.
                let names = by_address(servers);
                let find = |line: &ServerLine| servers.get_key_value(*names.get(&line.address)?);
                self.sync_servers(servers, desired, &pairs(desired, find), runtime);
            }
        }
    }

    /// Plans the next step for each server of a backend, by the table at the top of this file.
    fn sync_servers(
        &mut self,
        servers: &Servers,
        desired: &Backend,
        pairs: &[Pair<'_>],
        runtime: Runtime,
    ) {
        let is_ready = |pair: &&Pair<'_>| pair.line.condition == Condition::Ready;
        let has_successor = pairs
            .iter()
            .filter(is_ready)
            .any(|pair| pair.running.is_some_and(|(_, server)| server.is_serving()));
        let expects_successor = pairs.iter().any(|pair| is_ready(&pair));
        let known: BTreeSet<&String> =
            pairs.iter().filter_map(|pair| Some(pair.running?.0)).collect();
        let has_cookies = desired.is_lane && !desired.accepts_servers;
        let mut vacancies = Vacancies::new(servers, &known, desired, runtime);

        for pair in pairs {
            let mode = match pair.line.condition {
                Condition::Ready => Mode::Ready,
                // A server that drains would keep getting the clients that have its cookie.
                Condition::Draining | Condition::Withdrawn if has_cookies => Mode::Maintenance,
                Condition::Draining | Condition::Withdrawn => Mode::Draining,
                // A leaving server stays in use until another server can take over: a slow response is better than
                // none. But a server that is out of use is not brought back, because its process may have ended.
                Condition::Leaving if has_successor || !pair.is_in_use() => Mode::Draining,
                Condition::Leaving => Mode::Ready,
            };
            match pair.running {
                Some((name, server)) => self.update_server(desired, pair.line, name, server, mode),
                None if pair.line.condition == Condition::Ready => {
                    match vacancies.allocate(pair.line) {
                        Ok(command) => self.push_new(command, pair.line),
                        Err(why) => self.needs_reload(why),
                    }
                }
                None => {}
            }
        }

        // The remaining servers are obsolete. HAProxy deletes a server only in maintenance; a slot stays there as a spare.
        let keeps_spares =
            runtime != Runtime::Dynamic || !(desired.accepts_servers || has_successor);
        for (name, server) in servers.iter().filter(|(name, _)| !known.contains(name)) {
            let backend = desired.name.clone();
            let server_name = name.clone();
            if server.mode != Mode::Maintenance {
                if has_successor || !expects_successor {
                    let mode = Mode::Maintenance;
                    self.commands.push(Command::Set { backend, server: server_name, mode });
                }
            } else if !keeps_spares {
                self.commands.push(Command::Delete { backend, server: server_name });
            }
        }
    }

    /// Moves a server that HAProxy already has towards `mode`.
    fn update_server(
        &mut self,
        desired: &Backend,
        line: &ServerLine,
        name: &str,
        running: &Server,
        mode: Mode,
    ) {
        if running.lacks_checks {
            let backend = desired.name.clone();
            let server = name.to_owned();
            self.commands.push(Command::StartChecks { backend, server });
        }

        let words = desired.words_of(line);
        let weight = weight_of(&words);
        if running.weight != weight {
            let backend = desired.name.clone();
            let server = name.to_owned();
            self.commands.push(Command::Weigh { backend, server, weight });
        }

        if !running.is_like(line.address, &words) {
            let is_taken_over = name != line.name && !desired.accepts_servers;
            if is_taken_over
                && desired.servers.len() == 1
                && differ_only_in_identity(running, &words)
            {
                self.provisional.insert(desired.name.clone());
            } else {
                self.needs_reload(format!(
                    "server {name} of backend {} has other options",
                    desired.name
                ));
            }
        }

        let backend = desired.name.clone();
        let server = name.to_owned();
        match (running.mode, mode) {
            (Mode::Maintenance, Mode::Ready) => {
                self.arrivals.push(Arrival { backend, server, address: line.address });
            }
            // The server's process may be ending, so it stays in maintenance, where it gets no requests at all.
            (Mode::Maintenance, Mode::Draining) if !line.condition.is_listed() => {}
            _ if running.mode != mode => {
                self.commands.push(Command::Set { backend, server, mode });
            }
            _ => {}
        }
    }

    /// Plans the command for a new server, or a reload if the runtime API would misread one of its characters.
    fn push_new(&mut self, command: Command, line: &ServerLine) {
        if !command.is_plain() {
            let what = format!("server {} has options that cannot be set at run time", line.name);
            return self.needs_reload(what);
        }
        self.commands.push(command);
    }

    /// Makes the ports of a frontend accept or refuse connections.
    fn sync_frontend(&mut self, running: &Running, desired: &Configuration, frontend: &Frontend) {
        let found = running.frontends.get_key_value(&frontend.name);
        let found =
            found.or_else(|| running.frontends.get_key_value(&renaming::of(&frontend.name)));
        let Some((name, is_open)) = found else { return };
        if *is_open == frontend.is_open {
            return;
        }

        // A client can try another load balancer after a refused connection, but not after a 503.
        if frontend.is_open && awaits_first_server(running, desired, &frontend.backend) {
            return;
        }

        let command = Command::SetFrontend { frontend: name.clone(), is_open: frontend.is_open };
        self.commands.push(command);
    }

    /// Plans the changes of a map from keys to backends. If a key is listed twice, its first usable entry wins.
    fn sync_map(&mut self, running: &Running, desired: &Map) {
        let Some((path, entries)) = running.map(&desired.name) else { return };

        let mut new: BTreeMap<&str, &str> = BTreeMap::new();
        for (key, value) in &desired.entries {
            // Until HAProxy has the backend, a request for it would fail.
            if desired.has_other_values || running.backends.contains_key(value) {
                new.entry(key).or_insert(value);
            }
        }

        for (key, value) in &new {
            let old = entries.get(*key);
            if old.map(String::as_str) != Some(*value) {
                let command = Command::SetEntry {
                    map: path.clone(),
                    key: (*key).to_owned(),
                    value: (*value).to_owned(),
                    is_new: old.is_none(),
                };
                self.push_entry(command, desired);
            }
        }

        for key in entries.keys().filter(|key| !new.contains_key(key.as_str())) {
            self.push_entry(Command::DeleteEntry { map: path.clone(), key: key.clone() }, desired);
        }
    }

    fn push_entry(&mut self, command: Command, desired: &Map) {
        if command.is_plain() {
            self.commands.push(command);
        } else {
            self.needs_reload(format!("{} has other entries", desired.name));
        }
    }

    /// Only the first reason is reported.
    fn needs_reload(&mut self, reason: String) {
        self.reload.get_or_insert(reason);
    }
}

/// Whether a server has these words apart from its cookie and its id, which do not matter while it is the only one.
fn differ_only_in_identity(server: &Server, words: &str) -> bool {
    server
        .words
        .as_deref()
        .is_some_and(|own| differ_only_in(&["cookie", "id", "weight"], own, words))
}

/// Whether a backend should have a server in use, and has none yet.
fn awaits_first_server(running: &Running, desired: &Configuration, backend: &str) -> bool {
    let mut lines = desired.backends().filter(|it| it.name == backend).flat_map(|it| &it.servers);
    let expects_one = lines.any(|line| line.condition == Condition::Ready);

    let mut servers = running.backends.get(backend).into_iter().flat_map(Servers::values);
    expects_one && servers.all(|server| server.mode != Mode::Ready)
}

fn pairs<'a>(
    desired: &'a Backend,
    find: impl Fn(&ServerLine) -> Option<(&'a String, &'a Server)>,
) -> Vec<Pair<'a>> {
    desired.servers.iter().map(|line| Pair { line, running: find(line) }).collect()
}

/// The name of the server at each address. If several share an address, one that is in use is preferred.
fn by_address(servers: &Servers) -> BTreeMap<SocketAddr, &String> {
    let mut found: BTreeMap<SocketAddr, (&String, Mode)> = BTreeMap::new();
    for (name, server) in servers {
        let Some(address) = server.address else { continue };
        let (best_name, best_mode) = found.entry(address).or_insert((name, server.mode));
        if server.mode < *best_mode {
            *best_name = name;
            *best_mode = server.mode;
        }
    }
    found.into_iter().map(|(address, (name, _))| (address, name)).collect()
}

/// Where new servers of a backend come from.
enum Vacancies<'a> {
    /// New servers are added at run time, each with an id that is not in `used`.
    Added { desired: &'a Backend, used: BTreeSet<u32> },
    /// The only server takes over one that is out of use, whatever its options are.
    Predecessor { desired: &'a Backend, name: &'a String },
    /// New servers take over a slot: a spare server that waits in maintenance.
    Slots { desired: &'a Backend, spare: Vec<(&'a String, &'a Server)> },
}

impl<'a> Vacancies<'a> {
    fn new(
        servers: &'a Servers,
        known: &BTreeSet<&String>,
        desired: &'a Backend,
        runtime: Runtime,
    ) -> Vacancies<'a> {
        let is_spare = |(name, server): &(&'a String, &Server)| {
            server.mode == Mode::Maintenance && !known.contains(name)
        };
        let mut spare = servers.iter().filter(is_spare);
        if runtime == Runtime::Slots {
            return Vacancies::Slots { desired, spare: spare.collect() };
        }

        // Among several servers, the cookie or the position of each decides which clients it gets.
        let is_alone = desired.servers.len() == 1 && desired.own_servers.is_empty();
        match spare.next() {
            Some((name, _)) if is_alone && !desired.accepts_servers => {
                Vacancies::Predecessor { desired, name }
            }
            _ => Vacancies::Added {
                desired,
                used: servers.values().map(|server| server.id).collect(),
            },
        }
    }

    /// Reserves an id or a slot for a new server, and returns the command that uses it, or why a reload is needed.
    fn allocate(&mut self, line: &ServerLine) -> Result<Command, String> {
        match self {
            Vacancies::Added { desired, .. } if !desired.accepts_servers => Err(format!(
                "new server {} in backend {}, whose cookies or balance allow none at run time",
                line.name, desired.name
            )),
            Vacancies::Added { desired, used } => {
                // The lowest ids belong to the servers that a template declares.
                let first = u32::try_from(desired.own_servers.len() + 1).unwrap_or(1);
                let id = (first..).find(|id| !used.contains(id)).unwrap_or(u32::MAX);
                used.insert(id);
                Ok(Command::Add {
                    backend: desired.name.clone(),
                    server: line.name.clone(),
                    id,
                    address: line.address,
                    words: desired.words_of(line).into_owned(),
                })
            }
            Vacancies::Predecessor { desired, name } => {
                let backend = desired.name.clone();
                Ok(Command::Move { backend, server: (*name).clone(), address: line.address })
            }
            Vacancies::Slots { desired, spare } => {
                // A slot's address can be changed, but its options (`words`) cannot, so they must already match.
                let words = desired.words_of(line);
                let fits = |slot: &Server| match &slot.words {
                    Some(slot_words) => differ_only_in(&["weight"], slot_words, &words),
                    None => differ_only_in(&["weight"], &line.words, &desired.server_words),
                };
                let at = spare.iter().position(|(_, slot)| fits(slot)).ok_or_else(|| {
                    format!("no spare server in backend {} for {}", desired.name, line.name)
                })?;
                let backend = desired.name.clone();
                let server = spare.remove(at).0.clone();
                Ok(Command::Move { backend, server, address: line.address })
            }
        }
    }
}

/// Whether HAProxy's servers differ from the configuration in their names, readiness, addresses or options.
fn servers_differ(servers: &Servers, desired: &Backend) -> bool {
    let lines: BTreeMap<&String, bool> = desired
        .servers
        .iter()
        .filter(|line| line.condition.is_listed())
        .map(|line| (&line.name, line.condition == Condition::Ready))
        .collect();
    let running = servers.iter().map(|(name, server)| (name, server.mode == Mode::Ready)).collect();
    let differs = |line: &ServerLine| {
        let words = desired.words_of(line);
        servers
            .get(&line.name)
            .is_some_and(|it| !it.is_like(line.address, &words) || it.weight != weight_of(&words))
    };
    lines != running || desired.servers.iter().any(differs)
}

#[cfg(test)]
mod tests;
