//! Chooses the server that an agent follows.

use crate::tags::{ServerTags, server_address};
use gossip::{Member, Status};

/// The address of a server to try next; `None` if there is none. `random` spreads the agents over the servers.
///
/// Servers that gossip has seen fail are tried too, because one that has restarted answers sooner than gossip knows.
/// A server of another cluster is used only if none of `cluster` is alive: then the cluster was created again.
pub(super) fn choose(
    members: &[Member],
    cluster: Option<u128>,
    failed: &[String],
    random: u64,
) -> Option<String> {
    let candidate = |member: &Member| {
        let tags = ServerTags::of(member).filter(|tags| !tags.is_removed)?;
        let is_own = cluster.is_none() || tags.cluster == cluster;
        Some((server_address(member, &tags), member.status == Status::Alive, is_own))
    };
    let present = members.iter().filter(|member| member.status != Status::Left);
    let mut servers: Vec<(String, bool, bool)> = present.filter_map(candidate).collect();
    if servers.iter().any(|(_, is_alive, is_own)| *is_alive && *is_own) {
        servers.retain(|(.., is_own)| *is_own);
    }
    servers.retain(|(address, ..)| !failed.contains(address));
    if servers.iter().any(|(_, is_alive, _)| *is_alive) {
        servers.retain(|(_, is_alive, _)| *is_alive);
    }
    let at = random.checked_rem(servers.len() as u64)?;
    Some(servers.swap_remove(at as usize).0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use Status::{Alive, Failed, Left};
    use gossip::Tags;
    use std::collections::BTreeSet;

    /// Checks which of these servers can be chosen for cluster 7. Their ports are 1, 2 and so on.
    #[track_caller]
    fn check(servers: &[(Status, u128)], failed: &[u16], expected: &[u16]) {
        let member = |(port, (status, cluster)): (u16, &(Status, u128))| {
            let mut tags =
                Tags::from([("role".into(), "consul".into()), ("port".into(), port.to_string())]);
            ServerTags { cluster: Some(*cluster), ..ServerTags::default() }.add_to(&mut tags);
            let address = "10.0.0.1:8301".parse().expect("an address");
            Member { name: format!("s{port}"), id: port.into(), address, tags, status: *status }
        };
        let members: Vec<Member> = (1..).zip(servers).map(member).collect();
        let address = |port: &u16| format!("10.0.0.1:{port}");
        let failed: Vec<String> = failed.iter().map(address).collect();
        let chosen = (0..6).filter_map(|random| choose(&members, Some(7), &failed, random));
        assert_eq!(BTreeSet::from_iter(chosen), expected.iter().map(address).collect());
    }

    #[test]
    fn living_servers_of_the_own_cluster_come_first() {
        check(&[(Alive, 7), (Alive, 7), (Failed, 7), (Left, 7)], &[], &[1, 2]);
        check(&[(Alive, 7), (Alive, 7), (Failed, 7), (Left, 7)], &[1], &[2]);
        check(&[(Alive, 7), (Alive, 7), (Failed, 7), (Left, 7)], &[1, 2], &[3]);
        check(&[(Alive, 7), (Alive, 8)], &[1], &[]);
        check(&[(Failed, 7), (Alive, 8)], &[], &[2]);
        check(&[], &[], &[]);
    }
}
