//! Splits what a client sends into frames, so that [`Block`] can rewrite headers before the engine reads them.
//!
//! All other frames pass unchanged, and so does everything that the server sends. Source: RFC 9113, sections 4 and 6.

use super::block::{Block, BlockKind, malformed};
use crate::http::stream::Stream;
use bytes::{Buf, BufMut, Bytes};
use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// What a client sends before its first frame. The engine verifies it.
pub(in crate::http) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The protocol's default for the largest payload of a frame, which this server does not raise.
const MAX_PAYLOAD: usize = 16 << 10;

/// The most bytes that are read of one header block, although most are discarded. Then the client is disconnected.
const MAX_BLOCK: usize = 64 << 20;

const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;

pub(in crate::http) const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// The bytes of a priority in a `HEADERS` frame.
const PRIORITY_LENGTH: usize = 5;

/// The fixed part at the start of each frame.
#[derive(Clone, Copy)]
pub(in crate::http) struct FrameHead {
    pub length: usize,
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
}

impl FrameHead {
    pub const SIZE: usize = 9;

    /// Returns `None` if there are too few bytes.
    pub fn parse(bytes: &[u8]) -> Option<FrameHead> {
        let mut bytes = bytes.get(..FrameHead::SIZE)?;
        Some(FrameHead {
            length: bytes.get_uint(3) as usize,
            kind: bytes.get_u8(),
            flags: bytes.get_u8(),
            // The highest bit is reserved.
            stream: bytes.get_u32() & (u32::MAX >> 1),
        })
    }

    pub fn write(self, output: &mut Vec<u8>) {
        output.put_uint(self.length as u64, 3);
        output.put_u8(self.kind);
        output.put_u8(self.flags);
        output.put_u32(self.stream);
    }

    pub fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Rewrites the bytes of one connection, wherever they are cut.
struct Rewriter {
    head_limit: usize,
    /// How many of the next bytes pass unchanged: the rest of the preface, or of a frame without headers.
    passing: usize,
    /// The start of a frame that is needed as a whole.
    incomplete: Vec<u8>,
    open: Option<OpenBlock>,
    /// The stream of the newest request. Further headers on that stream or an older one are trailers.
    newest_stream: u32,
}

/// A header block whose last frame has not arrived.
struct OpenBlock {
    first_frame: FrameHead,
    received: usize,
    block: Block,
}

impl Rewriter {
    fn new(head_limit: usize) -> Rewriter {
        let passing = PREFACE.len();
        Rewriter { head_limit, passing, incomplete: Vec::new(), open: None, newest_stream: 0 }
    }

    /// Takes the client's next bytes, and returns those that the engine can read now. An error ends the connection.
    fn push(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut input = std::mem::take(&mut self.incomplete);
        input.extend_from_slice(bytes);
        let mut rest = input.as_slice();
        let mut output = Vec::with_capacity(bytes.len());

        loop {
            let passed = self.passing.min(rest.len());
            output.extend_from_slice(&rest[..passed]);
            rest.advance(passed);
            self.passing -= passed;

            let Some(head) = FrameHead::parse(rest) else { break };
            let end = FrameHead::SIZE + head.length;
            if head.kind != HEADERS && self.open.is_none() {
                self.passing = end;
                continue;
            }
            if head.length > MAX_PAYLOAD {
                return Err(malformed("a frame is too large"));
            }

            let Some(payload) = rest.get(FrameHead::SIZE..end) else { break };
            self.push_headers(head, payload, &mut output)?;
            rest.advance(end);
        }

        // An idle connection keeps no buffer.
        if !rest.is_empty() {
            let used = input.len() - rest.len();
            input.drain(..used);
            self.incomplete = input;
        }
        Ok(output)
    }

    fn push_headers(
        &mut self,
        head: FrameHead,
        payload: &[u8],
        output: &mut Vec<u8>,
    ) -> Result<()> {
        let mut open = match self.open.take() {
            None => self.open_block(head),
            Some(open) if head.kind == CONTINUATION && head.stream == open.first_frame.stream => {
                open
            }
            Some(_) => return Err(malformed("another frame interrupts them")),
        };

        open.received += FrameHead::SIZE + head.length;
        if open.received > MAX_BLOCK {
            return Err(malformed("they do not end"));
        }

        let fragment = fragment(head, payload).ok_or_else(|| malformed("a frame is too short"))?;
        open.block.push(fragment)?;

        if head.has(END_HEADERS) {
            let flags = open.first_frame.flags & END_STREAM;
            write_block(head.stream, flags, &open.block.finish()?, output);
        } else {
            self.open = Some(open);
        }
        Ok(())
    }

    fn open_block(&mut self, first_frame: FrameHead) -> OpenBlock {
        let is_new = first_frame.stream > self.newest_stream;
        let kind = if is_new { BlockKind::Request } else { BlockKind::Trailers };
        self.newest_stream = self.newest_stream.max(first_frame.stream);

        OpenBlock { first_frame, received: 0, block: Block::new(kind, self.head_limit) }
    }
}

/// The payload of a frame without its padding and its priority, which the engine would ignore.
fn fragment(head: FrameHead, mut payload: &[u8]) -> Option<&[u8]> {
    if head.kind == HEADERS && head.has(PADDED) {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    if head.kind == HEADERS && head.has(PRIORITY) {
        payload = payload.get(PRIORITY_LENGTH..)?;
    }
    Some(payload)
}

/// Writes a header block in as many frames as it needs. `flags` are those of the first frame.
pub(in crate::http) fn write_block(stream: u32, flags: u8, mut block: &[u8], output: &mut Vec<u8>) {
    let mut head = FrameHead { length: MAX_PAYLOAD, kind: HEADERS, flags, stream };
    while block.len() > MAX_PAYLOAD {
        head.write(output);
        output.extend_from_slice(&block[..MAX_PAYLOAD]);
        block.advance(MAX_PAYLOAD);
        head = FrameHead { kind: CONTINUATION, flags: 0, ..head };
    }

    FrameHead { length: block.len(), flags: head.flags | END_HEADERS, ..head }.write(output);
    output.extend_from_slice(block);
}

/// A connection as the engine sees it.
pub(super) struct Incoming {
    stream: Stream,
    rewriter: Rewriter,
    /// Rewritten bytes that the engine has not read yet.
    ready: Bytes,
}

impl Incoming {
    pub fn new(stream: Stream, head_limit: usize) -> Incoming {
        Incoming { stream, rewriter: Rewriter::new(head_limit), ready: Bytes::new() }
    }
}

impl AsyncRead for Incoming {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let start = buffer.filled().len();
        while self.ready.is_empty() {
            // The engine's buffer is borrowed for the original bytes.
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            if buffer.filled().len() == start {
                return Poll::Ready(Ok(()));
            }

            let rewritten = self.rewriter.push(&buffer.filled()[start..]);
            buffer.set_filled(start);
            self.ready = rewritten?.into();
        }

        let length = self.ready.len().min(buffer.remaining());
        buffer.put_slice(&self.ready.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Incoming {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// For the fuzzer: panics unless these frames are rewritten in the same way as a whole and byte by byte.
pub fn rewrite_frames(frames: &[u8]) {
    assert_eq!(rewritten(frames, 1), rewritten(frames, usize::MAX));
}

/// What the engine reads if frames arrive in pieces of this size; `None` if the connection is ended.
fn rewritten(frames: &[u8], piece: usize) -> Option<Vec<u8>> {
    /// So small that short inputs exceed it.
    const HEAD_LIMIT: usize = 100;

    let mut rewriter = Rewriter { passing: 0, ..Rewriter::new(HEAD_LIMIT) };
    let mut output = Vec::new();
    for bytes in frames.chunks(piece) {
        output.extend(rewriter.push(bytes).ok()?);
    }
    Some(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA: u8 = 0x0;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        FrameHead { length: payload.len(), kind, flags, stream: 1 }.write(&mut frame);
        frame.extend_from_slice(payload);
        frame
    }

    /// A request with padding, a priority, a field that spans two frames, a body and trailers.
    fn request() -> [Vec<u8>; 4] {
        [
            frame(HEADERS, PADDED | PRIORITY, b"\x02PRIOR\x04\x02/\0\0"),
            frame(CONTINUATION, END_HEADERS, b"a"),
            frame(DATA, 0, &frame(HEADERS, END_HEADERS, b"\x84")),
            frame(HEADERS, END_HEADERS | END_STREAM, b"\0\x01a\x01b"),
        ]
    }

    #[test]
    fn only_the_head_of_a_request_changes() {
        let [_, _, body, trailers] = request();
        let head = frame(HEADERS, END_HEADERS, b"\x82\x87\x84\0\x05!path\x02/a");

        assert_eq!(rewritten(&request().concat(), 1), Some([head, body, trailers].concat()));
    }

    #[test]
    fn malformed_headers_end_the_connection() {
        for frames in [
            [frame(HEADERS, 0, b""), frame(DATA, 0, b"")].concat(),
            frame(HEADERS, PADDED, b"\x02a"),
            frame(HEADERS, END_HEADERS, b"\x04\x02/"),
            frame(HEADERS, 0, &[0xff; 12]),
            frame(HEADERS, 0, &[0x82; MAX_PAYLOAD + 1]),
        ] {
            assert_eq!(rewritten(&frames, usize::MAX), None, "{frames:x?}");
        }
    }

    #[test]
    fn frames_with_any_byte_changed_are_read_the_same_wherever_they_are_cut() {
        let original = request().concat();
        for position in 0..original.len() {
            for byte in 0..=u8::MAX {
                let mut frames = original.clone();
                frames[position] = byte;
                rewrite_frames(&frames);
            }
        }
    }
}
