//! A node announces that it goes down without leaving, and how long the others should wait for it.
//!
//! A node that restarts asks for a grace period, because a slow start would otherwise count as a failure. A node whose
//! machine shuts down asks for none, and has failed at once. An announcement holds for one run only, so a later crash is
//! detected as fast as ever.

use super::leave::NOTIFIED_MAX;
use super::{Peer, Protocol, Time, Topic};
use crate::wire::{Claim, Identity, Record};
use std::time::Duration;

/// The time for which a run of a node is not declared failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Grace {
    generation: u64,
    until: Time,
}

impl Protocol {
    /// Announces that this node goes down. Returns members that can confirm it.
    pub(crate) fn announce_downtime(&mut self, grace_s: u8) -> Vec<Identity> {
        self.own_grace_s = Some(grace_s);
        if grace_s == 0 {
            // Like a node that leaves, it must not refute its failure.
            self.is_leaving = true;
        }

        let Identity { id, generation, .. } = self.identity();
        let record = Record::Downtime { id, generation, grace_s }.encode();
        let members = self.peers.several(NOTIFIED_MAX, &mut self.rng);

        // The leader judges this node, so it should not depend on others to pass the announcement on.
        let servers = self.peers.servers().filter(|server| server.is_up()).filter_map(Peer::run);
        let servers: Vec<_> =
            servers.filter(|it| !members.contains(it)).take(NOTIFIED_MAX).collect();
        for member in servers.iter().chain(&members) {
            self.send(*member, &[], vec![record.clone()]);
        }
        self.queue.push(Topic::Downtime(id), record);

        self.settle();
        members
    }

    /// Learns the announcement of another node.
    pub(super) fn learn_downtime(&mut self, run: Identity, grace_s: u8, should_broadcast: bool) {
        if grace_s == 0 {
            self.witness_shutdown(run.id);
            return self.apply(Claim::down(run), true);
        }

        // Repetitions must not extend the time.
        if self.end_of_grace(run).is_some() {
            return;
        }

        let Identity { id, generation, .. } = run;
        let until = self.clock.now() + Duration::from_secs(grace_s.into());
        self.peers.update(id, |peer| {
            peer.set_absence(|absence| absence.grace = Some(Grace { generation, until }));
        });

        if should_broadcast {
            let record = Record::Downtime { id, generation, grace_s };
            self.queue.push(Topic::Downtime(id), record.encode());
        }
    }

    /// For how much longer this run must not be declared failed.
    pub(super) fn grace_left(&self, run: Identity) -> Duration {
        self.end_of_grace(run).unwrap_or_default().saturating_sub(self.clock.now())
    }

    /// A member's announcement with its remaining time, for nodes that have missed it because they restarted too.
    pub(super) fn downtime_record(&self, peer: &Peer) -> Option<Record> {
        let Grace { generation, until } = peer.absence().grace?;
        let grace_s = u8::try_from(until.saturating_sub(self.clock.now()).as_secs()).ok()?;

        (grace_s > 0).then_some(Record::Downtime { id: peer.id, generation, grace_s })
    }

    fn end_of_grace(&self, run: Identity) -> Option<Time> {
        let grace = self.peers.get(run.id)?.absence().grace?;
        (grace.generation == run.generation).then_some(grace.until)
    }
}
