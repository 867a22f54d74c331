//! Lists that are too long to be kept in memory as text. They are rendered in pieces while they are sent.
//!
//! The rows of such a list are kept in memory and do not change, so any piece can be rendered at any time.
//! Rendering a piece needs a permit, and a slow client occupies only the memory of its current piece. If
//! several clients read the same list at the same time, rendered pieces are kept for the others, up to
//! [`MAX_KEPT`].

mod encoding;
mod list;

pub use list::{List, Position, Rows, member};

use crate::admission::Class;
use crate::answer::Encoding;
use crate::call::{Call, Shared};
use crate::context::Settings;
use crate::read::Body;
use crate::scheduler::{OnOverload, RequestInfo};
use bytes::Bytes;
use encoding::{Framing, encode_piece, trailer};
use flate2::Crc;
use net::http::{NextPiece, PIECE, PieceSource};
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::OnceCell;

/// The most bytes of pieces that are kept for other clients, of all lists together.
pub const MAX_KEPT: usize = 64 << 20;

/// Lists up to this size are also kept for a single client, because they are rendered once to detect changes
/// and again to be sent.
const MAX_KEPT_FOR_ONE: usize = 16 << 20;

/// A long list.
pub struct LongList {
    shared: Arc<Shared>,
    /// The first client that requested it. Its share of permits is used to render the pieces.
    client: IpAddr,
    endpoint: usize,
    path: String,
    list: Box<dyn List>,
    /// The approximate size of the text.
    size: usize,
    first: Arc<Piece>,
    /// Shared with other lists that have the same content.
    fingerprint: OnceLock<Arc<Fingerprint>>,
    readers: AtomicUsize,
    /// Whether other clients are known to wait for it.
    is_wanted: AtomicBool,
    kept: Mutex<KeptPieces>,
    rendering: Mutex<()>,
}

/// A hash of the list's text, once it is known.
pub type Fingerprint = OnceCell<u64>;

/// A piece in one encoding.
struct Piece {
    bytes: Bytes,
    next: Option<Position>,
    sum: Option<Crc>,
}

/// The pieces that are kept, by their first row and encoding.
#[derive(Default)]
struct KeptPieces {
    pieces: HashMap<(usize, Encoding), Arc<Piece>>,
    /// Oldest first.
    order: VecDeque<(usize, Encoding)>,
}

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

const PLAIN: Encoding = Encoding { pretty: false, gzip: false };

/// Renders a list. Of a long one, only the first piece is rendered.
pub fn body(call: &Call, list: impl List + 'static) -> Body {
    let Settings { whole_bytes, piece_bytes, .. } = call.context.settings;
    let mut out = Vec::with_capacity(1024);
    let mut next = list.append(&Position::default(), &mut out, piece_bytes);
    let Some(second) = next.clone() else { return complete(out) };
    let first = out.len();
    let size = first / second.rows * list.count();
    // If the estimate is far above the limit, the rest need not be rendered.
    while size <= 2 * whole_bytes && out.len() <= whole_bytes {
        let enough = out.len() + piece_bytes;
        match next.and_then(|position| list.append(&position, &mut out, enough)) {
            None => return complete(out),
            more => next = more,
        }
    }
    let bytes = Bytes::copy_from_slice(&out[..first]);
    let first = Arc::new(Piece { bytes, next: Some(second), sum: None });
    Body::Long(Arc::new(LongList {
        shared: Arc::clone(&call.shared),
        client: call.request_info().client,
        endpoint: call.request_info().endpoint,
        path: call.request_info().path.to_owned(),
        list: Box::new(list),
        size: size.max(out.len()),
        first,
        fingerprint: OnceLock::new(),
        readers: AtomicUsize::new(0),
        is_wanted: AtomicBool::new(false),
        kept: Mutex::default(),
        rendering: Mutex::default(),
    }))
}

fn complete(mut out: Vec<u8>) -> Body {
    // The cache counts the length, not the capacity.
    out.shrink_to_fit();
    Body::Json(Bytes::from(out))
}

impl LongList {
    /// The approximate size of the text.
    pub fn size(&self) -> usize {
        self.size
    }

    /// A hash of the list's text. The first call renders the whole list, and keeps its pieces if clients are
    /// going to get them.
    pub async fn fingerprint(&self, recipients: Recipients) -> u64 {
        let is_wanted = match recipients {
            Recipients::None => false,
            Recipients::One => self.size <= MAX_KEPT_FOR_ONE,
            Recipients::Many => true,
        };
        if is_wanted {
            self.is_wanted.store(true, Ordering::Relaxed);
        }
        let render = async || {
            let mut hasher = self.shared.cache.hasher();
            let mut next = Some(Position::default());
            while let Some(position) = next {
                let piece = self.piece(&position, PLAIN).await;
                hasher.write(&piece.bytes);
                next = piece.next.clone();
            }
            hasher.finish()
        };
        *self.fingerprint.get_or_init(Arc::default).get_or_init(render).await
    }

    /// Shares the fingerprint of a list with the same content, if there is one. Returns the list's
    /// fingerprint.
    pub fn share_fingerprint(&self, same: Option<Arc<Fingerprint>>) -> Arc<Fingerprint> {
        Arc::clone(self.fingerprint.get_or_init(|| same.unwrap_or_default()))
    }

    /// The response's body in this encoding.
    pub fn send(self: Arc<LongList>, encoding: Encoding) -> impl PieceSource + 'static {
        self.readers.fetch_add(1, Ordering::Relaxed);
        ListStream {
            state: StreamState::Piece(Position::default()),
            encoding,
            sum: Crc::new(),
            long: self,
        }
    }

    /// The piece that begins at this position, from memory or rendered under a permit.
    async fn piece(&self, from: &Position, encoding: Encoding) -> Arc<Piece> {
        if let Some(piece) = self.find(from, encoding) {
            return piece;
        }
        let scheduler = &self.shared.scheduler;
        let render = || self.render(from, encoding);
        // The response has begun, so it cannot be rejected any more and proceeds without a permit if
        // necessary.
        let LongList { client, endpoint, path, .. } = self;
        let (client, endpoint) = (*client, *endpoint);
        let request_info = RequestInfo { client, class: Class::Bulk, endpoint, path };
        let made = scheduler.make(request_info, PIECE, OnOverload::Proceed, render).await;
        made.unwrap_or_else(|_| self.render(from, encoding))
    }

    /// Renders a piece, unless another thread has rendered it meanwhile.
    fn render(&self, from: &Position, encoding: Encoding) -> Arc<Piece> {
        let _lock = self.rendering.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(piece) = self.find(from, encoding) {
            return piece;
        }
        let plain = self.find(from, PLAIN).unwrap_or_else(|| {
            let enough = self.shared.context.settings.piece_bytes;
            let mut out = Vec::with_capacity(enough + enough / 4);
            let next = self.list.append(from, &mut out, enough);
            self.shared.cache.count_rendered(out.len());
            out.shrink_to_fit();
            self.keep(from, PLAIN, Piece { bytes: out.into(), next, sum: None })
        });
        if encoding == PLAIN {
            return plain;
        }
        let next = plain.next.clone();
        let framing =
            Framing { depth: self.list.depth(), is_first: from.rows == 0, is_last: next.is_none() };
        let (bytes, sum) = encode_piece(&plain.bytes, framing, encoding);
        self.keep(from, encoding, Piece { bytes, next, sum })
    }

    fn find(&self, from: &Position, encoding: Encoding) -> Option<Arc<Piece>> {
        if from.rows == 0 && encoding == PLAIN {
            return Some(Arc::clone(&self.first));
        }
        self.lock().pieces.get(&(from.rows, encoding)).cloned()
    }

    /// Keeps a piece if other clients want it, and drops older ones if there is no memory left.
    fn keep(&self, from: &Position, encoding: Encoding, piece: Piece) -> Arc<Piece> {
        let (piece, key) = (Arc::new(piece), (from.rows, encoding));
        let is_wanted = self.is_wanted.load(Ordering::Relaxed);
        if !is_wanted && self.readers.load(Ordering::Relaxed) < 2 {
            return piece;
        }
        let mut kept = self.lock();
        while !self.shared.cache.reserve(piece.bytes.len()) {
            let Some(old) = kept.order.pop_front() else { return piece };
            let old = kept.pieces.remove(&old);
            self.shared.cache.release(old.map_or(0, |old| old.bytes.len()));
        }
        kept.order.push_back(key);
        kept.pieces.insert(key, Arc::clone(&piece));
        piece
    }

    /// Poisoning is ignored: at worst a piece is rendered again.
    fn lock(&self) -> MutexGuard<'_, KeptPieces> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for LongList {
    fn drop(&mut self) {
        let kept = self.lock().pieces.values().map(|piece| piece.bytes.len()).sum();
        self.shared.cache.release(kept);
    }
}

/// A long list on its way to a client.
struct ListStream {
    long: Arc<LongList>,
    encoding: Encoding,
    state: StreamState,
    sum: Crc,
}

enum StreamState {
    Piece(Position),
    Trailer,
    End,
}

impl PieceSource for ListStream {
    fn next(mut self: Box<Self>) -> NextPiece {
        Box::pin(async move {
            let bytes = match &self.state {
                StreamState::Piece(position) => {
                    let piece = self.long.piece(position, self.encoding).await;
                    if let Some(sum) = &piece.sum {
                        self.sum.combine(sum);
                    }
                    self.state = match piece.next.clone() {
                        Some(next) => StreamState::Piece(next),
                        None if self.encoding.gzip => StreamState::Trailer,
                        None => StreamState::End,
                    };
                    piece.bytes.clone()
                }
                StreamState::Trailer => {
                    self.state = StreamState::End;
                    trailer(&self.sum)
                }
                StreamState::End => return None,
            };
            Some((bytes, self as Box<dyn PieceSource>))
        })
    }
}

impl Drop for ListStream {
    fn drop(&mut self) {
        self.long.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl fmt::Debug for LongList {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("LongList").field("size", &self.size).finish_non_exhaustive()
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
