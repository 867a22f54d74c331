//! The members as the node publishes them, how long they are remembered, and their limit.

use super::state::STEP;
use super::{Output, Peer, Protocol, Time};
use crate::counts::Counts;
use crate::member::{Member, Status};
use crate::notice::{Notice, NoticeKind};
use crate::publisher::{Changes, Listed};
use crate::wire::{Claim, Identity, Profile};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The generation and the version of a member that is only known from the last run. Every change about it is newer.
pub(super) const RECALLED: u64 = 0;

/// For how long after the last node without room the limit is reported. Such a node tries again every 30 s by default.
const FULL_TIME: Duration = Duration::from_secs(65);

/// What the shell logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Report {
    /// A node is a member now, or again.
    Joined(String, SocketAddr),
    /// It has left.
    Left(String, SocketAddr),
    /// It does not respond any more.
    Failed(String, SocketAddr),
    /// It responds over TCP only.
    NoUdp(String, SocketAddr),
    /// Others had declared this node failed; it is a member again.
    Returned,
    /// A node was not allowed to join.
    Rejected { address: SocketAddr, reason: String },
    /// This many members are alive, and there is no room for another one.
    Full(usize),
    /// Most members know another node by the name of this one, which therefore has left.
    NameLost { address: SocketAddr },
}

impl Protocol {
    /// Whether the published members are outdated.
    pub(crate) fn has_changes(&self) -> bool {
        !self.peers.changed.is_empty()
    }

    /// Whether the members that were published so far are void. It is true once.
    pub(crate) fn take_is_new(&mut self) -> bool {
        std::mem::take(&mut self.is_new)
    }

    /// Takes some of the members that have changed. Returns whether that was all.
    pub(crate) fn take_changes(&mut self, changes: &mut Changes) -> bool {
        for _ in 0..STEP {
            let Some(name) = self.peers.changed.pop_first() else { break };
            let listed = self.listed(&name);
            changes.insert(name, listed);
        }
        !self.has_changes()
    }

    /// Makes the members with these names in lower case count as changed.
    pub(crate) fn republish(&mut self, names: impl Iterator<Item = String>) {
        self.peers.changed.extend(names);
    }

    /// Replaces the IDs of the removed nodes, and makes the members that this concerns count as changed.
    pub(crate) fn bar(&mut self, ids: &std::collections::BTreeSet<u128>) {
        let affected =
            self.barred.symmetric_difference(ids).filter_map(|id| self.peers.get(*id)?.name());
        let names = Vec::from_iter(affected.map(str::to_lowercase));

        self.peers.changed.extend(names);
        self.barred.clone_from(ids);
    }

    /// The member with this name in lower case.
    fn listed(&self, name: &str) -> Option<Listed> {
        if name == self.own.name.to_lowercase() {
            let status = if self.is_leaving { Status::Leaving } else { Status::Alive };
            let profile = Arc::new(self.own.clone());
            let address = self.identity().address;
            return Some(Listed { profile, address, status });
        }
        // Of several nodes of one name, one is a member: the living one, and if two live, the one that did so first.
        let shown = self.peers.named(name).filter(|peer| peer.status().is_some());
        let peer = shown.min_by_key(|peer| {
            (self.barred.contains(&peer.id), !peer.is_up(), peer.changed(), peer.id)
        })?;
        let profile = peer.profile.clone()?;
        let address = peer.run()?.address;
        Some(Listed { profile, address, status: peer.status()? })
    }

    /// All members by name, with this node.
    #[cfg(test)]
    pub(crate) fn members(&self) -> Vec<Member> {
        let names = self.peers.iter().filter_map(Peer::name).chain([self.own.name.as_str()]);
        let names: std::collections::BTreeSet<_> = names.map(str::to_lowercase).collect();
        names.iter().filter_map(|name| Some(self.listed(name)?.member())).collect()
    }

    /// Shows a member of the last run as failed, until a change about it arrives. Other nodes do not learn this.
    pub(crate) fn recall(&mut self, Member { name, id, address, tags, .. }: Member) {
        if self.peer(id).is_none_or(|peer| peer.run().is_some()) {
            return;
        }
        let profile = Arc::new(Profile::new(id, RECALLED, name, &tags));
        self.peers.update(id, |peer| peer.profile = peer.profile.take().or(Some(profile)));
        self.apply(Claim::down(Identity { id, generation: RECALLED, address }), false);
        self.settle();
    }

    /// Whether a run of this node was reported since this process began.
    pub(super) fn has_met(&self, id: u128) -> bool {
        self.peers.get(id).and_then(Peer::run).is_some_and(|run| run.generation != RECALLED)
    }

    /// Whether this node is a member that has not left.
    pub(crate) fn knows(&self, id: u128) -> bool {
        self.peers.get(id).and_then(Peer::status).is_some_and(|status| status != Status::Left)
    }

    /// What foca knows about a node.
    pub(super) fn claim(&self, id: u128) -> Option<Claim> {
        self.peers.get(id)?.claim()
    }

    /// The run of a member that is alive.
    pub(crate) fn living(&self, id: u128) -> Option<Identity> {
        self.peers.get(id).filter(|peer| peer.is_up())?.run()
    }

    /// Whether the peers and this node have reached the limit.
    pub(super) fn is_full(&self) -> bool {
        self.peers.len() + 1 >= self.members_max
    }

    /// Makes room for a living node, by forgetting the one that would be next anyway. Returns false if all are alive.
    pub(super) fn make_room(&mut self, run: Identity, name: &str) -> bool {
        if !self.is_full() || self.peers.get(run.id).is_some() {
            return true;
        }
        let next = self.peers.down().next().map(|peer| peer.id);
        if let Some(id) = next {
            self.forget(id);
            return true;
        }
        if self.lack_of_room().is_none() {
            self.outputs.push(Output::Report(Report::Full(self.members_max)));
        }
        let notice =
            Notice { kind: NoticeKind::NoRoom, node: name.to_owned(), address: run.address };
        self.unadmitted = Some((self.clock.now(), notice));
        false
    }

    /// The latest node for which there was no room, if that was recently.
    pub(crate) fn lack_of_room(&self) -> Option<&Notice> {
        let (at, notice) = self.unadmitted.as_ref()?;
        (self.clock.now() < *at + FULL_TIME).then_some(notice)
    }

    /// Adds what the protocol counts.
    pub(crate) fn count(&self, counts: &mut Counts) {
        counts.health_score = self.health.score();
        counts.event_time = self.events.clock();
        counts.unsent_events = self.events.unsent();
        counts.coordinate_resets = self.vivaldi.as_ref().map_or(0, |vivaldi| vivaldi.resets);
    }

    /// What is logged about a member; `None` if its name is not known.
    pub(super) fn report(
        &self,
        run: Identity,
        report: fn(String, SocketAddr) -> Report,
    ) -> Option<Output> {
        let name = self.peers.get(run.id)?.name()?;
        Some(Output::Report(report(name.to_owned(), run.address)))
    }

    /// Begins the time for which a node that is down is remembered.
    pub(super) fn remember(&mut self, id: u128) {
        let Some(peer) = self.peers.get(id) else { return };
        self.forget_at(id, self.clock.now() + peer.remembered_for(self.timing.remember));
    }

    pub(super) fn forget_at(&mut self, id: u128, at: Time) {
        self.peers.update(id, |peer| peer.set_absence(|absence| absence.forgotten = at));
        self.timers.needs_care = true;
    }

    /// Forgets nodes that have been down for long enough.
    pub(super) fn forget_old(&mut self) {
        let old = self.peers.down().take_while(|it| it.absence().forgotten <= self.clock.now());
        let old: Vec<u128> = old.take(self.searches_in_step()).map(|peer| peer.id).collect();
        old.into_iter().for_each(|id| self.forget(id));
    }
}
