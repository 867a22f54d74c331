//! The stream of the operator API: records with their length in front (RecordIO), cut anywhere by the network.
//!
//! `121\n{"type": …}33\n{"type":"HEARTBEAT"}`

use super::state::{RECORD, ReadError, Snapshot, StateReader};
use std::sync::Arc;

/// The longest record. The first one has the whole cluster; it is read in parts.
const MAX_BYTES: u64 = 4 << 30;

/// Separates and reads the records of a stream.
#[derive(Debug, Default)]
pub struct Records {
    length: Option<u64>,
    record: Option<Current>,
}

#[derive(Debug)]
struct Current {
    left: u64,
    /// Why it cannot be read; the rest of it is skipped.
    read: Result<StateReader, ReadError>,
}

/// A record.
#[derive(Debug)]
pub enum Received {
    /// The first one: the whole cluster.
    Snapshot(Box<Snapshot>),
    /// An event, as JSON.
    Event(Vec<u8>),
    /// One that cannot be read.
    Unreadable(ReadError),
}

/// The stream is not RecordIO; nothing after this can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the stream has no valid length where a record begins")]
pub struct NoLength;

impl Records {
    /// Reads the next part of the stream, and returns the records that end in it.
    pub fn push(&mut self, mut part: &[u8]) -> Result<Vec<Received>, NoLength> {
        let mut received = Vec::new();
        while let Some((first, rest)) = part.split_first() {
            let Some(current) = &mut self.record else {
                self.length(*first)?;
                part = rest;
                continue;
            };
            let size = usize::try_from(current.left).unwrap_or(usize::MAX).min(part.len());
            let (bytes, rest) = part.split_at(size);
            if let Ok(reader) = &mut current.read
                && let Err(error) = reader.push(bytes)
            {
                current.read = Err(error);
            }
            current.left -= size as u64;
            part = rest;
            if current.left == 0 {
                received.extend(self.record.take().map(Current::end));
            }
        }
        Ok(received)
    }

    /// Reads a character of a length.
    fn length(&mut self, byte: u8) -> Result<(), NoLength> {
        match (byte, self.length) {
            (b'0'..=b'9', length) => {
                let length = length.unwrap_or_default() * 10 + u64::from(byte - b'0');
                self.length = Some(length).filter(|length| *length <= MAX_BYTES);
                self.length.map(drop).ok_or(NoLength)
            }
            (b'\n', Some(length)) => {
                self.length = None;
                if length > 0 {
                    let read = Ok(StateReader::new(&RECORD, Arc::default()));
                    self.record = Some(Current { left: length, read });
                }
                Ok(())
            }
            _ => Err(NoLength),
        }
    }
}

impl Current {
    fn end(self) -> Received {
        match self.read.and_then(StateReader::record) {
            Ok(Ok(snapshot)) => Received::Snapshot(Box::new(snapshot)),
            Ok(Err(event)) => Received::Event(event),
            Err(error) => Received::Unreadable(error),
        }
    }
}

#[cfg(test)]
mod tests;
