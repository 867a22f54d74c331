//! A cache of rendered responses to reads, and of rendered rows.
//!
//! The key of a response has everything that it depends on: the path, the parameters and the caller's rights.
//! A cached response is used only while none of the catalog keys that it was made from has changed
//! ([`rutter_core::KeyVersions`]), so it is never older than the caller's view. A row is its own key, because rows are
//! immutable. The cache is limited in bytes and evicts entries that were not used recently. Responses that
//! are too large for it are `shared` by concurrent requests.

mod shared;

pub use shared::WaiterGroup;

use crate::answer::Encoding;
use crate::read::Body;
use crate::streaming::MAX_KEPT;
use crate::target::Query;
use bytes::Bytes;
use catalog::acl::Fingerprint;
use catalog::{Authorizer, Watch};
use foldhash::quality::RandomState;
use model::{Check, Index, Instance, Node, Row};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use rutter_core::KeyVersions;
use shared::SharedResponses;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SHARDS: usize = 16;

/// The number of locks for responses that are being made.
const IN_FLIGHT_LOCKS: usize = 64;

/// The cache key of a read.
pub struct ReadKey<'c> {
    /// The path, as sent.
    pub path: &'c str,
    /// The query string.
    pub query: &'c Query,
    /// Parameters that do not change the response.
    pub ignored: &'static [&'static str],
    /// The caller's rights.
    pub auth: &'c Authorizer,
}

/// A cached response to a read.
#[derive(Debug, Clone)]
pub struct CachedRead {
    /// The body.
    pub body: Body,
    /// The view that it was made from, and how long it is valid.
    pub info: Arc<ReadInfo>,
}

impl CachedRead {
    /// Whether this response equals a later one, and is valid for as long.
    fn can_replace(&self, later: &CachedRead, marks: &KeyVersions) -> bool {
        let (old, new) = (&self.info, &later.info);
        (old.index, old.filtered, &old.watches) == (new.index, new.filtered, &new.watches)
            && !marks.is_replaced(old.since)
            && old.has_same_content(new, marks)
            && self.body == later.body
    }
}

/// The view that a response was made from, and how long the response is valid.
#[derive(Debug)]
pub struct ReadInfo {
    /// The catalog keys that it was made from.
    pub watches: Vec<Watch>,
    /// Whether rows were omitted because of the caller's rights.
    pub filtered: bool,
    /// The number of views that had been published before that view was loaded.
    pub since: u64,
    /// The index of that view.
    pub at: Index,
    /// The index of the response in that view.
    pub index: Index,
    /// Whether it is also valid for later views, until one of its keys changes.
    pub until_changed: bool,
}

impl ReadInfo {
    /// Whether a later response to the same read has the same content.
    fn has_same_content(&self, later: &ReadInfo, marks: &KeyVersions) -> bool {
        self.at == later.at || self.at < later.at && marks.untouched(&self.watches, self.since)
    }
}

/// A row whose rendering can be cached.
#[derive(Debug, Clone)]
pub enum AnyRow {
    /// A node.
    Node(Arc<Row<Node>>),
    /// An instance.
    Instance(Arc<Row<Instance>>),
    /// A check.
    Check(Arc<Row<Check>>),
}

/// The cache.
pub struct ResponseCache {
    budget: usize,
    bytes: AtomicUsize,
    /// The next shard to evict an entry from.
    next_shard: AtomicUsize,
    shards: [Mutex<Shard>; SHARDS],
    in_flight: [Mutex<()>; IN_FLIGHT_LOCKS],
    shared: SharedResponses,
    hasher: RandomState,
    /// The size of the pieces of long lists that are kept for other clients.
    pieces: AtomicUsize,
    metrics: Metrics,
}

#[derive(Default)]
struct Shard {
    entries: HashMap<u64, Entry, RandomState>,
    /// The hashes of the entries, oldest first, each once.
    order: VecDeque<u64>,
}

struct Entry {
    value: Cached,
    size: usize,
    /// Whether it was used since the last eviction passed it.
    used: bool,
}

enum Cached {
    /// The response for these rights. Other rights with the same response share it, so the key may have theirs.
    Read(Fingerprint, Arc<(OwnedKey, CachedRead)>),
    /// A text, and the same text in another encoding. The key is the text's address, which no other text can
    /// have while this entry keeps it alive.
    Encoded(Bytes, Encoding, Bytes),
    Row(AnyRow, Box<[u8]>),
}

struct OwnedKey {
    path: Box<str>,
    pairs: Vec<(Box<str>, Box<str>)>,
    auth: Authorizer,
}

/// The approximate memory of an entry besides its content.
const OVERHEAD: usize = 256;

impl ResponseCache {
    /// Creates a cache of at most `budget` bytes.
    pub fn new(budget: usize, metrics: Metrics) -> ResponseCache {
        ResponseCache {
            budget,
            bytes: AtomicUsize::new(0),
            next_shard: AtomicUsize::new(0),
            shards: Default::default(),
            in_flight: [const { Mutex::new(()) }; IN_FLIGHT_LOCKS],
            shared: SharedResponses::default(),
            hasher: RandomState::default(),
            pieces: AtomicUsize::new(0),
            metrics,
        }
    }

    /// Finds the response to a read that is valid for the view with this index.
    ///
    /// A newer response is not used: it would be sent with the index of the older view, and the client's next
    /// blocking query would miss the change.
    pub fn find_read(&self, key: &ReadKey, marks: &KeyVersions, at: Index) -> Option<CachedRead> {
        let cached = self.peek(key, marks, at);
        self.metrics.count_lookup(Kind::Read, cached.is_some());
        cached
    }

    /// As [`ResponseCache::find_read`], without counting a hit or a miss.
    pub fn peek(&self, key: &ReadKey, marks: &KeyVersions, at: Index) -> Option<CachedRead> {
        let hash = self.hash_read(key);
        let cached = self.find(hash, |value| match value {
            Cached::Read(rights, it)
                if *rights == key.auth.fingerprint() && it.0.is_same_request(key) =>
            {
                Some(it.1.clone())
            }
            _ => None,
        });
        let cached = cached.or_else(|| self.shared.find(hash, key));
        let is_valid = |of: &ReadInfo| match of.at == at {
            true => !marks.is_replaced(of.since),
            false => of.until_changed && of.at < at && marks.untouched(&of.watches, of.since),
        };
        cached.filter(|read| is_valid(&read.info))
    }

    /// Locks a read, so that concurrent requests for it make only one response. The next holder finds it in
    /// the cache.
    pub fn single_flight(&self, key: &ReadKey) -> MutexGuard<'_, ()> {
        let hash = usize::try_from(self.hash_read(key)).unwrap_or_default();
        self.in_flight[hash % IN_FLIGHT_LOCKS].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Caches a response, or shares it if it is too large. Returns the body to send. Responses that watch no
    /// keys are not cached, because nothing would invalidate them.
    pub fn store_read(
        &self,
        key: &ReadKey,
        info: ReadInfo,
        body: Body,
        marks: &KeyVersions,
    ) -> Body {
        if info.watches.is_empty() {
            return body;
        }
        let (hash, info) = (self.hash_read(key), Arc::new(info));
        let overhead = OVERHEAD + key.size() + info.watches.len() * OVERHEAD;
        match &body {
            Body::Json(text) if info.until_changed && overhead + text.len() <= self.budget / 4 => {
                let (size, read) = (overhead + text.len(), CachedRead { body: body.clone(), info });
                let stored = self.share_among_rights(key, read, size, marks);
                self.insert(hash, Cached::Read(key.auth.fingerprint(), stored), size);
                body
            }
            _ => self.shared.store(hash, key, CachedRead { body, info }, marks),
        }
    }

    /// Returns the last response to the same request with any rights, if it equals this one. So a thousand policies need one
    /// copy, which stays in the processor's cache.
    fn share_among_rights(
        &self,
        key: &ReadKey,
        read: CachedRead,
        size: usize,
        marks: &KeyVersions,
    ) -> Arc<(OwnedKey, CachedRead)> {
        if !key.auth.is_enforced() {
            return Arc::new((key.to_owned(), read));
        }
        let hash = self.hash_request(key).finish();
        let last = self.find(hash, |value| match value {
            Cached::Read(_, it) if it.0.is_same_request(key) => Some(Arc::clone(it)),
            _ => None,
        });
        last.filter(|it| it.1.can_replace(&read, marks)).unwrap_or_else(|| {
            let stored = Arc::new((key.to_owned(), read));
            self.insert(hash, Cached::Read(key.auth.fingerprint(), Arc::clone(&stored)), size);
            stored
        })
    }

    /// Returns a text in another encoding from the cache, or calls `encode` and caches the result.
    pub fn encoded(
        &self,
        text: &Bytes,
        encoding: Encoding,
        encode: impl FnOnce() -> Bytes,
    ) -> Bytes {
        let address = |text: &Bytes| (text.as_ptr().addr(), text.len());
        let hash = self.hasher.hash_one((address(text), encoding));
        let found = self.find(hash, |value| match value {
            Cached::Encoded(source, of, encoded)
                if address(source) == address(text) && *of == encoding =>
            {
                Some(encoded.clone())
            }
            _ => None,
        });
        found.unwrap_or_else(|| {
            let encoded = encode();
            let size = OVERHEAD + text.len() + encoded.len();
            if size <= self.budget / 2 {
                self.insert(hash, Cached::Encoded(text.clone(), encoding, encoded.clone()), size);
            }
            encoded
        })
    }

    /// Reserves memory for a piece of a long list that other clients want. Returns false if there is none
    /// left.
    pub fn reserve(&self, bytes: usize) -> bool {
        let add = |size: usize| Some(size + bytes).filter(|size| *size <= MAX_KEPT);
        self.pieces.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }

    /// Releases such memory.
    pub fn release(&self, bytes: usize) {
        self.pieces.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Counts the rendered bytes of long lists.
    pub fn count_rendered(&self, bytes: usize) {
        self.metrics.rendered.inc_by(bytes as u64);
    }

    /// Joins the requests that wait for a change of the same read.
    pub fn join(&self, key: &ReadKey) -> Arc<WaiterGroup> {
        self.shared.join(self.hash_read(key))
    }

    /// Appends a row from the cache, or calls `render` to append it and caches the result.
    pub fn append_row(&self, out: &mut Vec<u8>, row: &AnyRow, render: impl FnOnce(&mut Vec<u8>)) {
        let hash = self.hasher.hash_one(row.address());
        let found = self.find(hash, |value| match value {
            Cached::Row(cached_row, bytes) if cached_row.address() == row.address() => {
                out.extend_from_slice(bytes);
                Some(())
            }
            _ => None,
        });
        self.metrics.count_lookup(Kind::Row, found.is_some());
        if found.is_some() {
            return;
        }
        let from = out.len();
        render(out);
        let bytes: Box<[u8]> = out[from..].into();
        // The entry keeps the row in memory, which is about as large as its rendering.
        let size = OVERHEAD + 2 * bytes.len();
        if size <= self.budget / 4 {
            self.insert(hash, Cached::Row(row.clone(), bytes), size);
        }
    }

    /// A hash of a body, by which a blocking query detects changes. It is computed for each waiting request,
    /// so it must be fast.
    pub fn fingerprint(&self, body: &Body) -> u64 {
        self.hasher.hash_one(body)
    }

    /// A hasher for bodies that are rendered in pieces.
    pub fn hasher(&self) -> impl Hasher + use<> {
        self.hasher.build_hasher()
    }

    /// The size of the cache.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn find<T>(&self, hash: u64, take: impl FnOnce(&Cached) -> Option<T>) -> Option<T> {
        let mut shard = self.shard(hash);
        let entry = shard.entries.get_mut(&hash)?;
        let taken = take(&entry.value);
        entry.used |= taken.is_some();
        taken
    }

    fn insert(&self, hash: u64, value: Cached, size: usize) {
        let mut shard = self.shard(hash);
        let old = shard.entries.insert(hash, Entry { value, size, used: false });
        if old.is_none() {
            shard.order.push_back(hash);
        }
        self.bytes.fetch_add(size, Ordering::Relaxed);
        self.bytes.fetch_sub(old.as_ref().map_or(0, |old| old.size), Ordering::Relaxed);
        drop(shard);
        drop(old);
        self.evict_excess();
        self.metrics.bytes.set(i64::try_from(self.bytes()).unwrap_or(i64::MAX));
    }

    /// Evicts one entry from each shard in turn until the size is within the budget.
    fn evict_excess(&self) {
        while self.bytes() > self.budget {
            let at = self.next_shard.fetch_add(1, Ordering::Relaxed) % SHARDS;
            let evicted = lock(&self.shards[at]).evict();
            if let Some(entry) = evicted {
                self.bytes.fetch_sub(entry.size, Ordering::Relaxed);
                self.metrics.dropped.inc();
            }
        }
    }

    fn hash_read(&self, key: &ReadKey) -> u64 {
        let mut hasher = self.hash_request(key);
        key.auth.hash(&mut hasher);
        hasher.finish()
    }

    fn hash_request(&self, key: &ReadKey) -> impl Hasher {
        let mut hasher = self.hasher.build_hasher();
        key.path.hash(&mut hasher);
        key.pairs().for_each(|pair| pair.hash(&mut hasher));
        hasher
    }

    fn shard(&self, hash: u64) -> MutexGuard<'_, Shard> {
        lock(&self.shards[usize::try_from(hash).unwrap_or_default() % SHARDS])
    }
}

/// Poisoning is ignored: at worst an entry is missing in `order` and is never evicted.
fn lock(shard: &Mutex<Shard>) -> MutexGuard<'_, Shard> {
    shard.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shard {
    /// Removes the oldest entry that was not used since the last eviction passed it. Returns `None` if all
    /// were used.
    fn evict(&mut self) -> Option<Entry> {
        for _ in 0..self.order.len() {
            let hash = self.order.pop_front()?;
            match self.entries.get_mut(&hash) {
                Some(entry) if entry.used => {
                    entry.used = false;
                    self.order.push_back(hash);
                }
                Some(_) => return self.entries.remove(&hash),
                None => {}
            }
        }
        None
    }
}

impl<'c> ReadKey<'c> {
    fn pairs(&self) -> impl Iterator<Item = (&'c str, &'c str)> + use<'c> {
        let ignored = self.ignored;
        self.query.pairs().filter(move |(name, _)| !ignored.contains(name))
    }

    fn size(&self) -> usize {
        self.path.len()
            + self.pairs().map(|(name, value)| name.len() + value.len() + 32).sum::<usize>()
    }

    fn to_owned(&self) -> OwnedKey {
        let pairs = self.pairs().map(|(name, value)| (name.into(), value.into()));
        OwnedKey { path: self.path.into(), pairs: pairs.collect(), auth: self.auth.clone() }
    }
}

impl OwnedKey {
    fn equals(&self, key: &ReadKey) -> bool {
        self.auth == *key.auth && self.is_same_request(key)
    }

    fn is_same_request(&self, key: &ReadKey) -> bool {
        let pairs = self.pairs.iter().map(|(name, value)| (&**name, &**value));
        *self.path == *key.path && pairs.eq(key.pairs())
    }
}

impl AnyRow {
    /// Identifies the row as long as it is in memory.
    fn address(&self) -> (u8, usize) {
        match self {
            AnyRow::Node(row) => (0, Arc::as_ptr(row).addr()),
            AnyRow::Instance(row) => (1, Arc::as_ptr(row).addr()),
            AnyRow::Check(row) => (2, Arc::as_ptr(row).addr()),
        }
    }
}

/// The metrics of the cache. Clones share the counters.
#[derive(Debug, Clone)]
pub struct Metrics {
    lookups: Family<LookupLabels, Counter>,
    /// By kind, then hit and miss.
    handles: [[Counter; 2]; 2],
    dropped: Counter,
    rendered: Counter,
    bytes: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LookupLabels {
    kind: &'static str,
    result: &'static str,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Read,
    Row,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let lookups: Family<LookupLabels, Counter> = Family::default();
        let counter = |kind, result| lookups.get_or_create(&LookupLabels { kind, result }).clone();
        let handles = ["read", "row"].map(|kind| [counter(kind, "hit"), counter(kind, "miss")]);
        let (dropped, rendered) = (Counter::default(), Counter::default());
        Metrics { lookups, handles, dropped, rendered, bytes: Gauge::default() }
    }
}

impl Metrics {
    /// Registers the metrics.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "http_kept_looked",
            "Lookups in the cache of rendered responses and rows by kind and result",
            self.lookups.clone(),
        );
        registry.register(
            "http_kept_dropped",
            "Entries evicted from the cache of rendered responses and rows",
            self.dropped.clone(),
        );
        registry.register_with_unit(
            "http_lists_rendered",
            "Rendered size of lists that are too long to be rendered at once",
            Unit::Bytes,
            self.rendered.clone(),
        );
        registry.register_with_unit(
            "http_kept",
            "Size of the cache of rendered responses and rows",
            Unit::Bytes,
            self.bytes.clone(),
        );
    }

    fn count_lookup(&self, kind: Kind, hit: bool) {
        self.handles[kind as usize][usize::from(!hit)].inc();
    }
}

#[cfg(test)]
mod tests;
