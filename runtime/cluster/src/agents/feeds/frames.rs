//! Collects and encodes a change once for all agents that it concerns in the same way.
//!
//! A *frame* holds the changes of some interests between two views. Frames ignore permissions, so the catalog tests each
//! agent against the rows of a frame before the agent gets it. Decision 0043.

use crate::agents::encoded::{EncodedChanges, EncodingCache};
use crate::agents::feed::Step;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::{Interest, Interests, SharedChanges, View};
use model::Index;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

/// The most bytes of all frames. At the limit they are dropped, and made again when an agent needs them.
const MAX_BYTES: usize = 8 << 20;
/// The overhead that is counted for each frame, in addition to its encoded length.
const FRAME_BYTES: usize = 2 << 10;

/// Turns the steps of agents into bytes.
#[derive(Default)]
pub(super) struct Frames {
    latest: Mutex<Latest>,
    encodings: EncodingCache,
}

/// The frames that end at one view. Agents always advance to the newest view, so older frames are of no use.
#[derive(Default)]
struct Latest {
    view: Weak<View>,
    /// `None` stands for changes that cannot be shared, so that only one agent pays for finding that out.
    frames: HashMap<FrameKey, Option<Arc<Frame>>>,
    bytes: usize,
}

#[derive(PartialEq, Eq, Hash)]
struct FrameKey {
    since: Index,
    concerned: Vec<Interest>,
}

struct Frame {
    changes: SharedChanges,
    items: Bytes,
}

/// The changes of one step of one agent.
pub(super) struct Update {
    pub encoded: EncodedChanges,
    pub rows: usize,
    /// Whether the agent learns nothing but the position.
    pub is_empty: bool,
    pub is_shared: bool,
}

impl Frames {
    /// The changes of a step for an agent with the interests `held`; `None` if the history does not have them all.
    pub fn update(&self, step: &Step, held: &Interests) -> Option<Update> {
        if let Some(update) = self.shared_update(step, held) {
            return Some(update);
        }
        if !step.continues() {
            return None;
        }

        let changes = step.changes(held, &[]);
        Some(Update {
            encoded: self.encodings.encode(&changes),
            rows: changes.rows(),
            is_empty: changes.is_empty(),
            is_shared: false,
        })
    }

    /// Drops what may keep rows in memory that the catalog no longer has.
    pub fn age(&self) {
        *lock(&self.latest) = Latest::default();
        self.encodings.age();
    }

    fn shared_update(&self, step: &Step, held: &Interests) -> Option<Update> {
        let since = step.old_view.as_deref()?;
        let topics = step.changed_topics.as_ref()?;
        let concerned = held.concerned_by(topics.iter().map(Arc::as_ref))?;
        if !concerned.iter().all(|interest| step.visibility.may_share(interest)) {
            return None;
        }

        let frame = self.frame(since, &step.view, concerned)?;
        let head = frame.changes.admit(since, &step.view, held, &step.visibility)?;

        let changes = frame.changes.unfiltered();
        Some(Update {
            encoded: EncodedChanges { head: head.into(), items: frame.items.clone() },
            rows: changes.rows(),
            is_empty: changes.is_empty(),
            is_shared: true,
        })
    }

    fn frame(
        &self,
        since: &View,
        view: &Arc<View>,
        concerned: Vec<Interest>,
    ) -> Option<Arc<Frame>> {
        let key = FrameKey { since: since.index(), concerned };
        {
            let latest = lock(&self.latest);
            if latest.ends_at(view)
                && let Some(frame) = latest.frames.get(&key)
            {
                return frame.clone();
            }
        }

        // The lock is free meanwhile, so a large frame delays no other agent. Two threads may make the same frame.
        let frame = view.shared_changes(since, &key.concerned).map(|changes| {
            let items = self.encodings.items(changes.unfiltered());
            Arc::new(Frame { changes, items })
        });

        let mut latest = lock(&self.latest);
        if !latest.ends_at(view) || latest.bytes > MAX_BYTES {
            *latest = Latest { view: Arc::downgrade(view), ..Latest::default() };
        }
        latest.bytes += FRAME_BYTES + frame.as_ref().map_or(0, |frame| frame.items.len());
        latest.frames.insert(key, frame.clone());
        frame
    }
}

impl Latest {
    /// The weak reference keeps the allocation, so no other view can get the same address.
    fn ends_at(&self, view: &Arc<View>) -> bool {
        std::ptr::eq(self.view.as_ptr(), Arc::as_ptr(view))
    }
}

#[cfg(test)]
mod tests;
