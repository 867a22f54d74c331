//! The decision between two living nodes of the same name.
//!
//! A node with a name in use cannot join. But two may have joined at the same time, or on both sides of an interrupted
//! network. Then each of both requests from all members which of them they know by that name. The one with fewer of them
//! leaves (serf, `resolveNodeConflict`).
//!
//! The rival may also be the predecessor of this node, whose death the members have not noticed yet. So the request goes
//! to the rival too, and a vote that is lost to a silent rival is repeated.

use super::{Output, Peer, Protocol, Report, Time};
use crate::wire::{Identity, Record};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long responses are awaited.
const VOTE_TIME: Duration = Duration::from_secs(3);

/// After this many votes a silent rival wins: the members would have declared it failed, so only its responses are lost.
const MAX_ROUNDS: u32 = 20;

/// A vote about the name of this node.
#[derive(Debug)]
pub(super) struct Vote {
    rival: Identity,
    has_rival_responded: bool,
    /// Counts the repetitions, from 1.
    round: u32,
    ends: Time,
    /// Whom each member knows by the name.
    holders: BTreeMap<u128, u128>,
}

impl Protocol {
    /// Begins or ends a vote if another node has this one's name.
    pub(super) fn care_for_name(&mut self) {
        match &self.vote {
            Some(vote) if vote.ends <= self.clock.now() => self.end_vote(),
            Some(_) => {}
            None => self.begin_vote(1),
        }
    }

    fn begin_vote(&mut self, round: u32) {
        if self.is_leaving {
            return;
        }
        let Some(rival) = self.holder(&self.own.name) else { return };

        let ends = self.clock.now() + VOTE_TIME;
        self.vote =
            Some(Vote { rival, has_rival_responded: false, round, ends, holders: BTreeMap::new() });

        let query = Record::NameQuery { name: self.own.name.clone() }.encode();
        let voters = self.peers.iter().filter(|peer| peer.is_up()).filter_map(Peer::run);
        for voter in voters.collect::<Vec<_>>() {
            self.send(voter, &[], vec![query.clone()]);
        }
    }

    /// The living peer that has had this name for longest.
    pub(super) fn holder(&self, name: &str) -> Option<Identity> {
        self.peers.named(name).filter(|peer| peer.is_up()).min_by_key(|peer| peer.changed())?.run()
    }

    /// Another node requests who has this name.
    pub(super) fn name_query(&mut self, name: String, sender: Identity) {
        if let Some(holder) = self.holder(&name) {
            let response = Record::NameHolder { name, id: holder.id };
            self.send(sender, &[], vec![response.encode()]);
        }
    }

    pub(super) fn name_holder(&mut self, name: &str, id: u128, sender: Identity) {
        if let Some(vote) = &mut self.vote
            && name == self.own.name
            && self.peers.get(sender.id).is_some()
        {
            if sender.id == vote.rival.id {
                vote.has_rival_responded = true;
            } else {
                vote.holders.insert(sender.id, id);
            }
        }
    }

    fn end_vote(&mut self) {
        let Some(Vote { rival, has_rival_responded, round, holders, .. }) = self.vote.take() else {
            return;
        };
        let own = self.identity();
        let votes = |id| holders.values().filter(|holder| **holder == id).count();
        // If the members do not decide it, the node that has started earlier keeps its name.
        let rank = |run: Identity| (votes(run.id), std::cmp::Reverse((run.generation, run.id)));
        let is_rival = self.living(rival.id).is_some();
        if !is_rival || rank(own) >= rank(rival) {
            return;
        }

        if has_rival_responded || round >= MAX_ROUNDS {
            self.outputs.push(Output::Report(Report::NameLost { address: rival.address }));
            self.leave();
        } else {
            self.begin_vote(round + 1);
        }
    }
}
