//! The masters of a cluster, in the order of the names `master0.mesos`, `master1.mesos` …
//!
//! Configured masters have their place in the configuration. Others, which ZooKeeper or the state has, follow in the
//! order of their addresses, so that a change of the leader moves none of them.

use super::members::HostPort;
use crate::hosts::Hosts;
use model::MesosMaster;
use std::net::IpAddr;

/// The masters that are known.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Masters {
    /// The configured ones.
    pub configured: Vec<HostPort>,
    /// Those that ZooKeeper lists.
    pub found: Vec<HostPort>,
    /// The leading one as it names itself.
    pub leader: Option<HostPort>,
    /// Under which host and port the leading one was read.
    pub leader_read_at: Option<HostPort>,
}

impl Masters {
    /// Each master once, with the host that it is known by.
    pub fn list(&self, hosts: &mut Hosts) -> Vec<(HostPort, MesosMaster)> {
        let leader = self.leader.iter().chain(&self.leader_read_at).next();
        let leader = leader.map(|at| (at.clone(), hosts.addresses(&at.host)));
        let mut others = self.found.clone();
        others.extend(self.leader.clone());
        others.sort_by_cached_key(|at| (at.host.parse::<IpAddr>().ok(), at.clone()));
        let mut list: Vec<(HostPort, MesosMaster)> = Vec::new();
        for at in self.configured.iter().chain(&others) {
            let is_leader_alias = Some(at) == self.leader_read_at.as_ref();
            let (at, addresses) = match &leader {
                // A master on this machine may be configured by a loopback address, which others cannot use.
                Some(leader) if is_leader_alias => leader.clone(),
                _ => (at.clone(), hosts.addresses(&at.host)),
            };
            let is_leader = leader.as_ref().is_some_and(|(leader, known)| {
                *leader == at || (leader.port == at.port && shares(known, &addresses))
            });
            let is_listed = list.iter().any(|(listed, master)| {
                *listed == at || (master.port == at.port && shares(&master.addresses, &addresses))
            });
            let is_local = addresses.iter().any(IpAddr::is_loopback);
            let is_elsewhere = leader.as_ref().is_some_and(|(_, known)| {
                !known.is_empty() && !known.iter().any(IpAddr::is_loopback)
            });
            if is_listed || (is_local && is_elsewhere && !is_leader) {
                continue;
            }
            let position = u32::try_from(list.len()).unwrap_or(u32::MAX);
            let port = at.port;
            list.push((at, MesosMaster { addresses, port, position, is_leader }));
        }
        list
    }
}

fn shares(one: &[IpAddr], other: &[IpAddr]) -> bool {
    one.iter().any(|ip| other.contains(ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> HostPort {
        HostPort::of_pid(&format!("master@{text}")).expect(text)
    }

    fn ats(texts: &[&str]) -> Vec<HostPort> {
        texts.iter().map(|text| at(text)).collect()
    }

    #[track_caller]
    fn check(masters: &Masters, expected: &[(&str, bool)]) {
        let listed = masters.list(&mut Hosts::default());
        let listed: Vec<(String, bool)> = listed
            .iter()
            .enumerate()
            .map(|(position, (at, master))| {
                assert_eq!(master.position as usize, position);
                (format!("{}:{}", at.host, at.port), master.is_leader)
            })
            .collect();
        let expected: Vec<_> = expected.iter().map(|(at, is)| ((*at).to_owned(), *is)).collect();
        assert_eq!(listed, expected);
    }

    #[test]
    fn configured_masters_keep_their_place_under_any_leader() {
        let configured = ats(&["10.0.0.3:5050", "10.0.0.1:5050", "10.0.0.3:5050"]);
        for leader in ["10.0.0.3:5050", "10.0.0.1:5050", "10.0.0.2:5050"] {
            let is = |master: &str| leader == master;
            let masters = Masters {
                configured: configured.clone(),
                leader: Some(at(leader)),
                leader_read_at: Some(at(leader)),
                ..Masters::default()
            };
            let mut expected = vec![
                ("10.0.0.3:5050", is("10.0.0.3:5050")),
                ("10.0.0.1:5050", is("10.0.0.1:5050")),
            ];
            if is("10.0.0.2:5050") {
                expected.push(("10.0.0.2:5050", true));
            }
            check(&masters, &expected);
        }
    }

    #[test]
    fn masters_of_zookeeper_are_in_the_order_of_their_addresses() {
        let masters = Masters {
            found: ats(&["10.0.0.10:5050", "10.0.0.9:5050"]),
            leader: Some(at("10.0.0.10:5050")),
            ..Masters::default()
        };
        check(&masters, &[("10.0.0.9:5050", false), ("10.0.0.10:5050", true)]);
    }

    #[test]
    fn a_master_that_is_configured_by_a_loopback_address_is_listed_by_its_own() {
        let mut masters = Masters {
            configured: ats(&["127.0.0.1:5050"]),
            leader: Some(at("10.0.0.1:5050")),
            leader_read_at: Some(at("127.0.0.1:5050")),
            ..Masters::default()
        };
        check(&masters, &[("10.0.0.1:5050", true)]);
        masters.leader_read_at = Some(at("10.0.0.1:5050"));
        check(&masters, &[("10.0.0.1:5050", true)]);
        masters.leader = Some(at("127.0.0.1:5051"));
        masters.leader_read_at = Some(at("127.0.0.1:5051"));
        check(&masters, &[("127.0.0.1:5050", false), ("127.0.0.1:5051", true)]);
    }
}
