//! The datacenters that the catalog trusts, but that this server has not met in the WAN pool yet. Pure.
//!
//! A server that was rebuilt from a backup remembers no members. It must treat those datacenters as unreachable, because
//! clients would believe that their services do not exist.

use crate::tags::datacenter;
use gossip::Member;
use model::authority::PeerAuthority;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Awaited {
    names: BTreeSet<String>,
    /// The peers that were met or given up. From then on, the pool alone decides whether they exist.
    settled: BTreeSet<String>,
}

impl Awaited {
    /// Takes note of the CA's peers and of the pool's members. `own` is the name of this datacenter.
    pub fn observe(&mut self, peers: &[PeerAuthority], members: &[Member], own: &str) {
        self.names.clear();

        for peer in peers {
            let name = peer.datacenter.as_str();
            if members.iter().any(|member| datacenter(member) == name) {
                self.settled.insert(name.to_owned());
            } else if name != own && !peer.is_shut_out && !self.settled.contains(name) {
                self.names.insert(name.to_owned());
            }
        }
    }

    pub fn names(&self) -> Vec<String> {
        self.names.iter().cloned().collect()
    }

    /// Gives up the datacenter of the server `NODE.DATACENTER`. Returns whether it was awaited.
    pub fn give_up(&mut self, server: &str) -> bool {
        let Some((_, name)) = server.rsplit_once('.') else { return false };
        let Some(name) = self.names.take(&name.to_ascii_lowercase()) else { return false };

        self.settled.insert(name);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::federation::test_member;
    use gossip::Status;

    #[test]
    fn a_trusted_datacenter_is_awaited_until_it_is_met_or_given_up() {
        let peers = ["dc1", "dc2", "dc3", "dc4"].map(|name| PeerAuthority {
            datacenter: name.into(),
            is_shut_out: name == "dc4",
            ..PeerAuthority::default()
        });
        let mut awaited = Awaited::default();

        awaited.observe(&peers, &[], "dc1");
        assert_eq!(awaited.names(), ["dc2", "dc3"]);

        awaited.observe(&peers, &[test_member("b.dc2", Status::Left)], "dc1");
        assert_eq!(awaited.names(), ["dc3"]);

        assert!(!awaited.give_up("c.dc9"));
        assert!(awaited.give_up("c.DC3"));
        awaited.observe(&peers, &[], "dc1");
        assert!(awaited.names().is_empty());
    }
}
