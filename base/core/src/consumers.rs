//! Records how far the consumers of a catalog have applied it, such as sinks and the DNS table.
//!
//! A consumer is only called for changes of its keys, so the index of the last view that it applied says little: it also
//! matches all later views in which none of its keys changed. Therefore the publisher records a change for each consumer
//! that it concerns, before the view with the change is visible. A reader first loads a view and then reads the position:
//! if no change up to that view is recorded, there is none.

use algorithms::sync::lock;
use catalog::{Touched, Watch};
use model::Index;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The consumers of one catalog.
#[derive(Default)]
pub struct Consumers {
    others: Mutex<Others>,
    projections: Position,
}

/// The consumers by their keys, so that a write costs nothing for those that it does not concern.
#[derive(Default)]
struct Others {
    /// By the address of the position, which its weak pointer keeps from being reused.
    consumers: BTreeMap<usize, Consumer>,
    by_key: ByWatch,
    by_prefix: ByWatch,
}

type ByWatch = BTreeMap<Watch, BTreeSet<usize>>;

impl Others {
    fn table(&mut self, watch: &Watch) -> &mut ByWatch {
        if matches!(watch, Watch::KvPrefix(_)) { &mut self.by_prefix } else { &mut self.by_key }
    }

    fn remove(&mut self, id: usize) {
        for watch in self.consumers.remove(&id).into_iter().flat_map(|one| one.watches) {
            let table = self.table(&watch);
            if table.get_mut(&watch).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                table.remove(&watch);
            }
        }
    }

    fn concerned(&self, touched: &Touched) -> Vec<usize> {
        if touched.is_everything() || self.consumers.is_empty() {
            return self.consumers.keys().copied().collect();
        }
        let of_keys = touched.keys().filter_map(|key| self.by_key.get(key));
        let prefixes = self.by_prefix.iter().filter(|(prefix, _)| touched.concerns(prefix));
        of_keys.chain(prefixes.map(|(_, ids)| ids)).flatten().copied().collect()
    }
}

/// A consumer of some keys; removed once its position is dropped and it is concerned, or another one is added.
struct Consumer {
    watches: Vec<Watch>,
    position: Weak<Position>,
}

/// How far one consumer has applied the catalog.
#[derive(Default)]
pub struct Position {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// Whether it has applied a view completely.
    has_applied: bool,
    pending: Option<Pending>,
}

/// Changes that are not applied yet.
struct Pending {
    /// The index before the first of them.
    before: Index,
    /// The index of a view that has all of them.
    last: Index,
    /// When the first of them was published.
    since: Instant,
}

impl Consumers {
    /// Adds a consumer of these keys. It must load its first view after this call.
    pub fn add(&self, watches: &[Watch]) -> Arc<Position> {
        let position = Arc::new(Position::default());
        let mut others = lock(&self.others);
        let dropped = others.consumers.iter().filter(|(_, one)| one.position.strong_count() == 0);
        let dropped: Vec<usize> = dropped.map(|(id, _)| *id).collect();
        dropped.into_iter().for_each(|id| others.remove(id));
        drop(others);
        self.rewatch(&position, watches);
        position
    }

    /// Replaces the keys of a consumer. A view that it has loaded before this call may lack changes of the new ones.
    pub fn rewatch(&self, position: &Arc<Position>, watches: &[Watch]) {
        let id = Arc::as_ptr(position).addr();
        let mut others = lock(&self.others);
        others.remove(id);
        for watch in watches {
            others.table(watch).entry(watch.clone()).or_default().insert(id);
        }
        let consumer = Consumer { watches: watches.to_vec(), position: Arc::downgrade(position) };
        others.consumers.insert(id, consumer);
    }

    /// The position of the data that is derived from each view, which includes the DNS table.
    pub fn projections(&self) -> &Position {
        &self.projections
    }

    /// Records the changes between two views, then calls `show` to publish the new one.
    pub fn publish(&self, touched: &Touched, old: Index, new: Index, show: impl FnOnce()) {
        if touched.is_empty() {
            return show();
        }
        // A consumer that is added in the meantime would miss the change and load the old view, so it has to wait.
        let mut others = lock(&self.others);
        self.projections.touch(old, new);
        for id in others.concerned(touched) {
            match others.consumers.get(&id).and_then(|consumer| consumer.position.upgrade()) {
                Some(position) => position.touch(old, new),
                None => others.remove(id),
            }
        }
        show();
    }
}

impl Position {
    fn touch(&self, old: Index, new: Index) {
        let mut state = lock(&self.state);
        let pending = state.pending.get_or_insert_with(|| Pending {
            before: old,
            last: new,
            since: Instant::now(),
        });
        pending.last = pending.last.max(new);
    }

    /// Records that the consumer has applied the view with this index, which it loaded at `began`. If a part is not
    /// applied yet, the consumer does not match this view.
    pub fn applied(&self, index: Index, began: Instant, is_complete: bool) {
        let mut state = lock(&self.state);
        if !is_complete {
            let before = Index(index.0.saturating_sub(1));
            let pending =
                state.pending.get_or_insert(Pending { before, last: index, since: began });
            pending.last = pending.last.max(index);
            return;
        }
        state.has_applied = true;
        state.pending =
            state.pending.take().filter(|pending| pending.last > index).map(|pending| {
                // What is left was published after the view was loaded.
                Pending {
                    before: pending.before.max(index),
                    since: pending.since.max(began),
                    ..pending
                }
            });
        drop(state);
        self.changed.notify_waiters();
    }

    /// The index up to which the consumer matches the catalog; `None` before it has applied a view. `newest` must be the
    /// index of a view that was loaded before this call.
    pub fn index(&self, newest: Index) -> Option<Index> {
        let state = lock(&self.state);
        let matches = state.pending.as_ref().map_or(newest, |pending| pending.before.min(newest));
        state.has_applied.then_some(matches)
    }

    /// How long the consumer has not matched the catalog; `None` if it does.
    pub fn behind(&self) -> Option<Duration> {
        lock(&self.state).pending.as_ref().map(|pending| pending.since.elapsed())
    }

    /// Waits until the consumer matches the catalog up to this index, which must be that of a visible view or lower.
    pub async fn reached(&self, index: Index) {
        loop {
            let changed = self.changed.notified();
            if self.index(index) == Some(index) {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::KvRowKey;
    use doubles::touched_by_put;
    use model::Tenant;
    use std::task::{Context, Waker};

    fn watch(key: &str) -> Watch {
        Watch::Kv(KvRowKey::new(Tenant::DEFAULT, key.as_bytes()))
    }

    fn publish(consumers: &Consumers, key: &str, old: u64, new: u64) {
        consumers.publish(&touched_by_put(key), Index(old), Index(new), || {});
    }

    fn apply(position: &Position, index: u64, is_complete: bool) {
        position.applied(Index(index), Instant::now(), is_complete);
    }

    #[test]
    fn a_consumer_matches_views_that_do_not_concern_it() {
        let consumers = Consumers::default();
        let position = consumers.add(&[watch("a")]);
        assert_eq!(position.index(Index(7)), None, "nothing is applied");
        apply(&position, 7, true);
        publish(&consumers, "b", 7, 9);
        assert_eq!((position.index(Index(9)), position.behind()), (Some(Index(9)), None));
        consumers.publish(&Touched::default(), Index(9), Index(10), || {});
        assert_eq!(position.index(Index(10)), Some(Index(10)));
    }

    /// An entry of a batch has an index between those of two views.
    #[test]
    fn a_consumer_with_a_pending_change_matches_only_the_view_before_it() {
        let consumers = Consumers::default();
        let position = consumers.add(&[watch("a")]);
        apply(&position, 7, true);
        publish(&consumers, "b", 7, 9);
        publish(&consumers, "a", 9, 12);
        publish(&consumers, "a", 12, 13);
        assert_eq!(position.index(Index(13)), Some(Index(9)));
        assert_eq!(position.index(Index(8)), Some(Index(8)), "a reader with an older view");
        assert!(position.behind().is_some());
        apply(&position, 12, true);
        assert_eq!(position.index(Index(13)), Some(Index(12)), "the last change came too late");
        apply(&position, 13, true);
        assert_eq!((position.index(Index(13)), position.behind()), (Some(Index(13)), None));
    }

    #[test]
    fn a_part_that_is_not_applied_counts_as_a_pending_change() {
        let consumers = Consumers::default();
        let position = consumers.add(&[watch("a")]);
        apply(&position, 7, false);
        assert_eq!(position.index(Index(7)), None);
        apply(&position, 7, true);
        apply(&position, 9, false);
        publish(&consumers, "a", 9, 10);
        assert_eq!(position.index(Index(10)), Some(Index(8)));
        apply(&position, 10, true);
        assert_eq!(position.index(Index(10)), Some(Index(10)));
    }

    #[test]
    fn a_change_is_recorded_before_its_view_is_visible() {
        let consumers = Consumers::default();
        let position = consumers.add(&[watch("a")]);
        apply(&position, 1, true);
        let mut during = None;
        let touched = touched_by_put("a");
        consumers.publish(&touched, Index(1), Index(2), || during = position.index(Index(2)));
        assert_eq!(during, Some(Index(1)));
    }

    /// Without the lock, a consumer that is added between the record and the publication would seem to match a view that
    /// it has never seen.
    #[test]
    fn a_consumer_cannot_be_added_while_a_view_is_published() {
        let consumers = Consumers::default();
        consumers.publish(&touched_by_put("a"), Index(1), Index(2), || {
            assert!(consumers.others.try_lock().is_err());
        });
        drop(consumers.add(&[watch("a")]));
        publish(&consumers, "a", 2, 3);
        assert_eq!(lock(&consumers.others).consumers.len(), 0, "a dropped consumer is removed");
    }

    #[tokio::test]
    async fn an_index_is_reached_when_the_change_is_applied() {
        let consumers = Consumers::default();
        let position = consumers.add(&[watch("a")]);
        apply(&position, 1, true);
        publish(&consumers, "a", 1, 2);
        position.reached(Index(1)).await;
        let mut waits = std::pin::pin!(position.reached(Index(2)));
        let mut context = Context::from_waker(Waker::noop());
        assert!(waits.as_mut().poll(&mut context).is_pending());
        apply(&position, 2, true);
        waits.await;
    }
}
