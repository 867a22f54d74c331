//! Collects from the configuration what [`net::host::address`] needs to choose the advertised address.

use crate::last_address;
use crate::members::GOSSIP_PORT;
use crate::raw::Raw;
use net::host::Node;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::mpsc;
use std::time::Duration;
use std::{io, thread};

/// How long the start waits for the host names in `retry_join`. The resolver may depend on this very agent.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The address to advertise for a node that binds `0.0.0.0` or `::`.
pub(super) fn choose(raw: &Raw, bind: IpAddr) -> io::Result<IpAddr> {
    let entries = raw.retry_join.as_deref().unwrap_or_default();
    let node = Node {
        bind,
        has_peers: has_peers(raw),
        joins_others: !entries.is_empty(),
        last_address: raw.data_dir.as_deref().and_then(last_address::load),
    };

    net::host::address(&node, &|| peers(entries))
}

/// Whether the node is of no use without other members.
fn has_peers(raw: &Raw) -> bool {
    let founds_alone = raw.bootstrap == Some(true) || raw.bootstrap_expect == Some(1);
    !founds_alone || raw.retry_join.iter().chain(&raw.retry_join_wan).any(|it| !it.is_empty())
}

/// The addresses in `retry_join`. Host names are only looked up if there is no other entry.
///
/// An entry without a port gets the default. A wrong port does no harm, because a refusal is an answer too.
fn peers(entries: &[String]) -> Vec<SocketAddr> {
    let literal: Vec<SocketAddr> =
        entries.iter().filter_map(|entry| parse_literal(entry)).collect();

    // Entries for cloud providers and templates are no host names.
    let names: Vec<String> =
        entries.iter().filter(|entry| !entry.contains(['=', '{'])).cloned().collect();
    if !literal.is_empty() || names.is_empty() {
        return literal;
    }

    // `getaddrinfo` has no timeout of its own, so it runs on a thread that may be left behind.
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let found: Vec<SocketAddr> = names.iter().flat_map(|name| look_up(name)).collect();
        let _too_late = sender.send(found);
    });

    receiver.recv_timeout(LOOKUP_TIMEOUT).unwrap_or_default()
}

fn parse_literal(entry: &str) -> Option<SocketAddr> {
    if let Ok(address) = entry.parse() {
        return Some(address);
    }

    let ip = entry.trim_matches(['[', ']']).parse().ok()?;
    Some(SocketAddr::new(ip, GOSSIP_PORT))
}

fn look_up(name: &str) -> Vec<SocketAddr> {
    let found = if name.contains(':') {
        name.to_socket_addrs()
    } else {
        (name, GOSSIP_PORT).to_socket_addrs()
    };

    found.map(Iterator::collect).unwrap_or_default()
}
