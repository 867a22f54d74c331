//! Chooses the server that an agent follows.
//!
//! Each agent has its own order of the servers (rendezvous hashing). So agents spread evenly, and a server that joins or
//! returns gets its share while all other agents stay where they are.

use crate::tags::{ServerTags, server_address, servers};
use algorithms::hash::{fnv1a, mix};
use gossip::{Member, Status};
use net::peers::Target;

/// A server to try next; `None` if there is none. `seed` decides the agent's order of the servers.
///
/// Servers that gossip has seen fail are tried too, because one that has restarted answers sooner than gossip knows.
/// The only other cluster that an agent of `cluster` uses is one that was recovered from it, while no server of its own
/// is alive.
pub(crate) fn choose(
    members: &[Member],
    cluster: Option<u128>,
    failed: &[Target],
    seed: u64,
) -> Option<Target> {
    let has_own_server = has_living(members, cluster);
    let is_usable = |tags: &ServerTags| match cluster.zip(tags.cluster) {
        Some((own, its)) => own == its || (!has_own_server && tags.former == cluster),
        None => true,
    };

    let mut candidates: Vec<(Target, bool)> = servers(members)
        .filter(|(it, tags)| it.status != Status::Left && !tags.is_removed && is_usable(tags))
        .map(|(it, tags)| (target(it, &tags, cluster), it.status == Status::Alive))
        .filter(|(target, _)| !failed.contains(target))
        .collect();
    if candidates.iter().any(|(_, is_alive)| *is_alive) {
        candidates.retain(|(_, is_alive)| *is_alive);
    }

    let rank = |target: &Target| mix(fnv1a(mix(seed), target.address.as_bytes()));
    candidates.into_iter().map(|(target, _)| target).max_by_key(rank)
}

/// Whether a server of `cluster` is alive. With `None`, any server counts.
pub(super) fn has_living(members: &[Member], cluster: Option<u128>) -> bool {
    servers(members).any(|(it, tags)| {
        it.status == Status::Alive && (cluster.is_none() || tags.cluster == cluster)
    })
}

/// The address and the expected identity for a connection to this server. If the server has
/// published no cluster yet, it is expected to be in `cluster`.
pub(super) fn target(member: &Member, tags: &ServerTags, cluster: Option<u128>) -> Target {
    let address = server_address(member, tags);
    let cluster = tags.cluster.or(cluster);
    Target { address, cluster, node: Some(member.id), log: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Status::{Alive, Failed, Left};
    use gossip::Tags;
    use std::collections::BTreeSet;

    /// Servers with the ports 1, 2 and so on. Cluster 9 was recovered from 7.
    fn members(servers: &[(Status, u128)]) -> Vec<Member> {
        let member = |(port, (status, cluster)): (u16, &(Status, u128))| {
            let mut tags =
                Tags::from([("role".into(), "consul".into()), ("port".into(), port.to_string())]);
            let former = (*cluster == 9).then_some(7);
            ServerTags { cluster: Some(*cluster), former, ..ServerTags::default() }
                .add_to(&mut tags);
            let address = "10.0.0.1:8301".parse().expect("an address");
            Member { name: format!("s{port}"), id: port.into(), address, tags, status: *status }
        };
        (1..).zip(servers).map(member).collect()
    }

    /// Checks which of these servers can be chosen for cluster 7.
    #[track_caller]
    fn check(servers: &[(Status, u128)], failed: &[u16], expected: &[u16]) {
        let members = members(servers);
        let address = |port: &u16| format!("10.0.0.1:{port}");
        let failed = super::servers(&members).filter(|(_, tags)| failed.contains(&tags.port));
        let failed: Vec<Target> = failed.map(|(it, tags)| target(it, &tags, None)).collect();
        let chosen = (0..16).filter_map(|seed| choose(&members, Some(7), &failed, seed));
        assert_eq!(
            BTreeSet::from_iter(chosen.map(|it| it.address)),
            expected.iter().map(address).collect()
        );
    }

    #[test]
    fn a_server_that_returns_gets_its_share_and_no_other_agent_moves() {
        let [before, after] =
            [Failed, Alive].map(|third| members(&[(Alive, 7), (Alive, 7), (third, 7)]));
        let mut counts = [0; 3];
        for seed in 0..3000 {
            let [old, new] = [&before, &after].map(|all| choose(all, Some(7), &[], seed).unwrap());
            let port = new.node.unwrap() as usize;
            assert!(old == new || port == 3);
            counts[port - 1] += 1;
        }
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }

    #[test]
    fn living_servers_of_the_own_cluster_come_first() {
        check(&[(Alive, 7), (Alive, 7), (Failed, 7), (Left, 7)], &[], &[1, 2]);
        check(&[(Alive, 7), (Alive, 7), (Failed, 7), (Left, 7)], &[1], &[2]);
        check(&[(Alive, 7), (Alive, 7), (Failed, 7), (Left, 7)], &[1, 2], &[3]);
        check(&[(Alive, 7), (Alive, 8)], &[1], &[]);
        check(&[(Failed, 7), (Alive, 8)], &[], &[1]);
        check(&[(Failed, 7), (Alive, 9)], &[], &[2]);
        check(&[(Alive, 7), (Alive, 9)], &[], &[1]);
        check(&[], &[], &[]);
    }
}
