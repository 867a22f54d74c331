//! A minimal gRPC client: unary calls over one persistent HTTP/2 connection, one at a time.
//!
//! Header blocks are written without the dynamic table and not decoded when received: a call succeeded if the response
//! has a message, because an error consists of trailers only. Frames: RFC 9113 §6.

use anyhow::{Result, bail};

use crate::load::Client;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// The flow-control window: larger than everything that is ever received.
const WINDOW: u32 = (1 << 31) - 1 - 65_535;

/// Room for gRPC's prefix of a message: a flag and a length.
const MESSAGE_HEAD: usize = 5;

/// Calls one method, each time with a message that `write` makes from the call's number.
pub struct Caller<W> {
    headers: Vec<u8>,
    stream: u32,
    /// The length of the response's message so far.
    message: usize,
    write: W,
}

impl<W: FnMut(u64, &mut Vec<u8>)> Caller<W> {
    /// A caller of `path` (`/package.Service/Method`).
    pub fn new(path: &str, write: W) -> Self {
        let mut headers = Vec::new();
        for (name, value) in [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "127.0.0.1"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ] {
            literal(&mut headers, name, value);
        }
        Self { headers, stream: 0, message: 0, write }
    }

    /// Handles one frame. Returns true if it ends the response.
    fn frame(&mut self, head: Head, payload: &[u8], out: &mut Vec<u8>) -> Result<bool> {
        let mine = head.stream == self.stream;
        match head.kind {
            DATA if mine => self.message += payload.len(),
            RST_STREAM | GOAWAY => bail!("rejected by frame {}: {payload:?}", head.kind),
            SETTINGS if head.flags & ACK == 0 => frame(out, SETTINGS, ACK, 0, &[]),
            PING if head.flags & ACK == 0 => frame(out, PING, ACK, 0, payload),
            _ => {}
        }
        let ends = mine && head.flags & END_STREAM != 0 && matches!(head.kind, DATA | HEADERS);
        if ends && self.message <= MESSAGE_HEAD {
            bail!("rejected without a message");
        }
        Ok(ends)
    }
}

impl<W: FnMut(u64, &mut Vec<u8>)> Client for Caller<W> {
    fn start(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        frame(out, SETTINGS, 0, 0, &[]);
        frame(out, WINDOW_UPDATE, 0, 0, &WINDOW.to_be_bytes());
    }

    fn request(&mut self, number: u64, out: &mut Vec<u8>) {
        self.stream = if self.stream == 0 { 1 } else { self.stream + 2 };
        self.message = 0;
        frame(out, HEADERS, END_HEADERS, self.stream, &self.headers);
        let mut data = vec![0; MESSAGE_HEAD];
        (self.write)(number, &mut data);
        let length = u32::try_from(data.len() - MESSAGE_HEAD).expect("our messages are small");
        data[1..MESSAGE_HEAD].copy_from_slice(&length.to_be_bytes());
        frame(out, DATA, END_STREAM, self.stream, &data);
    }

    fn receive(&mut self, received: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<bool> {
        let mut at = 0;
        let mut done = false;
        while let Some(head) = Head::read(&received[at..]) {
            let start = at + HEAD;
            let Some(payload) = received.get(start..start + head.length) else { break };
            done |= self.frame(head, payload, out)?;
            at = start + head.length;
        }
        received.drain(..at);
        Ok(done)
    }
}

/// The length of a frame's header.
const HEAD: usize = 9;

/// The header of a frame.
#[derive(Clone, Copy)]
struct Head {
    length: usize,
    kind: u8,
    flags: u8,
    stream: u32,
}

impl Head {
    fn read(bytes: &[u8]) -> Option<Self> {
        let head: &[u8; HEAD] = bytes.first_chunk()?;
        let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        Some(Self { length, kind: head[3], flags: head[4], stream })
    }
}

/// Appends a protobuf field of bytes.
pub fn put_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    out.push(field << 3 | 2);
    let mut length = bytes.len();
    while length >= 0x80 {
        out.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(bytes);
}

fn frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    let length = u32::try_from(payload.len()).expect("our frames are small");
    out.extend_from_slice(&length.to_be_bytes()[1..]);
    out.extend_from_slice(&[kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
    out.extend_from_slice(payload);
}

/// A literal field without indexing, both strings uncompressed (RFC 7541 §6.2.2), with lengths below 127.
fn literal(out: &mut Vec<u8>, name: &str, value: &str) {
    out.push(0);
    for text in [name, value] {
        out.push(u8::try_from(text.len()).expect("our fields are short"));
        out.extend_from_slice(text.as_bytes());
    }
}
