//! A cache of rendered responses to reads, and of rendered rows.
//!
//! A cached response is used only while none of the catalog keys that it was made from has changed
//! ([`rutter_core::KeyVersions`]), so it is never older than the caller's view. A row is its own key, because rows are
//! immutable. A *view* is an immutable snapshot of the catalog.
//!
//! | module | contains |
//! |---|---|
//! | `key` | what a response depends on, and which tokens share it |
//! | `chunks` | the text of long lists, shared by content |
//! | `finished` | whole responses with their headers, for requests that are repeated |
//! | `rows` | the text of single rows |
//! | `shared` | large responses that concurrent requests share although they cannot be cached |
//! | `store` | the limit in bytes, and eviction |

mod chunks;
mod finished;
mod key;
mod metrics;
mod rows;
mod shared;
mod store;

pub(crate) use chunks::{Chunk, Chunks, MAX_KEPT};
pub(crate) use finished::{FinishedRead, RequestKey};
pub use key::{Audience, ReadKey};
pub use metrics::Metrics;
pub use rows::AnyRow;
pub use shared::WaiterGroup;

use crate::answer::Encoding;
use crate::read::Body;
use crate::streaming::Outline;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::Watch;
use foldhash::quality::RandomState;
use key::OwnedKey;
use metrics::Kind;
use model::Index;
use rows::RowTexts;
use rutter_core::KeyVersions;
use shared::SharedResponses;
use std::hash::{BuildHasher, Hasher};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use store::Store;

/// The number of locks for responses that are being made.
const IN_FLIGHT_LOCKS: usize = 64;

/// The approximate memory of an entry besides its content.
const OVERHEAD: usize = 256;

/// A cached response to a read.
#[derive(Debug, Clone)]
pub struct CachedRead {
    /// The rendered body.
    pub body: Body,
    /// The view that it was made from, and how long it is valid.
    pub info: Arc<ReadInfo>,
}

/// The view that a response was made from, and how long the response is valid.
#[derive(Debug)]
pub struct ReadInfo {
    /// The catalog keys that it was made from.
    pub watches: Vec<Watch>,
    /// Whether rows were omitted because of the caller's permissions.
    pub filtered: bool,
    /// The number of views that had been published before that view was loaded.
    pub since: u64,
    /// The index of that view.
    pub at: Index,
    /// The index of the response in that view.
    pub index: Index,
    /// Whether it is also valid for later views, until one of its keys changes.
    pub until_changed: bool,
    /// The processor time of its evaluation, if a blocking query has measured it.
    pub cost: Duration,
}

impl ReadInfo {
    /// Whether the response is the right one for the view with this index.
    ///
    /// A newer response is not: it would be sent with the index of the older view, and the client's next blocking query
    /// would miss the change.
    pub(crate) fn is_valid_at(&self, at: Index, versions: &KeyVersions) -> bool {
        if self.at == at {
            // An equal index is not enough, because a client agent can replace its rows without a new index.
            return !versions.is_replaced(self.since);
        }
        self.until_changed && self.at < at && versions.untouched(&self.watches, self.since)
    }

    /// Whether a later response to the same read has the same content.
    fn has_same_content(&self, later: &ReadInfo, versions: &KeyVersions) -> bool {
        self.at == later.at || (self.at < later.at && versions.untouched(&self.watches, self.since))
    }
}

/// The rendered responses and rows of one HTTP server, within a budget of bytes.
pub struct ResponseCache {
    store: Store<Cached>,
    finished: Store<finished::Entry>,
    rows: RowTexts,
    /// The text of long lists.
    pub(crate) chunks: Chunks,
    /// The locks of [`ResponseCache::single_flight`]. Different reads may share a lock.
    in_flight: [Mutex<()>; IN_FLIGHT_LOCKS],
    shared: SharedResponses,
    hasher: RandomState,
    metrics: Metrics,
}

enum Cached {
    Read(Box<StoredRead>),
    /// A text in another encoding. The key is the address of `source`, which no other text can have while this entry keeps
    /// it alive.
    Encoded {
        source: Bytes,
        encoding: Encoding,
        encoded: Bytes,
    },
}

/// A response in the store. The store is indexed by hash, so the key is kept to rule out collisions.
struct StoredRead {
    key: OwnedKey,
    info: Arc<ReadInfo>,
    body: StoredBody,
}

#[derive(Clone)]
enum StoredBody {
    Text(Bytes),
    /// The list itself is not stored, because it may keep a whole view alive.
    Chunks(Arc<Outline>),
}

impl ResponseCache {
    /// Creates a cache of at most `budget` bytes of bodies, as many of rows and a quarter as many of finished responses,
    /// besides the chunks of long lists.
    pub fn new(budget: usize, metrics: Metrics) -> ResponseCache {
        ResponseCache {
            store: Store::new(budget),
            finished: Store::new(budget / 4),
            rows: RowTexts::new(budget),
            chunks: Chunks::new(metrics.clone()),
            in_flight: [const { Mutex::new(()) }; IN_FLIGHT_LOCKS],
            shared: SharedResponses::default(),
            hasher: RandomState::default(),
            metrics,
        }
    }

    /// Finds the response to a read that is valid for the view with this index.
    pub fn find_read(
        &self,
        key: &ReadKey,
        versions: &KeyVersions,
        at: Index,
    ) -> Option<CachedRead> {
        let cached = self.peek(key, versions, at);
        self.metrics.count_lookup(Kind::Read, cached.is_some());
        cached
    }

    /// As [`ResponseCache::find_read`], without counting a hit or a miss.
    pub fn peek(&self, key: &ReadKey, versions: &KeyVersions, at: Index) -> Option<CachedRead> {
        let hash = self.hasher.hash_one(key);
        let stored = self.store.find(hash, |value| match value {
            Cached::Read(read) if read.key.equals(key) && read.info.is_valid_at(at, versions) => {
                Some((read.body.clone(), Arc::clone(&read.info)))
            }
            _ => None,
        });

        // The fallback: a response that is not in the store, but that other requests still hold.
        let being_sent =
            || self.shared.find(hash, key).filter(|read| read.info.is_valid_at(at, versions));

        match stored {
            Some((StoredBody::Text(text), info)) => {
                Some(CachedRead { body: Body::Json(text), info })
            }
            Some((StoredBody::Chunks(outline), info)) => match outline.restore(&self.chunks) {
                Some(list) => Some(CachedRead { body: Body::Long(list), info }),
                None => being_sent(),
            },
            None => being_sent(),
        }
    }

    /// Locks a read, so that concurrent requests for it make only one response. The next holder finds it in
    /// the cache.
    pub fn single_flight(&self, key: &ReadKey) -> MutexGuard<'_, ()> {
        let hash = usize::try_from(self.hasher.hash_one(key)).unwrap_or_default();
        lock(&self.in_flight[hash % IN_FLIGHT_LOCKS])
    }

    /// Caches a response, and returns the body to send. A response that is too large is only shared with concurrent requests.
    ///
    /// Responses that watch no keys are not cached, because nothing would invalidate them.
    pub fn store_read(
        &self,
        key: &ReadKey,
        info: ReadInfo,
        body: Body,
        versions: &KeyVersions,
    ) -> Body {
        if info.watches.is_empty() {
            return body;
        }

        let hash = self.hasher.hash_one(key);
        let info = Arc::new(info);
        let overhead = OVERHEAD + key.size() + info.watches.len() * OVERHEAD;
        let keep = |body: StoredBody, size: usize| {
            let read = StoredRead { key: key.to_owned(), info: Arc::clone(&info), body };
            self.insert(hash, Cached::Read(Box::new(read)), overhead + size);
        };

        // A response that is valid for one view only is not stored, but may still be shared.
        if info.until_changed {
            match &body {
                // The limit keeps a single response from evicting most others.
                Body::Json(text) if overhead + text.len() <= self.store.budget() / 4 => {
                    keep(StoredBody::Text(text.clone()), text.len());
                    return body;
                }
                Body::Long(list) => {
                    if let Some(outline) = list.outline_for_cache() {
                        let size = outline.memory();
                        keep(StoredBody::Chunks(outline), size);
                    }
                }
                _ => {}
            }
        }

        self.shared.store(hash, key, CachedRead { body, info }, versions)
    }

    /// Returns a text in another encoding from the cache, or calls `encode` and caches the result.
    pub fn encoded(
        &self,
        text: &Bytes,
        desired: Encoding,
        encode: impl FnOnce() -> Bytes,
    ) -> Bytes {
        let address = |text: &Bytes| (text.as_ptr().addr(), text.len());
        let hash = self.hasher.hash_one((address(text), desired));
        let found = self.store.find(hash, |value| match value {
            Cached::Encoded { source, encoding, encoded }
                if address(source) == address(text) && *encoding == desired =>
            {
                Some(encoded.clone())
            }
            _ => None,
        });
        if let Some(encoded) = found {
            return encoded;
        }

        let encoded = encode();
        let size = OVERHEAD + text.len() + encoded.len();
        if size <= self.store.budget() / 2 {
            let entry = Cached::Encoded {
                source: text.clone(),
                encoding: desired,
                encoded: encoded.clone(),
            };
            self.insert(hash, entry, size);
        }
        encoded
    }

    /// Counts the rendered bytes of long lists.
    pub fn count_rendered(&self, bytes: usize) {
        self.metrics.rendered.inc_by(bytes as u64);
    }

    /// Joins the requests that wait for a change of the same read.
    pub fn join(&self, key: &ReadKey) -> Arc<WaiterGroup> {
        self.shared.join(self.hasher.hash_one(key))
    }

    /// Appends a row from the cache, or calls `render` to append it and caches the result.
    pub fn append_row(&self, out: &mut Vec<u8>, row: &AnyRow, render: impl FnOnce(&mut Vec<u8>)) {
        let is_cached = self.rows.append(out, row);
        self.metrics.count_lookup(Kind::Row, is_cached);
        if is_cached {
            return;
        }

        let from = out.len();
        render(out);
        self.count_insertion(self.rows.offer(row, &out[from..]));
    }

    /// A hash of a body, by which a blocking query detects changes. It is computed for each waiting request,
    /// so it must be fast.
    pub fn fingerprint(&self, body: &Body) -> u64 {
        self.hasher.hash_one(body)
    }

    /// A hasher for bodies that are rendered in chunks.
    pub fn hasher(&self) -> impl Hasher + use<> {
        self.hasher.build_hasher()
    }

    /// The bytes of the cached responses and rows, without the chunks of long lists.
    pub fn bytes(&self) -> usize {
        self.store.bytes() + self.finished.bytes() + self.rows.bytes()
    }

    fn insert(&self, hash: u64, value: Cached, size: usize) {
        self.count_insertion(self.store.insert(hash, value, size));
    }

    /// Updates the metrics after an insertion.
    fn count_insertion(&self, evicted: u64) {
        if evicted > 0 {
            self.metrics.dropped.inc_by(evicted);
        }
        self.metrics.bytes.set(i64::try_from(self.bytes()).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests;
