//! The frames of a connection, without the connection.
//!
//! ```text
//! frame:  type 1, kind 1, request 8, total 4, length 4, then `length` bytes
//! ```
//!
//! Integers are big-endian. A message has `total` bytes, in one frame or several. The other types have no
//! bytes: they cancel or refuse a request, or only show that the sender is alive.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::collections::{HashMap, HashSet, VecDeque};

/// The most bytes of a message.
pub const MAX_MESSAGE_BYTES: usize = 24 << 20;

/// The most bytes of a message in one frame. Messages of at most this length are short: they pass longer ones.
pub(super) const CHUNK_BYTES: usize = 32 << 10;

/// The number of a request that needs no response. All other requests count from 1.
pub(super) const NOTICE: u64 = 0;

const HEADER_BYTES: usize = 18;

/// The most messages that may have begun and not ended.
const MAX_INCOMPLETE: usize = 1024;

const MESSAGE: u8 = 1;
const CANCEL: u8 = 2;
const REFUSE: u8 = 3;
const PING: u8 = 4;
const PONG: u8 = 5;

/// A request or response, or a signal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// A whole message. A response has the number of its request, and kind 0.
    Message {
        request: u64,
        kind: u8,
        body: Bytes,
    },
    /// The caller no longer waits for the response.
    Cancel(u64),
    /// The server does not handle requests of this kind.
    Refuse(u64),
    /// A request for a sign of life, and the response.
    Ping,
    Pong,
}

/// The bytes do not follow the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("a frame of the unknown type {0}")]
    Type(u8),
    #[error("a message of {0} bytes")]
    TooLong(usize),
    #[error("a frame that does not continue its message")]
    Order,
    #[error("too many messages at once")]
    TooMany,
}

/// Messages that wait to be sent.
#[derive(Debug, Default)]
pub struct Outgoing {
    short: VecDeque<Frame>,
    /// Each sends a chunk in turn.
    long: VecDeque<Unsent>,
    bytes: BytesMut,
    waiting_bytes: usize,
}

#[derive(Debug)]
struct Unsent {
    request: u64,
    kind: u8,
    total: usize,
    rest: Bytes,
}

impl Outgoing {
    pub fn push(&mut self, frame: Frame) {
        match frame {
            Frame::Message { request, kind, body } if body.len() > CHUNK_BYTES => {
                self.waiting_bytes += body.len();
                self.long.push_back(Unsent { request, kind, total: body.len(), rest: body });
            }
            frame => {
                self.waiting_bytes += body_length(&frame);
                self.short.push_back(frame);
            }
        }
    }

    /// Stops sending a request, and cancels it if a part of it may have been sent.
    pub(super) fn cancel(&mut self, cancelled: u64) {
        let is_it = |frame: &Frame| matches!(frame, Frame::Message { request, .. } if *request == cancelled);
        if let Some(place) = self.short.iter().position(is_it) {
            self.waiting_bytes -= self.short.remove(place).map_or(0, |frame| body_length(&frame));
            return;
        }
        if let Some(place) = self.long.iter().position(|unsent| unsent.request == cancelled)
            && let Some(unsent) = self.long.remove(place)
        {
            self.waiting_bytes -= unsent.rest.len();
            if unsent.rest.len() == unsent.total {
                return;
            }
        }
        self.push(Frame::Cancel(cancelled));
    }

    /// The messages of which nothing was sent.
    pub(super) fn unsent(&self) -> HashSet<u64> {
        let short = self.short.iter().filter_map(|frame| match frame {
            Frame::Message { request, .. } => Some(*request),
            _ => None,
        });
        let is_whole = |unsent: &&Unsent| unsent.rest.len() == unsent.total;
        short.chain(self.long.iter().filter(is_whole).map(|unsent| unsent.request)).collect()
    }

    /// The bytes of the messages that are not in [`next_bytes`](Self::next_bytes) yet.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// The next bytes for the socket, from which the caller removes what it has written; empty if there are none.
    pub fn next_bytes(&mut self) -> &mut BytesMut {
        if self.bytes.is_empty() {
            self.encode_short();
            self.encode_chunk();
        }
        &mut self.bytes
    }

    fn encode_short(&mut self) {
        while self.bytes.len() < CHUNK_BYTES
            && let Some(frame) = self.short.pop_front()
        {
            self.waiting_bytes -= body_length(&frame);
            let (kind_of_frame, kind, request, body) = match frame {
                Frame::Message { request, kind, body } => (MESSAGE, kind, request, body),
                Frame::Cancel(request) => (CANCEL, 0, request, Bytes::new()),
                Frame::Refuse(request) => (REFUSE, 0, request, Bytes::new()),
                Frame::Ping => (PING, 0, 0, Bytes::new()),
                Frame::Pong => (PONG, 0, 0, Bytes::new()),
            };
            put_frame(&mut self.bytes, kind_of_frame, kind, request, body.len(), &body);
        }
    }

    fn encode_chunk(&mut self) {
        let Some(mut unsent) = self.long.pop_front() else { return };
        let chunk = unsent.rest.split_to(CHUNK_BYTES.min(unsent.rest.len()));
        self.waiting_bytes -= chunk.len();
        put_frame(&mut self.bytes, MESSAGE, unsent.kind, unsent.request, unsent.total, &chunk);
        if !unsent.rest.is_empty() {
            self.long.push_back(unsent);
        }
    }
}

fn body_length(frame: &Frame) -> usize {
    match frame {
        Frame::Message { body, .. } => body.len(),
        _ => 0,
    }
}

fn put_frame(
    out: &mut BytesMut,
    kind_of_frame: u8,
    kind: u8,
    request: u64,
    total: usize,
    chunk: &[u8],
) {
    out.reserve(HEADER_BYTES + chunk.len());
    out.put_u8(kind_of_frame);
    out.put_u8(kind);
    out.put_u64(request);
    // At most `MAX_MESSAGE_BYTES`, which callers check.
    out.put_u32(total as u32);
    out.put_u32(chunk.len() as u32);
    out.put_slice(chunk);
}

/// Received bytes, and messages of which chunks are missing.
#[derive(Debug, Default)]
pub struct Incoming {
    /// The caller appends what it reads.
    pub bytes: BytesMut,
    incomplete: HashMap<u64, Incomplete>,
    /// The bytes of all incomplete messages when they are complete.
    announced: usize,
}

#[derive(Debug)]
struct Incomplete {
    total: usize,
    kind: u8,
    body: BytesMut,
}

impl Incoming {
    /// The next frame; `None` if more bytes are needed. `budget` is the most bytes of incomplete messages.
    pub fn next(&mut self, budget: usize) -> Result<Option<Frame>, Violation> {
        while let Some(mut header) = self.bytes.get(..HEADER_BYTES) {
            let kind_of_frame = header.get_u8();
            let kind = header.get_u8();
            let request = header.get_u64();
            let total = header.get_u32() as usize;
            let length = header.get_u32() as usize;
            let is_message = kind_of_frame == MESSAGE;
            if length > CHUNK_BYTES || (!is_message && length > 0) || total > MAX_MESSAGE_BYTES {
                return Err(Violation::TooLong(total.max(length)));
            }
            if self.bytes.len() < HEADER_BYTES + length {
                return Ok(None);
            }
            self.bytes.advance(HEADER_BYTES);
            let chunk = self.bytes.split_to(length);
            match kind_of_frame {
                MESSAGE => {
                    if let Some(body) = self.chunk(request, kind, total, &chunk, budget)? {
                        return Ok(Some(Frame::Message { request, kind, body }));
                    }
                }
                CANCEL => {
                    self.forget(request);
                    return Ok(Some(Frame::Cancel(request)));
                }
                REFUSE => return Ok(Some(Frame::Refuse(request))),
                PING => return Ok(Some(Frame::Ping)),
                PONG => return Ok(Some(Frame::Pong)),
                other => return Err(Violation::Type(other)),
            }
        }
        Ok(None)
    }

    /// Adds a chunk to its message. Returns the message when it is complete.
    fn chunk(
        &mut self,
        request: u64,
        kind: u8,
        total: usize,
        chunk: &[u8],
        budget: usize,
    ) -> Result<Option<Bytes>, Violation> {
        let Some(incomplete) = self.incomplete.get_mut(&request) else {
            return self.first_chunk(request, kind, total, chunk, budget);
        };
        let length = incomplete.body.len() + chunk.len();
        if chunk.is_empty()
            || (incomplete.total, incomplete.kind) != (total, kind)
            || length > total
        {
            return Err(Violation::Order);
        }
        incomplete.body.extend_from_slice(chunk);
        Ok(if length == total { self.forget(request) } else { None })
    }

    fn first_chunk(
        &mut self,
        request: u64,
        kind: u8,
        total: usize,
        chunk: &[u8],
        budget: usize,
    ) -> Result<Option<Bytes>, Violation> {
        match chunk.len() {
            // Copied, so that a short message does not keep the memory of the whole buffer.
            length if length == total => return Ok(Some(Bytes::copy_from_slice(chunk))),
            length if length > total || length == 0 => return Err(Violation::Order),
            _ => {}
        }
        if self.incomplete.len() >= MAX_INCOMPLETE || self.announced + total > budget {
            return Err(Violation::TooMany);
        }
        self.announced += total;
        self.incomplete.insert(request, Incomplete { total, kind, body: BytesMut::from(chunk) });
        Ok(None)
    }

    /// Removes an incomplete message, and returns its bytes.
    fn forget(&mut self, request: u64) -> Option<Bytes> {
        let incomplete = self.incomplete.remove(&request)?;
        self.announced -= incomplete.total;
        Some(incomplete.body.freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn message(request: u64, length: usize) -> Frame {
        let body: Vec<u8> = (0..length).map(|at| (at as u64 * 31 + request) as u8).collect();
        Frame::Message { request, kind: 7, body: body.into() }
    }

    /// Everything that is to be sent.
    fn encode(frames: impl IntoIterator<Item = Frame>) -> Vec<u8> {
        let mut outgoing = Outgoing::default();
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        sent(&mut outgoing)
    }

    fn sent(outgoing: &mut Outgoing) -> Vec<u8> {
        let mut sent = Vec::new();
        while !outgoing.next_bytes().is_empty() {
            sent.extend_from_slice(&outgoing.next_bytes().split());
        }
        assert_eq!(outgoing.waiting_bytes(), 0);
        sent
    }

    /// Reads bytes that arrive in parts of this length.
    fn decode(bytes: &[u8], part: usize) -> Result<Vec<Frame>, Violation> {
        let mut incoming = Incoming::default();
        let mut frames = Vec::new();
        for part in bytes.chunks(part) {
            incoming.bytes.extend_from_slice(part);
            while let Some(frame) = incoming.next(MAX_MESSAGE_BYTES)? {
                frames.push(frame);
            }
        }
        assert_eq!((incoming.announced, incoming.incomplete.len()), (0, 0));
        Ok(frames)
    }

    #[test]
    fn frames_arrive_whole_in_whatever_parts_their_bytes_do() {
        let frames = [
            Frame::Ping,
            message(1, 0),
            message(2, CHUNK_BYTES),
            Frame::Cancel(9),
            Frame::Refuse(u64::MAX),
            Frame::Pong,
            message(3, CHUNK_BYTES * 3 + 1),
        ];
        let bytes = encode(frames.clone());
        for part in [1, 17, 4096, bytes.len()] {
            assert_eq!(decode(&bytes, part).unwrap(), frames, "in parts of {part}");
        }
    }

    #[test]
    fn a_short_message_passes_long_ones() {
        let mut outgoing = Outgoing::default();
        outgoing.push(message(1, 8 * CHUNK_BYTES));
        outgoing.push(message(2, 4 * CHUNK_BYTES));
        let mut bytes = outgoing.next_bytes().split().to_vec();
        outgoing.push(message(3, 100));
        bytes.extend_from_slice(&sent(&mut outgoing));
        let order: Vec<u64> = decode(&bytes, 1 << 16)
            .unwrap()
            .into_iter()
            .map(|frame| match frame {
                Frame::Message { request, .. } => request,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(order, [3, 2, 1]);
    }

    #[test]
    fn a_cancelled_message_is_not_sent_further() {
        let mut outgoing = Outgoing::default();
        outgoing.push(message(1, 3 * CHUNK_BYTES));
        let mut bytes = outgoing.next_bytes().split().to_vec();
        outgoing.push(message(2, 10));
        outgoing.push(message(3, 2 * CHUNK_BYTES));
        [1, 2, 3].into_iter().for_each(|request| outgoing.cancel(request));
        bytes.extend_from_slice(&sent(&mut outgoing));
        // Nothing of the others was sent.
        assert_eq!(decode(&bytes, bytes.len()).unwrap(), [Frame::Cancel(1)]);
        outgoing.cancel(4);
        assert_eq!(decode(&sent(&mut outgoing), 18).unwrap(), [Frame::Cancel(4)]);
    }

    #[test]
    fn a_violation_of_the_protocol_is_detected() {
        let frame = |kind_of_frame, request, total: usize, chunk: usize| {
            let mut bytes = BytesMut::new();
            put_frame(&mut bytes, kind_of_frame, 7, request, total, &vec![0; chunk]);
            bytes.to_vec()
        };
        let too_long = MAX_MESSAGE_BYTES + 1;
        for (bytes, expected) in [
            (frame(0, 0, 0, 0), Violation::Type(0)),
            (frame(6, 0, 0, 0), Violation::Type(6)),
            (frame(PING, 0, 0, 1), Violation::TooLong(1)),
            (frame(MESSAGE, 1, too_long, 1), Violation::TooLong(too_long)),
            (frame(MESSAGE, 1, 1 << 20, CHUNK_BYTES + 1), Violation::TooLong(1 << 20)),
            (frame(MESSAGE, 1, 1, 2), Violation::Order),
            (frame(MESSAGE, 1, 1, 0), Violation::Order),
            ([frame(MESSAGE, 1, 4, 2), frame(MESSAGE, 1, 4, 3)].concat(), Violation::Order),
            ([frame(MESSAGE, 1, 4, 2), frame(MESSAGE, 1, 5, 2)].concat(), Violation::Order),
            ([frame(MESSAGE, 1, 4, 2), frame(MESSAGE, 1, 4, 0)].concat(), Violation::Order),
            (
                [frame(MESSAGE, 1, MAX_MESSAGE_BYTES, 1), frame(MESSAGE, 2, 2, 1)].concat(),
                Violation::TooMany,
            ),
        ] {
            assert_eq!(decode(&bytes, bytes.len()), Err(expected), "{:?}", &bytes[..18]);
        }
        assert_matches!(decode(&[b'G'; 100], 100), Err(Violation::TooLong(_)));
    }
}
