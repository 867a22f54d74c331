//! The members as the node publishes them, and how long they are remembered.

use super::{Output, Peer, Protocol};
use crate::counts::Counts;
use crate::member::{Member, Status};
use crate::wire::{Identity, Profile};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The generation and the version of a member that is only known from the last run. All news about it is newer.
pub(super) const RECALLED: u64 = 0;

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
    /// Most members know another node by the name of this one, which therefore has left.
    NameLost { address: SocketAddr },
}

impl Peer {
    pub(super) fn has_failed(&self) -> bool {
        self.status() == Some(Status::Failed)
    }

    pub(super) fn status(&self) -> Option<Status> {
        let generation = self.run?.generation;
        if self.pruned >= Some(generation) {
            return None;
        }
        Some(match (self.is_up, self.departed >= Some(generation)) {
            (true, false) if self.leaves.is_some() => Status::Leaving,
            (true, false) => Status::Alive,
            (false, false) => Status::Failed,
            (_, true) => Status::Left,
        })
    }

    fn member(&self) -> Option<Member> {
        let profile = self.profile.as_ref()?;
        Some(Member {
            name: profile.name.clone(),
            id: profile.id,
            address: self.run?.address,
            tags: profile.tags.clone(),
            status: self.status()?,
        })
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.profile.as_ref().is_some_and(|profile| profile.name.eq_ignore_ascii_case(name))
    }
}

impl Protocol {
    /// All members by name, with this node, if they have changed since the last call.
    pub(crate) fn take_members(&mut self) -> Option<Vec<Member>> {
        std::mem::take(&mut self.has_changed).then(|| self.members())
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        let mut named = BTreeMap::new();
        let mut peers: Vec<&Peer> = self.peers.values().collect();
        // Of several nodes of one name, one is a member: the living one, and if two live, the one that did so first.
        peers.sort_by_key(|peer| (!peer.is_up, peer.changed));
        for member in peers.into_iter().filter_map(Peer::member) {
            named.entry(member.name.to_lowercase()).or_insert(member);
        }
        let status = if self.is_leaving { Status::Leaving } else { Status::Alive };
        let own = Member {
            name: self.own.name.clone(),
            id: self.own.id,
            address: self.foca.identity().address,
            tags: self.own.tags.clone(),
            status,
        };
        named.insert(own.name.to_lowercase(), own);
        named.into_values().collect()
    }

    /// Shows a member of the last run as failed, until there is news about it. Other nodes do not learn this.
    pub(crate) fn recall(&mut self, Member { name, id, address, tags, .. }: Member) {
        let (now, remember) = (self.clock.now(), self.timing.remember);
        let Some(peer) = self.peer(id).filter(|peer| peer.run.is_none()) else { return };
        peer.run = Some(Identity { id, generation: RECALLED, address });
        peer.profile.get_or_insert(Profile { id, version: RECALLED, name, tags });
        peer.forgotten = now + peer.remembered_for(remember);
        self.has_changed = true;
        self.settle();
    }

    /// Whether a run of this node was reported since this process began.
    pub(super) fn has_met(&self, id: u128) -> bool {
        self.peers.get(&id).and_then(|peer| peer.run).is_some_and(|run| run.generation != RECALLED)
    }

    /// Whether this node is a member that has not left.
    pub(crate) fn knows(&self, id: u128) -> bool {
        self.peers.get(&id).and_then(Peer::status).is_some_and(|status| status != Status::Left)
    }

    /// The run of a member that is alive.
    pub(crate) fn living(&self, id: u128) -> Option<Identity> {
        self.peers.get(&id).filter(|peer| peer.is_up)?.run
    }

    /// Adds what the protocol counts.
    pub(crate) fn count(&self, counts: &mut Counts) {
        let count =
            |status| self.peers.values().filter(|peer| peer.status() == Some(status)).count();
        counts.alive = count(Status::Alive) + 1;
        counts.failed = count(Status::Failed);
        counts.left = count(Status::Left);
        counts.health_score = self.health.score();
        (counts.event_time, counts.unsent_events) = (self.events.clock(), self.events.unsent());
        counts.coordinate_resets = self.vivaldi.as_ref().map_or(0, |vivaldi| vivaldi.resets);
    }

    /// What is logged about a member; `None` if its name is not known.
    pub(super) fn report(
        &self,
        run: Identity,
        report: fn(String, SocketAddr) -> Report,
    ) -> Option<Output> {
        let profile = self.peers.get(&run.id)?.profile.as_ref()?;
        Some(Output::Report(report(profile.name.clone(), run.address)))
    }

    /// Forgets nodes that have been down for long enough.
    pub(super) fn forget_old(&mut self) {
        let now = self.clock.now();
        let is_old = |peer: &Peer| !peer.is_up && peer.forgotten <= now;
        let old: Vec<u128> =
            self.peers.iter().filter(|(_, peer)| is_old(peer)).map(|(id, _)| *id).collect();
        for id in old {
            let run = self.peers.remove(&id).and_then(|peer| peer.run);
            self.has_changed = true;
            if let Some(run) = run {
                // It fails only for probes.
                let _ = self.foca.handle_timer(foca::Timer::RemoveDown(run), &mut self.runtime);
            }
        }
    }
}
