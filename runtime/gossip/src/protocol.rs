//! The protocol of gossip without sockets and clock: input and time in, outputs out.
//!
//! foca probes members and spreads who is alive. Around it is what it lacks:
//!
//! | part | adds |
//! |---|---|
//! | `learn`, `leave` | names, tags and departures, repeated to others in the free room of foca's datagrams (`queue`) |
//! | `exchange` | the full state between two nodes, and who may join |
//! | `suspicion`, `health` | Lifeguard: a slow node gives others more time, and needs agreement |
//! | `clock` | time in which this process did not run does not count |
//! | `names` | the decision between two nodes of the same name |
//! | `events` | events, repeated like other news and part of the full state |
//! | `probes` | network coordinates, from the delays of probes |
//! | `fallback` | the probe over TCP |
//! | `window` | datagrams that were received before are dropped |
//!
//! A simulation runs hundreds of these in one thread (`sim`).

mod clock;
mod events;
mod exchange;
mod fallback;
mod health;
mod learn;
mod leave;
mod members;
mod names;
mod probes;
mod queue;
mod suspicion;
mod timers;
mod window;

#[cfg(test)]
mod sim;

use crate::introduction::Expected;
use crate::member::Tags;
use crate::options::{Options, Timing};
use crate::vivaldi::{RoundTrips, Vivaldi};
use crate::wire::{
    BODY_MAX, Codec, Datagram, Identity, Malformed, PAYLOAD_MAX, Profile, Reader, Record,
    read_header, readdress, suspect_instead,
};
use clock::Clock;
use events::Events;
pub(crate) use exchange::{Answer, Rejection, is_rejection, rejection};
use foca::{AccumulatingRuntime, Foca, Message, NoCustomBroadcast, OwnedNotification};
use health::Health;
pub(crate) use members::Report;
use names::Vote;
use probes::{Acknowledgement, Probe};
use queue::{Queue, Topic};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;
use suspicion::Suspicion;
use timers::Timers;
use window::Window;

/// Monotonic time since the start of the node.
pub(crate) type Time = Duration;

/// How many members a node remembers. Further ones are ignored.
const MEMBERS_MAX: usize = 10_000;

/// How many members probe a member that did not respond to this node.
const INDIRECT_PROBES: usize = 3;

/// What the protocol requests from its shell.
#[derive(Debug)]
pub(crate) enum Output {
    /// Send this datagram.
    Send { to: SocketAddr, datagram: Vec<u8> },
    /// Exchange the full state with the node at this address.
    Exchange { with: SocketAddr, expected: Expected },
    /// Send this datagram over TCP, and give the response to [`Protocol::probe_answered`].
    Probe { member: Identity, datagram: Vec<u8> },
    /// Log this.
    Report(Report),
}

/// Why a datagram had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dropped {
    Malformed,
    Repeated,
}

impl From<Malformed> for Dropped {
    fn from(_: Malformed) -> Dropped {
        Dropped::Malformed
    }
}

/// What is known about another node.
#[derive(Debug, Default)]
struct Peer {
    /// Its latest run; `None` while only other news about it has arrived.
    run: Option<Identity>,
    is_up: bool,
    /// When `is_up` changed.
    changed: Time,
    /// Until then, having returned from a failure, it cannot declare others failed.
    doubted: Time,
    /// When it is forgotten if it is still down.
    forgotten: Time,
    profile: Option<Profile>,
    /// It has left with this run or a later one.
    departed: Option<u64>,
    /// As `departed`, and it is no longer shown.
    pruned: Option<u64>,
    /// An operator has declared that it leaves, while it still seemed to be alive. When it fails, it has left; with
    /// `true`, it is forgotten. Any message of it cancels this.
    leaves: Option<bool>,
    window: Window,
    udp: fallback::Udp,
    round_trips: RoundTrips,
    /// Its coordinate at the last probe, between datacenters.
    coordinate: Option<Box<crate::vivaldi::Coordinate>>,
}

/// A node's part in the protocol.
pub(crate) struct Protocol {
    foca: Foca<Identity, Codec, SmallRng, NoCustomBroadcast>,
    runtime: AccumulatingRuntime<Identity>,
    rng: SmallRng,
    timing: Timing,
    datacenter: String,
    own: Profile,
    /// The generation with which this process began.
    first_generation: u64,
    peers: BTreeMap<u128, Peer>,
    queue: Queue,
    suspicions: BTreeMap<u128, Suspicion>,
    /// The lowest incarnation of which this node has not refuted a suspicion.
    refuted: u16,
    health: Health,
    vote: Option<Vote>,
    events: Events,
    probe: Option<Probe>,
    /// `None` unless coordinates are enabled.
    vivaldi: Option<Vivaldi>,
    /// Whether the coordinates of others are kept.
    is_wan: bool,
    /// Whether the published coordinate is outdated.
    has_moved: bool,
    clock: Clock,
    timers: Timers,
    /// The number of the last datagram.
    number: u64,
    is_leaving: bool,
    /// Whether the published members are outdated.
    has_changed: bool,
    outputs: Vec<Output>,
}

impl Protocol {
    /// A node that knows only itself. `started_ms` is the wall clock's time.
    pub(crate) fn new(options: &Options, started_ms: u64, seed: u64) -> Protocol {
        let mut rng = SmallRng::seed_from_u64(seed);
        let address = SocketAddr::new(options.advertise.ip(), options.advertise.port());
        let identity = Identity { id: options.id, generation: started_ms, address };
        let config = configuration(&options.timing, 1);
        let mut timers = Timers::default();
        timers.add_periodic(&options.timing, &mut rng);
        Protocol {
            foca: Foca::new(identity, config, SmallRng::from_rng(&mut rng), Codec::default()),
            runtime: AccumulatingRuntime::new(),
            rng,
            timing: options.timing.clone(),
            datacenter: options.datacenter.clone(),
            own: Profile {
                id: options.id,
                version: started_ms,
                name: options.name.clone(),
                tags: options.tags.clone(),
            },
            first_generation: started_ms,
            peers: BTreeMap::new(),
            queue: Queue::default(),
            suspicions: BTreeMap::new(),
            refuted: 0,
            health: Health::default(),
            vote: None,
            events: Events::default(),
            probe: None,
            vivaldi: None,
            is_wan: options.is_wan,
            has_moved: false,
            clock: Clock::default(),
            timers,
            number: 0,
            is_leaving: false,
            has_changed: true,
            outputs: Vec::new(),
        }
    }

    /// Takes what the shell has to do.
    pub(crate) fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// Publishes other tags.
    pub(crate) fn set_tags(&mut self, tags: Tags) {
        if self.own.tags != tags {
            self.own.tags = tags;
            self.publish_profile(self.own.version + 1);
            self.settle();
        }
    }

    /// Handles a datagram, after its decryption.
    pub(crate) fn receive(&mut self, now: Time, bytes: &[u8]) -> Result<(), Dropped> {
        if let Some(acknowledgement) = self.handle_datagram(now, bytes)? {
            self.measure(acknowledgement);
        }
        Ok(())
    }

    /// The part of that which is the same over UDP and TCP.
    fn handle_datagram(
        &mut self,
        now: Time,
        bytes: &[u8],
    ) -> Result<Option<Acknowledgement>, Dropped> {
        self.advance(now);
        let datagram = Datagram::decode(bytes)?;
        let sender = datagram.sender;
        if sender.id == self.own.id {
            return Err(Dropped::Repeated);
        }
        // It is for a node that had this address before.
        if datagram.receiver().is_some_and(|id| id != self.own.id) {
            return Ok(None);
        }
        if let Some(peer) = self.peers.get_mut(&sender.id) {
            if !peer.window.accept(sender.generation, datagram.number) {
                return Err(Dropped::Repeated);
            }
            self.has_changed |= peer.leaves.take().is_some();
        }
        self.events.join(now);
        let mut coordinate = None;
        for record in datagram.records {
            match Record::decode(record)? {
                Some(Record::Coordinate(of_sender)) => coordinate = Some(of_sender),
                Some(record) => self.learn(record, sender, true),
                None => {}
            }
        }
        let result = match datagram.payload.is_empty() || self.is_leaving {
            true => Ok(()),
            false => self.probe_message(sender, datagram.payload),
        };
        self.settle();
        result.map(|()| Acknowledgement::of(datagram.payload, coordinate))
    }

    /// Gives a message to foca.
    fn probe_message(&mut self, sender: Identity, payload: &[u8]) -> Result<(), Dropped> {
        let mut reader = Reader::new(payload);
        let header = read_header(&mut reader)?;
        let is_full = self.foca.iter_membership_state().len() >= MEMBERS_MAX;
        if header.src != sender || is_full && !self.peers.contains_key(&sender.id) {
            return Err(Dropped::Malformed);
        }
        // Without the news about members after the header, no further ones are added.
        let news = if is_full { reader.rest().len() } else { 0 };
        let payload = &payload[..payload.len() - news];
        let own = *self.foca.identity();
        // After a partition, many members begin a new generation at once. If each ignored messages to its last one, as
        // foca does, none would learn of the others'.
        let is_renewed = (header.dst.id, header.dst.address) == (own.id, own.address)
            && (self.first_generation..own.generation).contains(&header.dst.generation)
            && header.message != Message::TurnUndead;
        let payload = if is_renewed { &readdress(payload, own)? } else { payload };
        if header.dst.id == own.id && header.dst.generation != own.generation {
            self.meant_for_another_run(header.dst.generation, sender);
        }
        if let Message::PingReq { .. } = header.message {
            self.send(sender, &[], vec![Record::Relayed.encode()]);
        }
        // A member that was cut off has declared all others failed, and that is the first news it sends. They get the
        // time to refute it, as with any suspicion.
        let has_returned = |peer: &Peer| peer.has_failed() || self.clock.now() < peer.doubted;
        let is_up = |run: Identity| {
            self.peers.get(&run.id).is_some_and(|peer| peer.is_up && peer.run == Some(run))
        };
        let payload = match self.peers.get(&sender.id).is_some_and(has_returned) {
            true => &suspect_instead(payload, is_up)?,
            false => payload,
        };
        self.foca.handle_data(payload, &mut self.runtime).map_err(|_| Dropped::Malformed)
    }

    /// Another node remembers an earlier run of this node, which has restarted.
    fn meant_for_another_run(&mut self, generation: u64, sender: Identity) {
        if generation > self.foca.identity().generation {
            // The wall clock was set back in between.
            self.renew(generation);
        } else if !self.has_met(sender.id) && self.timers.may_return(self.clock.now()) {
            // So it is found again without a configured address.
            self.outputs
                .push(Output::Exchange { with: sender.address, expected: Expected::Remembered });
        }
    }

    /// Begins a run after `generation`, which others regard as ended.
    fn renew(&mut self, generation: u64) {
        let own = *self.foca.identity();
        if let Some(generation) = generation.max(own.generation).checked_add(1) {
            let renewed = Identity { generation, ..own };
            // It fails only for the same identity.
            let _ = self.foca.change_identity(renewed, &mut self.runtime);
            // foca probes again only when it learns something.
            let _ = self.foca.apply_many(std::iter::empty(), false, &mut self.runtime);
            self.refuted = 0;
            self.health.worsen(1);
        }
    }

    /// Changes what foca knows about members.
    fn apply(&mut self, member: foca::Member<Identity>, is_news: bool) {
        // Our codec does not fail on a vector, and foca has no other reason here.
        let _ = self.foca.apply_many(std::iter::once(member), is_news, &mut self.runtime);
    }

    /// Handles what foca has requested, until there is nothing more.
    fn settle(&mut self) {
        while self.runtime.backlog() > 0 {
            while let Some(notification) = self.runtime.to_notify() {
                self.notified(notification);
            }
            while let Some((after, timer)) = self.runtime.to_schedule() {
                self.schedule(after, timer);
            }
            while let Some((to, payload)) = self.runtime.to_send() {
                self.send_message(to, &payload);
            }
        }
        self.set_needed();
    }

    fn notified(&mut self, notification: OwnedNotification<Identity>) {
        match notification {
            OwnedNotification::MemberUp(run) => self.went_up(run),
            OwnedNotification::MemberDown(run) => self.went_down(run),
            OwnedNotification::Rename(_, run) => self.restarted(run),
            OwnedNotification::Rejoin(_) => {
                self.health.worsen(1);
                self.outputs.push(Output::Report(Report::Returned));
            }
            OwnedNotification::Active | OwnedNotification::Idle | OwnedNotification::Defunct => {}
        }
    }

    /// Sends foca's message, if any, with the first records and as much news as fits.
    fn send(&mut self, to: Identity, payload: &[u8], records: Vec<Vec<u8>>) {
        let datagram = self.datagram(to, payload, records);
        self.outputs.extend(datagram.map(|datagram| Output::Send { to: to.address, datagram }));
    }

    /// The datagram for that; `None` if there is nothing to send.
    fn datagram(
        &mut self,
        to: Identity,
        payload: &[u8],
        mut records: Vec<Vec<u8>>,
    ) -> Option<Vec<u8>> {
        if payload.is_empty() {
            records.insert(0, Record::Receiver(to.id).encode());
        }
        // A suspected member has to know it in order to refute it (Lifeguard, "Buddy System").
        records.extend(self.suspicions.get(&to.id).map(|suspicion| {
            self.suspicion_record(suspicion.about, suspicion.incarnation, self.own.id).encode()
        }));
        let room = |records: &[Vec<u8>]| {
            let used: usize = records.iter().map(|record| record.len() + 2).sum();
            BODY_MAX.saturating_sub(payload.len() + used)
        };
        records.extend(self.queue.take(room(&records), self.repetitions()));
        records.extend(self.take_event_news(room(&records)));
        if payload.is_empty() && records.len() == 1 {
            return None;
        }
        self.number += 1;
        let records = records.iter().map(Vec::as_slice).collect();
        let sender = *self.foca.identity();
        Some(Datagram { sender, number: self.number, records, payload }.encode())
    }

    /// How often news is sent before all have it with high probability (memberlist's `retransmitLimit`).
    fn repetitions(&self) -> u32 {
        repetitions(&self.timing, self.foca.num_members() + 1)
    }
}

fn repetitions(timing: &Timing, members: usize) -> u32 {
    let digits = members.checked_ilog10().unwrap_or(0) + 1;
    timing.retransmit_multiplier.max(1).saturating_mul(digits)
}

/// foca's configuration for this many members, with this node.
fn configuration(timing: &Timing, members: usize) -> foca::Config {
    // foca counts down from the number at the time when it learns something; by then, more may have joined.
    let transmissions = repetitions(timing, members).saturating_mul(2);
    let transmissions = u8::try_from(transmissions).unwrap_or(u8::MAX);
    foca::Config {
        probe_period: timing.probe_period,
        // The indirect probe needs the rest of the period.
        probe_rtt: timing.probe_timeout.min(timing.probe_period.mul_f64(0.8)),
        num_indirect_probes: NonZeroUsize::new(INDIRECT_PROBES).expect("not zero"),
        max_transmissions: NonZeroU8::new(transmissions).unwrap_or(NonZeroU8::MIN),
        // Unused: `suspicion` decides.
        suspect_to_down_after: timing.probe_period,
        // `Protocol::forget` does it.
        remove_down_after: None,
        max_packet_size: NonZeroUsize::new(PAYLOAD_MAX).expect("not zero"),
        notify_down_members: true,
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        // `Protocol::gossip` does it, when there is news.
        periodic_gossip: None,
    }
}
