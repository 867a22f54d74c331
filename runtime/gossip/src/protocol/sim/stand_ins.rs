//! Light members beside the real state machines, each of which needs a time quadratic in the members to fill foca.
//!
//! A stand-in has no foca and no table. It sends and receives real datagrams, with the same loss and delay as the others:
//!
//! - it probes a random member in each period, also indirectly, and responds to all probes;
//! - it suspects a probed member that was killed, and no other, as if its probe over TCP were never lost;
//! - it repeats claims and suspicions as often as a real node.
//!
//! It declares no member failed, refutes nothing and exchanges no state. Its traffic is not counted.

use super::*;
use crate::protocol::detector::INDIRECT_PROBES;
use crate::protocol::{Queue, Topic, repetitions};
use crate::wire::envelope::encode_datagrams;
use crate::wire::{
    Claim, Datagram, PAYLOAD_MAX, Record, WireReader, decode_message, encode_message,
};
use foca::{Header, Message};

/// The period of gossip, and how many of them the period of probes and the wait for a response have.
const TICK: Duration = Duration::from_millis(200);
const PROBE_TICKS: u64 = 5;
const RESPONSE_TICKS: u64 = 3;

/// A real node repeats the suspicions of so many members about one other.
const SUSPECTING_MAX: usize = 3;

#[derive(Default)]
pub(super) struct StandIn {
    ticks: u64,
    datagrams: u64,
    /// The member that has not acknowledged the probe of this period.
    probed: Option<Identity>,
    /// The members that are suspected or have failed.
    known: BTreeMap<u128, Claim>,
    suspecting: BTreeMap<u128, BTreeSet<u128>>,
    /// The topic is that of the member's profile.
    claims: Queue,
    suspicions: Queue,
}

impl StandIn {
    fn learn_claim(&mut self, claim: Claim) {
        let known = self.known.get(&claim.run.id).copied().unwrap_or(Claim::alive(claim.run, 0));
        if !claim.adds_nothing_to(&known) {
            self.known.insert(claim.run.id, claim);
            let mut bytes = Vec::new();
            claim.put(&mut bytes);
            self.claims.push(Topic::Profile(claim.run.id), bytes);
        }
    }

    fn learn_suspicion(&mut self, record: &Record) {
        let Record::Suspicion { id, from, .. } = *record else { return };
        let is_up = self.is_up(id);
        let suspecting = self.suspecting.entry(id).or_default();
        if is_up && suspecting.len() < SUSPECTING_MAX && suspecting.insert(from) {
            self.suspicions.push(Topic::Suspicion(id, from), record.encode());
        }
    }

    fn is_up(&self, id: u128) -> bool {
        self.known.get(&id).is_none_or(Claim::is_up)
    }
}

/// The run of a stand-in. Their indexes follow those of the nodes.
pub(super) fn run_of(index: usize) -> Identity {
    Identity { id: index as u128 + 1, generation: 1, address: address(index) }
}

impl World {
    /// Adds one, after all nodes.
    pub(super) fn add_stand_in(&mut self) {
        let index = self.members();
        let ticks = self.rng.random_range(0..PROBE_TICKS);
        self.stand_ins.push(StandIn { ticks, ..StandIn::default() });
        let at = self.now + TICK.mul_f64(self.rng.random());
        self.schedule(at, Event::Tick(index));
    }

    /// Handles an event if it is for a stand-in, and otherwise returns it.
    pub(super) fn offer_to_stand_in(&mut self, event: Event) -> Option<Event> {
        let index = match &event {
            Event::Tick(index) => *index,
            Event::Datagram { to, .. } | Event::Request { to, .. } => index_at(*to),
            Event::Probe { member, .. } => index_at(member.address),
            Event::Response { .. } | Event::ProbeResponse { .. } => return Some(event),
        };
        if !(self.nodes.len()..self.members()).contains(&index) {
            return Some(event);
        }
        match event {
            Event::Datagram { bytes, .. } => {
                if let Some((to, message)) = self.stand_in_receives(index, &bytes) {
                    self.stand_in_sends(index, to, message);
                }
            }
            Event::Probe { from, member, datagram } => {
                let (to, message) = self.stand_in_receives(index, &datagram).expect("a probe");
                let response = encode_datagrams(&[self.stand_in_datagram(index, to, message)]);
                let at = self.now + self.delay();
                self.schedule(at, Event::ProbeResponse { to: from, member, response });
            }
            // A real node would also respond to as many exchanges as it begins.
            Event::Request { state, .. } => self.traffic.count_state(&state),
            _ => self.stand_in_ticks(index),
        }
        None
    }

    fn members(&self) -> usize {
        self.nodes.len() + self.stand_ins.len()
    }

    fn stand_in(&mut self, index: usize) -> &mut StandIn {
        &mut self.stand_ins[index - self.nodes.len()]
    }

    /// A random member that a stand-in regards as up.
    fn any_other(&mut self, index: usize) -> Identity {
        loop {
            let members = self.members();
            let other = self.rng.random_range(0..members);
            let run = self.nodes.get(other).map_or(run_of(other), |it| it.protocol.identity());
            if other != index && self.stand_in(index).is_up(run.id) {
                return run;
            }
        }
    }

    fn stand_in_ticks(&mut self, index: usize) {
        self.schedule(self.now + TICK, Event::Tick(index));
        let own = self.stand_in(index);
        own.ticks += 1;
        let has_broadcasts = !own.claims.is_empty() || !own.suspicions.is_empty();
        let mut messages = Vec::new();
        match (own.ticks % PROBE_TICKS, own.probed) {
            (0, _) => self.stand_in_probes(index),
            (RESPONSE_TICKS, Some(target)) => {
                messages.resize(INDIRECT_PROBES, Message::PingReq { target, probe_number: 0 });
            }
            _ => {}
        }
        if has_broadcasts {
            messages.extend(vec![Message::Gossip; Timing::default().gossip_members]);
        }
        for message in messages {
            let to = self.any_other(index);
            self.stand_in_sends(index, to, message);
        }
    }

    /// Ends a period, and begins the next one.
    fn stand_in_probes(&mut self, index: usize) {
        let target = self.any_other(index);
        let last = self.stand_in(index).probed.replace(target);
        let is_killed =
            |run: &Identity| self.nodes.get(index_at(run.address)).is_some_and(|it| !it.is_running);
        if let Some(run @ Identity { id, generation, .. }) = last.filter(is_killed) {
            let own = self.stand_in(index);
            let from = run_of(index).id;
            own.learn_claim(Claim::suspect(run, 0));
            own.learn_suspicion(&Record::Suspicion { id, generation, incarnation: 0, from });
        }
        self.stand_in_sends(index, target, Message::Ping(0));
    }

    /// Returns the message that follows from a datagram, and its receiver.
    fn stand_in_receives(
        &mut self,
        index: usize,
        bytes: &[u8],
    ) -> Option<(Identity, Message<Identity>)> {
        let own = self.stand_in(index);
        let datagram = Datagram::decode(bytes).unwrap();
        let records = datagram.records.iter().filter_map(|it| Record::decode(it).unwrap());
        records.for_each(|record| own.learn_suspicion(&record));
        let (Header { src, message, .. }, claims) = decode_message(datagram.payload).ok()?;
        claims.into_iter().for_each(|claim| own.learn_claim(claim));
        match message {
            Message::Ping(number) => Some((src, Message::Ack(number))),
            Message::PingReq { target, probe_number } => {
                if self.nodes.len() > index_at(src.address) {
                    let relayed = Record::Relayed.encode();
                    let bytes = self.stand_in_wraps(index, &[relayed], &[]);
                    self.send(index, src.address, bytes);
                }
                Some((target, Message::IndirectPing { origin: src, probe_number }))
            }
            Message::IndirectPing { origin, probe_number } => {
                Some((src, Message::IndirectAck { target: origin, probe_number }))
            }
            Message::IndirectAck { target, probe_number } => {
                Some((target, Message::ForwardedAck { origin: src, probe_number }))
            }
            Message::Ack(_) => {
                own.probed.take_if(|probed| *probed == src);
                None
            }
            _ => None,
        }
    }

    fn stand_in_sends(&mut self, index: usize, to: Identity, message: Message<Identity>) {
        let bytes = self.stand_in_datagram(index, to, message);
        self.send(index, to.address, bytes);
    }

    /// A datagram with a message and changes.
    fn stand_in_datagram(
        &mut self,
        index: usize,
        dst: Identity,
        message: Message<Identity>,
    ) -> Vec<u8> {
        let limit = repetitions(&Timing::default(), self.members());
        let own = self.stand_in(index);
        let claims = own.claims.take(PAYLOAD_MAX / 4, 2 * limit);
        let claims = claims.iter().map(|bytes| Claim::read(&mut WireReader::new(bytes)).unwrap());
        let header = Header { src: run_of(index), src_incarnation: 0, dst, message };
        let payload = encode_message(&header, &Vec::from_iter(claims));
        let records = own.suspicions.take(PAYLOAD_MAX - payload.len(), limit);
        self.stand_in_wraps(index, &records, &payload)
    }

    fn stand_in_wraps(&mut self, index: usize, records: &[Vec<u8>], payload: &[u8]) -> Vec<u8> {
        let own = self.stand_in(index);
        own.datagrams += 1;
        let records = records.iter().map(Vec::as_slice).collect();
        Datagram { sender: run_of(index), number: own.datagrams, records, payload }.encode()
    }
}

/// The inverse of [`address`].
fn index_at(address: SocketAddr) -> usize {
    match address.ip() {
        IpAddr::V4(ip) => ip.to_bits().wrapping_sub(FIRST_IP) as usize,
        IpAddr::V6(_) => usize::MAX,
    }
}
