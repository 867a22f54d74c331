//! The text of long lists, in chunks that are found by their content.
//!
//! After a change, a list has nearly the same chunks as before, so only the changed chunk is compressed again. Lists for
//! other tokens or filters share chunks in the same way. That cannot disclose a row: a request renders its own rows first,
//! and then gets a chunk whose bytes were compared with its own.

use super::store::Store;
use super::{Metrics, OVERHEAD};
use crate::answer::Encoding;
use crate::streaming::{EncodedChunk, Framing, encode_chunk};
use bytes::Bytes;
use foldhash::quality::RandomState;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// The most bytes of chunks, with their encoded forms, that are kept for later requests.
pub(crate) const MAX_KEPT: usize = 64 << 20;

/// Slow clients keep evicted chunks alive. Above this total, no further client gets all chunks of a list at once.
const MAX_ALIVE: usize = 2 * MAX_KEPT;

/// Some consecutive rows of a list in compact JSON.
pub(crate) struct Chunk {
    pub text: Bytes,
    /// A hash of the text.
    pub hash: u64,
    framing: Framing,
    alive: Arc<AtomicUsize>,
}

impl Chunk {
    fn has_content(&self, text: &[u8], framing: Framing) -> bool {
        self.framing == framing && self.text == text
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.alive.fetch_sub(self.text.len(), Ordering::Relaxed);
    }
}

/// The chunks of all lists of one server.
pub(crate) struct Chunks {
    store: Store<Kept>,
    hasher: RandomState,
    /// The bytes of all chunks that exist, kept or not.
    alive: Arc<AtomicUsize>,
    metrics: Metrics,
}

enum Kept {
    Plain(Arc<Chunk>),
    /// It refers to its chunk weakly, so that each text is counted once.
    Encoded {
        of: Weak<Chunk>,
        encoding: Encoding,
        encoded: Arc<EncodedChunk>,
    },
}

impl Chunks {
    pub fn new(metrics: Metrics) -> Chunks {
        Chunks {
            store: Store::new(MAX_KEPT),
            hasher: RandomState::default(),
            alive: Arc::default(),
            metrics,
        }
    }

    /// The hasher for rows, which decides where chunks end.
    pub fn hasher(&self) -> &RandomState {
        &self.hasher
    }

    /// The kept chunk with this content, or else a new one.
    pub fn share(&self, text: &[u8], framing: Framing) -> Arc<Chunk> {
        let hash = self.hasher.hash_one(text);
        let known = self.store.find(hash, |kept| match kept {
            Kept::Plain(chunk) if chunk.has_content(text, framing) => Some(Arc::clone(chunk)),
            _ => None,
        });

        known.unwrap_or_else(|| {
            self.alive.fetch_add(text.len(), Ordering::Relaxed);
            let text = Bytes::copy_from_slice(text);
            Arc::new(Chunk { text, hash, framing, alive: Arc::clone(&self.alive) })
        })
    }

    /// Keeps a chunk for later requests, or marks it as used if it is kept already.
    pub fn keep(&self, chunk: &Arc<Chunk>) {
        if !self.is_kept(chunk) {
            let size = OVERHEAD + chunk.text.len();
            self.store.insert(chunk.hash, Kept::Plain(Arc::clone(chunk)), size);
        }
    }

    fn is_kept(&self, chunk: &Arc<Chunk>) -> bool {
        let is_this = |kept: &Kept| matches!(kept, Kept::Plain(kept) if Arc::ptr_eq(kept, chunk));
        self.store.find(chunk.hash, |kept| is_this(kept).then_some(())).is_some()
    }

    /// Whether a further client may hold all chunks of a list while it reads them.
    pub fn has_room(&self) -> bool {
        self.alive.load(Ordering::Relaxed) <= MAX_ALIVE
    }

    /// A chunk in an encoding, if that needs no work.
    pub fn find_encoded(
        &self,
        chunk: &Arc<Chunk>,
        requested: Encoding,
    ) -> Option<Arc<EncodedChunk>> {
        self.store.find(self.hasher.hash_one((chunk.hash, requested)), |kept| match kept {
            // The weak pointer reserves the address, so no other chunk can have it.
            Kept::Encoded { of, encoding, encoded }
                if of.as_ptr() == Arc::as_ptr(chunk) && *encoding == requested =>
            {
                Some(Arc::clone(encoded))
            }
            _ => None,
        })
    }

    /// Indents or compresses a chunk. The result is kept if the chunk is.
    pub fn encode(&self, chunk: &Arc<Chunk>, encoding: Encoding) -> Arc<EncodedChunk> {
        if let Some(encoded) = self.find_encoded(chunk, encoding) {
            return encoded;
        }

        let encoded = Arc::new(encode_chunk(&chunk.text, chunk.framing, encoding));
        self.metrics.compressed.inc_by(chunk.text.len() as u64);

        if self.is_kept(chunk) {
            let size = OVERHEAD + encoded.bytes.len();
            let of = Arc::downgrade(chunk);
            let kept = Kept::Encoded { of, encoding, encoded: Arc::clone(&encoded) };
            self.store.insert(self.hasher.hash_one((chunk.hash, encoding)), kept, size);
        }
        encoded
    }
}
