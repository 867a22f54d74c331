//! Long lists, which consist of chunks of rows that the cache shares by content (decision 0051).
//!
//! | size of the text | what happens |
//! |---|---|
//! | up to `chunk_bytes` | it is one text, like any other response |
//! | up to `whole_bytes` | all chunks are rendered at once, and joined for the response |
//! | more | the rows stay in memory, and each chunk is rendered under a permit when a client needs it |
//!
//! So a slow client of a very long list occupies only the memory of its current chunk.

mod encoding;
mod list;
mod outline;
mod send;

pub(crate) use encoding::{EncodedChunk, Framing, encode_chunk};
pub use list::{Cut, List, Position, Rows, member};
pub(crate) use outline::Outline;

use crate::admission::Class;
use crate::answer::Encoding;
use crate::cache::{Chunk, MAX_KEPT};
use crate::call::{Call, HttpState};
use crate::context::Settings;
use crate::read::Body;
use crate::scheduler::{OnOverload, RequestInfo};
use algorithms::sync::lock;
use bytes::Bytes;
use net::http::{CHUNK, ChunkSource};
use outline::Origin;
use send::ListStream;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::OnceCell;

/// The chunks of lists up to this size are also kept for a single blocking query, because they are rendered once to detect
/// changes and again to be sent.
const MAX_KEPT_FOR_ONE: usize = 16 << 20;

/// Longer lists are not cached. Their last chunks would evict their first ones, and those of all other lists.
const MAX_CACHED: usize = MAX_KEPT / 4 * 3;

/// A long list.
pub struct LongList {
    shared: Arc<HttpState>,
    outline: Arc<Outline>,
    source: Source,
    readers: AtomicUsize,
    /// Whether its chunks are likely to be needed again.
    is_desired: AtomicBool,
    rendering: Mutex<()>,
}

/// Where the chunks of a list come from.
enum Source {
    Rendered(Vec<Arc<Chunk>>),
    Rows {
        list: Box<dyn List>,
        /// It was rendered to estimate the size, and stays alive so that it need not be rendered again.
        _first: Arc<Chunk>,
    },
}

/// A hash of the list's text, once it is known.
pub type Fingerprint = OnceCell<u64>;

/// How many clients get a list if it has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recipients {
    /// None: only its fingerprint is needed.
    None,
    /// One client, as far as is known.
    One,
    /// Several clients that wait for the same read.
    Many,
}

/// The text of a chunk, and where the next chunk begins.
struct Rendering {
    text: Vec<u8>,
    next: Option<Position>,
}

impl Rendering {
    fn of(list: &dyn List, from: &Position, shared: &HttpState) -> Rendering {
        let max_bytes = shared.context.settings.chunk_bytes;
        let cut = Cut { hasher: shared.cache.chunks.hasher(), max_bytes };

        let mut text = Vec::with_capacity(1024);
        let next = list.append(from, &mut text, &cut);
        Rendering { text, next }
    }

    /// Turns it into a chunk of the cache, and notes that in the outline.
    fn share(
        self,
        number: usize,
        depth: usize,
        outline: &Outline,
        shared: &HttpState,
    ) -> Arc<Chunk> {
        let framing = Framing { depth, is_first: number == 0, is_last: self.next.is_none() };
        let chunk = shared.cache.chunks.share(&self.text, framing);

        outline.note(number, &chunk, self.next);
        chunk
    }
}

/// Renders a list. Of a very long one, only the beginning is rendered.
pub fn body(call: &Call, list: impl List + 'static) -> Body {
    let Settings { whole_bytes, chunk_bytes, .. } = call.context.settings;

    let first = Rendering::of(&list, &Position::default(), &call.shared);
    let Some(second) = first.next.clone() else { return whole(first.text) };
    let estimate = first.text.len() / second.rows * list.count();

    // If the estimate is far above the limit, the rest need not be rendered.
    let limit = if estimate > 2 * whole_bytes { chunk_bytes } else { whole_bytes.max(chunk_bytes) };
    let mut size = first.text.len();
    let mut renderings = vec![first];
    let mut next = Some(second);
    while let Some(position) = next.take_if(|_| size <= limit) {
        let rendering = Rendering::of(&list, &position, &call.shared);
        size += rendering.text.len();
        next.clone_from(&rendering.next);
        renderings.push(rendering);
    }

    match next {
        None if size <= chunk_bytes => {
            // Flattening the texts with an iterator would copy them byte by byte.
            let texts: Vec<_> = renderings.into_iter().map(|it| it.text).collect();
            whole(texts.concat())
        }
        None => long(call, Box::new(list), renderings, size),
        Some(_) => long(call, Box::new(list), renderings, estimate.max(size)),
    }
}

fn whole(mut text: Vec<u8>) -> Body {
    // The cache counts the length, not the capacity.
    text.shrink_to_fit();
    Body::Json(Bytes::from(text))
}

/// A long list of which the first chunks, or all, are rendered.
fn long(call: &Call, list: Box<dyn List>, mut renderings: Vec<Rendering>, size: usize) -> Body {
    let shared = &call.shared;
    let RequestInfo { client, endpoint, path, .. } = call.request_info();
    let origin = Origin { shared: Arc::downgrade(shared), client, endpoint, path: path.to_owned() };
    let outline = Arc::new(Outline::new(origin, size));

    let depth = list.depth();
    let is_complete = renderings.last().is_some_and(|last| last.next.is_none());
    let source = if is_complete {
        let share = |(number, rendering): (usize, Rendering)| {
            let chunk = rendering.share(number, depth, &outline, shared);
            shared.cache.chunks.keep(&chunk);
            chunk
        };
        Source::Rendered(renderings.into_iter().enumerate().map(share).collect())
    } else {
        let _first = renderings.swap_remove(0).share(0, depth, &outline, shared);
        Source::Rows { list, _first }
    };

    Body::Long(LongList::new(Arc::clone(shared), outline, source))
}

impl LongList {
    fn new(shared: Arc<HttpState>, outline: Arc<Outline>, source: Source) -> Arc<LongList> {
        Arc::new(LongList {
            shared,
            outline,
            source,
            readers: AtomicUsize::new(0),
            is_desired: AtomicBool::new(false),
            rendering: Mutex::default(),
        })
    }

    /// The approximate size of the text.
    pub fn size(&self) -> usize {
        self.outline.size
    }

    /// What the cache keeps of it; `None` if it is too long. From now on its chunks are kept when they are rendered.
    pub(crate) fn outline_for_cache(&self) -> Option<Arc<Outline>> {
        if self.size() > MAX_CACHED {
            return None;
        }

        self.is_desired.store(true, Ordering::Relaxed);
        Some(Arc::clone(&self.outline))
    }

    /// A hash of the list's text. The first call renders the whole list, and keeps its chunks if clients are
    /// going to get them.
    pub async fn fingerprint(&self, recipients: Recipients) -> u64 {
        let is_desired = match recipients {
            Recipients::None => false,
            Recipients::One => self.size() <= MAX_KEPT_FOR_ONE,
            Recipients::Many => true,
        };
        if is_desired {
            self.is_desired.store(true, Ordering::Relaxed);
        }

        let hash_chunks = async || {
            let mut hasher = self.shared.cache.hasher();
            let mut number = 0;
            while let Some(chunk) = self.chunk(number).await {
                hasher.write_u64(chunk.hash);
                number += 1;
            }
            hasher.finish()
        };
        *self.outline.fingerprint.get_or_init(Arc::default).get_or_init(hash_chunks).await
    }

    /// Shares the fingerprint of a list with the same content, if there is one. Returns the list's
    /// fingerprint.
    pub fn share_fingerprint(&self, same: Option<Arc<Fingerprint>>) -> Arc<Fingerprint> {
        Arc::clone(self.outline.fingerprint.get_or_init(|| same.unwrap_or_default()))
    }

    /// Whether it is short enough to be sent as one text with a `Content-Length`.
    pub fn is_sent_whole(&self) -> bool {
        self.chunks_to_join().is_some()
    }

    fn chunks_to_join(&self) -> Option<&[Arc<Chunk>]> {
        match &self.source {
            Source::Rendered(chunks) if self.size() <= self.shared.context.settings.whole_bytes => {
                Some(chunks)
            }
            _ => None,
        }
    }

    /// That text, which all its clients share; `None` if the list is longer.
    pub fn whole(&self, encoding: Encoding) -> Option<Bytes> {
        let chunks = self.chunks_to_join()?;
        let cache = &self.shared.cache;
        let join = || send::joined(chunks, encoding, &cache.chunks);

        Some(cache.encoded(&self.outline.identity, encoding, join))
    }

    /// The response's body in this encoding, chunk by chunk.
    pub fn send(self: Arc<LongList>, encoding: Encoding) -> impl ChunkSource + 'static {
        ListStream::new(self, encoding)
    }

    /// A chunk, from memory or rendered under a permit; `None` after the last chunk. Chunks must be requested in order.
    async fn chunk(&self, number: usize) -> Option<Arc<Chunk>> {
        let list = match &self.source {
            Source::Rendered(chunks) => return chunks.get(number).cloned(),
            Source::Rows { list, .. } => &**list,
        };

        let from = self.outline.start_of(number)?;
        if let Some(chunk) = self.outline.chunk(number) {
            self.keep_if_desired(&chunk);
            return Some(chunk);
        }
        Some(self.under_permit(|| self.render(list, number, &from)).await)
    }

    /// Renders a chunk, unless another thread has rendered it meanwhile.
    fn render(&self, list: &dyn List, number: usize, from: &Position) -> Arc<Chunk> {
        let _lock = lock(&self.rendering);
        if let Some(chunk) = self.outline.chunk(number) {
            return chunk;
        }

        let rendering = Rendering::of(list, from, &self.shared);
        self.shared.cache.count_rendered(rendering.text.len());

        let chunk = rendering.share(number, list.depth(), &self.outline, &self.shared);
        self.keep_if_desired(&chunk);
        chunk
    }

    /// A single download of a very long list must not evict the chunks of all other lists.
    fn keep_if_desired(&self, chunk: &Arc<Chunk>) {
        if self.is_desired.load(Ordering::Relaxed) || self.readers.load(Ordering::Relaxed) > 1 {
            self.shared.cache.chunks.keep(chunk);
        }
    }

    async fn encoded(&self, chunk: &Arc<Chunk>, encoding: Encoding) -> Arc<EncodedChunk> {
        let chunks = &self.shared.cache.chunks;
        match chunks.find_encoded(chunk, encoding) {
            Some(encoded) => encoded,
            None => self.under_permit(|| chunks.encode(chunk, encoding)).await,
        }
    }

    /// The response has begun, so it cannot be rejected any more and proceeds without a permit if necessary.
    async fn under_permit<T>(&self, work: impl Fn() -> T) -> T {
        let Origin { client, endpoint, path, .. } = &self.outline.origin;
        let request =
            RequestInfo { client: *client, class: Class::Bulk, endpoint: *endpoint, path };

        let done = self.shared.scheduler.make(request, CHUNK, OnOverload::Proceed, &work).await;
        done.unwrap_or_else(|_| work())
    }
}

impl fmt::Debug for LongList {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("LongList").field("size", &self.size()).finish_non_exhaustive()
    }
}

/// Lists are compared by identity.
impl PartialEq for LongList {
    fn eq(&self, other: &LongList) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for LongList {}

impl Hash for LongList {
    fn hash<H: Hasher>(&self, to: &mut H) {
        std::ptr::from_ref(self).hash(to);
    }
}
