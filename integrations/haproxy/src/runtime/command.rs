//! The commands that change a running HAProxy, and which reply means success.

use super::state::Mode;
use std::net::SocketAddr;

/// The defaults of a server in the file. HAProxy 2.6 forgets them for an added server, and then reuses no connection to it.
const POOL_WORDS: &str = "pool-max-conn -1 pool-purge-delay 5s";

/// A change of a running HAProxy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Command {
    /// Adds a server, which begins in maintenance.
    Add { backend: String, server: String, id: u32, address: SocketAddr, words: String },
    /// Starts the checks of an added server.
    StartChecks { backend: String, server: String },
    /// Decides whether a server gets connections.
    Set { backend: String, server: String, mode: Mode },
    /// Sets a server's share of new connections.
    Weigh { backend: String, server: String, weight: u16 },
    /// Gives a spare server another address.
    Move { backend: String, server: String, address: SocketAddr },
    /// Deletes a server, which must be in maintenance and have no connections.
    Delete { backend: String, server: String },
    /// Closes the connections to a server.
    Cut { backend: String, server: String },
    /// Makes the ports of a frontend accept or refuse new connections.
    SetFrontend { frontend: String, is_open: bool },
    /// Makes an ACL match nothing.
    ClearAcl { id: u32 },
    /// Makes an ACL match a further value.
    AddPattern { id: u32, pattern: String },
    /// Adds or changes an entry of a map.
    SetEntry { map: String, key: String, value: String, is_new: bool },
    /// Deletes an entry of a map.
    DeleteEntry { map: String, key: String },
}

impl Command {
    /// The line for the runtime socket.
    pub fn text(&self) -> String {
        match self {
            Command::Add { backend, server, id, address, words } => {
                format!("add server {backend}/{server} {address} id {id} {POOL_WORDS} {words}")
            }
            Command::StartChecks { backend, server } => {
                format!("enable health {backend}/{server}")
            }
            Command::Set { backend, server, mode } => {
                let state = match mode {
                    Mode::Ready => "ready",
                    Mode::Draining => "drain",
                    Mode::Maintenance => "maint",
                };
                format!("set server {backend}/{server} state {state}")
            }
            Command::Weigh { backend, server, weight } => {
                format!("set server {backend}/{server} weight {weight}")
            }
            Command::Move { backend, server, address } => {
                let ip = address.ip();
                let port = address.port();
                format!("set server {backend}/{server} addr {ip} port {port}")
            }
            Command::Delete { backend, server } => format!("del server {backend}/{server}"),
            Command::Cut { backend, server } => {
                format!("shutdown sessions server {backend}/{server}")
            }
            Command::SetFrontend { frontend, is_open } => {
                let verb = if *is_open { "enable" } else { "disable" };
                format!("{verb} frontend {frontend}")
            }
            Command::ClearAcl { id } => format!("clear acl #{id}"),
            Command::AddPattern { id, pattern } => format!("add acl #{id} {pattern}"),
            Command::SetEntry { map, key, value, is_new } => {
                let verb = if *is_new { "add" } else { "set" };
                format!("{verb} map {map} {key} {value}")
            }
            Command::DeleteEntry { map, key } => format!("del map {map} {key}"),
        }
    }

    /// The backend whose servers it changes.
    pub fn backend(&self) -> Option<&str> {
        match self {
            Command::Add { backend, .. }
            | Command::StartChecks { backend, .. }
            | Command::Set { backend, .. }
            | Command::Weigh { backend, .. }
            | Command::Move { backend, .. }
            | Command::Delete { backend, .. }
            | Command::Cut { backend, .. } => Some(backend),
            Command::SetFrontend { .. }
            | Command::ClearAcl { .. }
            | Command::AddPattern { .. }
            | Command::SetEntry { .. }
            | Command::DeleteEntry { .. } => None,
        }
    }

    /// Whether it names something by a number that means something else in the next worker.
    pub fn is_for_one_worker(&self) -> bool {
        matches!(self, Command::ClearAcl { .. } | Command::AddPattern { .. })
    }

    /// Whether HAProxy would read the line as it is meant. In the configuration file such words are quoted, but its
    /// runtime commands have other rules.
    pub fn is_plain(&self) -> bool {
        is_plain(&self.text())
    }

    /// Whether this reply means that the command has succeeded.
    pub fn has_succeeded(&self, reply: &str) -> bool {
        match self {
            Command::Add { .. } => reply == "New server registered.",
            Command::Delete { .. } => reply == "Server deleted.",
            Command::Move { .. } => {
                ["IP changed from ", "port changed from ", "no need to change "]
                    .iter()
                    .any(|start| reply.starts_with(start))
            }
            // A frontend whose port could not be opened has no socket at all.
            Command::SetFrontend { .. } => {
                reply.is_empty() || reply.starts_with("All sockets are already")
            }
            _ => reply.is_empty(),
        }
    }
}

/// Whether a line is free of the characters that have a meaning of their own on the runtime socket.
pub fn is_plain(line: &str) -> bool {
    line.chars().all(|char| {
        char == ' ' || char.is_ascii_graphic() && !matches!(char, ';' | '\\' | '"' | '\'' | '<')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(words: &str) -> Command {
        Command::Add {
            backend: "web_80".into(),
            server: "a".into(),
            id: 7,
            address: SocketAddr::from(([10, 0, 0, 1], 80)),
            words: words.into(),
        }
    }

    #[test]
    fn the_commands_are_those_of_haproxy() {
        let name = || ("web_80".to_owned(), "a".to_owned());
        let (backend, server) = name();
        let (other, same) = name();
        let address = "[2001:db8::1]:80".parse().unwrap();
        let map = "/etc/m.map".to_owned();
        let key = "a.example".to_owned();
        let value = "b".to_owned();
        for (command, text) in [
            (
                add("check inter 2s"),
                "add server web_80/a 10.0.0.1:80 id 7 pool-max-conn -1 pool-purge-delay 5s check inter 2s",
            ),
            (
                Command::Set { backend, server, mode: Mode::Draining },
                "set server web_80/a state drain",
            ),
            (
                Command::Move { backend: other, server: same, address },
                "set server web_80/a addr 2001:db8::1 port 80",
            ),
            (
                Command::SetEntry {
                    map: map.clone(),
                    key: key.clone(),
                    value: value.clone(),
                    is_new: true,
                },
                "add map /etc/m.map a.example b",
            ),
            (
                Command::SetEntry { map: map.clone(), key: key.clone(), value, is_new: false },
                "set map /etc/m.map a.example b",
            ),
            (Command::DeleteEntry { map, key }, "del map /etc/m.map a.example"),
        ] {
            assert_eq!(command.text(), text);
            assert!(command.is_plain());
        }
    }

    #[test]
    fn a_text_that_haproxy_reads_otherwise_is_not_plain() {
        for words in ["check; del server a/b", "a\nb", "cookie \"a b\"", "a\\ b", "<<", "caf\u{e9}"]
        {
            assert!(!add(words).is_plain(), "{words:?}");
        }
    }

    #[test]
    fn every_other_reply_is_a_failure() {
        let backend = "b".to_owned();
        let server = "s".to_owned();
        let delete = Command::Delete { backend: backend.clone(), server: server.clone() };
        let set = Command::Set { backend, server, mode: Mode::Ready };
        for (command, reply, expected) in [
            (&add(""), "New server registered.", true),
            (&add(""), "", false),
            (&add(""), "Already exists a server with the same name in backend.", false),
            (&delete, "Server deleted.", true),
            (&delete, "Server still has connections attached to it, cannot remove it.", false),
            (&set, "", true),
            (&set, "No such server.", false),
        ] {
            assert_eq!(command.has_succeeded(reply), expected, "{command:?} {reply}");
        }
    }
}
