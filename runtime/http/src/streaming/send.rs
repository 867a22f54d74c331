//! Turns the chunks of a list into the body of a response.

use super::LongList;
use super::encoding::trailer;
use crate::answer::Encoding;
use crate::cache::{Chunk, Chunks};
use bytes::Bytes;
use flate2::Crc;
use net::http::{ChunkSource, NextChunk};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// All chunks as one text. Only the chunks that the cache does not have in this encoding are encoded.
pub(super) fn joined(chunks: &[Arc<Chunk>], encoding: Encoding, cache: &Chunks) -> Bytes {
    let mut sum = Crc::new();
    let mut parts = Vec::with_capacity(chunks.len() + 1);

    for chunk in chunks {
        if !encoding.gzip && !encoding.pretty {
            parts.push(chunk.text.clone());
            continue;
        }

        let encoded = cache.encode(chunk, encoding);
        if let Some(of_chunk) = &encoded.sum {
            sum.combine(of_chunk);
        }
        parts.push(encoded.bytes.clone());
    }
    if encoding.gzip {
        parts.push(trailer(&sum));
    }

    parts.concat().into()
}

/// A list on its way to one client.
pub(super) struct ListStream {
    list: Arc<LongList>,
    encoding: Encoding,
    /// The number of the next chunk; `None` after the end.
    next: Option<usize>,
    sum: Crc,
}

impl ListStream {
    pub fn new(list: Arc<LongList>, encoding: Encoding) -> ListStream {
        list.readers.fetch_add(1, Ordering::Relaxed);
        ListStream { list, encoding, next: Some(0), sum: Crc::new() }
    }

    async fn next_bytes(&mut self) -> Option<Bytes> {
        let number = self.next.take()?;
        let Some(chunk) = self.list.chunk(number).await else {
            return self.encoding.gzip.then(|| trailer(&self.sum));
        };
        self.next = Some(number + 1);

        if !self.encoding.gzip && !self.encoding.pretty {
            return Some(chunk.text.clone());
        }

        let encoded = self.list.encoded(&chunk, self.encoding).await;
        if let Some(sum) = &encoded.sum {
            self.sum.combine(sum);
        }
        Some(encoded.bytes.clone())
    }
}

impl ChunkSource for ListStream {
    fn next(mut self: Box<Self>) -> NextChunk {
        Box::pin(async move { Some((self.next_bytes().await?, self as Box<dyn ChunkSource>)) })
    }
}

impl Drop for ListStream {
    fn drop(&mut self) {
        self.list.readers.fetch_sub(1, Ordering::Relaxed);
    }
}
