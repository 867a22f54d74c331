//! Messages that are passed on: the client's query, and the recursor's response.
//!
//! A response is kept as it was received. For each client only these fields change:
//!
//! | field | value |
//! |---|---|
//! | id, case of the question's name | the client's |
//! | RA | set |
//! | TTLs | counted down, if the response is from the cache |
//! | OPT | the extended error "Stale Answer" is added, if the response expired |
//! | AA | cleared, if the response is from the cache |
//!
//! A response that is larger than the client accepts is replaced by its question with TC set.

use crate::answer::Channel;
use bytes::Bytes;
use dnswire::{HEADER, Question, opcode, rcode, rtype};
use std::ops::Range;
use std::time::Duration;

/// The class of the internet. Other classes are for information about a server itself.
const IN: u16 = 1;

/// Incremental zone transfer.
const IXFR: u16 = 251;

/// EDNS options between neighbours, which are not passed on: cookies (RFC 7873), keep-alive of connections (RFC
/// 7828) and padding (RFC 7830).
const BETWEEN_NEIGHBOURS: [u16; 3] = [10, 11, 12];

/// The largest response over UDP that recursors are offered, whatever the client accepts: larger ones would be
/// received in many fragments.
pub(super) const MAX_OVER_UDP: u16 = 4096;

/// The largest response over UDP without EDNS.
const SMALL: u16 = 512;

/// The longest time that a response is kept, whatever its TTLs: a day, or three hours if it is negative (RFC 2308
/// §5).
const MAX_CACHE_TIME: Duration = Duration::from_secs(86_400);
const MAX_NEGATIVE: Duration = Duration::from_secs(3 * 3600);

/// The TTL of responses that are served although they expired (RFC 8767 §4).
const STALE_TTL: u32 = 30;

/// The option with the extended error that says so (RFC 8914 §4.4).
const STALE_ANSWER: [u8; 6] = [0, 15, 0, 2, 0, 3];

/// What a response depends on.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    /// Name, type and class in wire form; the name is lower-cased.
    pub question: Box<[u8]>,
    /// RD, AD and CD.
    flags: u8,
    /// The DO bit; `None` without EDNS.
    dnssec: Option<bool>,
    /// EDNS options in wire form.
    options: Box<[u8]>,
}

const RD: u8 = 0x01;
const TC: u8 = 0x02;
const AD_CD: u8 = 0x30;

/// A query for recursors.
#[derive(Debug, Clone)]
pub(super) struct Query {
    pub key: Key,
    /// Name, type and class in wire form, in the client's case.
    section: Box<[u8]>,
    id: u16,
    /// The largest response over UDP; `None` for TCP.
    pub udp_size: Option<u16>,
}

impl Query {
    /// Reads a query whose OPT record, if there is one, is last. `None` if queries of its kind are not passed on.
    pub fn new(channel: Channel, packet: &[u8], question: &Question<'_>) -> Option<Query> {
        let name = question.name.wire_length();
        let class = u16::from_be_bytes([question.section[name + 2], question.section[name + 3]]);
        let is_transfer = matches!(question.qtype, rtype::AXFR | IXFR);
        if question.opcode != opcode::QUERY || class != IN || is_transfer {
            return None;
        }
        let opt = if question.edns.is_some() {
            packet.get(HEADER + question.section.len()..)
        } else {
            None
        };
        let offered = question.edns.map_or(SMALL, |edns| edns.udp_size);
        let mut lower = question.section.to_vec();
        // Length bytes are at most 63 and no letters.
        lower[..name].make_ascii_lowercase();
        Some(Query {
            key: Key {
                question: lower.into(),
                flags: packet[2] & RD | packet[3] & AD_CD,
                dnssec: opt.map(|opt| opt[7] & 0x80 != 0),
                options: opt.map_or_else(Box::default, |opt| passed_on(&opt[11..])),
            },
            section: question.section.into(),
            id: question.id,
            udp_size: match channel {
                Channel::Udp => Some(offered.clamp(SMALL, MAX_OVER_UDP)),
                Channel::Tcp => None,
            },
        })
    }

    /// A query of our own, for records of a type.
    pub fn own(name: &[u8], qtype: u16) -> Query {
        let section = [name, &qtype.to_be_bytes(), &IN.to_be_bytes()].concat();
        let mut lower = section.clone();
        lower[..name.len()].make_ascii_lowercase();
        let dnssec = Some(false);
        let options = Box::default();
        let key = Key { question: lower.into(), flags: RD, dnssec, options };
        Query { key, section: section.into(), id: 0, udp_size: Some(MAX_OVER_UDP) }
    }

    /// Whether the cache may answer it: not if the response may depend on the client, and not if the client wants
    /// to know what the recursor has in its own cache.
    pub fn may_be_cached(&self) -> bool {
        self.key.options.is_empty() && self.key.flags & RD != 0
    }

    /// Whether it has an OPT record, and whether the DO bit is set in it.
    pub fn dnssec(&self) -> Option<bool> {
        self.key.dnssec
    }

    /// The EDNS options to send, with their numbers.
    pub fn options(&self) -> impl Iterator<Item = (u16, &[u8])> {
        options(&self.key.options)
    }

    /// The message without an OPT record.
    pub fn message(&self) -> Vec<u8> {
        let rd = self.key.flags & RD;
        let ad_cd = self.key.flags & AD_CD;
        let header = [0, 0, rd, ad_cd, 0, 1, 0, 0, 0, 0, 0, 0];
        [&header[..], &self.section].concat()
    }

    /// The name in wire form.
    pub fn name(&self) -> &[u8] {
        &self.section[..self.section.len() - 4]
    }

    /// The queried type.
    pub fn qtype(&self) -> u16 {
        let at = self.section.len() - 4;
        u16::from_be_bytes([self.section[at], self.section[at + 1]])
    }
}

/// The options in wire form that are passed on.
fn passed_on(all: &[u8]) -> Box<[u8]> {
    let mut kept = Vec::new();
    for (code, data) in options(all).filter(|(code, _)| !BETWEEN_NEIGHBOURS.contains(code)) {
        kept.extend(code.to_be_bytes());
        kept.extend((data.len() as u16).to_be_bytes());
        kept.extend(data);
    }
    kept.into()
}

/// The numbers and data of EDNS options.
fn options(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let (head, after) = rest.split_first_chunk::<4>()?;
        let length = usize::from(u16::from_be_bytes([head[2], head[3]]));
        let (data, after) = after.split_at_checked(length)?;
        rest = after;
        Some((u16::from_be_bytes([head[0], head[1]]), data))
    })
}

/// How old a response is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    /// Just received.
    New,
    /// From the cache, received so many seconds ago.
    Cached(u32),
    /// From the cache although it expired.
    Stale,
}

impl Age {
    /// What is left of a TTL.
    pub fn left(self, ttl: u32) -> u32 {
        match self {
            Age::New => ttl,
            Age::Cached(seconds) => ttl.saturating_sub(seconds),
            Age::Stale => STALE_TTL,
        }
    }
}

/// A recursor's response.
#[derive(Debug)]
pub(super) struct Response {
    message: Bytes,
    /// Where the question ends.
    question: usize,
    /// The offsets of the TTLs.
    ttls: Box<[u16]>,
    /// The OPT record.
    opt: Option<Range<usize>>,
    /// How long it may be kept; `None` if it may not be kept at all.
    pub lifetime: Option<Duration>,
}

/// A record as it was received.
struct Record {
    /// The whole record.
    range: Range<usize>,
    rtype: u16,
    ttl_at: usize,
    ttl: u32,
    data: Range<usize>,
}

impl Response {
    /// Reads the response to a query; `None` if it is malformed or has another question.
    pub fn read(message: Bytes, query: &Query) -> Option<Response> {
        let question = HEADER + query.section.len();
        let repeated = message.get(HEADER..question)?;
        if message[4..6] != [0, 1] || !same_question(repeated, &query.section) {
            return None;
        }
        let count = |at: usize| usize::from(u16::from_be_bytes([message[at], message[at + 1]]));
        let answers = count(6);
        let others = count(8) + count(10);
        let mut at = question;
        let mut ttls = Vec::new();
        let mut opt = None;
        let mut shortest = None::<u32>;
        let mut negative = None::<u32>;
        for nth in 0..answers + others {
            let record = Record::read(&message, at)?;
            at = record.range.end;
            if record.rtype == rtype::OPT {
                opt = Some(record.range);
                continue;
            }
            ttls.push(u16::try_from(record.ttl_at).ok()?);
            shortest = Some(shortest.map_or(record.ttl, |shortest| shortest.min(record.ttl)));
            if nth >= answers && record.rtype == rtype::SOA {
                let minimum =
                    message[record.data].last_chunk().map_or(0, |m| u32::from_be_bytes(*m));
                negative = Some(minimum.min(record.ttl));
            }
        }
        let is_truncated = message[2] & TC != 0;
        let is_negative = message[3] & 0xF == rcode::NXDOMAIN || answers == 0;
        let seconds = match (negative, shortest) {
            _ if is_truncated => None,
            (Some(negative), Some(shortest)) => Some(negative.min(shortest)),
            // Without an SOA nothing says how long it holds (RFC 2308 §5).
            (None, _) if is_negative => None,
            (None, shortest) => shortest,
            (Some(_), None) => None,
        };
        let most = if is_negative { MAX_NEGATIVE } else { MAX_CACHE_TIME };
        let lifetime = seconds.filter(|seconds| *seconds > 0);
        let lifetime = lifetime.map(|seconds| Duration::from_secs(seconds.into()).min(most));
        let message = message.slice(..at);
        Some(Response { message, question, ttls: ttls.into(), opt, lifetime })
    }

    pub fn rcode(&self) -> u8 {
        self.message[3] & 0xF
    }

    /// Whether the recursor has left records out, and so wants the query again over TCP.
    pub fn is_truncated(&self) -> bool {
        self.message[2] & TC != 0
    }

    /// The message as it was received.
    pub fn message(&self) -> &[u8] {
        &self.message
    }

    /// The memory that it uses.
    pub fn size(&self) -> usize {
        self.message.len() + 2 * self.ttls.len() + size_of::<Response>()
    }

    /// The response for a client, and whether it has TC set.
    pub fn for_client(&self, query: &Query, age: Age) -> (Vec<u8>, bool) {
        let mut message = self.message.to_vec();
        message[..2].copy_from_slice(&query.id.to_be_bytes());
        message[3] |= 0x80;
        message[HEADER..self.question].copy_from_slice(&query.section);
        if age != Age::New {
            message[2] &= !0x04;
            for at in self.ttls.iter().map(|at| usize::from(*at)) {
                let ttl = u32::from_be_bytes([0, 1, 2, 3].map(|byte| message[at + byte]));
                message[at..at + 4].copy_from_slice(&age.left(ttl).to_be_bytes());
            }
        }
        if age == Age::Stale {
            self.add_stale(&mut message);
        }
        if query.udp_size.is_some_and(|most| message.len() > usize::from(most)) {
            let opt = self.opt.clone().map_or_else(Vec::new, |opt| message[opt].to_vec());
            message.truncate(self.question);
            message[2] |= 0x02;
            message[6..HEADER].copy_from_slice(&[0, 0, 0, 0, 0, u8::from(!opt.is_empty())]);
            message.extend(opt);
        }
        let is_truncated = message[2] & 0x02 != 0;
        (message, is_truncated)
    }
}

impl Response {
    /// Lowers the TTLs in a message from [`Response::for_client`]. That of the SOA record also limits a denial (RFC 2308 §5).
    pub fn limit_ttls(&self, message: &mut [u8], max_ttl: u32) {
        // It was replaced by its question.
        if message.len() < self.message.len() {
            return;
        }

        for at in self.ttls.iter().map(|at| usize::from(*at)) {
            let ttl = u32::from_be_bytes([0, 1, 2, 3].map(|byte| message[at + byte]));
            message[at..at + 4].copy_from_slice(&ttl.min(max_ttl).to_be_bytes());
        }
    }

    /// Adds the extended error to the OPT record, if there is one and it is the last record.
    fn add_stale(&self, message: &mut Vec<u8>) {
        let Some(opt) = self.opt.as_ref().filter(|opt| opt.end == message.len()) else { return };
        message.extend(STALE_ANSWER);
        let length = (message.len() - opt.start - 11) as u16;
        message[opt.start + 9..opt.start + 11].copy_from_slice(&length.to_be_bytes());
    }
}

/// Whether two questions are the same but for the case of their names.
fn same_question(one: &[u8], other: &[u8]) -> bool {
    let split = |question: &'_ [u8]| question.len() - 4;
    let (name, rest) = one.split_at(split(one));
    let (other_name, other_rest) = other.split_at(split(other));
    name.eq_ignore_ascii_case(other_name) && rest == other_rest
}

impl Record {
    /// Reads the record at an offset.
    fn read(message: &[u8], start: usize) -> Option<Record> {
        let at = after_name(message, start)?;
        let fixed = message.get(at..at + 10)?;
        let ttl = u32::from_be_bytes([fixed[4], fixed[5], fixed[6], fixed[7]]);
        let data = at + 10..at + 10 + usize::from(u16::from_be_bytes([fixed[8], fixed[9]]));
        message.get(data.clone())?;
        Some(Record {
            range: start..data.end,
            rtype: u16::from_be_bytes([fixed[0], fixed[1]]),
            ttl_at: at + 4,
            // A TTL with its highest bit set counts as 0 (RFC 2181 §8).
            ttl: if ttl >> 31 == 0 { ttl } else { 0 },
            data,
        })
    }
}

/// The offset after the name at `at`.
fn after_name(message: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *message.get(at)? {
            0 => return Some(at + 1),
            length @ 1..=63 => at += 1 + usize::from(length),
            0xC0.. => return Some(at + 2),
            _ => return None,
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
