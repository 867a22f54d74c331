//! What a leader remembers between two comparisons, above all which members it need not compare again.

use super::Expected;
use super::unknown::UnknownNodes;
use crate::liveness::{Evidence, Reports};
use crate::member_rows::is_passing;
use crate::tags::{is_client, vouched};
use catalog::assessment::NodeDependence;
use catalog::{IfCached, NodeKey, View};
use gossip::Member;
use model::{Folded, NodeName, Tenant};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;
use tokio::time::Instant;

/// How long the node of a server that has left waits for its guests to move, and how often it is looked at meanwhile.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(10);
const TAKEOVER_PERIOD: Duration = Duration::from_millis(250);

/// What a leader remembers between two comparisons of the catalog with the members.
#[derive(Debug, Default)]
pub(crate) struct SyncState {
    pub(super) unknown: UnknownNodes,
    /// The reports at the last comparison. They rarely change, and then all members are compared.
    reports: Reports,
    /// Since when the nodes of servers that have left wait for their guests to move.
    vacating_since: BTreeMap<Folded, Instant>,
    /// The digests of the members at the last comparison, in the order of gossip's list.
    compared: Vec<Digest>,
    /// Until then, only changed members are compared.
    pub(super) valid_until: Option<Instant>,
}

/// The hashes of a member's name, and of the rest that its rows depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Digest {
    name: u64,
    state: u64,
}

impl Digest {
    fn of(member: &Member, evidence: &Evidence) -> Digest {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let tags = (member.tags.get("id"), is_client(member), vouched(member));
        let is_dead = evidence.verdicts.dead.contains(&member.id);
        let state = hasher.hash_one((tags, member.address, member.status as u8, is_dead));
        Digest { name: hasher.hash_one(&member.name), state }
    }
}

impl SyncState {
    /// When to compare the catalog with all members again, if nothing changes.
    pub fn due(&self) -> Instant {
        self.valid_until.unwrap_or_else(Instant::now)
    }

    /// Makes the next comparison one of all members.
    pub fn invalidate(&mut self) {
        self.valid_until = None;
    }

    /// Fails the servers that still list guests, instead of removing them. The failure starts the takeover, whereas a
    /// removal would take the guests out of all answers until they have moved.
    pub(super) fn wait_for_guests(
        &mut self,
        expected: &mut Expected,
        view: &View,
        now: Instant,
    ) -> IfCached<()> {
        let before = std::mem::take(&mut self.vacating_since);

        for name in std::mem::take(&mut expected.gone) {
            let since = before.get(&name.fold()).copied().unwrap_or(now);
            if now >= since + TAKEOVER_LIMIT || !has_movable_guests(&name, view)? {
                expected.gone.push(name);
                continue;
            }

            self.vacating_since.insert(name.fold(), since);
            self.valid_until = Some(now + TAKEOVER_PERIOD);
            if is_passing(&name, view)? {
                expected.failed.push(name);
            }
        }

        Ok(())
    }

    /// The members that are servers, new, or changed since the last call; `None` if all have to be compared.
    pub(super) fn changed<'m>(
        &mut self,
        members: &'m [Member],
        evidence: &Evidence,
        now: Instant,
    ) -> Option<Vec<&'m Member>> {
        if self.reports != evidence.reports {
            self.reports.clone_from(&evidence.reports);
            self.invalidate();
        }

        let digests = members.iter().map(|member| Digest::of(member, evidence));
        let before = std::mem::replace(&mut self.compared, digests.collect());
        let mut before = before.into_iter().peekable();

        let mut changed = Vec::new();
        for (member, digest) in members.iter().zip(&self.compared) {
            let previous = before.next_if(|previous| previous.name == digest.name);
            if previous != Some(*digest) || !is_client(member) {
                changed.push(member);
            }
        }

        // Both lists have the same order, so a digest is left over only if a member is gone.
        let is_member_gone = before.next().is_some();
        let is_valid = self.valid_until.is_some_and(|end| now < end);

        (is_valid && !is_member_gone).then_some(changed)
    }
}

/// Whether a node lists agentless instances that another server can take over.
fn has_movable_guests(name: &NodeName, view: &View) -> IfCached<bool> {
    let instances = view.instances_on(&NodeKey::new(Tenant::DEFAULT, name))?;

    Ok(instances
        .iter()
        .any(|row| view.node_dependence(Tenant::DEFAULT, row) == NodeDependence::Independent))
}
