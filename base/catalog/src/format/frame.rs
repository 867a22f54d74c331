//! Frames, of which a snapshot consists. Each has records of one table, and a checksum.
//!
//! | bytes | what |
//! |---|---|
//! | 8 | `RUTTERSN`; only at the beginning of the snapshot |
//! | 4 | the format, little-endian; only at the beginning of the snapshot |
//! | 1 | the table's number |
//! | 4 | the length of the payload, little-endian |
//! | 4 | CRC-32 of the table's number, the length and the payload |
//! | … | the payload: records, each preceded by its length as a varint |
//!
//! The last frame is that of [`Table::END`]. It has the number of records before it, and nothing may
//! follow it. A frame ends when its payload reaches 64 KiB, so that the writer and the reader buffer at
//! most that and one record.

use super::FORMAT;
use super::error::{Fault, FormatError, SnapshotError};
use super::record::ROWS;
use bytes::Buf;
use prost::Message;
use std::io::{self, Read, Write};

/// The kind of data, for error messages.
pub(super) const WHAT: &str = "snapshot";

const MAGIC: &[u8; 8] = b"RUTTERSN";
const FRAME_FULL: usize = 64 << 10;
/// The maximum length of a payload, far above that of any log entry.
const FRAME_LIMIT: usize = 64 << 20;

/// The number of a table in a snapshot: one of `each_table`, or one of these constants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::format) struct Table(pub(super) u8);

impl Table {
    pub(super) const HEAD: Table = Table(1);
    pub(super) const REQUESTS: Table = Table(11);
    /// Entries of the history. The rows of each follow it as [`Table::PAST_ROWS`].
    pub(super) const HISTORY: Table = Table(12);
    pub(super) const PAST_ROWS: Table = Table(13);
    /// The chunks of a running restore.
    pub(super) const UPLOAD: Table = Table(254);
    pub(super) const END: Table = Table(255);

    pub(super) fn from_number(number: u8) -> Option<Table> {
        let table = Table(number);
        (table == Table::HEAD || table.is_log() || ROWS.contains(&number)).then_some(table)
    }

    fn is_log(self) -> bool {
        [Table::REQUESTS, Table::HISTORY, Table::PAST_ROWS, Table::UPLOAD, Table::END]
            .contains(&self)
    }

    /// The order of tables in a snapshot: requests and history come after all rows, whatever the
    /// numbers are.
    pub(super) fn position(self) -> (bool, u8) {
        (self.is_log(), self.0)
    }
}

/// The format of a snapshot that begins with these bytes; `None` if they are not from a snapshot.
pub(super) fn snapshot_format(bytes: &[u8]) -> Option<u32> {
    let format = bytes.strip_prefix(MAGIC)?.first_chunk()?;
    Some(u32::from_le_bytes(*format))
}

/// Writes records in frames.
pub(super) struct FrameWriter<'w> {
    out: &'w mut dyn Write,
    table: Table,
    payload: Vec<u8>,
    records: u64,
}

impl<'w> FrameWriter<'w> {
    pub(super) fn begin(out: &'w mut dyn Write, format: u32) -> io::Result<FrameWriter<'w>> {
        out.write_all(MAGIC)?;
        out.write_all(&format.to_le_bytes())?;
        let payload = Vec::with_capacity(FRAME_FULL + (FRAME_FULL >> 2));
        Ok(FrameWriter { out, table: Table::HEAD, payload, records: 0 })
    }

    pub(super) fn record(&mut self, table: Table, record: &impl Message) -> io::Result<()> {
        if table != self.table || self.payload.len() >= FRAME_FULL {
            self.close_frame()?;
            self.table = table;
        }
        record.encode_length_delimited(&mut self.payload).map_err(io::Error::other)?;
        self.records += 1;
        Ok(())
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.close_frame()?;
        self.out.flush()
    }

    fn close_frame(&mut self) -> io::Result<()> {
        if self.payload.is_empty() {
            return Ok(());
        }
        if self.payload.len() > FRAME_LIMIT {
            let why = format!("a record of table {} is over {FRAME_LIMIT} bytes", self.table.0);
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        let length = (self.payload.len() as u32).to_le_bytes();
        let number = self.table.0;
        self.out.write_all(&[number])?;
        self.out.write_all(&length)?;
        self.out.write_all(&checksum(number, length, &self.payload).to_le_bytes())?;
        self.out.write_all(&self.payload)?;
        self.payload.clear();
        self.payload.shrink_to(2 * FRAME_FULL);
        Ok(())
    }
}

fn checksum(number: u8, length: [u8; 4], payload: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[number]);
    crc.update(&length);
    crc.update(payload);
    crc.finalize()
}

/// Reads frames and verifies their checksums.
pub(super) struct FrameReader<'r> {
    source: &'r mut dyn Read,
    payload: Vec<u8>,
    /// The format of the snapshot.
    pub(super) format: u32,
}

impl<'r> FrameReader<'r> {
    pub(super) fn begin(source: &'r mut dyn Read) -> Result<FrameReader<'r>, SnapshotError> {
        let payload = Vec::with_capacity(2 * FRAME_FULL);
        let mut reader = FrameReader { source, payload, format: 0 };
        if reader.bytes::<8>()? != *MAGIC {
            return Err(damaged("it does not begin like one"));
        }
        reader.format = u32::from_le_bytes(reader.bytes()?);
        match reader.format {
            0 => Err(damaged("it names no format")),
            found if found > FORMAT => Err(FormatError::Newer { what: WHAT, found }.into()),
            _ => Ok(reader),
        }
    }

    /// Reads the next frame; returns its table and its payload.
    pub(super) fn frame(&mut self) -> Result<(Table, &[u8]), SnapshotError> {
        let [number] = self.bytes()?;
        let length = self.bytes::<4>()?;
        let expected = u32::from_le_bytes(self.bytes()?);
        let size = u32::from_le_bytes(length) as usize;
        if size > FRAME_LIMIT {
            return Err(damaged("a frame of an impossible length"));
        }
        self.payload.clear();
        self.payload.shrink_to(2 * FRAME_FULL);
        let mut limited = (&mut *self.source).take(size as u64);
        limited.read_to_end(&mut self.payload).map_err(SnapshotError::Read)?;
        if self.payload.len() < size {
            return Err(damaged("it ends in the middle of a frame"));
        }
        if checksum(number, length, &self.payload) != expected {
            return Err(damaged("a checksum does not fit"));
        }
        let table = Table::from_number(number).ok_or(Fault::Unknown("table").of(WHAT))?;
        Ok((table, &self.payload))
    }

    /// Checks that nothing follows the last frame.
    pub(super) fn end(&mut self) -> Result<(), SnapshotError> {
        match self.source.read(&mut [0]).map_err(SnapshotError::Read)? {
            0 => Ok(()),
            _ => Err(damaged("something follows its end")),
        }
    }

    fn bytes<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        match self.source.read_exact(&mut bytes) {
            Ok(()) => Ok(bytes),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(damaged("it has no end"))
            }
            Err(error) => Err(SnapshotError::Read(error)),
        }
    }
}

/// Decodes the first record and removes it from `records`.
pub(super) fn next_record<M: Message + Default>(records: &mut &[u8]) -> Result<M, Fault> {
    let length = prost::decode_length_delimiter(&mut *records)?;
    if length > records.len() {
        return Err(Fault::Damaged("a record is longer than its frame".to_owned()));
    }
    let message = M::decode(&records[..length])?;
    records.advance(length);
    Ok(message)
}

pub(super) fn damaged(why: &str) -> SnapshotError {
    Fault::Damaged(why.to_owned()).of(WHAT).into()
}
