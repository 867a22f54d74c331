//! The identity of a running node, and foca's messages in our format.

use super::Claim;
use super::reader::{Malformed, WireReader};
use bytes::{Buf, BufMut};
use foca::{Header, Member, Message, State};
use std::net::{IpAddr, SocketAddr};

/// One run of a node. A later run replaces an earlier one, also at another address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The node's ID.
    pub(crate) id: u128,
    /// Rises with each start (it begins with the time in milliseconds), and when a living node was declared failed.
    pub(crate) generation: u64,
    /// The advertised address.
    pub(crate) address: SocketAddr,
}

impl foca::Identity for Identity {
    type Addr = u128;

    fn renew(&self) -> Option<Identity> {
        Some(Identity { generation: self.generation.checked_add(1)?, ..*self })
    }

    fn addr(&self) -> u128 {
        self.id
    }

    fn win_addr_conflict(&self, adversary: &Identity) -> bool {
        (self.generation, self.address) > (adversary.generation, adversary.address)
    }
}

impl Identity {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.extend(self.id.to_be_bytes());
        out.extend(self.generation.to_be_bytes());
        match self.address.ip() {
            IpAddr::V4(ip) => {
                out.push(4);
                out.extend(ip.octets());
            }
            IpAddr::V6(ip) => {
                out.push(6);
                out.extend(ip.octets());
            }
        }
        out.extend(self.address.port().to_be_bytes());
    }

    pub(crate) fn read(reader: &mut WireReader<'_>) -> Result<Identity, Malformed> {
        Ok(Identity { id: reader.u128()?, generation: reader.u64()?, address: reader.address()? })
    }
}

/// Writes and reads foca's messages.
#[derive(Debug, Default)]
pub(crate) struct Codec {
    written: Vec<u8>,
}

impl Codec {
    /// Moves what was written to foca's buffer, whole or not at all.
    fn flush(&mut self, mut buf: impl BufMut) -> Result<(), Malformed> {
        let has_room = self.written.len() <= buf.remaining_mut();
        if has_room {
            buf.put_slice(&self.written);
        }
        self.written.clear();
        if has_room { Ok(()) } else { Err(Malformed) }
    }
}

impl foca::Codec<Identity> for Codec {
    type Error = Malformed;

    fn encode_header(
        &mut self,
        header: &Header<Identity>,
        buf: impl BufMut,
    ) -> Result<(), Malformed> {
        put_header(header, &mut self.written);
        self.flush(buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Identity>, Malformed> {
        read(buf, read_header)
    }

    fn encode_member(
        &mut self,
        member: &Member<Identity>,
        buf: impl BufMut,
    ) -> Result<(), Malformed> {
        put_member(member, &mut self.written);
        self.flush(buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<Member<Identity>, Malformed> {
        read(buf, read_member)
    }
}

/// Reads one item and advances the buffer behind it. The buffer is contiguous (foca's `Codec`).
fn read<T>(
    mut buf: impl Buf,
    item: fn(&mut WireReader<'_>) -> Result<T, Malformed>,
) -> Result<T, Malformed> {
    let mut reader = WireReader::new(buf.chunk());
    let item = item(&mut reader)?;
    let length = buf.remaining() - reader.rest().len();
    buf.advance(length);
    Ok(item)
}

pub(crate) fn read_header(reader: &mut WireReader<'_>) -> Result<Header<Identity>, Malformed> {
    Ok(Header {
        src: Identity::read(reader)?,
        src_incarnation: reader.u16()?,
        dst: Identity::read(reader)?,
        message: read_message(reader)?,
    })
}

fn put_header(header: &Header<Identity>, out: &mut Vec<u8>) {
    header.src.put(out);
    out.extend(header.src_incarnation.to_be_bytes());
    header.dst.put(out);
    put_message(&header.message, out);
}

/// Reads a message of foca. After the header, it may have the number of claims and then each one.
pub(crate) fn decode_message(payload: &[u8]) -> Result<(Header<Identity>, Vec<Claim>), Malformed> {
    let mut reader = WireReader::new(payload);
    let header = read_header(&mut reader)?;
    let count = if reader.is_empty() { 0 } else { reader.u16()? };
    let claims = (0..count).map(|_| Claim::read(&mut reader)).collect::<Result<_, _>>()?;
    if reader.is_empty() { Ok((header, claims)) } else { Err(Malformed) }
}

/// Writes such a message.
pub(crate) fn encode_message(header: &Header<Identity>, claims: &[Claim]) -> Vec<u8> {
    let mut out = Vec::new();
    put_header(header, &mut out);
    if !claims.is_empty() {
        out.extend(u16::try_from(claims.len()).expect("they are of one datagram").to_be_bytes());
        claims.iter().for_each(|claim| claim.put(&mut out));
    }
    out
}

pub(super) fn put_member(member: &Member<Identity>, out: &mut Vec<u8>) {
    member.id().put(out);
    out.extend(member.incarnation().to_be_bytes());
    out.push(match member.state() {
        State::Alive => 0,
        State::Suspect => 1,
        State::Down => 2,
    });
}

pub(super) fn read_member(reader: &mut WireReader<'_>) -> Result<Member<Identity>, Malformed> {
    let id = Identity::read(reader)?;
    let incarnation = reader.u16()?;
    let state = match reader.u8()? {
        0 => State::Alive,
        1 => State::Suspect,
        2 => State::Down,
        _ => return Err(Malformed),
    };
    Ok(Member::new(id, incarnation, state))
}

fn put_message(message: &Message<Identity>, out: &mut Vec<u8>) {
    let (kind, probe, other) = match *message {
        Message::Ping(probe) => (0, Some(probe), None),
        Message::Ack(probe) => (1, Some(probe), None),
        Message::PingReq { target, probe_number } => (2, Some(probe_number), Some(target)),
        Message::IndirectPing { origin, probe_number } => (3, Some(probe_number), Some(origin)),
        Message::IndirectAck { target, probe_number } => (4, Some(probe_number), Some(target)),
        Message::ForwardedAck { origin, probe_number } => (5, Some(probe_number), Some(origin)),
        Message::Announce => (6, None, None),
        Message::Feed => (7, None, None),
        Message::Gossip => (8, None, None),
        Message::Broadcast => (9, None, None),
        Message::TurnUndead => (10, None, None),
    };
    out.push(kind);
    out.extend(probe);
    if let Some(other) = other {
        other.put(out);
    }
}

fn read_message(reader: &mut WireReader<'_>) -> Result<Message<Identity>, Malformed> {
    let kind = reader.u8()?;
    let probe_number = if kind < 6 { reader.u8()? } else { 0 };
    Ok(match kind {
        0 => Message::Ping(probe_number),
        1 => Message::Ack(probe_number),
        2 => Message::PingReq { target: Identity::read(reader)?, probe_number },
        3 => Message::IndirectPing { origin: Identity::read(reader)?, probe_number },
        4 => Message::IndirectAck { target: Identity::read(reader)?, probe_number },
        5 => Message::ForwardedAck { origin: Identity::read(reader)?, probe_number },
        6 => Message::Announce,
        7 => Message::Feed,
        8 => Message::Gossip,
        9 => Message::Broadcast,
        10 => Message::TurnUndead,
        _ => return Err(Malformed),
    })
}
