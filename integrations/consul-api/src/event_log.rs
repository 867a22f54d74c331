//! The user events of this agent, and notifications about new ones.
//!
//! Events are not part of the replicated state. They are broadcast, and each agent keeps those that are
//! addressed to it. So the index of a list only identifies the newest event, and indexes do not increase.
//! Gossip assigns the times; a node without it has a clock of its own.

mod format;

use algorithms::sync::lock;
use bytes::Bytes;
use rutter_core::GossipPool;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::watch;
use uuid::Uuid;

/// The most events that are kept; the oldest are dropped.
const KEPT: usize = 256;

/// The event by which Consul's `exec` starts programs. It has no effect here, and is not listed, as in Consul.
const REMOTE_EXEC: &str = "_rexec";

/// A user event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The id.
    pub id: Uuid,
    /// The name.
    pub name: String,
    /// The payload; may be empty.
    pub payload: Bytes,
    /// A regular expression for the names of the nodes that it is addressed to; empty for all.
    pub node: String,
    /// A regular expression for the services that those nodes must have.
    pub service: String,
    /// A regular expression for the tags that those services must have.
    pub tag: String,
    /// The Lamport time; 0 before it is fired.
    pub time: u64,
}

/// The newest events, oldest first, and the Lamport clock.
#[derive(Debug)]
struct Ring {
    events: VecDeque<Arc<Event>>,
    clock: u64,
}

impl Ring {
    /// Returns the time for the next event of this node.
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn keep(&mut self, event: Event) {
        self.clock = self.clock.max(event.time);
        if self.events.len() == KEPT {
            self.events.pop_front();
        }
        self.events.push_back(Arc::new(event));
    }
}

/// The index of a list: the XOR of the two halves of the newest event's id; 1 if the list is empty.
pub fn index(newest: Option<&Event>) -> u64 {
    let Some(event) = newest else { return 1 };
    let (high, low) = event.id.as_u64_pair();
    (high ^ low).max(1)
}

/// The user events of this agent.
pub struct Events {
    /// Poisoning is ignored, because each change under the lock is a single step.
    ring: Mutex<Ring>,
    changed: watch::Sender<()>,
    pool: Option<Arc<dyn GossipPool>>,
}

impl Events {
    /// No events yet; those that are fired are sent to this pool.
    pub fn new(pool: Option<Arc<dyn GossipPool>>) -> Events {
        // The clock starts at 1, as Serf's does, so the first event has time 2.
        let ring = Mutex::new(Ring { events: VecDeque::new(), clock: 1 });
        Events { ring, changed: watch::Sender::new(()), pool }
    }

    /// Fires an event: sends it to the other nodes, and keeps it if it is addressed to this one. Returns false if it is
    /// too long for gossip.
    ///
    /// Both happen under one lock, so that concurrent events are kept in the order of their times.
    pub fn fire(&self, event: Event, is_for_this_node: bool) -> bool {
        let mut ring = lock(&self.ring);
        let time = match &self.pool {
            Some(pool) => event.encode().and_then(|content| pool.fire(content)),
            None => Some(ring.tick()),
        };
        if is_for_this_node && let Some(time) = time {
            self.keep(ring, Event { time, ..event });
        }
        time.is_some()
    }

    /// Keeps an event of another node.
    pub fn receive(&self, event: Event) {
        self.keep(lock(&self.ring), event);
    }

    /// Keeps an event that has its time, and notifies subscribers.
    fn keep(&self, mut ring: MutexGuard<'_, Ring>, event: Event) {
        if event.name == REMOTE_EXEC {
            return;
        }
        ring.keep(event);
        drop(ring);
        self.changed.send_replace(());
    }

    /// The events with this name, or all events, oldest first.
    pub fn list(&self, name: Option<&str>) -> Vec<Arc<Event>> {
        let desired = |event: &&Arc<Event>| name.is_none_or(|name| event.name == name);
        lock(&self.ring).events.iter().filter(desired).cloned().collect()
    }

    /// A receiver that is notified of each event kept from now on.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(n: u128, name: &str) -> Event {
        Event {
            id: Uuid::from_u128(n),
            name: name.to_owned(),
            payload: Bytes::new(),
            node: String::new(),
            service: String::new(),
            tag: String::new(),
            time: 0,
        }
    }

    #[test]
    fn the_index_of_a_list_identifies_its_newest_event() {
        let events = Events::new(None);
        assert_eq!(index(None), 1);
        events.fire(event((5 << 64) | 3, "a"), true);
        events.fire(event((9 << 64) | 1, "b"), true);
        let newest = |name| index(events.list(name).last().map(|event| &**event));
        assert_eq!((newest(Some("a")), newest(Some("b")), newest(None)), (5 ^ 3, 9 ^ 1, 9 ^ 1));
        assert_eq!(newest(Some("c")), 1);
        assert_eq!(index(Some(&event((7 << 64) | 7, "x"))), 1, "never 0");
    }

    #[test]
    fn events_for_other_nodes_advance_the_clock() {
        let events = Events::new(None);
        events.fire(event(1, "a"), true);
        events.fire(event(2, "b"), false);
        events.fire(event(3, "c"), true);
        events.receive(Event { time: 40, ..event(4, "d") });
        events.receive(event(9, REMOTE_EXEC));
        events.fire(event(5, "e"), true);
        let times: Vec<u64> = events.list(None).iter().map(|event| event.time).collect();
        assert_eq!(times, [2, 4, 40, 41]);
    }

    #[test]
    fn concurrent_events_are_kept_in_the_order_of_their_times() {
        let events = Events::new(None);
        let start = std::sync::Barrier::new(4);
        for round in 0..50 {
            std::thread::scope(|scope| {
                for thread in 0..4 {
                    let events = &events;
                    let start = &start;
                    scope.spawn(move || {
                        start.wait();
                        for n in 0..50 {
                            events.fire(event((round << 32) | (thread << 16) | n, "a"), true);
                        }
                    });
                }
            });
            let times: Vec<u64> = events.list(None).iter().map(|event| event.time).collect();
            assert!(times.is_sorted(), "round {round}: {times:?}");
        }
    }

    #[test]
    fn the_oldest_events_are_dropped() {
        let events = Events::new(None);
        for n in 0..300 {
            events.fire(event(n, "a"), true);
        }
        let kept = events.list(None);
        assert_eq!((kept.len(), kept[0].id), (KEPT, Uuid::from_u128(44)));
    }

    #[test]
    fn subscribers_are_notified_of_kept_events() {
        let events = Events::new(None);
        let waiting = events.subscribe();
        events.fire(event(1, "a"), false);
        assert!(!waiting.has_changed().unwrap());
        events.fire(event(2, "a"), true);
        assert!(waiting.has_changed().unwrap());
    }
}
