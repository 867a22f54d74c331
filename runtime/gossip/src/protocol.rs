//! The protocol of gossip without sockets and clock: input and time in, outputs out.
//!
//! foca probes members and spreads who is alive (`detector`). Around it is what it lacks:
//!
//! | part | adds |
//! |---|---|
//! | `peers` | a table of the members with indexes |
//! | `learn`, `leave` | names, tags and departures, repeated to others in the free room of foca's datagrams (`queue`) |
//! | `exchange`, `state`, `offer` | the state between two nodes, and who may join |
//! | `members` | what is published, and the limit of members |
//! | `suspicion`, `health` | Lifeguard: a slow node gives others more time, and needs agreement |
//! | `downtime` | more time for a node that restarts, and none for a node that shuts down |
//! | `witness` | on the leader: probes for members that have stopped reporting, and the verdict of both witnesses |
//! | `clock` | time in which this process did not run does not count |
//! | `names` | the decision between two nodes of the same name |
//! | `events` | events, repeated like other changes and part of the full state |
//! | `probes` | network coordinates, from the delays of probes |
//! | `fallback` | the probe over TCP |
//! | `window` | datagrams that were received before are dropped |
//!
//! A simulation runs thousands of these in one thread (`sim`).

mod clock;
mod detector;
mod downtime;
mod events;
mod exchange;
mod fallback;
mod health;
mod index;
mod learn;
mod leave;
mod members;
mod names;
mod offer;
mod peer;
mod peers;
mod probes;
mod queue;
mod state;
mod suspicion;
mod timers;
mod window;
mod witness;

#[cfg(test)]
pub(crate) mod sim;

use crate::introduction::Expected;
use crate::member::{MEMBERS_MAX, Tags};
use crate::notice::Notice;
use crate::options::{Options, Timing};
use crate::vivaldi::Vivaldi;
use crate::wire::{BODY_MAX, Codec, Datagram, Identity, Malformed, Profile, Record};
use clock::Clock;
use detector::{Detector, configuration};
use events::Events;
pub(crate) use exchange::{Answer, Merge, Rejection, accepted_state, is_rejection, rejection};
use foca::AccumulatingRuntime;
use health::Health;
pub(crate) use members::Report;
use names::Vote;
pub(crate) use offer::Offer;
use peer::Peer;
use peers::Peers;
use probes::{Acknowledgement, Probe};
use queue::{Queue, Topic};
use rand::SeedableRng;
use rand::rngs::SmallRng;
pub(crate) use state::Draft;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use suspicion::Suspicion;
use timers::Timers;
pub(crate) use witness::Machine;
use witness::Witness;

/// Monotonic time since the start of the node.
pub(crate) type Time = Duration;

/// With more peers than this, a datacenter is large: a node then avoids what all nodes would do to one at once.
const LARGE: usize = 256;

/// What the protocol requests from its shell.
#[derive(Debug)]
pub(crate) enum Output {
    /// Send this datagram.
    Send { to: SocketAddr, datagram: Vec<u8> },
    /// Exchange the full state with the node at this address.
    Exchange { with: SocketAddr, expected: Expected },
    /// Send this datagram over TCP, and give the response to [`Protocol::probe_answered`].
    Probe { member: Identity, datagram: Vec<u8> },
    /// Connect over TCP, and give the result to [`Protocol::connected`]. After a success, go on as for [`Output::Probe`].
    Connect { member: Identity, datagram: Vec<u8> },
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

/// A node's part in the protocol.
pub(crate) struct Protocol {
    foca: Detector,
    runtime: AccumulatingRuntime<Identity>,
    /// How often foca's members were searched for a claim.
    searches: usize,
    /// That of foca's last message. It rises with each suspicion that this run refutes.
    incarnation: u16,
    rng: SmallRng,
    timing: Timing,
    datacenter: String,
    own: Profile,
    /// The generation with which this process began.
    first_generation: u64,
    peers: Peers,
    /// The IDs of removed nodes. One that still runs must not keep its name from its successor.
    barred: std::collections::BTreeSet<u128>,
    /// [`MEMBERS_MAX`], except in simulations.
    members_max: usize,
    /// The latest node for which there was no room, and when.
    unadmitted: Option<(Time, Notice)>,
    queue: Queue,
    /// Until then, the full states that were returned have used up their share of time.
    states_paid: Time,
    /// How often a peer went up, or began another run.
    arrivals: usize,
    suspicions: BTreeMap<u128, Suspicion>,
    health: Health,
    /// `None` unless the user says which members report.
    witness: Option<Witness>,
    /// Whether the published verdicts may be outdated.
    has_new_verdicts: bool,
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
    /// The grace period that this node has asked for, once it has announced its downtime.
    own_grace_s: Option<u8>,
    /// Whether no members were published yet.
    is_new: bool,
    outputs: Vec<Output>,
}

impl Protocol {
    /// A node that knows only itself. `started_ms` is the wall clock's time.
    pub(crate) fn new(options: &Options, started_ms: u64, seed: u64) -> Protocol {
        let mut rng = SmallRng::seed_from_u64(seed);
        let address = SocketAddr::new(options.advertise.ip(), options.advertise.port());
        let identity = Identity { id: options.id, generation: started_ms, address };
        let config = configuration(&options.timing, 1);
        let foca = Detector::new(identity, config, SmallRng::from_rng(&mut rng), Codec::default());
        let mut peers = Peers::new(seed);
        peers.changed.insert(options.name.to_lowercase());
        let mut timers = Timers::default();
        timers.add_periodic(&options.timing, &mut rng);
        Protocol {
            foca,
            runtime: AccumulatingRuntime::new(),
            searches: 0,
            incarnation: 0,
            rng,
            timing: options.timing.clone(),
            datacenter: options.datacenter.clone(),
            own: Profile::new(options.id, started_ms, options.name.clone(), &options.tags),
            first_generation: started_ms,
            peers,
            barred: std::collections::BTreeSet::new(),
            members_max: MEMBERS_MAX,
            unadmitted: None,
            states_paid: Time::ZERO,
            arrivals: 0,
            queue: Queue::default(),
            suspicions: BTreeMap::new(),
            health: Health::default(),
            witness: None,
            has_new_verdicts: false,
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
            own_grace_s: None,
            is_new: true,
            outputs: Vec::new(),
        }
    }

    /// The present run of this node.
    pub(crate) fn identity(&self) -> Identity {
        *self.foca.identity()
    }

    /// See [`LARGE`].
    pub(crate) fn is_large(&self) -> bool {
        self.peers.len() > LARGE
    }

    /// Takes what the shell has to do.
    pub(crate) fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// Publishes other tags.
    pub(crate) fn set_tags(&mut self, tags: Tags) {
        let own = Profile::new(self.own.id, self.own.version, self.own.name.clone(), &tags);
        if self.own != own {
            self.own = own;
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
        let contact = self.peers.contact(sender.id);
        if contact.is_some_and(|it| !it.window.accept(sender.generation, datagram.number)) {
            return Err(Dropped::Repeated);
        }
        if self.peers.get(sender.id).is_some_and(|peer| peer.absence().leaves.is_some()) {
            self.peers.update(sender.id, |peer| peer.set_absence(|it| it.leaves = None));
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
            false => self.handle_message(sender, datagram.payload),
        };
        self.settle();
        result.map(|()| Acknowledgement::of(datagram.payload, coordinate))
    }

    /// Sends foca's message, if any, with the first records and as many changes as fit.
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
        records.extend(self.take_event_broadcasts(room(&records)));
        if payload.is_empty() && records.len() == 1 {
            return None;
        }
        Some(self.numbered(payload, &records))
    }

    /// The next datagram, with exactly this content.
    fn numbered(&mut self, payload: &[u8], records: &[Vec<u8>]) -> Vec<u8> {
        self.number += 1;
        let records = records.iter().map(Vec::as_slice).collect();
        let sender = self.identity();
        Datagram { sender, number: self.number, records, payload }.encode()
    }

    /// How often a change is sent before all have it with high probability (memberlist's `retransmitLimit`).
    fn repetitions(&self) -> u32 {
        repetitions(&self.timing, self.peers.living() + 1)
    }
}

fn repetitions(timing: &Timing, members: usize) -> u32 {
    let digits = members.checked_ilog10().unwrap_or(0) + 1;
    timing.retransmit_multiplier.max(1).saturating_mul(digits)
}
