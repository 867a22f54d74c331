//! The full state, exchanged between two nodes: when one joins, regularly, and with failed members.

use super::members::RECALLED;
use super::{Output, Peer, Protocol, Report, Time};
use crate::introduction::other_datacenter;
use crate::wire::{Identity, Malformed, Profile, Record, State};
use foca::Member;
use foca::State::{Alive, Down};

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

impl Protocol {
    /// The state of this node, to send to another one.
    pub(crate) fn state(&mut self, now: Time) -> Vec<u8> {
        self.advance(now);
        let own = *self.foca.identity();
        let mut records = vec![Record::Profile(self.own.clone())];
        if self.is_leaving {
            let (id, generation) = (own.id, own.generation);
            records.push(Record::Departure { id, generation, is_pruned: false });
        } else {
            records.push(Record::Member { member: Member::alive(own), down_s: 0 });
        }
        // What a record means depends on the profile and departure, so these come first.
        for (id, peer) in &self.peers {
            let departure =
                |generation, is_pruned| Record::Departure { id: *id, generation, is_pruned };
            records.extend(
                peer.profile.clone().filter(|it| it.version != RECALLED).map(Record::Profile),
            );
            records.extend(peer.departed.map(|generation| departure(generation, false)));
            records.extend(peer.pruned.map(|generation| departure(generation, true)));
        }
        let members = self.foca.iter_membership_state().filter(|member| member.id().id != own.id);
        records.extend(members.filter_map(|member| {
            let peer = self.peers.get(&member.id().id)?;
            let left = peer.forgotten.saturating_sub(self.clock.now());
            let down = peer.remembered_for(self.timing.remember).saturating_sub(left);
            let down_s = if peer.is_up { 0 } else { down.as_secs().try_into().unwrap_or(u32::MAX) };
            Some(Record::Member { member: member.clone(), down_s })
        }));
        records.extend(self.event_records());
        State { sender: own, datacenter: self.datacenter.clone(), records }.encode()
    }

    /// Learns the state of a node that joins or exchanges its state, and returns the response.
    pub(crate) fn answer(
        &mut self,
        now: Time,
        bytes: &[u8],
        is_final: bool,
    ) -> Result<Answer, Malformed> {
        self.advance(now);
        let state = State::decode(bytes)?;
        let sender = state.sender;
        if sender == *self.foca.identity() {
            return Ok(Answer::Return(vec![ITSELF]));
        }
        if let Err(Conflict { reason, holder }) = self.admit(&state) {
            if let Some(holder) = holder.filter(|_| !is_final) {
                return Ok(Answer::Unless { holder });
            }
            let response = rejection(&reason);
            let address = sender.address;
            self.outputs.push(Output::Report(Report::Rejected { address, reason }));
            return Ok(Answer::Return(response));
        }
        self.replace_namesakes(&state);
        self.merge(state);
        Ok(Answer::Return([&[ACCEPTED], self.state(now).as_slice()].concat()))
    }

    /// Learns the response of the node to which [`state`](Self::state) was sent.
    pub(crate) fn answered(&mut self, now: Time, bytes: &[u8]) -> Result<(), Rejection> {
        self.advance(now);
        let (kind, rest) = bytes.split_first().ok_or(Rejection::Malformed)?;
        match *kind {
            ACCEPTED => {}
            REJECTED => return Err(Rejection::Refused(String::from_utf8_lossy(rest).into_owned())),
            ITSELF => return Err(Rejection::Itself),
            _ => return Err(Rejection::Malformed),
        }
        let state = State::decode(rest).map_err(|Malformed| Rejection::Malformed)?;
        if let Err(Conflict { reason, .. }) = self.admit(&state) {
            return Err(Rejection::Refused(reason));
        }
        if self.foca.num_members() == 0 {
            self.has_joined();
        }
        self.replace_namesakes(&state);
        self.merge(state);
        Ok(())
    }

    /// The address of this run rejects connections or belongs to another node, so the run has ended.
    pub(crate) fn has_ended(&mut self, now: Time, run: Identity) {
        self.advance(now);
        if self.peers.get(&run.id).is_some_and(|peer| peer.is_up && peer.run == Some(run)) {
            self.apply(Member::down(run), true);
            self.settle();
        }
    }

    /// A node without any living member was probably cut off itself, so the failures that it has seen do not count against
    /// what the other one knows. Otherwise the return of one agent would make all members begin a new generation.
    fn merge(&mut self, state: State) {
        self.events.join(self.clock.last_real());
        let is_other_living = |record: &Record| match record {
            Record::Member { member, .. } => member.state() != Down && *member.id() != state.sender,
            _ => false,
        };
        let is_sender_alone = !state.records.iter().any(is_other_living);
        let is_alone = self.foca.num_members() == 0;
        for record in state.records {
            if let Record::Member { member, .. } = &record {
                let peer = self.peers.get(&member.id().id);
                let is_up = member.id() == self.foca.identity() || peer.is_some_and(|it| it.is_up);
                match member.state() == Down {
                    true if is_up && is_sender_alone => continue,
                    false if is_alone && peer.is_some_and(Peer::has_failed) => self.revive(member),
                    _ => {}
                }
            }
            self.learn(record, state.sender, false);
            self.settle();
        }
    }

    /// Takes back the failure of this run of a member, which is final for foca unless it forgets the member.
    fn revive(&mut self, member: &Member<Identity>) {
        // It fails only for probes.
        let _ = self.foca.handle_timer(foca::Timer::RemoveDown(*member.id()), &mut self.runtime);
        // As news, it replaces the failure that foca has yet to send.
        self.apply(Member::new(*member.id(), member.incarnation(), Alive), true);
    }

    /// Whether the sender may join. Its name and its ID must not belong to another living node, as in Consul.
    fn admit(&self, state: &State) -> Result<(), Conflict> {
        let State { sender, datacenter, records } = state;
        let own = *self.foca.identity();
        if *datacenter != self.datacenter {
            return Err(other_datacenter(datacenter, &self.datacenter).into());
        }
        let profiles = records.iter().filter_map(|record| match record {
            Record::Profile(profile) => Some(profile),
            _ => None,
        });
        // Under its former name, this node is no other node.
        let lives_elsewhere = records.iter().any(|record| match record {
            Record::Member { member, .. } if member.id().id == own.id => {
                member.state() != Down && member.id().address != own.address
            }
            _ => false,
        });
        for profile in profiles {
            let is_sender = profile.id == sender.id;
            if profile.id == own.id
                && (is_sender || lives_elsewhere && !is_same(&profile.name, &self.own.name))
            {
                return Err(self.id_conflict(profile, &self.own.name, own).into());
            }
            // A node that has ended may return at another address, and also with another name.
            let known = self.peers.get(&profile.id).filter(|peer| is_sender && peer.is_up);
            if let Some((run, known)) = known.and_then(|peer| peer.run.zip(peer.profile.as_ref()))
                && run.address != sender.address
            {
                let reason = self.id_conflict(profile, &known.name, run);
                return Err(Conflict { reason, holder: Some(run) });
            }
            if is_sender {
                self.admit_name(profile, *sender)?;
            }
        }
        Ok(())
    }

    fn id_conflict(&self, newcomer: &Profile, name: &str, run: Identity) -> String {
        let (id, address) = (uuid(newcomer.id), run.address);
        format!(
            "node {:?} has the ID {id}, which belongs to node {name:?} at {address}; if its data directory is a copy, \
             stop it, move that directory away, and start it without -bootstrap and -node-id",
            newcomer.name
        )
    }

    fn admit_name(&self, profile: &Profile, sender: Identity) -> Result<(), Conflict> {
        let own = *self.foca.identity();
        let conflict = |holder: Identity| {
            let (name, id, address) = (&profile.name, uuid(holder.id), holder.address);
            format!(
                "the name {name:?} belongs to the node at {address} with the ID {id}; choose another one (-node), \
                 or if this node replaces that one, join again when that one has failed"
            )
        };
        if is_same(&profile.name, &self.own.name) {
            return Err(conflict(own).into());
        }
        let holder = self.namesakes(profile).find(|peer| peer.is_up);
        match holder.and_then(|peer| peer.run) {
            Some(run) if run.address != sender.address => {
                Err(Conflict { reason: conflict(run), holder: Some(run) })
            }
            _ => Ok(()),
        }
    }

    /// Other nodes with this name.
    fn namesakes<'a>(&'a self, profile: &'a Profile) -> impl Iterator<Item = &'a Peer> {
        let others = self.peers.iter().filter(|(id, _)| **id != profile.id);
        others.map(|(_, peer)| peer).filter(|peer| peer.is_named(&profile.name))
    }

    /// Forgets the nodes whose name the sender has taken over: their data was deleted, or they were replaced.
    fn replace_namesakes(&mut self, state: &State) {
        let Some(Record::Profile(profile)) = state.records.first() else { return };
        let replaced: Vec<Identity> = self.namesakes(profile).filter_map(|peer| peer.run).collect();
        for run in replaced {
            self.learn_departure(run.id, run.generation, true);
            self.settle();
        }
    }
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
