//! Keeps the servers of a lost datacenter after gossip has forgotten them, so that the search for them goes on. Pure.
//!
//! Only the datacenter's return or an operator's `force-leave` ends that search.

use crate::tags::datacenter;
use gossip::{Member, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The most servers that are kept. Further ones are found again only through `retry_join_wan`.
const MAX_SERVERS: usize = 1024;

/// The failed servers of other datacenters, by name.
#[derive(Default)]
pub(super) struct Forgotten {
    failed: BTreeMap<String, Failed>,
}

struct Failed {
    member: Member,
    since: Instant,
    /// Whether gossip still lists the server.
    is_listed: bool,
}

impl Forgotten {
    /// Takes note of the pool's present members. `own` is the name of this datacenter.
    pub fn observe(
        &mut self,
        members: &[Member],
        own: &str,
        reconnect_timeout: Duration,
        now: Instant,
    ) {
        let with = |status| members.iter().filter(move |it| it.status == status);
        let alive: BTreeSet<&str> = with(Status::Alive).map(datacenter).collect();

        self.failed.retain(|name, failed| {
            if let Some(listed) = members.iter().find(|it| it.name == *name) {
                failed.is_listed = true;
                return listed.status == Status::Failed;
            }
            failed.is_listed = false;

            // A server that vanishes early was pruned by an operator. The margin allows for noticing its failure late.
            let has_timed_out = now - failed.since >= reconnect_timeout / 2;
            has_timed_out && !alive.contains(datacenter(&failed.member))
        });

        for member in with(Status::Failed).filter(|it| datacenter(it) != own) {
            if self.failed.len() < MAX_SERVERS && !self.failed.contains_key(&member.name) {
                let failed = Failed { member: member.clone(), since: now, is_listed: true };
                self.failed.insert(member.name.clone(), failed);
            }
        }
    }

    /// The servers that gossip no longer lists.
    pub fn servers(&self) -> Vec<Member> {
        self.failed.values().filter(|it| !it.is_listed).map(|it| it.member.clone()).collect()
    }

    /// Gives up the server with this name. Returns whether it was kept.
    pub fn remove(&mut self, name: &str) -> bool {
        let before = self.failed.len();
        self.failed.retain(|kept, _| !kept.eq_ignore_ascii_case(name));
        self.failed.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::federation::test_member;

    #[test]
    fn a_server_is_kept_only_if_it_timed_out_with_its_whole_datacenter() {
        let timeout = Duration::from_secs(100);

        for (failed, later, elapsed_s, kept) in [
            ("b.dc2", None, 100, 1),
            ("b.dc2", None, 10, 0),
            ("b.dc1", None, 100, 0),
            ("b.dc2", Some(test_member("c.dc3", Status::Alive)), 100, 1),
            ("b.dc2", Some(test_member("c.dc2", Status::Alive)), 100, 0),
            ("b.dc2", Some(test_member("b.dc2", Status::Left)), 100, 0),
        ] {
            let start = Instant::now();
            let mut forgotten = Forgotten::default();
            forgotten.observe(&[test_member(failed, Status::Failed)], "dc1", timeout, start);
            forgotten.observe(
                later.as_slice(),
                "dc1",
                timeout,
                start + Duration::from_secs(elapsed_s),
            );
            forgotten.observe(&[], "dc1", timeout, start + 9 * timeout);

            assert_eq!(forgotten.servers().len(), kept, "{failed} {later:?} {elapsed_s}");
        }
    }
}
