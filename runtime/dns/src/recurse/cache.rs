//! The responses of recursors, kept for their TTL, and the latest failures.
//!
//! Entries are in two generations. When the young one has half of the memory, it becomes the old one, whose entries
//! are dropped unless they were used since. So the memory has a limit, and what is in use stays.

use super::message::{Age, Key, Response};
use foldhash::fast::RandomState;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long an expired response is kept, in case that all recursors fail (RFC 8767 §5).
const KEPT_STALE: Duration = Duration::from_secs(86_400);

/// How long a failure is remembered, so that a name that nobody resolves is not queried all the time (RFC 9520 §3.2).
const KEPT_FAILURE: Duration = Duration::from_secs(1);

/// What an entry needs besides its key and response.
const OVERHEAD: usize = 128;

type Entries = HashMap<Key, Entry, RandomState>;

/// The cache.
#[derive(Debug)]
pub(super) struct Cache {
    young: Entries,
    old: Entries,
    /// The memory that the young generation uses.
    bytes: usize,
    most_bytes: usize,
}

#[derive(Debug, Clone)]
struct Entry {
    response: Option<Arc<Response>>,
    received: Instant,
    /// When the recursors last failed.
    failed: Option<(Instant, Arc<str>)>,
}

/// What the cache has for a query.
#[derive(Debug)]
pub(super) enum Found {
    /// A response.
    Fresh(Arc<Response>, Age),
    /// The recursors failed just now, for this reason; and a response that expired, if there is one.
    Failed(Arc<str>, Option<Arc<Response>>),
    /// Nothing but perhaps a response that expired.
    Nothing(Option<Arc<Response>>),
}

impl Cache {
    pub fn new(most_bytes: usize) -> Cache {
        Cache { young: Entries::default(), old: Entries::default(), bytes: 0, most_bytes }
    }

    /// Drops all entries but those for which `stays` returns true.
    pub fn retain(&mut self, stays: impl Fn(&Key) -> bool) {
        self.old.retain(|key, _| stays(key));
        self.young.retain(|key, _| stays(key));
        self.bytes = self.young.iter().map(|(key, entry)| size(key, entry)).sum();
    }

    pub fn find(&mut self, key: &Key, now: Instant) -> Found {
        if let Some((key, entry)) = self.old.remove_entry(key) {
            self.insert(key, entry);
        }
        let Some(entry) = self.young.get(key) else { return Found::Nothing(None) };
        let age = now.saturating_duration_since(entry.received);
        let response = entry.response.as_ref();
        let lifetime = response.and_then(|response| response.lifetime).unwrap_or_default();
        if let Some(response) = response
            && age < lifetime
        {
            return Found::Fresh(Arc::clone(response), Age::Cached(age.as_secs() as u32));
        }
        let stale = if age < lifetime + KEPT_STALE { response.cloned() } else { None };
        let is_recent = |at: Instant| now.saturating_duration_since(at) < KEPT_FAILURE;
        match &entry.failed {
            Some((at, why)) if is_recent(*at) => Found::Failed(Arc::clone(why), stale),
            _ => Found::Nothing(stale),
        }
    }

    /// Keeps a response, if it may be kept.
    pub fn keep(&mut self, key: &Key, response: &Arc<Response>, now: Instant) {
        self.remove(key);
        if response.lifetime.is_some() {
            let response = Some(Arc::clone(response));
            self.insert(key.clone(), Entry { response, received: now, failed: None });
        }
    }

    /// Remembers that the recursors failed. An expired response stays.
    pub fn fail(&mut self, key: &Key, why: &Arc<str>, now: Instant) {
        let entry =
            self.remove(key).unwrap_or(Entry { response: None, received: now, failed: None });
        self.insert(key.clone(), Entry { failed: Some((now, Arc::clone(why))), ..entry });
    }

    fn remove(&mut self, key: &Key) -> Option<Entry> {
        match self.young.remove(key) {
            Some(entry) => {
                self.bytes -= size(key, &entry);
                Some(entry)
            }
            None => self.old.remove(key),
        }
    }

    fn insert(&mut self, key: Key, entry: Entry) {
        let size = size(&key, &entry);
        if self.bytes + size > self.most_bytes / 2 {
            self.old = std::mem::take(&mut self.young);
            self.bytes = 0;
        }
        self.bytes += size;
        self.young.insert(key, entry);
    }
}

/// The memory that an entry uses.
fn size(key: &Key, entry: &Entry) -> usize {
    OVERHEAD + key.question.len() + entry.response.as_ref().map_or(0, |response| response.size())
}

#[cfg(test)]
mod tests;
