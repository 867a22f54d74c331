//! Parses a received message as far as the hot path needs it.
//!
//! The checks follow the order of RFC 1035's header, cheapest first:
//!
//! | message | verdict |
//! |---|---|
//! | under 12 bytes, or a response (QR) | ignored: a reply could start a loop |
//! | opcode other than QUERY and NOTIFY | NOTIMP, header only |
//! | not exactly one question, more than one answer or authority record, more than two additional ones | FORMERR, header only |
//! | compressed name, other records than OPT, trailing bytes | unusual |
//! | malformed name, OPT or option | FORMERR, header only |

use crate::{Edns, Name, NameError, opcode, rcode};

/// Length of a message's header.
pub const HEADER: usize = 12;

/// The longest header and question that [`crate::Writer::new`] writes.
pub const MAX_PLAIN_QUESTION: usize = HEADER + crate::MAX_NAME + 4;

/// A query with one question and no record but an OPT.
#[derive(Debug, Clone)]
pub struct Question<'p> {
    /// The message's id.
    pub id: u16,
    /// QUERY or NOTIFY.
    pub opcode: u8,
    /// RD, which responses to QUERY echo.
    pub recursion_desired: bool,
    /// The name, lower-cased.
    pub name: Name,
    /// The queried type.
    pub qtype: u16,
    /// The OPT record, if there is one.
    pub edns: Option<Edns>,
    /// Name, type and class in wire form, in the original case.
    pub section: &'p [u8],
}

/// Why a message is not a plain question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// No response is sent: the message has no whole header, or is itself a response.
    Ignored,
    /// The response is a header with this RCODE and no question; see [`error_header`].
    Error(u8),
    /// The slow path handles it.
    Unusual(Unusual),
}

/// What makes a message unusual.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unusual {
    /// The question's name uses compression.
    Compressed,
    /// Records beyond one OPT, or bytes after the last record.
    Extras,
}

impl<'p> Question<'p> {
    /// Parses `packet`.
    pub fn parse(packet: &'p [u8]) -> Result<Question<'p>, Verdict> {
        let Some((header, body)) = packet.split_first_chunk::<HEADER>() else {
            return Err(Verdict::Ignored);
        };
        if header[2] & 0x80 != 0 {
            return Err(Verdict::Ignored);
        }
        let opcode = header[2] >> 3 & 0xF;
        if opcode != opcode::QUERY && opcode != opcode::NOTIFY {
            return Err(Verdict::Error(rcode::NOTIMP));
        }
        let count = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
        let answers = count(6);
        let authorities = count(8);
        let additionals = count(10);
        if count(4) != 1 || answers > 1 || authorities > 1 || additionals > 2 {
            return Err(Verdict::Error(rcode::FORMERR));
        }
        let name = Name::parse(body).map_err(|error| match error {
            NameError::Malformed => Verdict::Error(rcode::FORMERR),
            NameError::Compressed => Verdict::Unusual(Unusual::Compressed),
        })?;
        let end = name.wire_length() + 4;
        let (section, rest) = body.split_at_checked(end).ok_or(Verdict::Error(rcode::FORMERR))?;
        if answers + authorities != 0 || additionals > 1 {
            return Err(Verdict::Unusual(Unusual::Extras));
        }
        let edns = match additionals {
            0 if rest.is_empty() => None,
            0 => return Err(Verdict::Unusual(Unusual::Extras)),
            _ => Some(only_opt(rest)?),
        };
        Ok(Question {
            id: u16::from_be_bytes([header[0], header[1]]),
            opcode,
            recursion_desired: header[2] & 1 != 0,
            qtype: u16::from_be_bytes([section[end - 4], section[end - 3]]),
            name,
            edns,
            section,
        })
    }

    /// The name's wire form from label `index` to the root, in the original case.
    pub fn original_from(&self, index: usize) -> &'p [u8] {
        &self.section[self.name.offset(index)..self.name.wire_length()]
    }
}

fn only_opt(rest: &[u8]) -> Result<Edns, Verdict> {
    match Edns::parse(rest) {
        Some((edns, length)) if length == rest.len() => Ok(edns),
        Some(_) => Err(Verdict::Unusual(Unusual::Extras)),
        // The type is not OPT, or the owner is not the root.
        None if rest.len() >= 11 && rest[..3] != [0, 0, crate::rtype::OPT as u8] => {
            Err(Verdict::Unusual(Unusual::Extras))
        }
        None => Err(Verdict::Error(rcode::FORMERR)),
    }
}

/// The response to `packet` for [`Verdict::Error`]: a header without a question.
///
/// As in Consul, FORMERR has the opcode QUERY, NOTIMP has the request's opcode, and RD is echoed.
/// `None` if `packet` has no whole header.
pub fn error_header(packet: &[u8], code: u8) -> Option<[u8; HEADER]> {
    let header = packet.first_chunk::<HEADER>()?;
    let kept = if code == rcode::NOTIMP { 0x79 } else { 0x01 };
    let mut answer = [0; HEADER];
    answer[..2].copy_from_slice(&header[..2]);
    answer[2] = 0x80 | header[2] & kept;
    answer[3] = code & 0xF;
    Some(answer)
}
