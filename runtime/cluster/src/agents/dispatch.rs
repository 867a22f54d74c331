//! The index from topics to the agents that have them, by which each entry is read once and wakes only those.
//!
//! An agent that nothing has concerned is as current as the index, without any work and without holding a view. The first
//! change that concerns it leaves it the view before that change.

use catalog::{Interest, KvRowKey, Topic, View};
use consensus::Leadership;
use futures_util::future::OptionFuture;
use rutter_core::Reader;
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, watch};

/// So many agents are woken before other tasks run, among them those of the log.
const WOKEN_AT_ONCE: usize = 64;

/// The index of one server.
pub(super) struct Dispatcher {
    reader: Arc<dyn Reader>,
    index: Mutex<Index>,
    /// Notified when there is a first subscriber, or one to wake.
    has_work: Notify,
}

#[derive(Default)]
struct Index {
    /// The newest view that was read; `None` without subscribers.
    view: Option<Arc<View>>,
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    by_topic: HashMap<Topic, HashSet<usize>>,
    /// How many prefixes of each length have subscribers.
    prefix_lengths: BTreeMap<usize, usize>,
    due: VecDeque<Arc<Notify>>,
}

struct Slot {
    /// The view before the first change that has concerned it since it last looked.
    behind: Option<Arc<View>>,
    is_woken: bool,
    signal: Arc<Notify>,
}

/// The place of one agent in the index; it ends when dropped.
pub(super) struct Subscription {
    dispatcher: Arc<Dispatcher>,
    slot: usize,
    signal: Arc<Notify>,
    /// Its topics, each with the number of reasons for it.
    topics: HashMap<Topic, u32>,
}

impl Dispatcher {
    pub fn new(reader: Arc<dyn Reader>) -> Arc<Dispatcher> {
        Arc::new(Dispatcher { reader, index: Mutex::default(), has_work: Notify::new() })
    }

    /// A subscription without topics.
    pub fn subscribe(self: &Arc<Self>) -> Subscription {
        let mut index = self.lock();
        let signal = Arc::new(Notify::new());
        if index.view.is_none() {
            index.view = Some(self.reader.view());
            self.has_work.notify_one();
        }
        let slot = index.free.pop().unwrap_or(index.slots.len());
        if slot == index.slots.len() {
            index.slots.push(None);
        }
        index.slots[slot] =
            Some(Slot { behind: None, is_woken: false, signal: Arc::clone(&signal) });
        Subscription { dispatcher: Arc::clone(self), slot, signal, topics: HashMap::new() }
    }

    /// For ever: reads each new view and wakes the subscribers that it concerns, and all at a change of the leader.
    pub async fn run(&self, mut leadership: watch::Receiver<Leadership>) {
        let mut changes = None;
        loop {
            let due = {
                let mut index = self.lock();
                // A server without agents does nothing for a write.
                changes = index.view.as_ref().map(|_| {
                    changes
                        .unwrap_or_else(|| self.reader.subscribe(&Interest::Everything.watches()))
                });
                index.read(self.reader.view());
                let count = index.due.len().min(WOKEN_AT_ONCE);
                Vec::from_iter(index.due.drain(..count))
            };
            due.iter().for_each(|signal| signal.notify_one());
            if due.len() == WOKEN_AT_ONCE {
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                Some(()) = OptionFuture::from(changes.as_ref().map(|it| it.changed())) => {}
                () = self.has_work.notified() => {}
                Ok(()) = leadership.changed() => {
                    let Index { slots, due, .. } = &mut *self.lock();
                    due.extend(slots.iter().flatten().map(|slot| Arc::clone(&slot.signal)));
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index {
    /// Marks the subscribers that the changes up to this view concern.
    fn read(&mut self, mut now: Arc<View>) {
        let Some(then) = self.view.clone() else { return };
        let has_names = self.by_topic.contains_key(&names());
        if now.position() == then.position() && (then.keeps_service_names() || !has_names) {
            return;
        }
        if has_names {
            now = Arc::new(now.with_service_names(&then));
        }
        let mut topics = HashSet::new();
        now.topics_since(&then, |topic| {
            let subscribed = |it: &Topic| *it == Topic::Everybody || self.by_topic.contains_key(it);
            topics.extend(self.prefixes_of(&topic).filter(subscribed));
            topics.extend(Some(topic).filter(subscribed));
        });
        let Index { slots, by_topic, due, .. } = self;
        for topic in topics {
            let wakes = topic != Topic::AnyEntry;
            let mut mark = |slot: &mut Slot| slot.mark(&then, wakes, due);
            match by_topic.get(&topic) {
                Some(some) => some.iter().for_each(|at| slots[*at].iter_mut().for_each(&mut mark)),
                None => slots.iter_mut().flatten().for_each(mark),
            }
        }
        self.view = Some(now);
    }

    fn prefixes_of<'t>(&'t self, topic: &'t Topic) -> impl Iterator<Item = Topic> {
        let row = if let Topic::Rows(Interest::Key(row)) = topic { Some(row) } else { None };
        row.into_iter().flat_map(|row| {
            let key = row.key.as_bytes();
            let prefixes =
                self.prefix_lengths.range(..=key.len()).map(|(length, _)| &key[..*length]);
            prefixes.map(|prefix| Topic::Rows(Interest::Kv(KvRowKey::new(row.tenant, prefix))))
        })
    }

    fn add(&mut self, topic: Topic, slot: usize) {
        if let Some(length) = prefix_length(&topic) {
            *self.prefix_lengths.entry(length).or_default() += 1;
        }
        self.by_topic.entry(topic).or_default().insert(slot);
    }

    fn remove(&mut self, topic: &Topic, slot: usize) {
        if let Some(length) = prefix_length(topic) {
            let count = self.prefix_lengths.remove(&length).filter(|count| *count > 1);
            self.prefix_lengths.extend(count.map(|count| (length, count - 1)));
        }
        if self.by_topic.get_mut(topic).is_some_and(|all| all.remove(&slot) && all.is_empty()) {
            self.by_topic.remove(topic);
        }
    }

    fn slot(&mut self, at: usize) -> &mut Slot {
        self.slots[at].as_mut().expect("its subscription exists")
    }
}

fn names() -> Topic {
    Topic::Rows(Interest::ServiceNames(model::Tenant::DEFAULT))
}

fn prefix_length(topic: &Topic) -> Option<usize> {
    let Topic::Rows(Interest::Kv(prefix)) = topic else { return None };
    Some(prefix.key.as_bytes().len())
}

impl Slot {
    fn mark(&mut self, before: &Arc<View>, wakes: bool, due: &mut VecDeque<Arc<Notify>>) {
        self.behind.get_or_insert_with(|| Arc::clone(before));
        if wakes && !std::mem::replace(&mut self.is_woken, true) {
            due.push_back(Arc::clone(&self.signal));
        }
    }
}

impl Subscription {
    /// The last view up to which nothing has concerned it since the last call, and the newest view.
    pub fn look(&self) -> [Arc<View>; 2] {
        let mut index = self.dispatcher.lock();
        let was_empty = index.due.is_empty();
        index.read(self.dispatcher.reader.view());
        if was_empty && !index.due.is_empty() {
            self.dispatcher.has_work.notify_one();
        }
        let now = index.view.clone().expect("it has a subscriber");
        let slot = index.slot(self.slot);
        slot.is_woken = false;
        [slot.behind.take().unwrap_or_else(|| Arc::clone(&now)), now]
    }

    /// Adds reasons for topics, and removes some: each comes with whether it is added. They count from the view `since`
    /// on, which [`Subscription::look`] has returned last; without one, from now on.
    pub fn update(&mut self, changes: Vec<(Topic, bool)>, since: Option<&Arc<View>>) {
        if changes.is_empty() {
            return;
        }
        let mut index = self.dispatcher.lock();
        // What has happened so far concerns it by its old topics.
        index.read(self.dispatcher.reader.view());
        for (topic, is_added) in changes {
            match (self.topics.remove(&topic).unwrap_or(0), is_added) {
                (0, true) => {
                    index.add(topic.clone(), self.slot);
                    self.topics.insert(topic, 1);
                }
                (0 | 1, false) => index.remove(&topic, self.slot),
                (count, _) => {
                    _ = self.topics.insert(topic, if is_added { count + 1 } else { count - 1 })
                }
            }
        }
        let is_missed = |since: &&Arc<View>| {
            index.view.as_ref().is_some_and(|now| now.position() != since.position())
        };
        if let Some(since) = since.filter(is_missed) {
            index.slot(self.slot).behind = Some(Arc::clone(since));
            self.signal.notify_one();
        }
        if !index.due.is_empty() {
            self.dispatcher.has_work.notify_one();
        }
    }

    /// Whether it has a topic that does not wake it.
    pub fn is_lazy(&self) -> bool {
        self.topics.contains_key(&Topic::AnyEntry)
    }

    /// Waits until a change may have concerned it, or the leader may have changed.
    pub async fn woken(&self) {
        self.signal.notified().await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut index = self.dispatcher.lock();
        self.topics.keys().for_each(|topic| index.remove(topic, self.slot));
        index.slots[self.slot] = None;
        index.free.push(self.slot);
        if index.free.len() == index.slots.len() {
            *index = Index::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command, KvCondition, KvWrite};
    use doubles::FakeCatalog;
    use model::{KvKey, Owner, Tenant};

    fn row(key: &str) -> KvRowKey {
        KvRowKey::new(Tenant::DEFAULT, key.as_bytes())
    }

    fn put(catalog: &FakeCatalog, key: &str) {
        let value = catalog.view().index().0.to_be_bytes().into();
        let write = KvWrite {
            key: KvKey::new(key.as_bytes()),
            value,
            flags: 0,
            condition: KvCondition::Always,
        };
        catalog.write_as(Owner::http(), vec![Command::KvPut(write)]);
    }

    /// How many entries it is behind.
    fn lag(subscription: &Subscription) -> u64 {
        let [since, now] = subscription.look();
        now.index().0 - since.index().0
    }

    fn start() -> (Arc<FakeCatalog>, Arc<Dispatcher>) {
        let catalog = FakeCatalog::new(Acl::Off);
        put(&catalog, "first");
        let dispatcher = Dispatcher::new(catalog.access().reader);
        (catalog, dispatcher)
    }

    #[test]
    fn a_change_leaves_only_its_subscribers_behind() {
        let (catalog, dispatcher) = start();
        let all = [Interest::Key(row("a/b")), Interest::Kv(row("a/")), Interest::Kv(row("b"))].map(
            |interest| {
                let mut subscription = dispatcher.subscribe();
                subscription.update(vec![(Topic::Rows(interest), true)], None);
                subscription
            },
        );
        for (key, expected) in
            [("c", [0, 0, 0]), ("a/b", [1, 1, 0]), ("a/c", [0, 1, 0]), ("b", [0, 0, 1])]
        {
            put(&catalog, key);
            assert_eq!(all.each_ref().map(lag), expected, "{key}");
        }
        drop(all);
        assert!(dispatcher.lock().view.is_none(), "no view is held without agents");
    }

    #[test]
    fn a_topic_ends_with_its_last_reason_and_misses_nothing_at_its_beginning() {
        let (catalog, dispatcher) = start();
        let mut subscription = dispatcher.subscribe();
        let topic = Topic::Rows(Interest::Kv(row("a")));
        let [_, seen] = subscription.look();
        put(&catalog, "a");
        subscription.update(vec![(topic.clone(), true); 2], Some(&seen));
        assert_eq!(lag(&subscription), 1);
        for expected in [1, 0] {
            subscription.update(vec![(topic.clone(), false)], None);
            put(&catalog, "a");
            assert_eq!(lag(&subscription), expected);
        }
        assert!(dispatcher.lock().prefix_lengths.is_empty());
    }
}
