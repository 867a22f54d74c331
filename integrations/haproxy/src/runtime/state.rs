//! What a running HAProxy has loaded: its responses to `show info`, `show backend`, `show servers state`, `show stat`,
//! `show acl` and `show map`.

use super::command::Command;
use super::rules::Acl;
use crate::configuration::{Configuration, Entries, RouteMap, weight_in};
use crate::render::lookup;
use crate::settings::Options;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The state of a running HAProxy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Running {
    /// The process.
    pub identity: Identity,
    /// The servers by backend.
    pub backends: BTreeMap<String, Servers>,
    /// Whether each frontend accepts connections, by its name.
    pub frontends: BTreeMap<String, bool>,
    /// The ACLs that select hosts and paths.
    pub acls: Vec<Acl>,
    /// The entries of the maps by the name of the file. Only those that a rule uses are loaded.
    pub maps: BTreeMap<String, Entries>,
}

/// The servers of a backend by name.
pub type Servers = BTreeMap<String, Server>;

/// What distinguishes a worker from others.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Identity {
    /// The process id of the worker.
    pub pid: u32,
    /// The hash of what it has loaded, as in its description; empty if the file is not ours.
    pub structure: String,
}

/// A server of a backend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// Its number, unique in the backend.
    pub id: u32,
    /// Where it is reached.
    pub address: Option<SocketAddr>,
    /// Whether it gets connections.
    pub mode: Mode,
    pub weight: u16,
    /// Whether HAProxy's checks succeed, or it has none.
    pub is_up: bool,
    /// Whether it has checks that were not started; those of an added server must be.
    pub lacks_checks: bool,
    /// The words after its address, as far as they are known: HAProxy does not list them.
    pub words: Option<String>,
}

/// Whether a server gets connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Yes.
    Ready,
    /// Only those of clients that are bound to it.
    Draining,
    /// No.
    Maintenance,
}

impl Server {
    /// Whether it has this address and these words, as far as that is known. A weight can be changed, and does not count.
    pub fn is_like(&self, address: SocketAddr, words: &str) -> bool {
        self.address.is_none_or(|own| own == address)
            && self.words.as_ref().is_none_or(|own| differ_only_in(&["weight"], own, words))
    }

    /// Whether it serves new clients.
    pub fn is_serving(&self) -> bool {
        self.mode == Mode::Ready && self.is_up
    }
}

/// The weight of a server with these words.
pub fn weight_of(words: &str) -> u16 {
    weight_in(words).unwrap_or(1)
}

/// Whether the words of two servers are the same, apart from these options and their values.
pub fn differ_only_in(options: &[&str], one: &str, other: &str) -> bool {
    let others = |words| {
        let mut kept = Vec::new();
        let mut words = str::split_whitespace(words);

        while let Some(word) = words.next() {
            if options.contains(&word) {
                words.next();
            } else {
                kept.push(word);
            }
        }
        kept
    };

    one == other || others(one) == others(other)
}

impl Identity {
    /// Reads the response to `show info`.
    pub fn parse(info: &str) -> Option<Identity> {
        let value =
            |name| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let description = value("description").unwrap_or_default();
        let is_ours = description.starts_with("rutter ");
        let structure = if is_ours { description.rsplit(' ').next() } else { None };
        Some(Identity {
            pid: value("Pid")?.trim().parse().ok()?,
            structure: structure.unwrap_or_default().to_owned(),
        })
    }
}

/// Bits of the state of a server's checks.
const CONFIGURED: u32 = 2;
const ENABLED: u32 = 4;

/// Reads the responses to `show backend` and `show servers state`.
pub fn backends(names: &str, state: &str) -> Option<BTreeMap<String, Servers>> {
    let is_row = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let mut backends: BTreeMap<String, Servers> =
        names.lines().filter(is_row).map(|name| (name.to_owned(), Servers::new())).collect();
    let mut rows = state.lines();
    // The version of the format.
    if rows.next()?.trim() != "1" {
        return None;
    }
    for row in rows.filter(is_row) {
        let fields: Vec<&str> = row.split(' ').collect();
        let [_, backend, id, name, address, op_state, admin_state, weight, ..] = fields[..] else {
            return None;
        };
        let port: u16 = fields.get(18)?.parse().ok()?;
        let admin_state: u32 = admin_state.parse().ok()?;
        let check_state: u32 = fields.get(13)?.parse().ok()?;
        let server = Server {
            id: id.parse().ok()?,
            address: address.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, port)),
            mode: mode(admin_state),
            weight: weight.parse().ok()?,
            // A server that starts slowly gets connections too.
            is_up: matches!(op_state, "1" | "2"),
            lacks_checks: check_state & (CONFIGURED | ENABLED) == CONFIGURED,
            words: None,
        };
        backends.entry(backend.to_owned()).or_default().insert(name.to_owned(), server);
    }
    Some(backends)
}

/// The bits of HAProxy's `enum srv_admin`. 0x04 only says that the file has the server as disabled.
fn mode(admin_state: u32) -> Mode {
    const MAINTENANCE: u32 = 0x01 | 0x02 | 0x20 | 0x40;
    const DRAIN: u32 = 0x08 | 0x10;
    match admin_state {
        state if state & MAINTENANCE != 0 => Mode::Maintenance,
        state if state & DRAIN != 0 => Mode::Draining,
        _ => Mode::Ready,
    }
}

/// The command whose response [`frontends`] reads.
pub const SHOW_FRONTENDS: &str = "show stat -1 1 -1";

/// Reads whether each frontend accepts connections.
pub fn frontends(stat: &str) -> BTreeMap<String, bool> {
    /// The position of the field `status`. The fields before it have no quotes.
    const STATUS: usize = 17;

    let rows = stat.lines().filter(|line| !line.starts_with('#'));
    rows.filter_map(|row| {
        let name = row.split(',').next()?;
        let status = row.split(',').nth(STATUS)?;
        Some((name.to_owned(), status != "PAUSED"))
    })
    .collect()
}

/// Reads the response to `show map`: the path of each map that is loaded.
pub fn map_paths(list: &str) -> Vec<String> {
    let inside = |line: &str| Some(line.split_once('(')?.1.split_once(')')?.0.to_owned());
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(inside).filter(|path| !path.is_empty()).collect()
}

/// Reads the response to `show map FILE`.
pub fn map_entries(entries: &str) -> Entries {
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let _entry_id = words.next()?;
        let key = words.next()?;
        let value = words.next()?;
        Some((key.to_owned(), value.to_owned()))
    };
    let mut found = Entries::new();
    for (key, value) in entries.lines().filter_map(entry) {
        // Of several entries with a key, HAProxy uses the first.
        found.entry(key).or_insert(value);
    }
    found
}

impl Running {
    /// The path and the entries of the map whose file has this name.
    pub fn map(&self, name: &str) -> Option<(&String, &Entries)> {
        self.maps.iter().find(|(path, _)| path.rsplit('/').next() == Some(name))
    }

    /// The entries of the map of routes, even if the next configuration has none.
    pub fn route_entries(&self, options: &Options) -> Option<&Entries> {
        self.map(&lookup::file_name(options)).map(|(_, entries)| entries)
    }

    /// Shares the memory of the desired map if HAProxy has that map, so that the next comparison skips what stays.
    pub fn share_routes(&mut self, desired: &RouteMap) {
        if let Some((path, entries)) = self.map(&desired.name)
            && *entries == desired.entries
        {
            self.maps.insert(path.clone(), desired.entries.clone());
        }
    }

    /// The state after a command that has succeeded.
    pub fn apply(&mut self, command: &Command) {
        match command {
            Command::Add { backend, server, id, address, words } => {
                let added = Server {
                    id: *id,
                    address: Some(*address),
                    mode: Mode::Maintenance,
                    weight: weight_of(words),
                    is_up: false,
                    lacks_checks: words
                        .split(' ')
                        .rfind(|word| matches!(*word, "check" | "no-check"))
                        == Some("check"),
                    words: Some(words.clone()),
                };
                self.backends.entry(backend.clone()).or_default().insert(server.clone(), added);
            }
            Command::Cut { .. } => {}
            Command::StartChecks { backend, server } => {
                if let Some(server) = self.server(backend, server) {
                    server.lacks_checks = false;
                }
            }
            Command::Set { backend, server, mode } => {
                if let Some(server) = self.server(backend, server) {
                    // HAProxy assumes that a server which leaves maintenance is up, until its checks fail.
                    server.is_up |= server.mode == Mode::Maintenance;
                    server.is_up &= *mode != Mode::Maintenance;
                    server.mode = *mode;
                }
            }
            Command::Weigh { backend, server, weight } => {
                if let Some(server) = self.server(backend, server) {
                    server.weight = *weight;
                }
            }
            Command::Move { backend, server, address } => {
                if let Some(server) = self.server(backend, server) {
                    server.address = Some(*address);
                }
            }
            Command::Delete { backend, server } => {
                if let Some(servers) = self.backends.get_mut(backend) {
                    servers.remove(server);
                }
            }
            Command::SetFrontend { frontend, is_open } => {
                self.frontends.insert(frontend.clone(), *is_open);
            }
            Command::ClearAcl { id } | Command::AddPattern { id, .. } => {
                if let Some(acl) = self.acls.iter_mut().find(|acl| acl.id == *id) {
                    acl.is_empty = matches!(command, Command::ClearAcl { .. });
                }
            }
            Command::SetEntry { map, key, value, .. } => {
                if let Some(entries) = self.maps.get_mut(map) {
                    entries.insert(key.clone(), value.clone());
                }
            }
            Command::DeleteEntry { map, key } => {
                if let Some(entries) = self.maps.get_mut(map) {
                    entries.remove(key);
                }
            }
        }
    }

    /// Takes over the words of servers whose words are not known.
    pub fn learn_words(&mut self, loaded: &Configuration) {
        for backend in loaded.backends() {
            let Some(servers) = self.backends.get_mut(&backend.name) else { continue };
            for line in &backend.servers {
                if let Some(server) = servers.get_mut(&line.name) {
                    server.words.get_or_insert_with(|| backend.words_of(line).into_owned());
                }
            }
        }
    }

    /// Takes over the words with which servers were added, by backend and name.
    pub fn learn_added(&mut self, added: &BTreeMap<(String, String), String>) {
        for ((backend, name), words) in added {
            self.server(backend, name)
                .into_iter()
                .for_each(|server| server.words = Some(words.clone()));
        }
    }

    /// Takes over the words of the same servers from an earlier state.
    pub fn take_words(&mut self, before: &Running) {
        for (backend, servers) in &mut self.backends {
            let Some(before) = before.backends.get(backend) else { continue };
            for (name, server) in servers {
                server.words = before.get(name).and_then(|before| before.words.clone());
            }
        }
    }

    fn server(&mut self, backend: &str, server: &str) -> Option<&mut Server> {
        self.backends.get_mut(backend)?.get_mut(server)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INFO: &str = "Name: HAProxy\nPid: 24886\ndescription: rutter my edge abc123\nStopping: 0";

    #[test]
    fn the_description_has_the_hash_of_our_file() {
        let check = |info: &str, expected: Option<(u32, &str)>| {
            let expected = expected.map(|(pid, hash)| Identity { pid, structure: hash.to_owned() });
            assert_eq!(Identity::parse(info), expected, "{info}");
        };
        check(INFO, Some((24886, "abc123")));
        check("Pid: 1\ndescription: of another program", Some((1, "")));
        check("Pid: 1", Some((1, "")));
        check("Unknown command", None);
    }

    /// The responses of HAProxy 2.6 to `show servers state`.
    const STATE: &str = "1
# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight srv_iweight srv_time_since_last_change \
srv_check_status srv_check_result srv_check_health srv_check_state srv_agent_state bk_f_forced_id srv_f_forced_id srv_fqdn \
srv_port srvrecord srv_use_ssl srv_check_port srv_check_addr srv_agent_addr srv_agent_port
3 b 1 up 127.0.0.1 2 0 1 1 1 6 3 4 6 0 0 0 - 18901 - 0 0 - - 0
3 b 2 down 127.0.0.1 0 0 1 1 8 2 0 6 6 0 0 0 - 18902 - 0 0 - - 0
3 b 7 added 127.0.0.1 0 1 1 1 0 1 0 0 2 0 0 1 - 18903 - 0 0 - - 0
6 c 1 drained 2001:db8::1 2 12 1 1 0 1 0 2 6 0 0 0 - 80 - 0 0 - - 0
6 c 2 ready_again 10.0.0.2 2 4 1 1 0 1 0 2 0 0 0 0 - 80 - 0 0 - - 0";

    #[test]
    fn the_state_of_servers_is_read() {
        let backends = backends("# name\nb\nc\nempty", STATE).unwrap();
        assert!(backends["empty"].is_empty());
        let check = |backend: &str, name: &str, mode, is_up, lacks_checks| {
            let server = &backends[backend][name];
            assert_eq!(
                (server.mode, server.is_up, server.lacks_checks),
                (mode, is_up, lacks_checks),
                "{name}"
            );
        };
        check("b", "up", Mode::Ready, true, false);
        check("b", "down", Mode::Ready, false, false);
        check("b", "added", Mode::Maintenance, false, true);
        check("c", "drained", Mode::Draining, true, false);
        check("c", "ready_again", Mode::Ready, true, false);
        assert_eq!(backends["c"]["drained"].address, "[2001:db8::1]:80".parse().ok());
        assert_eq!(backends["b"]["added"].id, 7);
        assert_eq!(super::backends("", "2\n"), None);
        assert_eq!(super::backends("", "Unknown command"), None);
    }

    #[test]
    fn the_maps_are_read() {
        let list = "# id (file) description\n1 (/etc/haproxy/domain2backend.map) pattern loaded from file '/etc/haproxy/domain2backend.map' used by map at file '/etc/haproxy/haproxy.cfg' line 24. curr_ver=0 next_ver=0 entry_cnt=2\n-1 () unnamed";
        assert_eq!(map_paths(list), ["/etc/haproxy/domain2backend.map"]);
        let entries = map_entries(
            "0x55d0 a.example web_80\n0x55d1 a.example other_80\n0x55d2 b.example web_81",
        );
        assert_eq!(entries["a.example"], "web_80");
        assert_eq!(entries.len(), 2);
    }
}
