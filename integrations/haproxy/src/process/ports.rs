//! Whether HAProxy can open its ports.
//!
//! A reload with a port that another process has fails, and stops all ports for two seconds. HAProxy's own validation
//! does not notice it.

use super::listening::listening;
use super::running;
use nix::errno::Errno;
use socket2::{Domain, SockAddr, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;

/// Those of the addresses that HAProxy cannot open, with the reason; `ours` are the processes of the HAProxy that already
/// has some of them.
pub fn unusable(addresses: &BTreeSet<SocketAddr>, ours: &[i32]) -> BTreeMap<SocketAddr, String> {
    let listening = listening();
    let own_sockets: BTreeSet<u64> = ours.iter().flat_map(|pid| sockets(*pid)).collect();
    let own = listening.iter().filter(|(_, socket)| own_sockets.contains(socket));
    let own: BTreeSet<SocketAddr> = own.map(|(address, _)| *address).collect();
    // The sockets of a HAProxy of another user are hidden. Then those that nobody visible has are taken for its own.
    let is_hidden = !ours.is_empty() && own.is_empty();
    let mut found = BTreeMap::new();
    for address in addresses.difference(&own) {
        let Err(error) = probe(*address) else { continue };
        // HAProxy can open a port at one address while it has the port at another that overlaps.
        let mut users = listening.iter().filter(|(at, _)| at.port() == address.port()).peekable();
        let is_own =
            users.peek().is_some() && users.all(|(_, socket)| own_sockets.contains(socket));
        if error == Errno::EADDRINUSE && is_own {
            continue;
        }

        let user = if error == Errno::EADDRINUSE { user(*address, &listening) } else { None };
        if !is_hidden || user.is_some() {
            found.insert(*address, user.unwrap_or_else(|| reason(error)));
        }
    }
    found
}

/// Whether the address can be opened now.
pub fn is_free(address: SocketAddr) -> bool {
    probe(address).is_ok()
}

/// Whether a process accepts connections. Unknown for one of another user, which then counts as one that does.
pub fn is_listening(pid: i32) -> bool {
    listens(pid).unwrap_or(true)
}

/// Whether a process accepts connections; `None` if it has ended or belongs to another user.
pub fn listens(pid: i32) -> Option<bool> {
    let sockets = sockets(pid);
    let has = |(_, socket): &(SocketAddr, u64)| sockets.contains(socket);
    (!sockets.is_empty()).then(|| listening().iter().any(has))
}

/// Binds a socket without listening, so that no client can connect to it, and closes it.
fn probe(address: SocketAddr) -> Result<(), Errno> {
    let bind = || {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // Connections of a port's last user that are still closing do not matter.
        socket.set_reuse_address(true)?;
        if address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.bind(&SockAddr::from(address))
    };
    bind()
        .map_err(|error: std::io::Error| Errno::from_raw(error.raw_os_error().unwrap_or_default()))
}

fn reason(error: Errno) -> String {
    match error {
        Errno::EADDRINUSE => "another process uses it".into(),
        Errno::EADDRNOTAVAIL => "this host does not have the address".into(),
        Errno::EACCES => {
            "the permission is missing (CAP_NET_BIND_SERVICE for ports below 1024)".into()
        }
        error => error.desc().to_owned(),
    }
}

/// Which process has the port, if that is visible.
fn user(address: SocketAddr, listening: &[(SocketAddr, u64)]) -> Option<String> {
    let sockets = listening.iter().filter(|(at, _)| at.port() == address.port());
    let sockets: Vec<u64> = sockets.map(|(_, socket)| *socket).collect();
    let (pid, name) = owner(&sockets)?;
    Some(format!("{name:?} uses it (process {pid})"))
}

/// The process that has one of these sockets, and its name.
fn owner(desired: &[u64]) -> Option<(i32, String)> {
    let has_one = |pid: &i32| sockets(*pid).iter().any(|socket| desired.contains(socket));
    let pid = running::all_ids().find(has_one)?;
    Some((pid, fs::read_to_string(format!("/proc/{pid}/comm")).ok()?.trim_end().to_owned()))
}

/// The numbers of a process's sockets; none if it belongs to another user.
fn sockets(pid: i32) -> Vec<u64> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let number = |link: std::path::PathBuf| {
        link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    };
    entries.filter_map(|entry| number(fs::read_link(entry.path()).ok()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::tests::edge::wait;
    use std::net::TcpListener;

    #[test]
    fn a_port_is_unusable_while_another_process_has_it() {
        for &host in testkit::loopbacks().iter().chain(&["0.0.0.0"]) {
            let listener = TcpListener::bind((host, testkit::reserve_port())).unwrap();
            let address = listener.local_addr().unwrap();
            let addresses = BTreeSet::from([address]);
            let found = unusable(&addresses, &[]);
            let own = format!("(process {})", std::process::id());
            assert!(found[&address].contains(&own), "{found:?}");
            // A port that HAProxy has itself.
            assert_eq!(unusable(&addresses, &[std::process::id().cast_signed()]), BTreeMap::new());
            drop(listener);
            // A program that another test starts has a copy of the socket until it is executed.
            wait("a free port", || is_free(address));
        }
    }

    #[test]
    fn an_address_that_the_host_does_not_have_is_unusable() {
        let address = "192.0.2.1:80".parse().unwrap();
        let found = unusable(&BTreeSet::from([address]), &[]);
        assert!(found[&address].contains("does not have the address"), "{found:?}");
    }
}
