//! Leaving in order, and declaring that failed members have left.

use super::{Protocol, Topic};
use crate::options::Options;
use crate::wire::{Identity, Record};
use rand::RngExt;

/// How many members a leaving node notifies itself. They repeat it to the others.
const NOTIFIED_MAX: usize = 16;

impl Protocol {
    /// Announces that this node leaves. From now on it only repeats that. Returns members that can confirm it.
    pub(crate) fn leave(&mut self) -> Vec<Identity> {
        let Identity { id, generation, .. } = *self.foca.identity();
        let members = self.several(NOTIFIED_MAX, |peer| peer.is_up);
        if !self.is_leaving {
            self.is_leaving = true;
            self.has_changed = true;
            let departure = Record::Departure { id, generation, is_pruned: false };
            self.queue.push(Topic::Departure(id), &departure);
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
        let generation = self.foca.identity().generation.max(self.own.version).saturating_add(1);
        let options = Options { tags: self.own.tags.clone(), ..options.clone() };
        let new = Protocol::new(&options, generation, self.rng.random());
        let old = std::mem::replace(self, new);
        (self.clock, self.vivaldi, self.outputs) = (old.clock, old.vivaldi, old.outputs);
    }

    /// Declares that a failed member has left. With `is_pruned`, it is forgotten. Returns false if no member has this
    /// name. For a member that seems to be alive, this holds when it fails, unless a message of it arrives before.
    pub(crate) fn force_leave(&mut self, name: &str, is_pruned: bool) -> bool {
        let mut is_known = self.own.name.eq_ignore_ascii_case(name);
        let mut down = Vec::new();
        let named = self.peers.values_mut().filter(|peer| peer.is_named(name));
        for peer in named.filter(|peer| peer.status().is_some()) {
            is_known = true;
            if peer.is_up {
                peer.leaves = Some(is_pruned);
                self.has_changed = true;
            } else {
                down.extend(peer.run);
            }
        }
        for run in down {
            self.learn_departure(run.id, run.generation, is_pruned);
            self.settle();
        }
        is_known
    }
}
