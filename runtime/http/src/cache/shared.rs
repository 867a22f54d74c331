//! Responses that are too large for the cache, shared by concurrent requests.
//!
//! The requests that send such a response keep it alive, and others find it here meanwhile. Blocking queries
//! that wait for a change of the same read form a group. The first one that sees the change stores the new
//! response in the group, which keeps it until the last one has read it.

use super::{CachedRead, OwnedKey, ReadInfo, ReadKey};
use crate::read::Body;
use crate::streaming::{Fingerprint, LongList};
use algorithms::sync::lock;
use bytes::Bytes;
use foldhash::quality::RandomState;
use rutter_core::KeyVersions;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// The shared responses, and the groups of waiting requests.
#[derive(Default)]
pub(super) struct SharedResponses(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    responses: HashMap<u64, SharedResponse, RandomState>,
    groups: HashMap<u64, Weak<WaiterGroup>, RandomState>,
    /// The number of entries at which dropped ones are removed.
    capacity: usize,
}

struct SharedResponse {
    key: OwnedKey,
    info: Arc<ReadInfo>,
    body: WeakBody,
}

/// A body that is kept alive by the requests that send it.
enum WeakBody {
    Text(Weak<Bytes>),
    Long(Weak<LongList>, Arc<Fingerprint>),
}

/// A text that is shared by the requests that send it.
struct SharedText(Arc<Bytes>);

impl AsRef<[u8]> for SharedText {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl WeakBody {
    fn is_alive(&self) -> bool {
        match self {
            WeakBody::Text(text) => text.strong_count() > 0,
            WeakBody::Long(long, _) => long.strong_count() > 0,
        }
    }

    fn upgrade(&self) -> Option<Body> {
        match self {
            WeakBody::Text(text) => text.upgrade().map(shared_body),
            WeakBody::Long(long, _) => long.upgrade().map(Body::Long),
        }
    }
}

fn shared_body(text: Arc<Bytes>) -> Body {
    Body::Json(Bytes::from_owner(SharedText(text)))
}

/// The blocking queries that wait for a change of the same read, and the new response.
#[derive(Default)]
pub struct WaiterGroup(Mutex<Option<Body>>);

impl SharedResponses {
    pub fn find(&self, hash: u64, key: &ReadKey) -> Option<CachedRead> {
        let entries = self.lock();
        let response = entries.responses.get(&hash).filter(|response| response.key.equals(key))?;
        Some(CachedRead { body: response.body.upgrade()?, info: Arc::clone(&response.info) })
    }

    /// Stores a response for as long as the returned body is alive.
    ///
    /// The fingerprint of a long list requires rendering all of it, and blocking queries that begin to wait
    /// need nothing else of the list. So it is taken over from the previous response if that has the same
    /// content.
    pub fn store(&self, hash: u64, key: &ReadKey, read: CachedRead, marks: &KeyVersions) -> Body {
        let mut entries = self.lock();
        let (body, to_send) = match read.body {
            Body::Json(text) => {
                let text = Arc::new(text);
                (WeakBody::Text(Arc::downgrade(&text)), shared_body(text))
            }
            Body::Long(long) => {
                let previous =
                    entries.responses.get(&hash).filter(|previous| previous.key.equals(key));
                let previous =
                    previous.filter(|previous| previous.info.has_same_content(&read.info, marks));
                let same = previous.and_then(|previous| match &previous.body {
                    WeakBody::Long(_, fingerprint) => Some(Arc::clone(fingerprint)),
                    WeakBody::Text(_) => None,
                });
                (
                    WeakBody::Long(Arc::downgrade(&long), long.share_fingerprint(same)),
                    Body::Long(long),
                )
            }
            other => return other,
        };
        entries
            .responses
            .insert(hash, SharedResponse { key: key.to_owned(), info: read.info, body });
        entries.remove_dropped();
        to_send
    }

    /// Joins the group of a read that has no new response yet.
    pub fn join(&self, hash: u64) -> Arc<WaiterGroup> {
        let mut entries = self.lock();
        let group = entries.groups.get(&hash).and_then(Weak::upgrade);
        group.filter(|group| group.lock().is_none()).unwrap_or_else(|| {
            let group = Arc::default();
            entries.groups.insert(hash, Arc::downgrade(&group));
            entries.remove_dropped();
            group
        })
    }

    /// Poisoning is ignored, because each change under the lock is a single step.
    fn lock(&self) -> MutexGuard<'_, Entries> {
        lock(&self.0)
    }
}

impl Entries {
    /// Removes dropped entries whenever the number of entries has doubled.
    fn remove_dropped(&mut self) {
        if self.responses.len() + self.groups.len() <= self.capacity {
            return;
        }
        self.responses.retain(|_, response| response.body.is_alive());
        self.groups.retain(|_, group| group.strong_count() > 0);
        self.capacity = 2 * (self.responses.len() + self.groups.len()).max(MIN_CAPACITY);
    }
}

const MIN_CAPACITY: usize = 16;

impl WaiterGroup {
    /// Keeps the new response until the group is dropped.
    pub fn set(&self, response: &Body) {
        *self.lock() = Some(response.clone());
    }

    fn lock(&self) -> MutexGuard<'_, Option<Body>> {
        lock(&self.0)
    }
}
