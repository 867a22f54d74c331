//! Which chunks a long list consists of. This is all that the cache keeps of the list.

use super::{Fingerprint, LongList, Position, Source};
use crate::cache::{Chunk, Chunks};
use crate::call::HttpState;
use algorithms::sync::lock;
use bytes::Bytes;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

/// The approximate text for which an outline needs one byte.
const TEXT_PER_BYTE: usize = 256;

/// The chunks of a list, as far as they have been rendered. It does not keep them alive.
pub(crate) struct Outline {
    pub(super) origin: Origin,
    /// The approximate size of the text.
    pub(super) size: usize,
    /// Shared with other lists that have the same content.
    pub(super) fingerprint: OnceLock<Arc<Fingerprint>>,
    /// The cache finds the joined text of the list by the address of these bytes.
    pub(super) identity: Bytes,
    places: Mutex<Vec<Place>>,
}

/// The first request for a list. Its share of permits is used to render and compress the chunks.
pub(super) struct Origin {
    /// Weak, because the cache is a part of it.
    pub shared: Weak<HttpState>,
    pub client: IpAddr,
    pub endpoint: usize,
    pub path: String,
}

struct Place {
    chunk: Weak<Chunk>,
    /// Where the following chunk begins; `None` for the last chunk.
    next: Option<Position>,
}

impl Outline {
    pub(super) fn new(origin: Origin, size: usize) -> Outline {
        Outline {
            origin,
            size,
            fingerprint: OnceLock::new(),
            identity: Bytes::from(vec![0]),
            places: Mutex::default(),
        }
    }

    /// Its approximate memory when it is complete.
    pub fn memory(&self) -> usize {
        self.size / TEXT_PER_BYTE
    }

    /// The list, if all its chunks have been rendered and still exist.
    pub fn restore(self: &Arc<Self>, chunks: &Chunks) -> Option<Arc<LongList>> {
        let places = self.lock();
        let is_complete = places.last().is_some_and(|last| last.next.is_none());
        if !is_complete || !chunks.has_room() {
            return None;
        }

        let all: Vec<_> =
            places.iter().map(|place| place.chunk.upgrade()).collect::<Option<_>>()?;
        drop(places);
        all.iter().for_each(|chunk| chunks.keep(chunk));

        let shared = self.origin.shared.upgrade()?;
        Some(LongList::new(shared, Arc::clone(self), Source::Rendered(all)))
    }

    /// Notes a rendered chunk. All chunks before it must have been noted.
    pub(super) fn note(&self, number: usize, chunk: &Arc<Chunk>, next: Option<Position>) {
        let place = Place { chunk: Arc::downgrade(chunk), next };
        let mut places = self.lock();
        match places.get_mut(number) {
            Some(known) => *known = place,
            None => places.push(place),
        }
    }

    /// A chunk, if it has been rendered and still exists.
    pub(super) fn chunk(&self, number: usize) -> Option<Arc<Chunk>> {
        self.lock().get(number)?.chunk.upgrade()
    }

    /// Where a chunk begins; `None` after the last chunk. The chunk before it must have been noted.
    pub(super) fn start_of(&self, number: usize) -> Option<Position> {
        match number.checked_sub(1) {
            None => Some(Position::default()),
            Some(before) => self.lock()[before].next.clone(),
        }
    }

    /// Poisoning is ignored, because each change under the lock is a single step.
    fn lock(&self) -> MutexGuard<'_, Vec<Place>> {
        lock(&self.places)
    }
}
