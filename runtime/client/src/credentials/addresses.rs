//! Which addresses of servers a laptop keeps, and in which order it tries them. This module does no I/O.

use super::Credentials;
use std::net::{IpAddr, SocketAddr};

/// The most addresses in each of the two saved lists. The oldest invitation's hosts and the last servers are left out.
const MAX_ADDRESSES: usize = 32;

/// What a server with a leader has said about the servers.
#[derive(Debug, Default)]
pub(super) struct ServerReport {
    /// The address at which that server was reached.
    pub reached: String,
    /// The HTTPS addresses of the servers that it knows.
    pub present: Vec<String>,
    /// The hosts of the servers in the replicated log. Without them, no address is forgotten.
    pub peers: Vec<IpAddr>,
}

impl Credentials {
    /// The addresses of the servers in the order in which they are tried, beginning with the last that has worked.
    pub fn addresses(&self) -> Vec<String> {
        let mut all = self.invited_at.clone();
        all.extend(self.servers.iter().filter(|it| !self.invited_at.contains(it)).cloned());

        all.sort_by_key(|address| Some(address) != self.last_server.as_ref());
        all
    }

    /// Adds the servers that are new, and forgets the servers that are gone.
    pub(super) fn learn(&mut self, report: &ServerReport) {
        self.servers.retain(|address| !report.rules_out(address));
        append(&mut self.servers, &report.present);

        self.last_server = Some(report.reached.clone());
    }
}

impl ServerReport {
    /// Whether a saved address is gone, as soon as the peers confirm that.
    pub fn omits(&self, address: &str) -> bool {
        // Servers report only their own IP addresses, so a name is the user's, and may be the only way through a NAT.
        address.parse::<SocketAddr>().is_ok()
            && address != self.reached
            && !self.present.iter().any(|present| present == address)
    }

    /// A server that has just started knows its peers, but may not have heard of them by gossip.
    fn rules_out(&self, address: &str) -> bool {
        let is_peer = address.parse().is_ok_and(|it: SocketAddr| self.peers.contains(&it.ip()));

        self.omits(address) && !self.peers.is_empty() && !is_peer
    }

    /// Takes the peers for the present servers, on the assumption that all use the port that has worked.
    pub fn assume_port(&mut self, port: u16) {
        self.present = self.peers.iter().map(|ip| SocketAddr::new(*ip, port).to_string()).collect();
    }
}

/// Appends the addresses that a list lacks.
pub(super) fn append(list: &mut Vec<String>, more: &[String]) {
    for address in more {
        if list.len() < MAX_ADDRESSES && !list.contains(address) {
            list.push(address.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A number stands for a server's address, and any other word for itself.
    fn addresses(words: &str) -> Vec<String> {
        let address = |word: &str| match word.parse::<u8>() {
            Ok(number) => format!("10.0.0.{number}:8501"),
            Err(_) => word.to_owned(),
        };
        words.split_whitespace().map(address).collect()
    }

    #[test]
    fn a_laptop_forgets_only_the_servers_that_are_certainly_gone() {
        for (case, saved, reached, present, peers, expected) in [
            ("new servers", "1", "1", "3 2 1", "", "1 lb:8501 3 2"),
            ("a replaced server", "1 2", "2", "2 3", "2 3", "2 lb:8501 3"),
            ("incomplete gossip", "1 2", "2", "2", "1 2", "2 lb:8501 1"),
            ("no confirmation", "1 2", "2", "2", "", "2 lb:8501 1"),
            ("an empty report", "1 2", "lb:8501", "", "", "lb:8501 1 2"),
            ("a translated address", "9", "9", "1", "1", "9 lb:8501 1"),
            ("a name in an older file", "own:8501 1", "1", "1", "1", "1 lb:8501 own:8501"),
        ] {
            let mut credentials = Credentials {
                invited_at: addresses("lb:8501"),
                servers: addresses(saved),
                ..Credentials::default()
            };
            let peers =
                addresses(peers).into_iter().map(|it| it.parse::<SocketAddr>().unwrap().ip());

            credentials.learn(&ServerReport {
                reached: addresses(reached).remove(0),
                present: addresses(present),
                peers: peers.collect(),
            });

            assert_eq!(credentials.addresses(), addresses(expected), "{case}");
        }
    }
}
