//! Keeps a service from being empty in a rollout. Pure.
//!
//! An orchestrator stops the old task as soon as the new one is ready. The stop has an event, but the readiness often has
//! none, and is known only with the next poll. So an event that takes the last instance of a service out of use, while
//! another one waits, is delayed for the time of such a poll. Other services are not.

use model::{Phase, Status, Text};
use rutter_core::{Item, Set};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest delay. Sources poll a task that waits once a second.
const DELAY: Duration = Duration::from_millis(1500);

/// A service: its namespace, if it has one, and its name.
type Service = (Text, Text);

/// The delays of one source.
#[derive(Default)]
pub struct Handover {
    last: Publication,
    /// The sums over the last published set. A service that counts nothing has no entry.
    counts: HashMap<Service, Count>,
    /// By the key of the item.
    delayed: BTreeMap<Text, Delayed>,
}

/// A set as the source published it, without delays.
#[derive(Default)]
struct Publication {
    set: Arc<Set>,
    /// How many times the source had been read. A poll raises this number, and an event does not.
    reads: u64,
}

/// The instances of a service that are in use, and those that may be soon.
#[derive(Clone, Copy, Default, PartialEq)]
struct Count {
    serving: isize,
    waiting: isize,
}

/// The earlier version of an item that has changed or was removed.
struct Replaced<'s> {
    key: &'s Text,
    item: &'s Item,
    /// What each of its instances counted.
    counts: Vec<(Service, Count)>,
}

/// A replaced item that stays in the set if its service turns out to have no other instance in use.
struct Candidate<'s> {
    key: &'s Text,
    item: &'s Item,
    service: Service,
}

struct Delayed {
    /// The item before the event.
    item: Item,
    service: Service,
    until: Instant,
}

impl Handover {
    /// The published set without the changes that are delayed.
    pub fn filter(&mut self, set: &Arc<Set>, reads: u64, now: Instant) -> Arc<Set> {
        let last = std::mem::replace(&mut self.last, Publication { set: Arc::clone(set), reads });

        let mut replaced = Vec::new();
        let mut added: Vec<&Item> = Vec::new();
        for (key, old, new) in set.changes(&last.set) {
            if let Some(item) = old {
                let counts = instance_counts(&item.whole()).collect();
                replaced.push(Replaced { key, item, counts });
            }
            added.extend(new);
        }

        // A poll already has the readiness for which a delay would wait, so only events are delayed. The candidates are
        // chosen before the counts change, because the successor must have been waiting before the event.
        let is_event = reads == last.reads;
        let mut candidates = Vec::new();
        if is_event {
            candidates.extend(replaced.iter().filter_map(|old| self.candidate(old)));
        }

        for old in replaced {
            self.add(old.counts.into_iter(), -1);
        }
        for new in added {
            self.add(instance_counts(&new.whole()), 1);
        }

        self.update_delays(candidates, now);

        let mut filtered = Arc::clone(set);
        for (key, delayed) in &self.delayed {
            Arc::make_mut(&mut filtered).put(key, delayed.item.clone());
        }
        filtered
    }

    /// When the next delay ends.
    pub fn due(&self) -> Option<Instant> {
        self.delayed.values().map(|delayed| delayed.until).min()
    }

    /// `None` unless the item served a service in which an instance waits.
    fn candidate<'s>(&self, old: &Replaced<'s>) -> Option<Candidate<'s>> {
        let has_waiting =
            |service: &Service| self.counts.get(service).is_some_and(|sum| sum.waiting > 0);
        let (service, _) =
            old.counts.iter().find(|(service, count)| count.serving > 0 && has_waiting(service))?;

        Some(Candidate { key: old.key, item: old.item, service: service.clone() })
    }

    /// Delays the candidates whose service would be empty, and ends the delays that have expired or are no longer needed.
    fn update_delays(&mut self, candidates: Vec<Candidate<'_>>, now: Instant) {
        // A service without an entry has no waiting instance either, so a delay would not help it.
        let only_waits =
            |service: &Service| self.counts.get(service).is_some_and(|sum| sum.serving == 0);

        for Candidate { key, item, service } in candidates {
            if only_waits(&service) {
                let delayed = Delayed { item: item.clone(), service, until: now + DELAY };
                self.delayed.insert(key.clone(), delayed);
            }
        }

        self.delayed.retain(|_, delayed| now < delayed.until && only_waits(&delayed.service));
    }

    /// Adds counts to the sums of their services, or subtracts them if `sign` is -1.
    fn add(&mut self, counts: impl Iterator<Item = (Service, Count)>, sign: isize) {
        for (service, count) in counts {
            let sum = self.counts.entry(service.clone()).or_default();
            sum.serving += sign * count.serving;
            sum.waiting += sign * count.waiting;

            if *sum == Count::default() {
                self.counts.remove(&service);
            }
        }
    }
}

impl Count {
    /// What a single instance counts.
    fn of(phase: Phase, is_failing: bool) -> Count {
        match phase {
            Phase::Killing | Phase::Unreachable => Count::default(),
            Phase::Running | Phase::Draining if !is_failing => Count { serving: 1, waiting: 0 },
            _ => Count { serving: 0, waiting: 1 },
        }
    }
}

/// What each instance of a whole item counts.
fn instance_counts(item: &Item) -> impl Iterator<Item = (Service, Count)> {
    let plain = item.instances.iter().map(|listed| {
        let instance = &listed.registration.instance;
        let service = (Text::EMPTY, instance.service.text().clone());

        // A check with a definition is run here, so the item does not have its result.
        let mut reported = listed.registration.checks.iter().filter(|it| it.definition.is_none());
        let is_failing = reported.any(|check| check.status == Status::Critical);

        (service, Count::of(instance.phase, is_failing))
    });

    let in_namespaces = item.services.iter().flat_map(|of| {
        of.instances.iter().map(move |it| (of.service.key(), Count::of(it.phase, false)))
    });

    plain.chain(in_namespaces)
}
