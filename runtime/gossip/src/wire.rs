//! The binary format of messages between nodes. Integers are big-endian.
//!
//! | what | bytes |
//! |---|---|
//! | datagram | sender, number (8), count of records (1), the records, each after its length (2), foca's message or nothing |
//! | state | sender, datacenter, the records, each after its length (2) |
//! | record | its kind (1), its fields; unknown kinds and additional fields are ignored |
//! | identity | ID (16), generation (8), 4 or 6 (1), IP address (4 or 16), port (2) |
//! | real number | IEEE 754 (8) |
//! | text | its length (2), UTF-8 |

mod claim;
mod codec;
pub(crate) mod envelope;
mod keys;
mod profile;
mod reader;
mod record;
mod requests;

pub(crate) use claim::Claim;
pub(crate) use codec::{Codec, Identity, decode_message, encode_message, read_header};
pub(crate) use keys::{KeyOperation, KeyRequest, Nonce, decode_keys, encode_keys};
pub(crate) use profile::Profile;
pub(crate) use reader::{Malformed, WireReader};
pub(crate) use record::Record;
pub(crate) use requests::{UserRequest, decode_answer, encode_answer};

/// The longest datagram, with encryption; below the usual limit of 1,500 bytes for a packet, with room for tunnels.
pub(crate) const DATAGRAM_MAX: usize = 1400;

/// What encryption adds: a mark, a nonce and a tag.
pub(crate) const SEAL_LENGTH: usize = 1 + 12 + 16;

/// The bytes of a datagram before its records: the longest identity, the number, the count of records.
const HEAD_MAX: usize = 16 + 8 + 1 + 16 + 2 + 8 + 1;

/// The room for foca's message and records in a datagram.
pub(crate) const BODY_MAX: usize = DATAGRAM_MAX - SEAL_LENGTH - HEAD_MAX;

/// The room that a suspicion needs in a datagram.
pub(crate) const SUSPICION_LENGTH: usize = 2 + 1 + 16 + 8 + 2 + 16;

/// The limit for foca's message, so that a suspicion of the receiver always fits beside it.
pub(crate) const PAYLOAD_MAX: usize = BODY_MAX - SUSPICION_LENGTH;

/// A datagram without its encryption.
#[derive(Debug)]
pub(crate) struct Datagram<'a> {
    /// The node that sent it.
    pub(crate) sender: Identity,
    /// Rises with each datagram of this sender.
    pub(crate) number: u64,
    /// Changes about members.
    pub(crate) records: Vec<&'a [u8]>,
    /// The message for foca; may be empty.
    pub(crate) payload: &'a [u8],
}

impl<'a> Datagram<'a> {
    /// Writes it. The caller keeps to [`BODY_MAX`].
    pub(crate) fn encode(&self) -> Vec<u8> {
        let records: usize = self.records.iter().map(|record| 2 + record.len()).sum();
        let mut out = Vec::with_capacity(HEAD_MAX + records + self.payload.len());
        self.sender.put(&mut out);
        out.extend(self.number.to_be_bytes());
        out.push(u8::try_from(self.records.len()).expect("each record has at least 2 bytes"));
        for record in &self.records {
            put_block(&mut out, record);
        }
        out.extend(self.payload);
        out
    }

    /// The ID of the node that it is for; `None` if it does not say so.
    pub(crate) fn receiver(&self) -> Option<u128> {
        if !self.payload.is_empty() {
            return read_header(&mut WireReader::new(self.payload))
                .ok()
                .map(|header| header.dst.id);
        }
        match Record::decode(self.records.first()?) {
            Ok(Some(Record::Receiver(id))) => Some(id),
            _ => None,
        }
    }

    /// Reads it.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Datagram<'a>, Malformed> {
        let mut reader = WireReader::new(bytes);
        let sender = Identity::read(&mut reader)?;
        let number = reader.u64()?;
        let count = reader.u8()?;
        let records = (0..count).map(|_| reader.block()).collect::<Result<_, _>>()?;
        Ok(Datagram { sender, number, records, payload: reader.rest() })
    }
}

/// What a node knows, for the exchange of the state. A copy reads the records again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct State<'a> {
    /// The node that sent it.
    pub(crate) sender: Identity,
    /// Its datacenter.
    pub(crate) datacenter: &'a str,
    /// Those that are not read yet; first the sender's own profile.
    records: WireReader<'a>,
}

impl<'a> State<'a> {
    /// Reads its beginning.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<State<'a>, Malformed> {
        let mut records = WireReader::new(bytes);
        Ok(State { sender: Identity::read(&mut records)?, datacenter: records.text()?, records })
    }

    /// Reads a record; `None` at the end. Those of unknown kinds are left out.
    pub(crate) fn next_record(&mut self) -> Result<Option<Record>, Malformed> {
        while !self.records.is_empty() {
            if let Some(record) = Record::decode(self.records.block()?)? {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }
}

/// Writes a [`State`].
#[derive(Debug)]
pub(crate) struct StateWriter(Vec<u8>);

impl StateWriter {
    /// Begins one after a prefix.
    pub(crate) fn new(prefix: &[u8], sender: Identity, datacenter: &str) -> StateWriter {
        let mut out = prefix.to_vec();
        sender.put(&mut out);
        put_text(&mut out, datacenter);
        StateWriter(out)
    }

    pub(crate) fn push(&mut self, record: &Record) {
        self.push_block(|out| record.put(out));
    }

    pub(crate) fn push_profile(&mut self, profile: &Profile) {
        self.push_block(|out| record::put_profile(out, profile));
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    fn push_block(&mut self, put: impl FnOnce(&mut Vec<u8>)) {
        let start = self.0.len() + 2;
        self.0.extend([0, 0]);
        put(&mut self.0);
        let length = u16::try_from(self.0.len() - start).expect("names and tags have limits");
        self.0[start - 2..start].copy_from_slice(&length.to_be_bytes());
    }
}

/// Writes bytes after their length. Records and texts are far below 64 KiB.
fn put_block(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend(u16::try_from(bytes.len()).expect("names and tags have limits").to_be_bytes());
    out.extend(bytes);
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_block(out, text.as_bytes());
}

#[cfg(test)]
mod tests;
