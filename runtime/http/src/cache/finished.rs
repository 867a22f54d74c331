//! Finished responses, with their headers and their encoded body, by the request as it was sent.
//!
//! They have a store of their own, because each token has its own entries. Many tokens would otherwise evict the bodies that
//! they all share.

use super::{Kind, OVERHEAD, ResponseCache};
use crate::read::Preconditions;
use crate::router::{REQUEST_ID, RouteMatch};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method};
use std::hash::BuildHasher;
use std::sync::Arc;

/// The most bytes of a key. Longer requests always take the ordinary path.
const MAX_KEY: usize = 512;

/// The approximate memory of one header in a [`HeaderMap`].
const HEADER_SIZE: usize = 128;

/// One response may take this fraction of the store. For a larger one, the saved steps no longer matter.
const LARGEST_FRACTION: usize = 16;

/// The parts of a request that select its response: the port, the target and some headers, all unparsed.
pub(crate) struct RequestKey {
    bytes: [u8; MAX_KEY],
    length: usize,
}

impl RequestKey {
    /// The key of a request at the port with this number; `None` if its response is never kept.
    #[inline]
    pub fn of(port: usize, head: &Parts) -> Option<RequestKey> {
        if head.method != Method::GET {
            return None;
        }

        let mut key = RequestKey { bytes: [0; MAX_KEY], length: 0 };
        key.push_line(&port.to_ne_bytes())?;
        key.push_line(head.uri.path_and_query()?.as_str().as_bytes())?;

        for (name, value) in &head.headers {
            let text = name.as_str();
            // Our own headers ask for explanations, which depend on more than `Preconditions` checks.
            if text.starts_with("x-rutter-") && name != REQUEST_ID {
                return None;
            }

            if selects_response(text) {
                key.push_line(text.as_bytes())?;
                key.push_line(value.as_bytes())?;
            }
        }
        Some(key)
    }

    /// No target or header contains a line break, so different requests cannot have the same key.
    fn push_line(&mut self, text: &[u8]) -> Option<()> {
        let end = self.length + text.len();
        *self.bytes.get_mut(end)? = b'\n';
        self.bytes[self.length..end].copy_from_slice(text);
        self.length = end + 1;
        Some(())
    }

    fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// Whether a header belongs to the key. The others are left out, because those for tracing differ in each request.
fn selects_response(header: &str) -> bool {
    matches!(header, "accept-encoding" | "authorization" | "cache-control")
        || header.starts_with("x-consul-")
}

/// A response with the status 200, as it was sent.
pub(crate) struct FinishedRead {
    /// The index of its dialect.
    pub dialect: usize,
    pub route: RouteMatch,
    pub preconditions: Preconditions,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// A response in the store. The store is indexed by hash, so the key is kept to rule out collisions.
pub(super) struct Entry {
    key: Box<[u8]>,
    read: Arc<FinishedRead>,
}

impl ResponseCache {
    /// Finds the last response to the same request. The caller must confirm its preconditions.
    pub(crate) fn find_finished(&self, key: &RequestKey) -> Option<Arc<FinishedRead>> {
        let key = key.as_bytes();
        self.finished.find(self.hasher.hash_one(key), |entry| {
            (*entry.key == *key).then(|| Arc::clone(&entry.read))
        })
    }

    /// Counts a finished response that is sent again.
    pub(crate) fn count_repeated(&self) {
        self.metrics.count_lookup(Kind::Read, true);
        self.metrics.repeated.inc();
    }

    /// Keeps a response if that pays, and calls `finish` only then. `content` is the size of its body and its preconditions.
    pub(crate) fn offer_finished(
        &self,
        key: &RequestKey,
        headers: &HeaderMap,
        content: usize,
        finish: impl FnOnce() -> Option<FinishedRead>,
    ) {
        let key = key.as_bytes();
        // The preconditions hold the request a second time, in its parsed form.
        let request = 2 * key.len();
        let size =
            OVERHEAD + size_of::<FinishedRead>() + request + headers.len() * HEADER_SIZE + content;
        if size > self.finished.budget() / LARGEST_FRACTION || !self.finished.admits(size) {
            return;
        }

        let Some(read) = finish() else { return };
        let entry = Entry { key: key.into(), read: Arc::new(read) };
        self.count_insertion(self.finished.insert(self.hasher.hash_one(key), entry, size));
    }
}
