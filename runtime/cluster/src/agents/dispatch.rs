//! Finds the agents that a change concerns, so that a server reads each entry once and wakes only those agents.
//!
//! Each agent subscribes to topics. While none of them changes, the agent costs no work and holds no view. At the
//! first change it is given the view before that change, from which its feed later computes the difference.

use algorithms::sync::lock;
use catalog::{Interest, KvRowKey, Topic, View};
use consensus::Leadership;
use futures_util::future::OptionFuture;
use rutter_core::CatalogReader;
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tracing::debug;

/// How many agents are woken before the dispatcher yields, so that other tasks, such as the Raft log's, can run.
const WOKEN_AT_ONCE: usize = 64;

/// The most changed topics that are listed for one subscriber. With more, it is unlikely to share its changes anyway.
const MAX_CHANGED_TOPICS: usize = 32;

/// All topics of a subscriber that have changed in a window; `None` if they are not known.
pub(super) type ChangedTopics = Option<Vec<Arc<Topic>>>;

/// Wakes the feeds of one server when their topics change.
pub(super) struct Dispatcher {
    reader: Arc<dyn CatalogReader>,
    index: Mutex<Index>,
    /// Notified when the first subscriber arrives, or when a subscriber must be woken.
    has_work: Notify,
}

/// The subscribers by topic. A subscriber is identified by its position in `slots`.
#[derive(Default)]
struct Index {
    /// The newest view that was read; `None` without subscribers.
    view: Option<Arc<View>>,
    slots: Vec<Option<Slot>>,
    /// The positions in `slots` that can be used again.
    free: Vec<usize>,
    by_topic: HashMap<Topic, HashSet<usize>>,
    /// The number of subscriptions to KV prefixes of each length. A changed key is looked up only
    /// at these lengths.
    prefix_lengths: BTreeMap<usize, usize>,
    /// The signals of the subscribers that have yet to be woken.
    due: VecDeque<Arc<Notify>>,
}

/// What has happened to one subscriber since it last advanced.
struct Slot {
    /// The view before the first change that has concerned it.
    behind: Option<Arc<View>>,
    changed: ChangedTopics,
    /// Whether a change has put its signal into the queue already.
    is_woken: bool,
    signal: Arc<Notify>,
}

/// The place of one agent in the index; it ends when dropped.
pub(super) struct Subscription {
    dispatcher: Arc<Dispatcher>,
    slot: usize,
    signal: Arc<Notify>,
    /// Its topics, with a reference count, because several interests can need the same topic.
    topics: HashMap<Topic, u32>,
}

/// The part of the history that a subscriber has yet to examine.
pub(super) struct Window {
    /// The last view up to which no change has concerned the subscriber.
    pub since: Arc<View>,
    /// The newest view; the same `Arc` as `since` if no change has concerned the subscriber.
    pub now: Arc<View>,
    pub changed: ChangedTopics,
}

/// Adds or removes one reference to a topic.
#[derive(Clone)]
pub(super) enum TopicChange {
    Add(Topic),
    Remove(Topic),
}

impl Dispatcher {
    pub fn new(reader: Arc<dyn CatalogReader>) -> Arc<Dispatcher> {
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
        index.slots[slot] = Some(Slot {
            behind: None,
            changed: Some(Vec::new()),
            is_woken: false,
            signal: Arc::clone(&signal),
        });

        Subscription { dispatcher: Arc::clone(self), slot, signal, topics: HashMap::new() }
    }

    /// Reads each new view and wakes the subscribers that it concerns. A change of leader wakes all of them. Never
    /// returns.
    pub async fn run(&self, mut leadership: watch::Receiver<Leadership>) {
        let mut changes = None;
        loop {
            let due = {
                let mut index = self.lock();
                if index.view.is_none() {
                    // Unsubscribe, so that a server without agents does nothing for a write.
                    changes = None;
                } else if changes.is_none() {
                    changes = Some(self.reader.subscribe(&Interest::Everything.watches()));
                }

                index.read(self.reader.view());
                let count = index.due.len().min(WOKEN_AT_ONCE);
                Vec::from_iter(index.due.drain(..count))
            };

            for signal in &due {
                signal.notify_one();
            }
            if due.len() == WOKEN_AT_ONCE {
                tokio::task::yield_now().await;
                continue;
            }

            tokio::select! {
                Some(()) = OptionFuture::from(changes.as_ref().map(|it| it.changed())) => {}
                () = self.has_work.notified() => {}
                Ok(()) = leadership.changed() => {
                    debug!("leadership changed; waking all feeds");
                    let Index { slots, due, .. } = &mut *self.lock();
                    due.extend(slots.iter().flatten().map(|slot| Arc::clone(&slot.signal)));
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }
}

impl Index {
    /// Marks the subscribers that the changes up to this view concern.
    fn read(&mut self, mut now: Arc<View>) {
        let Some(then) = self.view.clone() else { return };

        // Views keep the names of services only on demand. So the first subscriber to the names needs
        // a new view, even if the position is the same.
        let needs_names = self.by_topic.contains_key(&service_names_topic());
        let is_same = Arc::ptr_eq(&now, &then) || now.position() == then.position();
        if is_same && (then.keeps_service_names() || !needs_names) {
            return;
        }
        if needs_names {
            now = Arc::new(now.with_service_names(&then));
        }

        for topic in self.changed_topics(&then, &now) {
            self.mark_subscribers(&Arc::new(topic), &then);
        }
        self.view = Some(now);
    }

    /// The topics that have changed between two views, and that have subscribers.
    fn changed_topics(&self, then: &View, now: &View) -> HashSet<Topic> {
        let has_subscribers =
            |topic: &Topic| *topic == Topic::Everybody || self.by_topic.contains_key(topic);

        let mut topics = HashSet::new();
        now.topics_since(then, |topic| {
            topics.extend(self.prefixes_of(&topic).filter(has_subscribers));
            if has_subscribers(&topic) {
                topics.insert(topic);
            }
        });
        topics
    }

    /// Notes for each subscriber of a topic that it has changed after the view `before`.
    fn mark_subscribers(&mut self, topic: &Arc<Topic>, before: &Arc<View>) {
        match self.by_topic.get(&**topic) {
            Some(subscribers) => {
                for at in subscribers {
                    if let Some(slot) = &mut self.slots[*at] {
                        slot.mark(topic, before, &mut self.due);
                    }
                }
            }
            // `Topic::Everybody`, which needs no subscription.
            None => {
                for slot in self.slots.iter_mut().flatten() {
                    slot.mark(topic, before, &mut self.due);
                }
            }
        }
    }

    /// If the topic is a key, the topics of its prefixes that may have subscribers.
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
        if let Some(length) = prefix_length(topic)
            && let Some(count) = self.prefix_lengths.get_mut(&length)
        {
            *count -= 1;
            if *count == 0 {
                self.prefix_lengths.remove(&length);
            }
        }

        if let Some(subscribers) = self.by_topic.get_mut(topic) {
            subscribers.remove(&slot);
            if subscribers.is_empty() {
                self.by_topic.remove(topic);
            }
        }
    }

    fn slot(&mut self, at: usize) -> &mut Slot {
        self.slots[at].as_mut().expect("its subscription exists")
    }
}

fn service_names_topic() -> Topic {
    Topic::Rows(Interest::ServiceNames(model::Tenant::DEFAULT))
}

fn prefix_length(topic: &Topic) -> Option<usize> {
    let Topic::Rows(Interest::Kv(prefix)) = topic else { return None };
    Some(prefix.key.as_bytes().len())
}

impl Slot {
    /// Records that a topic of this subscriber has changed after the view `before`, and queues its signal once.
    fn mark(&mut self, topic: &Arc<Topic>, before: &Arc<View>, due: &mut VecDeque<Arc<Notify>>) {
        self.behind.get_or_insert_with(|| Arc::clone(before));

        match &mut self.changed {
            Some(changed) if changed.contains(topic) => {}
            Some(changed) if changed.len() < MAX_CHANGED_TOPICS => changed.push(Arc::clone(topic)),
            _ => self.changed = None,
        }

        // This topic changes with every entry, so its subscribers wait for their next heartbeat.
        if **topic != Topic::AnyEntry && !self.is_woken {
            self.is_woken = true;
            due.push_back(Arc::clone(&self.signal));
        }
    }
}

impl Subscription {
    /// Moves this subscriber to the newest view, and returns what it has passed since the last call.
    pub fn advance(&self) -> Window {
        let mut index = self.dispatcher.lock();

        // The dispatcher's task may not have read the newest view yet. Reading it here can make other
        // subscribers due, which only that task wakes.
        let was_empty = index.due.is_empty();
        index.read(self.dispatcher.reader.view());
        if was_empty && !index.due.is_empty() {
            self.dispatcher.has_work.notify_one();
        }

        let now = index.view.clone().expect("it has a subscriber");
        let slot = index.slot(self.slot);
        slot.is_woken = false;
        let since = slot.behind.take().unwrap_or_else(|| Arc::clone(&now));
        let changed = slot.changed.replace(Vec::new());
        Window { since, now, changed }
    }

    /// Changes the topics, with effect from now on or from the view `since`, which must be the newest
    /// view that [`Subscription::advance`] has returned.
    pub fn update(&mut self, changes: Vec<TopicChange>, since: Option<&Arc<View>>) {
        if changes.is_empty() {
            return;
        }

        // What has happened so far must be judged by the old topics.
        let mut index = self.dispatcher.lock();
        index.read(self.dispatcher.reader.view());

        for change in changes {
            match change {
                TopicChange::Add(topic) => match self.topics.get_mut(&topic) {
                    Some(count) => *count += 1,
                    None => {
                        index.add(topic.clone(), self.slot);
                        self.topics.insert(topic, 1);
                    }
                },
                TopicChange::Remove(topic) => match self.topics.get_mut(&topic) {
                    Some(count) if *count > 1 => *count -= 1,
                    _ => {
                        self.topics.remove(&topic);
                        index.remove(&topic, self.slot);
                    }
                },
            }
        }

        // The entries after `since` were not matched against the new topics, and may concern them.
        if let Some(since) = since
            && index.view.as_ref().is_some_and(|now| now.position() != since.position())
        {
            index.slot(self.slot).behind = Some(Arc::clone(since));
            self.signal.notify_one();
        }

        // The pending window was matched against the old topics, so its list may lack some of the new topics.
        let slot = index.slot(self.slot);
        if slot.behind.is_some() {
            slot.changed = None;
        }

        if !index.due.is_empty() {
            self.dispatcher.has_work.notify_one();
        }
    }

    /// Whether some changes concern this subscriber without waking it, so that it finds them only at its next
    /// heartbeat.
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
        for topic in self.topics.keys() {
            index.remove(topic, self.slot);
        }
        index.slots[self.slot] = None;
        index.free.push(self.slot);

        // Without subscribers nothing replaces the view, which would keep old rows in memory.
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
        let Window { since, now, .. } = subscription.advance();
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
                subscription.update(vec![TopicChange::Add(Topic::Rows(interest))], None);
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
    fn a_window_lists_its_topics_unless_they_are_many_or_the_subscription_has_changed() {
        let (catalog, dispatcher) = start();
        let topic = |number: usize| Topic::Rows(Interest::Key(row(&number.to_string())));
        let mut subscription = dispatcher.subscribe();
        subscription
            .update((0..=MAX_CHANGED_TOPICS).map(topic).map(TopicChange::Add).collect(), None);

        for key in ["1", "other", "1"] {
            put(&catalog, key);
        }
        assert_eq!(subscription.advance().changed, Some(vec![Arc::new(topic(1))]));

        (0..=MAX_CHANGED_TOPICS).for_each(|number| put(&catalog, &number.to_string()));
        assert_eq!(subscription.advance().changed, None);

        put(&catalog, "1");
        subscription.update(vec![TopicChange::Add(Topic::Rows(Interest::Kv(row(""))))], None);
        assert_eq!(subscription.advance().changed, None);
        assert_eq!(subscription.advance().changed, Some(Vec::new()));
    }

    #[test]
    fn a_topic_ends_with_its_last_reason_and_misses_nothing_at_its_beginning() {
        let (catalog, dispatcher) = start();
        let mut subscription = dispatcher.subscribe();
        let topic = Topic::Rows(Interest::Kv(row("a")));
        let seen = subscription.advance().now;
        put(&catalog, "a");
        subscription.update(vec![TopicChange::Add(topic.clone()); 2], Some(&seen));
        assert_eq!(lag(&subscription), 1);
        for expected in [1, 0] {
            subscription.update(vec![TopicChange::Remove(topic.clone())], None);
            put(&catalog, "a");
            assert_eq!(lag(&subscription), expected);
        }
        assert!(dispatcher.lock().prefix_lengths.is_empty());
    }
}
