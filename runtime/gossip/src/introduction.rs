//! Who may talk to whom. An address may belong to another node than it did a moment ago, so both ends of a connection
//! state who they are, and the caller states whom it expects.
//!
//! | the two nodes | are connected if |
//! |---|---|
//! | are in one cluster, or one cluster was recovered from the other | always |
//! | are in different clusters | an operator joins them, or has: both know each other |
//! | are not both in a cluster | the address is configured, or belongs to the expected node or its replacement |
//!
//! Between datacenters the clusters always differ, and the last row applies. Decision 0037.

use crate::options::Options;
use std::net::SocketAddr;

/// What a node's user knows about its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Affiliation {
    /// The ID of the cluster, once the node has one.
    pub cluster: Option<u128>,
    /// The ID that the cluster had before a recovery.
    pub former: Option<u128>,
    /// The address of a server for other servers, as `ip:port`; empty on other nodes.
    pub server_address: String,
}

/// Whom a node expects at an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// Any node of the datacenter: an operator has given the address just now.
    Anyone,
    /// A node that is in no other cluster: the address is configured.
    Configured,
    /// A node whose name ends with this text.
    NameEnding(String),
    /// A node of this cluster: the address was that of a member once.
    Remembered,
    /// The member with this ID and name, another member, or a node without data that replaces it.
    Member(u128, String),
    /// Only the member with this ID.
    Exactly(u128),
}

/// What a node states about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Introduction {
    pub(crate) id: u128,
    pub(crate) name: String,
    pub(crate) datacenter: String,
    /// The address that it advertises.
    pub(crate) address: SocketAddr,
    pub(crate) affiliation: Affiliation,
}

impl Introduction {
    pub(crate) fn of(options: &Options, affiliation: Affiliation) -> Introduction {
        Introduction {
            id: options.id,
            name: options.name.clone(),
            datacenter: options.datacenter.clone(),
            address: options.advertise,
            affiliation,
        }
    }
}

/// A connection between two nodes.
pub(crate) struct Meeting<'m> {
    pub(crate) caller: &'m Introduction,
    pub(crate) callee: &'m Introduction,
    pub(crate) expected: &'m Expected,
    /// Whether the callee has the caller among its members.
    pub(crate) is_known: bool,
    pub(crate) is_wan: bool,
}

/// Why two nodes are not connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Datacenter,
    /// The callee is in this other cluster.
    Cluster(u128),
    Node,
}

impl Expected {
    /// Whether an operator has given the address.
    pub(crate) fn is_given(&self) -> bool {
        matches!(self, Expected::Anyone | Expected::Configured | Expected::NameEnding(_))
    }

    /// The ID of the expected member.
    pub(crate) fn id(&self) -> Option<u128> {
        match self {
            Expected::Member(id, _) | Expected::Exactly(id) => Some(*id),
            _ => None,
        }
    }
}

impl Meeting<'_> {
    /// Decides whether the connection goes on.
    pub(crate) fn check(&self) -> Result<(), Mismatch> {
        let Meeting { caller, callee, expected, is_known, is_wan } = *self;
        let ours = &caller.affiliation;
        let theirs = &callee.affiliation;
        let is_expected = expected.id() == Some(callee.id);
        if caller.datacenter != callee.datacenter {
            return Err(Mismatch::Datacenter);
        }
        // The members of the WAN pool are in different clusters by design.
        let clusters = if is_wan { None } else { ours.cluster.zip(theirs.cluster) };
        let is_admitted = match (expected, clusters) {
            (Expected::Anyone, _) => true,
            (Expected::Exactly(_), _) if !is_expected => false,
            (_, Some((own, other))) => {
                let is_related =
                    own == other || ours.former == Some(other) || theirs.former == Some(own);
                let is_admitted = is_related || is_expected && is_known;
                return if is_admitted { Ok(()) } else { Err(Mismatch::Cluster(other)) };
            }
            (Expected::Configured | Expected::Exactly(_), None) => true,
            (Expected::NameEnding(end), None) => is_known || callee.name.ends_with(end),
            (Expected::Remembered, None) => is_known || is_wan || ours.cluster.is_none(),
            (Expected::Member(_, name), None) => {
                let replaces = theirs.cluster.is_none() && name.eq_ignore_ascii_case(&callee.name);
                is_expected || is_known || replaces
            }
        };
        if is_admitted { Ok(()) } else { Err(Mismatch::Node) }
    }

    /// A mismatch, for the operator.
    pub(crate) fn explain(&self, mismatch: Mismatch) -> String {
        let Introduction { name, datacenter, .. } = self.callee;
        match mismatch {
            Mismatch::Datacenter => other_datacenter(&self.caller.datacenter, datacenter),
            // Both nodes log this, and neither knows which of them is wrong. Blaming one would make an operator reset it.
            Mismatch::Cluster(id) => format!(
                "either {} or {name} already has the data of another cluster ({name} is in {id:032x}); both keep their \
                 data. After a recovery, reset only a server that has no leader",
                self.caller.name
            ),
            // Both nodes log this, each with the address of the other.
            Mismatch::Node => {
                format!("{} expected another node at the address of {name}", self.caller.name)
            }
        }
    }
}

/// The message for a node that joins another datacenter.
pub(crate) fn other_datacenter(of_caller: &str, of_callee: &str) -> String {
    format!(
        "datacenter {of_caller:?} is not {of_callee:?}; correct -datacenter or the address to join"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 calls node 2, which is named `two.dc2`. Cluster 0 is none, and cluster 9 was recovered from 7.
    fn meet(
        expected: &Expected,
        clusters: [u128; 2],
        is_known: bool,
        is_wan: bool,
    ) -> Option<Mismatch> {
        let node = |id, name: &str, cluster| Introduction {
            id,
            name: name.into(),
            datacenter: "dc1".into(),
            address: ([10, 0, 0, 1], 8301).into(),
            affiliation: Affiliation {
                cluster: (cluster > 0).then_some(cluster),
                former: (cluster == 9).then_some(7),
                server_address: String::new(),
            },
        };
        let caller = &node(1, "one.dc1", clusters[0]);
        let callee = &node(2, "two.dc2", clusters[1]);
        Meeting { caller, callee, expected, is_known, is_wan }.check().err()
    }

    fn member(id: u128, name: &str) -> Expected {
        Expected::Member(id, name.into())
    }

    #[test]
    fn in_a_datacenter_only_an_operator_connects_two_clusters() {
        let cluster = Some(Mismatch::Cluster(8));
        let node = Some(Mismatch::Node);
        for (expected, clusters, is_known, result) in [
            (Expected::Anyone, [7, 8], false, None),
            (Expected::Configured, [7, 8], true, cluster),
            (Expected::Configured, [7, 0], false, None),
            (Expected::Remembered, [7, 7], false, None),
            (Expected::Remembered, [7, 9], false, None),
            (Expected::Remembered, [9, 7], false, None),
            (Expected::Remembered, [7, 8], true, cluster),
            (Expected::Remembered, [7, 0], false, node),
            (member(2, "two.dc2"), [7, 8], true, None),
            (member(2, "two.dc2"), [7, 8], false, cluster),
            (member(2, "former name"), [7, 0], false, None),
            (member(3, "three"), [7, 7], false, None),
            (member(3, "three"), [7, 0], false, node),
            (member(3, "two.dc2"), [7, 0], false, None),
            (member(3, "two.dc2"), [0, 8], false, node),
            (Expected::Exactly(3), [7, 7], true, node),
        ] {
            assert_eq!(
                meet(&expected, clusters, is_known, false),
                result,
                "{expected:?} {clusters:?}"
            );
        }
    }

    #[test]
    fn between_datacenters_the_node_decides() {
        for (expected, result) in [
            (Expected::Configured, None),
            (member(2, "two.dc2"), None),
            (member(3, "two.dc2"), Some(Mismatch::Node)),
            (Expected::NameEnding(".dc2".into()), None),
            (Expected::NameEnding(".dc3".into()), Some(Mismatch::Node)),
        ] {
            assert_eq!(meet(&expected, [7, 8], false, true), result, "{expected:?}");
        }
    }
}
