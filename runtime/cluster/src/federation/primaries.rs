//! Notices servers that disagree about the primary datacenter. Pure.
//!
//! Two primaries both work, but a token that is deleted in one stays valid in the other.

use gossip::{Member, Status};
use rutter_core::{Finding, FindingKind};
use std::collections::BTreeMap;

/// The WAN tag in which a server with ACLs names its primary datacenter.
pub(super) const TAG: &str = "rutter_primary";

/// The most primaries that the finding names.
const MAX_NAMED: usize = 5;

/// The finding if the living servers name more than one primary.
pub(super) fn disagreement(members: &[Member]) -> Option<Finding> {
    let mut primaries = BTreeMap::new();
    for member in members.iter().filter(|it| it.status == Status::Alive) {
        if let Some(primary) = member.tags.get(TAG) {
            primaries.entry(primary).or_insert(&member.name);
        }
    }
    if primaries.len() < 2 {
        return None;
    }

    let claims = primaries.iter().map(|(primary, server)| format!("{server} names {primary}"));
    Some(FindingKind::PrimariesDiffer.finding(format!(
        "the servers disagree about the primary datacenter ({}), so a change of ACLs may not reach all datacenters",
        Vec::from_iter(claims.take(MAX_NAMED)).join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::federation::test_member;

    #[test]
    fn only_living_servers_that_name_a_primary_are_compared() {
        let mut first = test_member("a.dc1", Status::Alive);
        first.tags.insert(TAG.to_owned(), "dc1".to_owned());

        for (name, status, primary, is_reported) in [
            ("b.dc2", Status::Alive, Some("dc1"), false),
            ("b.dc2", Status::Alive, Some("dc2"), true),
            ("b.dc1", Status::Alive, Some("dc2"), true),
            ("b.dc2", Status::Failed, Some("dc2"), false),
            ("b.dc2", Status::Alive, None, false),
        ] {
            let mut second = test_member(name, status);
            second.tags.extend(primary.map(|it| (TAG.to_owned(), it.to_owned())));

            let finding = disagreement(&[first.clone(), second]);
            assert_eq!(finding.is_some(), is_reported, "{name} {status:?} {primary:?}");
        }
    }
}
