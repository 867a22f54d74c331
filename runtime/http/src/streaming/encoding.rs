//! Indents and compresses the chunks of a long list. The result depends only on the chunk, so that all
//! clients with the same encoding share it.
//!
//! A chunk ends at the end of a row, so the indentation of the next one is known. A compressed chunk ends at
//! a byte boundary and does not refer to earlier data. Together with a header and a checksum, the chunks form
//! one gzip stream (RFC 1951, 1952).

use crate::answer::{Encoding, INDENT, indent};
use bytes::Bytes;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};
use std::io::Write;

/// No file name, no time, fastest compression, unknown operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 4, 255];

/// An empty final block.
const LAST_BLOCK: [u8; 2] = [3, 0];

/// The position of a chunk in its list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Framing {
    /// The number of JSON lists and objects that contain its rows.
    pub depth: usize,
    /// Whether it is the first chunk.
    pub is_first: bool,
    /// Whether it is the last chunk.
    pub is_last: bool,
}

/// A chunk as it is sent.
pub struct EncodedChunk {
    /// The bytes.
    pub bytes: Bytes,
    /// Its contribution to the checksum of gzip.
    pub sum: Option<Crc>,
}

/// Indents and compresses a chunk.
pub fn encode_chunk(plain: &[u8], framing: Framing, encoding: Encoding) -> EncodedChunk {
    let mut pretty = Vec::new();
    let text = match encoding.pretty {
        false => plain,
        true => {
            pretty.reserve(plain.len() * 2);
            indent(plain, INDENT, if framing.is_first { 0 } else { framing.depth }, &mut pretty);
            if framing.is_last {
                pretty.push(b'\n');
            }
            &pretty
        }
    };
    if !encoding.gzip {
        return EncodedChunk { bytes: Bytes::copy_from_slice(text), sum: None };
    }
    let mut sum = Crc::new();
    sum.update(text);

    // The cache counts the length, not the capacity.
    let bytes = compressed(text, framing.is_first).into_boxed_slice().into();
    EncodedChunk { bytes, sum: Some(sum) }
}

fn compressed(text: &[u8], is_first: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() / 4);
    if is_first {
        out.extend_from_slice(&HEADER);
    }
    let mut encoder = DeflateEncoder::new(out, Compression::fast());
    let written = encoder.write_all(text).and_then(|()| encoder.flush());
    written.expect("writing to memory does not fail");
    // Taken before the encoder is dropped, because that appends a final block.
    std::mem::take(encoder.get_mut())
}

/// The end of the gzip stream, after the last chunk.
pub fn trailer(sum: &Crc) -> Bytes {
    let mut out = LAST_BLOCK.to_vec();
    out.extend_from_slice(&sum.sum().to_le_bytes());
    out.extend_from_slice(&sum.amount().to_le_bytes());
    out.into()
}
