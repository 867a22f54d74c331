//! The state, exchanged between two nodes: when one joins, regularly, and with failed members.
//!
//! The shell checks, merges and writes a state in steps, and handles datagrams in between.

use super::state::{SENDER_RECORDS, STEP};
use super::{Draft, Offer, Output, Peer, Protocol, Report, Time};
use crate::introduction::other_datacenter;
use crate::wire::{Claim, Identity, Malformed, Profile, Record, State};

/// A node is behind another one that knows this many more living members, and at least a 64th more. If an exchange has
/// brought that many, the next one follows soon.
const MANY: usize = 32;

/// The first byte of a response.
const ACCEPTED: u8 = 0;
const REJECTED: u8 = 1;
const ITSELF: u8 = 2;

/// The result for a node that has sent its state.
#[derive(Debug)]
pub(crate) enum Answer {
    /// Return these bytes.
    Return(Vec<u8>),
    /// Another node at `holder` uses the name or ID and seems to be alive. If it is not at its address, call
    /// [`Protocol::has_ended`]. Then repeat the call with `is_final`.
    Unless { holder: Identity },
}

/// The state of a node that was admitted, as far as it is not learned yet.
#[derive(Debug)]
pub(crate) struct Merge<'a> {
    state: State<'a>,
    /// The [`Protocol::first_generation`] that admitted it.
    admitted_by: u64,
    is_alone: bool,
    is_sender_alone: bool,
    /// Whether this node knew far fewer members, so that what it learns is new to no other.
    was_behind: bool,
    /// If the state is an excerpt, how many living members the sender knows.
    excerpt_of: Option<usize>,
    /// How many members it has brought, or new runs of them.
    arrivals: usize,
}

/// Why a node was not joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The response is invalid.
    Malformed,
    /// One of both nodes has rejected the other.
    Refused(String),
    /// It is this node.
    Itself,
}

/// Why a node may not join, and who uses its name or ID if that is the reason.
struct Conflict {
    reason: String,
    holder: Option<Identity>,
}

impl From<String> for Conflict {
    fn from(reason: String) -> Conflict {
        Conflict { reason, holder: None }
    }
}

/// The response to a node that may not join.
pub(crate) fn rejection(reason: &str) -> Vec<u8> {
    [&[REJECTED], reason.as_bytes()].concat()
}

/// Whether a response is such a one.
pub(crate) fn is_rejection(response: &[u8]) -> bool {
    response.first() == Some(&REJECTED)
}

/// The state in the response of a node that has accepted this one.
pub(crate) fn accepted_state(response: &[u8]) -> Result<&[u8], Rejection> {
    match response.split_first() {
        Some((&ACCEPTED, state)) => Ok(state),
        Some((&REJECTED, reason)) => {
            Err(Rejection::Refused(String::from_utf8_lossy(reason).into_owned()))
        }
        Some((&ITSELF, _)) => Err(Rejection::Itself),
        _ => Err(Rejection::Malformed),
    }
}

impl From<Malformed> for Rejection {
    fn from(_: Malformed) -> Rejection {
        Rejection::Malformed
    }
}

impl Protocol {
    /// Learns the state of a node that joins or exchanges its state, and returns the response, in one step.
    pub(crate) fn answer(
        &mut self,
        now: Time,
        bytes: &[u8],
        is_final: bool,
    ) -> Result<Answer, Malformed> {
        let mut merge =
            match self.admit_caller(now, &Offer::checked(bytes, self.identity())?, is_final) {
                Ok(merge) => merge,
                Err(answer) => return Ok(answer),
            };
        while !self.merge_step(now, &mut merge) {}
        let draft = self.begin_answer(&merge, || true);
        Ok(Answer::Return(self.complete(draft)))
    }

    /// Learns the response of the node to which a state was sent, in one step.
    pub(crate) fn answered(&mut self, now: Time, bytes: &[u8]) -> Result<(), Rejection> {
        let offer = Offer::checked(accepted_state(bytes)?, self.identity())?;
        let mut merge = self.admit_callee(now, &offer)?;
        while !self.merge_step(now, &mut merge) {}
        Ok(())
    }

    /// Admits a node that has sent its state, or returns what happens instead.
    pub(crate) fn admit_caller<'a>(
        &mut self,
        now: Time,
        offer: &Offer<'a>,
        is_final: bool,
    ) -> Result<Merge<'a>, Answer> {
        self.advance(now);
        let sender = offer.state.sender;
        if sender == self.identity() {
            return Err(Answer::Return(vec![ITSELF]));
        }
        if let Err(Conflict { reason, holder }) = self.admit(offer) {
            if let Some(holder) = holder
                && !is_final
            {
                return Err(Answer::Unless { holder });
            }
            let response = rejection(&reason);
            let address = sender.address;
            self.outputs.push(Output::Report(Report::Rejected { address, reason }));
            return Err(Answer::Return(response));
        }
        self.begin_merge(offer).map_err(|reason| Answer::Return(rejection(&reason)))
    }

    /// Admits a node that has responded with its state.
    pub(crate) fn admit_callee<'a>(
        &mut self,
        now: Time,
        offer: &Offer<'a>,
    ) -> Result<Merge<'a>, Rejection> {
        self.advance(now);
        self.admit(offer).map_err(|conflict| Rejection::Refused(conflict.reason))?;
        let merge = self.begin_merge(offer).map_err(Rejection::Refused)?;
        if merge.is_alone && merge.excerpt_of.is_none() {
            self.exchange_soon();
        }
        Ok(merge)
    }

    /// Begins the response to a caller whose state is merged. It is short unless there is memory for a long one.
    pub(crate) fn begin_answer(
        &mut self,
        merge: &Merge<'_>,
        has_memory: impl FnOnce() -> bool,
    ) -> Draft {
        let own = self.peers.living() + 1;
        let needs_all = merge.excerpt_of.is_none_or(|living| is_far_below(living, own));
        self.begin_response(&[ACCEPTED], merge.state.sender.id, || needs_all && has_memory())
    }

    /// The address of this run rejects connections or belongs to another node, so the run has ended.
    pub(crate) fn has_ended(&mut self, now: Time, run: Identity) {
        self.advance(now);
        if self.living(run.id) == Some(run) {
            self.apply(Claim::down(run), true);
            self.settle();
        }
    }

    /// Whether this node knows far fewer living members than these.
    pub(super) fn is_behind(&self, living: usize) -> bool {
        is_far_below(self.peers.living() + 1, living)
    }

    /// Makes room for the sender, or returns why there is none.
    fn begin_merge<'a>(&mut self, offer: &Offer<'a>) -> Result<Merge<'a>, String> {
        let name = offer.profile.as_ref().map_or("", |profile| &profile.name);
        let is_alone = self.peers.living() == 0;

        let replaced = self.replaced_by(offer);
        for run in &replaced {
            self.learn_departure(run.id, run.generation, true, true);
        }

        if !self.make_room(offer.state.sender, name) {
            return Err(format!(
                "{} knows {} living members, which is the limit of a datacenter; stop nodes that are not needed, or use \
                 another datacenter",
                self.own.name, self.members_max
            ));
        }
        self.events.join(self.clock.last_real());

        let mut merge = Merge {
            state: offer.state,
            admitted_by: self.first_generation,
            is_alone,
            is_sender_alone: offer.others == 0,
            was_behind: self.is_behind(offer.living()),
            excerpt_of: offer.excerpt_of,
            arrivals: 0,
        };

        // The members are published between two steps. If the name were free there, a datacenter with one server would
        // cease to exist for a moment, and DNS would deny its names.
        if !replaced.is_empty() {
            self.learn_sender(&mut merge);
        }

        Ok(merge)
    }

    /// Learns the records in which the sender describes itself.
    fn learn_sender(&mut self, merge: &mut Merge<'_>) {
        let before = self.arrivals;

        for _ in 0..SENDER_RECORDS {
            if let Ok(Some(record)) = merge.state.next_record() {
                self.merge_record(merge, record);
            }
        }

        merge.arrivals += self.arrivals - before;
        self.settle();
    }

    /// Learns some more records. Returns whether that was all.
    pub(crate) fn merge_step(&mut self, now: Time, merge: &mut Merge<'_>) -> bool {
        self.advance(now);
        if merge.admitted_by != self.first_generation {
            return true;
        }
        let before = self.arrivals;
        let mut is_done = false;
        let last_search = self.searches + self.searches_in_step();
        for _ in 0..STEP {
            // The offer was checked, so there is no error.
            let Ok(Some(record)) = merge.state.next_record() else {
                is_done = true;
                break;
            };
            self.merge_record(merge, record);
            if self.searches >= last_search {
                break;
            }
        }
        merge.arrivals += self.arrivals - before;
        match merge.excerpt_of {
            Some(living) if is_done && self.is_behind(living) => self.catch_up_with(living),
            // Many members join or restart just now, faster than datagrams spread it.
            _ if is_done && merge.arrivals >= MANY.max(self.peers.len() / 64) => {
                self.exchange_soon()
            }
            _ => {}
        }
        self.settle();
        is_done
    }

    /// A node without any living member was probably cut off itself, so the failures that it has seen do not count against
    /// what the other one knows. Otherwise the return of one agent would make all members begin a new generation.
    fn merge_record(&mut self, merge: &Merge<'_>, record: Record) {
        let sender = merge.state.sender;
        let about = match &record {
            Record::Member { member, .. } => {
                let run = member.run;
                let peer = self.peers.get(member.run.id);
                let is_up = run == self.identity() || peer.is_some_and(Peer::is_up);
                if !member.is_up() && is_up && merge.is_sender_alone {
                    return;
                }
                let has_failed = peer.is_some_and(|it| it.has_failed() && it.run() == Some(run));
                if member.is_up() && merge.is_alone && has_failed {
                    self.revive(Claim::alive(run, member.incarnation));
                }
                Some(run.id)
            }
            Record::Profile(Profile { id, .. })
            | Record::Departure { id, .. }
            | Record::Downtime { id, .. } => Some(*id),
            _ => None,
        };
        self.learn(record, sender, about.is_some_and(|id| id == sender.id || !merge.was_behind));
    }

    /// Whether the sender may join. Its name and its ID must not belong to another living node, as in Consul.
    fn admit(&self, offer: &Offer<'_>) -> Result<(), Conflict> {
        let State { sender, datacenter, .. } = offer.state;
        let own = self.identity();
        if datacenter != self.datacenter {
            return Err(other_datacenter(datacenter, &self.datacenter).into());
        }
        if let Some(profile) = &offer.profile {
            if profile.id == own.id {
                return Err(self.id_conflict(profile, &self.own.name, own).into());
            }
            // A node that has ended may return at another address, and also with another name.
            let name = self.peers.get(sender.id).and_then(Peer::name);
            if let Some((run, name)) = self.living(sender.id).zip(name)
                && run.address != sender.address
            {
                let reason = format!(
                    "{}. If it has only moved to a new address, keep the directory: it is admitted as soon as its old \
                     address counts as failed",
                    self.id_conflict(profile, name, run)
                );
                return Err(Conflict { reason, holder: Some(run) });
            }
            self.admit_name(profile, sender)?;
        }
        // Under its former name, this node is no other node.
        match &offer.own_profile {
            Some(profile) if offer.lives_elsewhere && !is_same(&profile.name, &self.own.name) => {
                Err(self.id_conflict(profile, &self.own.name, own).into())
            }
            _ => Ok(()),
        }
    }

    fn id_conflict(&self, newcomer: &Profile, name: &str, run: Identity) -> String {
        let id = uuid(newcomer.id);
        let address = run.address;
        format!(
            "node {:?} has the ID {id}, which belongs to node {name:?} at {address}; if its data directory is a copy, \
             stop it, move that directory away, and start it without -bootstrap and -node-id",
            newcomer.name
        )
    }

    fn admit_name(&self, profile: &Profile, sender: Identity) -> Result<(), Conflict> {
        let own = self.identity();
        let conflict = |holder: Identity| {
            let name = &profile.name;
            let id = uuid(holder.id);
            let address = holder.address;
            format!(
                "the name {name:?} belongs to the node at {address} with the ID {id}; choose another one (-node), \
                 or if this node replaces that one, join again when that one has failed"
            )
        };
        if is_same(&profile.name, &self.own.name) {
            return Err(conflict(own).into());
        }
        let holder =
            self.namesakes(profile).find(|peer| peer.is_up() && !self.barred.contains(&peer.id));
        match holder.and_then(Peer::run) {
            Some(run) if run.address != sender.address => {
                Err(Conflict { reason: conflict(run), holder: Some(run) })
            }
            _ => Ok(()),
        }
    }

    /// Other nodes with this name.
    fn namesakes<'a>(&'a self, profile: &'a Profile) -> impl Iterator<Item = &'a Peer> {
        self.peers.named(&profile.name).filter(|peer| peer.id != profile.id)
    }

    /// The nodes whose name the sender has taken over: their data was deleted, or they were replaced.
    fn replaced_by(&self, offer: &Offer<'_>) -> Vec<Identity> {
        let namesakes = offer.profile.iter().flat_map(|profile| self.namesakes(profile));
        namesakes.filter_map(Peer::run).collect()
    }
}

fn is_far_below(living: usize, other: usize) -> bool {
    living + MANY.max(living / 64) <= other
}

/// Names are compared without case.
fn is_same(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
}

/// An ID as Consul writes it.
fn uuid(id: u128) -> String {
    let hex = format!("{id:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
