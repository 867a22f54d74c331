//! Spreads events to all members, and delivers each of them once.
//!
//! As in Serf, an event has a Lamport time, each node repeats a new one a few times, and the exchange of the state has
//! the latest ones, for nodes that missed them. A node that joins must not deliver those. Serf compares their times with
//! the clock of the node that was joined, which protects only the initiator. Here each message has the age of the event,
//! and a node delivers what is younger than its own membership.

use super::{Protocol, Time};
use crate::event::Event;
use crate::wire::Record;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Events that are more than this behind the clock are forgotten and no longer accepted (Serf's `EventBuffer`).
const TIMES_KEPT: u64 = 512;

/// The most events that are remembered, since several may have one time. Beyond it, the earliest time is forgotten.
const KNOWN_MAX: usize = 2048;

/// The most events that wait for the user of this crate. Beyond it, the oldest is dropped.
const INBOX_MAX: usize = 2048;

/// The time of the first event of a datacenter, as in Consul.
const FIRST_TIME: u64 = 2;

/// When an event was fired, in terms of this node's clock, which may have begun later.
#[derive(Debug, Clone, Copy)]
struct Age {
    at: Time,
    was: Duration,
}

impl Age {
    fn now(self, now: Time) -> Duration {
        self.was.saturating_add(now.saturating_sub(self.at))
    }
}

#[derive(Debug, Default)]
pub(super) struct Events {
    known: BTreeMap<Event, Age>,
    /// Earlier times are forgotten.
    earliest: u64,
    /// The time of the next event of this node.
    clock: u64,
    /// The known events that are still to be repeated, and how often each was sent.
    unsent: BTreeMap<Event, u32>,
    /// When this node first received a message of another one.
    joined: Option<Time>,
    inbox: VecDeque<Event>,
}

impl Events {
    /// A message of another node has arrived.
    pub(super) fn join(&mut self, now: Time) {
        self.joined.get_or_insert(now);
    }

    pub(super) fn clock(&self) -> u64 {
        self.clock.max(FIRST_TIME)
    }

    /// How many events are still to be repeated.
    pub(super) fn unsent(&self) -> usize {
        self.unsent.len()
    }

    /// Returns whether the event is new.
    fn remember(&mut self, event: &Event, age: Age) -> bool {
        if event.time < self.earliest || self.known.contains_key(event) {
            return false;
        }
        self.known.insert(event.clone(), age);
        self.clock = self.clock.max(event.time.saturating_add(1));
        self.earliest = self.earliest.max(self.clock.saturating_sub(TIMES_KEPT));
        while let Some((first, _)) = self.known.first_key_value()
            && (first.time < self.earliest || self.known.len() > KNOWN_MAX)
        {
            self.earliest = self.earliest.max(first.time.saturating_add(1));
            self.unsent.remove(first);
            self.known.pop_first();
        }
        true
    }
}

impl Protocol {
    /// Fires an event, and returns its time. It is not delivered to this node.
    pub(crate) fn fire(&mut self, now: Time, content: Vec<u8>) -> u64 {
        self.advance(now);
        let event = Event { time: self.events.clock(), content };
        let time = event.time;
        self.events.remember(&event, Age { at: now, was: Duration::ZERO });
        // The first copies are sent at once, so that a series of events usually arrives in its order.
        let record = self.event_record(&event, Duration::ZERO).encode();
        let members = self.peers.several(self.timing.gossip_members, &mut self.rng);
        for member in &members {
            self.send(*member, &[], vec![record.clone()]);
        }
        if !members.is_empty() {
            self.events.unsent.insert(event, 0);
        }
        self.settle();
        time
    }

    /// Whether events of other nodes wait for [`take_events`](Self::take_events).
    pub(crate) fn has_events(&self) -> bool {
        !self.events.inbox.is_empty()
    }

    /// Takes the events of other nodes, in the order of their arrival.
    pub(crate) fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events.inbox).into()
    }

    /// Learns an event of another node. A gossiped event is repeated to others; one from an exchange of the state is not.
    pub(super) fn learn_event(&mut self, event: Event, age: Duration, should_broadcast: bool) {
        let events = &mut self.events;
        let now = self.clock.last_real();
        if !events.remember(&event, Age { at: now, was: age }) {
            return;
        }
        if should_broadcast {
            events.unsent.insert(event.clone(), 0);
        }
        if events.joined.is_some_and(|joined| age <= now.saturating_sub(joined)) {
            if events.inbox.len() == INBOX_MAX {
                events.inbox.pop_front();
            }
            events.inbox.push_back(event);
        }
    }

    /// Takes the records of the events that fit into `room` bytes, those first that were sent least often.
    pub(super) fn take_event_broadcasts(&mut self, mut room: usize) -> Vec<Vec<u8>> {
        let mut order: Vec<_> =
            self.events.unsent.iter().map(|(event, sent)| (*sent, event)).collect();
        order.sort_unstable();
        let mut taken = Vec::new();
        for (sent, event) in order {
            let Some(age) = self.events.known.get(event) else { continue };
            let bytes = self.event_record(event, age.now(self.clock.last_real())).encode();
            let Some(left) = room.checked_sub(bytes.len() + 2) else { break };
            room = left;
            taken.push((event.clone(), sent + 1, bytes));
        }
        let limit = self.repetitions();
        let count = |(event, sent, bytes)| {
            match sent >= limit {
                true => self.events.unsent.remove(&event),
                false => self.events.unsent.insert(event, sent),
            };
            bytes
        };
        taken.into_iter().map(count).collect()
    }

    /// The records of all known events, in the order of their times.
    pub(super) fn event_records(&self) -> impl DoubleEndedIterator<Item = Record> {
        let now = self.clock.last_real();
        self.events.known.iter().map(move |(event, age)| self.event_record(event, age.now(now)))
    }

    fn event_record(&self, event: &Event, age: Duration) -> Record {
        Record::Event { event: event.clone(), age, datacenter: self.datacenter.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remember(events: &mut Events, time: u64, content: usize) -> bool {
        let event = Event { time, content: content.to_be_bytes().to_vec() };
        events.remember(&event, Age { at: Duration::ZERO, was: Duration::ZERO })
    }

    #[test]
    fn an_event_is_new_once_and_only_near_the_clock() {
        let mut events = Events::default();
        let rows = [(5, 0, true), (5, 0, false), (5, 1, true), (3, 0, true), (600, 0, true)];
        let late = [(5, 0, false), (88, 0, false), (89, 0, true), (89, 0, false)];
        for (time, content, is_new) in rows.into_iter().chain(late) {
            assert_eq!(remember(&mut events, time, content), is_new, "{time} {content}");
        }
        assert_eq!((events.clock(), events.known.len()), (601, 2));
        assert!(remember(&mut events, u64::MAX, 0));
    }

    #[test]
    fn an_event_that_was_forgotten_for_lack_of_room_is_not_new_again() {
        let mut events = Events::default();
        (0..=KNOWN_MAX).for_each(|n| assert!(remember(&mut events, 2 + n as u64 / 10, n)));
        assert_eq!(events.known.len(), KNOWN_MAX + 1 - 10);
        assert!(!remember(&mut events, 2, 0));
    }
}
