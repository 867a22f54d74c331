//! Chooses the server that an agent follows.

use crate::tags::{ServerTags, server_address, servers};
use gossip::{Member, Status};
use net::peers::Target;

/// A server to try next; `None` if there is none. `random` spreads the agents over the servers.
///
/// Servers that gossip has seen fail are tried too, because one that has restarted answers sooner than gossip knows.
/// The only other cluster that an agent of `cluster` uses is one that was recovered from it, while no server of its own
/// is alive.
pub(crate) fn choose(
    members: &[Member],
    cluster: Option<u128>,
    failed: &[Target],
    random: u64,
) -> Option<Target> {
    let has_own = has_living(members, cluster);
    let is_usable = |tags: &ServerTags| match cluster.zip(tags.cluster) {
        Some((own, its)) => own == its || !has_own && tags.former == cluster,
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
    let at = random.checked_rem(candidates.len() as u64)?;
    Some(candidates.swap_remove(at as usize).0)
}

/// Whether a server of this cluster is alive; of any, without one.
pub(super) fn has_living(members: &[Member], cluster: Option<u128>) -> bool {
    servers(members).any(|(it, tags)| {
        it.status == Status::Alive && (cluster.is_none() || tags.cluster == cluster)
    })
}

/// The server that a member is. If it has published no cluster yet, it must turn out to be in `cluster`.
pub(super) fn target(member: &Member, tags: &ServerTags, cluster: Option<u128>) -> Target {
    let (address, cluster) = (server_address(member, tags), tags.cluster.or(cluster));
    Target { address, cluster, node: Some(member.id), log: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Status::{Alive, Failed, Left};
    use gossip::Tags;
    use std::collections::BTreeSet;

    /// Checks which of these servers can be chosen for cluster 7, from which 9 was recovered. Their ports are 1, 2 and so on.
    #[track_caller]
    fn check(servers: &[(Status, u128)], failed: &[u16], expected: &[u16]) {
        let member = |(port, (status, cluster)): (u16, &(Status, u128))| {
            let mut tags =
                Tags::from([("role".into(), "consul".into()), ("port".into(), port.to_string())]);
            let former = (*cluster == 9).then_some(7);
            ServerTags { cluster: Some(*cluster), former, ..ServerTags::default() }
                .add_to(&mut tags);
            let address = "10.0.0.1:8301".parse().expect("an address");
            Member { name: format!("s{port}"), id: port.into(), address, tags, status: *status }
        };
        let members: Vec<Member> = (1..).zip(servers).map(member).collect();
        let address = |port: &u16| format!("10.0.0.1:{port}");
        let failed = super::servers(&members).filter(|(_, tags)| failed.contains(&tags.port));
        let failed: Vec<Target> = failed.map(|(it, tags)| target(it, &tags, None)).collect();
        let chosen = (0..6).filter_map(|random| choose(&members, Some(7), &failed, random));
        assert_eq!(
            BTreeSet::from_iter(chosen.map(|it| it.address)),
            expected.iter().map(address).collect()
        );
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
