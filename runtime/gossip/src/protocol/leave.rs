//! Leaving in order, and declaring that failed members have left.

use super::{Peer, Protocol, Topic};
use crate::options::Options;
use crate::wire::{Claim, Identity, Record};
use rand::RngExt;

/// How many members a leaving node notifies itself. They repeat it to the others.
pub(super) const NOTIFIED_MAX: usize = 16;

impl Protocol {
    /// Announces that this node leaves. From now on it only repeats that. Returns members that can confirm it.
    pub(crate) fn leave(&mut self) -> Vec<Identity> {
        let Identity { id, generation, .. } = self.identity();
        let members = self.peers.several(NOTIFIED_MAX, &mut self.rng);
        if !self.is_leaving {
            self.is_leaving = true;
            self.peers.changed.insert(self.own.name.to_lowercase());
            let departure = Record::Departure { id, generation, is_pruned: false };
            self.queue.push(Topic::Departure(id), departure.encode());
            for member in &members {
                self.send(*member, &[], vec![departure.encode()]);
            }
        }
        self.settle();
        members
    }

    /// Leaves all members and forgets them. Afterwards this node is alone, with a new run.
    pub(crate) fn begin_again(&mut self, options: &Options) {
        self.leave();
        let generation = self.identity().generation.max(self.own.version).saturating_add(1);
        let options = Options { tags: self.own.tags(), ..options.clone() };
        let new = Protocol::new(&options, generation, self.rng.random());
        let old = std::mem::replace(self, new);
        self.clock = old.clock;
        self.vivaldi = old.vivaldi;
        self.outputs = old.outputs;
    }

    /// Declares that a failed member has left. With `is_pruned`, it is forgotten. Returns false if no member has this
    /// name. For a member that seems to be alive, this holds when it fails, unless a message of it arrives before.
    pub(crate) fn force_leave(&mut self, name: &str, is_pruned: bool) -> bool {
        let shown = self.peers.named(name).filter(|peer| peer.status().is_some());
        let claims: Vec<Claim> = shown.filter_map(Peer::claim).collect();
        for claim in &claims {
            let Identity { id, generation, .. } = claim.run;
            if claim.is_up() {
                self.peers.update(id, |peer| peer.set_absence(|it| it.leaves = Some(is_pruned)));
            } else {
                self.learn_departure(id, generation, is_pruned, true);
            }
        }
        self.settle();
        !claims.is_empty() || self.own.name.eq_ignore_ascii_case(name)
    }
}
