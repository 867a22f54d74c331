//! The next commands that bring a running HAProxy closer to a configuration.
//!
//! Each plan depends only on the present state, never on earlier plans: after its commands the next one goes on, until
//! there is nothing left to do. A server that replaces another is put into use first, and the other is taken out of use
//! afterwards, so that a backend is never without a server in between.
//!
//! | server | HAProxy has | next |
//! |---|---|---|
//! | wanted | nothing | add it; it begins in maintenance |
//! | wanted | maintenance | put it into use, once it accepts a connection |
//! | wanted | draining | put it into use |
//! | draining | in use | drain it |
//! | leaving | in use | drain it while another server is in use |
//! | leaving | maintenance, draining | nothing |
//! | not wanted | in use, draining | maintenance, while another server is in use |
//! | not wanted | maintenance | delete it |

use super::command::Command;
use super::state::{Mode, Running, Server, Servers};
use crate::app::Condition;
use crate::configuration::{Backend, Configuration, Map, ServerLine};
use crate::settings::Runtime;
use std::borrow::Cow;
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
/// `only` limits the plan to backends that the previous one has changed.
pub fn plan(
    running: &Running,
    wanted: &Configuration,
    runtime: Runtime,
    only: Option<&BTreeSet<String>>,
) -> Plan {
    let mut plan = Plan::default();
    for backend in
        wanted.backends().filter(|backend| only.is_none_or(|only| only.contains(&backend.name)))
    {
        if let Some(servers) = running.backends.get(&backend.name) {
            plan.backend(servers, backend, runtime);
        }
    }
    if runtime != Runtime::None && only.is_none() {
        for map in wanted.maps.iter() {
            plan.map(running, map);
        }
    }
    plan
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
    fn backend(&mut self, servers: &Servers, wanted: &Backend, runtime: Runtime) {
        let mut servers = Cow::Borrowed(servers);
        for name in &wanted.own_servers {
            servers.to_mut().remove(name);
        }
        let servers = &*servers;
        match runtime {
            _ if wanted.is_static => {}
            Runtime::None => self.needs_reload(static_change(servers, wanted)),
            Runtime::Dynamic => {
                let find = |line: &ServerLine| servers.get_key_value(&line.name);
                self.members(servers, wanted, &pairs(wanted, find), runtime);
            }
            Runtime::Slots => {
                let names = by_address(servers);
                let find = |line: &ServerLine| servers.get_key_value(*names.get(&line.address)?);
                self.members(servers, wanted, &pairs(wanted, find), runtime);
            }
        }
    }

    fn members(
        &mut self,
        servers: &Servers,
        wanted: &Backend,
        pairs: &[Pair<'_>],
        runtime: Runtime,
    ) {
        let is_ready = |pair: &&Pair<'_>| pair.line.condition == Condition::Ready;
        let has_successor = pairs
            .iter()
            .filter(is_ready)
            .any(|pair| pair.running.is_some_and(|(_, server)| server.is_serving()));
        let known: BTreeSet<&String> =
            pairs.iter().filter_map(|pair| Some(pair.running?.0)).collect();
        let mut free = Free::new(servers, &known, wanted, runtime);
        for pair in pairs {
            let mode = match pair.line.condition {
                Condition::Ready => Mode::Ready,
                Condition::Draining => Mode::Draining,
                // The last server goes on until another can take over: a slow response is better than none. One that was
                // drained before may have ended already.
                Condition::Leaving if has_successor || !pair.is_in_use() => Mode::Draining,
                Condition::Leaving => Mode::Ready,
            };
            match pair.running {
                Some((name, server)) => self.member(wanted, pair.line, (name, server), mode),
                None if pair.line.condition == Condition::Ready => match free.take(pair.line) {
                    Ok(command) => self.push_new(command, pair.line),
                    Err(why) => self.needs_reload(Some(why)),
                },
                None => {}
            }
        }
        for (name, server) in servers.iter().filter(|(name, _)| !known.contains(name)) {
            let backend = wanted.name.clone();
            let server_name = name.clone();
            if server.mode != Mode::Maintenance {
                if has_successor || pairs.is_empty() {
                    let mode = Mode::Maintenance;
                    self.commands.push(Command::Set { backend, server: server_name, mode });
                }
            } else if runtime == Runtime::Dynamic {
                self.commands.push(Command::Delete { backend, server: server_name });
            }
        }
    }

    /// A server that HAProxy has.
    fn member(
        &mut self,
        wanted: &Backend,
        line: &ServerLine,
        (name, running): (&String, &Server),
        mode: Mode,
    ) {
        let name_of = || (wanted.name.clone(), name.clone());
        if running.lacks_checks {
            let (backend, server) = name_of();
            self.commands.push(Command::StartChecks { backend, server });
        }
        if !running.is_like(line.address, &wanted.words_of(line)) {
            let what = format!("server {} of backend {} has other options", name, wanted.name);
            self.needs_reload(Some(what));
        }
        let (backend, server) = name_of();
        match (running.mode, mode) {
            (Mode::Maintenance, Mode::Ready) => {
                self.arrivals.push(Arrival { backend, server, address: line.address });
            }
            // Its process ends, so nobody must be sent to it again.
            (Mode::Maintenance, Mode::Draining) if line.condition == Condition::Leaving => {}
            (now, then) if now != then => {
                self.commands.push(Command::Set { backend, server, mode: then });
            }
            _ => {}
        }
    }

    fn push_new(&mut self, command: Command, line: &ServerLine) {
        if !command.is_plain() {
            let what = format!("server {} has options that cannot be set at run time", line.name);
            return self.needs_reload(Some(what));
        }
        self.commands.push(command);
    }

    fn map(&mut self, running: &Running, wanted: &Map) {
        let is_it = |path: &str| path.rsplit('/').next() == Some(wanted.name);
        let Some((path, entries)) = running.maps.iter().find(|(path, _)| is_it(path)) else {
            return;
        };
        let mut new: BTreeMap<&str, &str> = BTreeMap::new();
        for (key, value) in &wanted.entries {
            // Until HAProxy has the backend, a request for it would fail.
            if running.backends.contains_key(value) {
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
                self.push_entry(command, wanted);
            }
        }
        for key in entries.keys().filter(|key| !new.contains_key(key.as_str())) {
            self.push_entry(Command::DeleteEntry { map: path.clone(), key: key.clone() }, wanted);
        }
    }

    fn push_entry(&mut self, command: Command, wanted: &Map) {
        if command.is_plain() {
            self.commands.push(command);
        } else {
            self.needs_reload(Some(format!("{} has other entries", wanted.name)));
        }
    }

    fn needs_reload(&mut self, reason: Option<String>) {
        if self.reload.is_none() {
            self.reload = reason;
        }
    }
}

fn pairs<'a>(
    wanted: &'a Backend,
    find: impl Fn(&ServerLine) -> Option<(&'a String, &'a Server)>,
) -> Vec<Pair<'a>> {
    wanted.servers.iter().map(|line| Pair { line, running: find(line) }).collect()
}

/// The server for each address; one that is in use before others.
fn by_address(servers: &Servers) -> BTreeMap<SocketAddr, &String> {
    let mut found: BTreeMap<SocketAddr, (&String, Mode)> = BTreeMap::new();
    for (name, server) in servers {
        let Some(address) = server.address else { continue };
        let entry = found.entry(address).or_insert((name, server.mode));
        if server.mode < entry.1 {
            *entry = (name, server.mode);
        }
    }
    found.into_iter().map(|(address, (name, _))| (address, name)).collect()
}

/// Where new servers of a backend come from.
enum Free<'a> {
    /// They are added, with a number that no other has.
    Added { wanted: &'a Backend, used: BTreeSet<u32> },
    /// They take the place of a spare one.
    Slots { wanted: &'a Backend, spare: Vec<(&'a String, &'a Server)> },
}

impl<'a> Free<'a> {
    fn new(
        servers: &'a Servers,
        known: &BTreeSet<&String>,
        wanted: &'a Backend,
        runtime: Runtime,
    ) -> Free<'a> {
        if runtime == Runtime::Slots {
            let is_spare = |(name, server): &(&'a String, &Server)| {
                server.mode == Mode::Maintenance && !known.contains(name)
            };
            Free::Slots { wanted, spare: servers.iter().filter(is_spare).collect() }
        } else {
            Free::Added { wanted, used: servers.values().map(|server| server.id).collect() }
        }
    }

    /// The command for a server, or why it needs a reload.
    fn take(&mut self, line: &ServerLine) -> Result<Command, String> {
        match self {
            Free::Added { wanted, .. } if !wanted.accepts_servers => Err(format!(
                "new server {} in backend {}, whose cookies or balance allow none at run time",
                line.name, wanted.name
            )),
            Free::Added { wanted, used } => {
                // Those of the backend's own servers come first.
                let first = u32::try_from(wanted.own_servers.len() + 1).unwrap_or(1);
                let id = (first..).find(|id| !used.contains(id)).unwrap_or(u32::MAX);
                used.insert(id);
                Ok(Command::Add {
                    backend: wanted.name.clone(),
                    server: line.name.clone(),
                    id,
                    address: line.address,
                    words: wanted.words_of(line).into_owned(),
                })
            }
            Free::Slots { wanted, spare } => {
                // Only the address of a server can be changed.
                let words = wanted.words_of(line);
                let fits = |it: &Server| {
                    it.words.as_ref().map_or(line.words == wanted.server_words, |own| *own == words)
                };
                let at = spare.iter().position(|(_, it)| fits(it)).ok_or_else(|| {
                    format!("no spare server in backend {} for {}", wanted.name, line.name)
                })?;
                let backend = wanted.name.clone();
                let server = spare.remove(at).0.clone();
                Ok(Command::Move { backend, server, address: line.address })
            }
        }
    }
}

/// Why a backend whose servers only change with the file needs a reload.
fn static_change(servers: &Servers, wanted: &Backend) -> Option<String> {
    let lines: BTreeMap<&String, bool> = wanted
        .servers
        .iter()
        .filter(|line| line.condition != Condition::Leaving)
        .map(|line| (&line.name, line.condition == Condition::Ready))
        .collect();
    let running = servers.iter().map(|(name, server)| (name, server.mode == Mode::Ready)).collect();
    let differs = |line: &ServerLine| {
        servers.get(&line.name).is_some_and(|it| !it.is_like(line.address, &wanted.words_of(line)))
    };
    (lines != running || wanted.servers.iter().any(differs))
        .then(|| format!("other servers in backend {}", wanted.name))
}

#[cfg(test)]
mod tests;
