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
    /// The last published set, with the number of reads.
    last: (Arc<Set>, u64),
    counts: HashMap<Service, Count>,
    /// By the key of the item.
    delayed: BTreeMap<Text, Delayed>,
}

/// The instances of a service that are in use, and those that may be soon.
#[derive(Clone, Copy, Default, PartialEq)]
struct Count {
    serving: isize,
    waiting: isize,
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
        let (last, last_reads) = std::mem::replace(&mut self.last, (Arc::clone(set), reads));
        let changes = Vec::from_iter(set.changes(&last));
        let olds = changes.iter().filter_map(|&(key, old, _)| Some((key, old?, old?.whole())));
        let olds = Vec::from_iter(
            olds.map(|(key, old, whole)| (key, old, Vec::from_iter(counts(&whole)))),
        );
        let mut candidates = Vec::new();
        for (key, old, counts) in olds.iter().take_while(|_| reads == last_reads) {
            let mut served = counts.iter().filter(|(_, count)| count.serving > 0);
            candidates.extend(
                served
                    .find(|(service, _)| self.counts.get(service).is_some_and(|it| it.waiting > 0))
                    .map(|(service, _)| (*key, *old, service.clone())),
            );
        }
        self.add(olds.into_iter().flat_map(|(.., counts)| counts), -1);
        for new in changes.iter().filter_map(|&(.., new)| new) {
            self.add(counts(&new.whole()), 1);
        }
        let is_empty =
            |service: &Service| self.counts.get(service).is_some_and(|it| it.serving == 0);
        for (key, old, service) in candidates.into_iter().filter(|(.., service)| is_empty(service))
        {
            self.delayed
                .insert(key.clone(), Delayed { item: old.clone(), service, until: now + DELAY });
        }
        self.delayed.retain(|_, it| now < it.until && is_empty(&it.service));
        let mut filtered = Arc::clone(set);
        self.delayed
            .iter()
            .for_each(|(key, it)| Arc::make_mut(&mut filtered).put(key, it.item.clone()));
        filtered
    }

    /// When the next delay ends.
    pub fn due(&self) -> Option<Instant> {
        self.delayed.values().map(|it| it.until).min()
    }

    fn add(&mut self, counts: impl Iterator<Item = (Service, Count)>, sign: isize) {
        for (service, Count { serving, waiting }) in counts {
            let sum = self.counts.entry(service.clone()).or_default();
            *sum = Count {
                serving: sum.serving + sign * serving,
                waiting: sum.waiting + sign * waiting,
            };
            if *sum == Count::default() {
                self.counts.remove(&service);
            }
        }
    }
}

/// What each instance of a whole item counts. The checks that are run here have no result in it.
fn counts(item: &Item) -> impl Iterator<Item = (Service, Count)> {
    let count = |phase, fails: bool| match phase {
        Phase::Killing | Phase::Unreachable => Count::default(),
        Phase::Running | Phase::Draining if !fails => Count { serving: 1, waiting: 0 },
        _ => Count { serving: 0, waiting: 1 },
    };
    let plain = item.instances.iter().map(|it| &it.registration).map(move |it| {
        let fails = it
            .checks
            .iter()
            .any(|check| check.definition.is_none() && check.status == Status::Critical);
        ((Text::EMPTY, it.instance.service.text().clone()), count(it.instance.phase, fails))
    });
    plain.chain(item.services.iter().flat_map(move |of| {
        of.instances.iter().map(move |it| (of.service.key(), count(it.phase, false)))
    }))
}
