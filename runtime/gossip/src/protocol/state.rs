//! Writes what this node knows for another one: everything, in steps, or an excerpt.
//!
//! The full state of 10,000 members has 3 MB. If all of them restart, or lose their servers, they all join the same few
//! nodes. So in a large datacenter a node that joins sends an excerpt, and receives one if it knows as many members as the
//! other, or if that one has just sent many full states. An excerpt is a state like any other, with the two nodes, the
//! servers and a few random members. A node that finds itself behind then gets the rest from those (`timers`).

use super::members::RECALLED;
use super::{Peer, Protocol, Time};
use crate::wire::{Claim, Record, StateWriter};
use std::net::SocketAddr;
use std::time::Duration;

/// A state begins with this many records about its sender: its profile and its status.
pub(super) const SENDER_RECORDS: usize = 2;

/// How many members are written, or records read, before the node handles its datagrams again.
pub(super) const STEP: usize = 1024;

/// How many of foca's members are passed in searches before that.
const SEARCHED_MAX: usize = 1 << 22;

/// The most servers in an excerpt, and the most other members.
const EXCERPT_MEMBERS: usize = 32;

/// A node returns full states with one member in this time on average: ten of 10,000 members in a second.
const MEMBER_TIME: Duration = Duration::from_micros(10);

/// How many full states it returns at once after a quiet time.
const BURST: u32 = 4;

/// A state that is being written.
#[derive(Debug)]
pub(crate) struct Draft {
    writer: StateWriter,
    /// The slot of the next member; `None` in an excerpt, which is complete.
    next: Option<usize>,
}

impl Draft {
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.writer.into_bytes()
    }
}

impl Protocol {
    /// How often foca may search its members in one step.
    pub(super) fn searches_in_step(&self) -> usize {
        (SEARCHED_MAX / (self.peers.len() + 1)).clamp(1, STEP)
    }

    /// The full state of this node, in one step.
    pub(crate) fn state(&mut self, now: Time) -> Vec<u8> {
        let draft = self.begin_state(now);
        self.complete(draft)
    }

    /// Begins the full state.
    pub(crate) fn begin_state(&mut self, now: Time) -> Draft {
        self.advance(now);
        self.full(&[])
    }

    /// Begins what this node sends when it joins the node at this address.
    pub(crate) fn begin_join(&mut self, now: Time, with: SocketAddr) -> Draft {
        self.advance(now);
        if !self.is_large() {
            return self.full(&[]);
        }
        // If that node lives although this one regards it as failed, it has to know.
        let is_there = |peer: &&Peer| peer.run().is_some_and(|run| run.address == with);
        let there = self.peers.down().filter(is_there).take(EXCERPT_MEMBERS);
        self.excerpt(&[], there.map(|peer| peer.id).collect())
    }

    /// Begins the state for a caller, after a prefix. In a large datacenter it is full only if it is time for one, and the
    /// caller `gets_all`.
    pub(super) fn begin_response(
        &mut self,
        prefix: &[u8],
        caller: u128,
        gets_all: impl FnOnce() -> bool,
    ) -> Draft {
        if !self.is_large() {
            return self.full(prefix);
        }
        let now = self.clock.now();
        let cost = MEMBER_TIME * u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
        if self.states_paid >= now + cost * BURST || !gets_all() {
            return self.excerpt(prefix, vec![caller]);
        }
        self.states_paid = self.states_paid.max(now) + cost;
        self.full(prefix)
    }

    /// Writes some more members. Returns whether the state is complete.
    pub(crate) fn write_step(&self, draft: &mut Draft) -> bool {
        let Some(next) = draft.next else { return true };
        let rest = self.peers.slots().get(next..).unwrap_or_default();
        rest.iter().take(STEP).flatten().for_each(|peer| self.write_peer(&mut draft.writer, peer));
        draft.next = (rest.len() > STEP).then_some(next + STEP);
        if draft.next.is_none() {
            self.event_records().for_each(|record| draft.writer.push(&record));
        }
        draft.next.is_none()
    }

    pub(super) fn complete(&self, mut draft: Draft) -> Vec<u8> {
        while !self.write_step(&mut draft) {}
        draft.into_bytes()
    }

    fn full(&self, prefix: &[u8]) -> Draft {
        let mut writer = self.writer(prefix);
        if self.is_large() {
            // The other node publishes members before it has read all, and new servers must not seem to be alone.
            self.write_servers(&mut writer);
        }
        Draft { writer, next: Some(0) }
    }

    fn excerpt(&mut self, prefix: &[u8], mut ids: Vec<u128>) -> Draft {
        let mut writer = self.writer(prefix);
        let living = u32::try_from(self.peers.living() + 1).unwrap_or(u32::MAX);
        writer.push(&Record::Excerpt { living });
        self.write_servers(&mut writer);
        ids.extend(self.peers.several(EXCERPT_MEMBERS, &mut self.rng).iter().map(|run| run.id));
        let peers = ids.into_iter().filter_map(|id| self.peers.get(id));
        peers.for_each(|peer| self.write_peer(&mut writer, peer));
        // It sets the other node's clock for events.
        self.event_records().next_back().iter().for_each(|record| writer.push(record));
        Draft { writer, next: None }
    }

    /// A state with only this node.
    fn writer(&self, prefix: &[u8]) -> StateWriter {
        let own = self.identity();
        let mut writer = StateWriter::new(prefix, own, &self.datacenter);
        writer.push_profile(&self.own);
        writer.push(&match self.is_leaving && self.own_grace_s.is_none() {
            true => Record::Departure { id: own.id, generation: own.generation, is_pruned: false },
            false => Record::Member { member: Claim::alive(own, self.incarnation), down_s: 0 },
        });

        if let Some(grace_s) = self.own_grace_s {
            writer.push(&Record::Downtime { id: own.id, generation: own.generation, grace_s });
        }
        writer
    }

    fn write_servers(&self, writer: &mut StateWriter) {
        let living = self.peers.servers().filter(|peer| peer.is_up());
        let servers = living.chain(self.peers.servers().filter(|peer| peer.has_failed()));
        servers.take(EXCERPT_MEMBERS).for_each(|peer| self.write_peer(writer, peer));
    }

    /// What a claim means depends on the profile and the departure, so these come first.
    fn write_peer(&self, writer: &mut StateWriter, peer: &Peer) {
        if let Some(profile) = peer.profile.as_ref().filter(|it| it.version != RECALLED) {
            writer.push_profile(profile);
        }
        let absence = peer.absence();
        for (generation, is_pruned) in [(absence.departed, false), (absence.pruned, true)] {
            if let Some(generation) = generation {
                writer.push(&Record::Departure { id: peer.id, generation, is_pruned });
            }
        }
        let Some(member) = peer.claim().filter(|it| it.run.generation != RECALLED) else { return };
        let left = absence.forgotten.saturating_sub(self.clock.now());
        let down = || peer.remembered_for(self.timing.remember).saturating_sub(left).as_secs();
        let down_s = if peer.is_up() { 0 } else { down().try_into().unwrap_or(u32::MAX) };
        writer.push(&Record::Member { member, down_s });

        if let Some(downtime) = self.downtime_record(peer) {
            writer.push(&downtime);
        }
    }
}
