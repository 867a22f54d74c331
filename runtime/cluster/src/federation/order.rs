//! Which other datacenters there are among the members of the pool, and in which order. Pure.

use crate::tags::{ServerTags, datacenter};
use gossip::{Coordinate, Member, Status};
use std::collections::{BTreeMap, BTreeSet};

/// The most other datacenters; the farthest are left out.
const MAX_DATACENTERS: usize = 256;

/// The other datacenters that have a server which has not left, by the median distance of their servers in whole
/// milliseconds, and then by name.
pub(super) fn by_distance(
    members: &[Member],
    own: &str,
    here: Option<Coordinate>,
    coordinates: &BTreeMap<u128, Coordinate>,
) -> Vec<String> {
    let mut distances_ms: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for member in members {
        if member.status == Status::Left || ServerTags::of(member).is_none() {
            continue;
        }

        let distances = distances_ms.entry(datacenter(member)).or_default();
        if let Some(here) = here
            && let Some(there) = coordinates.get(&member.id)
        {
            distances.push((here.distance(there) * 1e3) as u64);
        }
    }

    let mut ranked = BTreeSet::new();
    for (name, mut distances) in distances_ms {
        if name == own || !is_valid_name(name) {
            continue;
        }

        // A datacenter whose distance is not known yet comes last.
        distances.sort_unstable();
        let median = distances.get(distances.len() / 2).copied().unwrap_or(u64::MAX);
        ranked.insert((median, name));
    }

    ranked.into_iter().take(MAX_DATACENTERS).map(|(_, name)| name.to_owned()).collect()
}

/// Whether the name of a datacenter is safe to use in DNS, metrics and messages.
fn is_valid_name(name: &str) -> bool {
    !name.is_empty()
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
}

fn cluster(member: &Member) -> Option<u128> {
    ServerTags::of(member)?.cluster
}

/// The servers of a datacenter, without the suffix that their names have in the pool.
///
/// If several clusters have this name, only the servers of the `chosen` cluster are returned. The choice changes only
/// when that cluster has no living server and another has one.
pub(super) fn servers_of(members: &[Member], name: &str, chosen: &mut Option<u128>) -> Vec<Member> {
    let all = || members.iter().filter(|member| datacenter(member) == name);

    let alive: BTreeSet<u128> =
        all().filter(|it| it.status == Status::Alive).filter_map(cluster).collect();
    if chosen.is_none_or(|id| !alive.contains(&id)) {
        *chosen = alive.first().copied().or(*chosen).or_else(|| all().find_map(cluster));
    }

    let suffix = format!(".{name}");
    let without_suffix = |it: &Member| Member {
        name: it.name.strip_suffix(&suffix).unwrap_or(&it.name).to_owned(),
        ..it.clone()
    };

    all().filter(|it| cluster(it).is_none() || cluster(it) == *chosen).map(without_suffix).collect()
}

/// A message for each datacenter name that several living clusters share. It names one server of
/// each cluster.
pub(super) fn twins(members: &[Member]) -> Vec<String> {
    let mut all: BTreeMap<&str, BTreeMap<u128, &str>> = BTreeMap::new();
    for member in members.iter().filter(|it| it.status == Status::Alive) {
        if let Some(id) = cluster(member) {
            all.entry(datacenter(member)).or_default().insert(id, &member.name);
        }
    }

    let twins = all.into_iter().filter(|(_, clusters)| clusters.len() > 1);
    let sentence = |(name, clusters): (&str, BTreeMap<u128, &str>)| {
        let servers: BTreeSet<&str> = clusters.into_values().collect();
        format!(
            "the servers {} are in different clusters that are all named {name}, and each node uses only one of them",
            Vec::from_iter(servers).join(" and ")
        )
    };

    twins.map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(id: u128, datacenter: &str, cluster: u128, status: Status) -> Member {
        let given = [("role", "consul"), ("port", "8300"), ("dc", datacenter)];
        let mut tags =
            given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        ServerTags { cluster: Some(cluster), ..ServerTags::default() }.add_to(&mut tags);
        Member {
            name: format!("n{id}.{datacenter}"),
            id,
            address: ([10, 0, 0, 1], 8302).into(),
            tags,
            status,
        }
    }

    #[test]
    fn datacenters_are_ordered_by_their_median_server_and_then_by_name() {
        let placed = [
            ("here", 0.0),
            ("far", 0.001),
            ("far", 0.2),
            ("far", 0.3),
            ("near", 0.02),
            ("gone", 0.0),
        ];
        let mut members = Vec::new();
        let mut coordinates = BTreeMap::new();
        for (id, (name, height)) in (0..).zip(placed) {
            members.push(server(
                id,
                name,
                1,
                if name == "gone" { Status::Left } else { Status::Alive },
            ));
            coordinates.insert(id, Coordinate { height, ..Coordinate::default() });
        }
        members.extend([
            server(8, "unmeasured", 1, Status::Alive),
            server(9, "failed", 1, Status::Failed),
        ]);
        let order = |here| by_distance(&members, "here", here, &coordinates);
        assert_eq!(order(Some(Coordinate::default())), ["near", "far", "failed", "unmeasured"]);
        assert_eq!(order(None), ["failed", "far", "near", "unmeasured"]);
    }

    #[test]
    fn of_two_clusters_with_one_name_the_first_stays_in_use() {
        let first = server(1, "dc2", 7, Status::Alive);
        let second = server(2, "dc2", 3, Status::Alive);
        let mut chosen = None;
        let mut used = |members: &[Member]| {
            servers_of(members, "dc2", &mut chosen)
                .into_iter()
                .map(|it| it.name)
                .collect::<Vec<_>>()
        };
        assert_eq!(used(std::slice::from_ref(&first)), ["n1"]);
        let both = [first.clone(), second.clone()];
        assert_eq!(used(&both), ["n1"]);
        assert!(twins(&both)[0].contains("n1.dc2 and n2.dc2 are in different clusters"));
        let replaced = [Member { status: Status::Failed, ..first }, second];
        assert_eq!((used(&replaced), twins(&replaced)), (vec!["n2".to_owned()], Vec::new()));
    }
}
