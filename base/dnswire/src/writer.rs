//! Writes a response from front to back into a fixed buffer.
//!
//! A record is written whole or not at all, and [`Writer::back_to`] removes whole records, so a response
//! never ends inside a record. Owner names are compression pointers to the question or to an earlier name.

use crate::{Edns, ExtendedError, HEADER, Question, opcode, rtype};

/// The section of a record. Sections are written in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// Answer.
    Answer = 0,
    /// Authority.
    Authority = 1,
    /// Additional.
    Additional = 2,
}

/// A record's owner name.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    /// The question's name.
    Question,
    /// The end of the question's name, from this offset in its wire form (see [`crate::Name::offset`]).
    Suffix(usize),
    /// These labels, in wire form without a root, followed by the question's name from an offset.
    Prefixed(&'a [u8], usize),
    /// A complete name in wire form.
    Whole(&'a [u8]),
    /// A name that the message already has at `at`. It is written again, from `copy` and `suffix`,
    /// if a compression pointer cannot reach that offset.
    Earlier {
        /// Offset in the message.
        at: usize,
        /// The name's labels, in wire form without a root where `suffix` continues it.
        copy: &'a [u8],
        /// Offset in the question's name where the part that follows `copy` begins; `None` if `copy` is
        /// complete.
        suffix: Option<usize>,
    },
}

/// The record did not fit. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the record does not fit in the response")]
pub struct Full;

/// The number of the extended error option (RFC 8914 §2).
const EXTENDED_ERROR: u16 = 15;

/// A position in the message to go back to.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    at: usize,
    uncompressed: usize,
    counts: [u16; 3],
}

impl Mark {
    /// Length of the message at the mark.
    pub fn length(&self) -> usize {
        self.at
    }

    /// Number of records in a section at the mark.
    pub fn count(&self, section: Section) -> u16 {
        self.counts[section as usize]
    }
}

/// The header fields that are written last.
#[derive(Debug, Clone, Copy, Default)]
pub struct Head {
    /// AA.
    pub authoritative: bool,
    /// TC.
    pub truncated: bool,
    /// RA.
    pub recursion_available: bool,
    /// RCODE; the bits above the lowest four go into the OPT record.
    pub rcode: u8,
}

/// Compression pointers have fourteen bits.
const POINTER_REACH: usize = 0x4000;

/// Writes one response.
#[derive(Debug)]
pub struct Writer<'b> {
    buffer: &'b mut [u8],
    at: usize,
    limit: usize,
    /// Length that the message would have without compressed owner names.
    uncompressed: usize,
    question_name: usize,
    counts: [u16; 3],
    compresses: bool,
}

impl<'b> Writer<'b> {
    /// Begins the response to `question`, of at most `limit` bytes or `buffer`'s length.
    ///
    /// # Panics
    /// If `buffer` is shorter than [`crate::MAX_PLAIN_QUESTION`].
    pub fn new(buffer: &'b mut [u8], question: &Question<'_>, limit: usize) -> Writer<'b> {
        let at = HEADER + question.section.len();
        buffer[..2].copy_from_slice(&question.id.to_be_bytes());
        let rd = question.recursion_desired && question.opcode == opcode::QUERY;
        buffer[2] = 0x80 | question.opcode << 3 | u8::from(rd);
        buffer[3..HEADER].copy_from_slice(&[0, 0, 1, 0, 0, 0, 0, 0, 0]);
        buffer[HEADER..at].copy_from_slice(question.section);
        let limit = limit.min(buffer.len()).max(at);
        let question_name = question.name.wire_length();
        Writer {
            buffer,
            at,
            limit,
            uncompressed: at,
            question_name,
            counts: [0; 3],
            compresses: true,
        }
    }

    /// Writes all further owner names without compression pointers.
    pub fn disable_compression(&mut self) {
        self.compresses = false;
    }

    /// Bytes written so far.
    pub fn length(&self) -> usize {
        self.at
    }

    /// Length that the message would have so far without compression.
    pub fn uncompressed_length(&self) -> usize {
        self.uncompressed
    }

    /// Bytes that may still be written.
    pub fn room(&self) -> usize {
        self.limit - self.at
    }

    /// Sets the largest length of the message, to reserve space at its end or to release it.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit.min(self.buffer.len()).max(self.at);
    }

    /// Number of records in a section so far.
    pub fn count(&self, section: Section) -> u16 {
        self.counts[section as usize]
    }

    /// The current position, for [`Writer::back_to`].
    pub fn mark(&self) -> Mark {
        Mark { at: self.at, uncompressed: self.uncompressed, counts: self.counts }
    }

    /// Removes all that was written since `mark`.
    pub fn back_to(&mut self, mark: Mark) {
        self.at = mark.at;
        self.uncompressed = mark.uncompressed;
        self.counts = mark.counts;
    }

    /// Replaces bytes of a record's data, from offset `at` of the message.
    ///
    /// # Panics
    /// If these bytes were not written yet.
    pub fn overwrite(&mut self, at: usize, bytes: &[u8]) {
        self.buffer[..self.at][at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Writes a record whose data is the concatenation of `parts`, and returns the offset of the data.
    pub fn record(
        &mut self,
        section: Section,
        owner: Owner<'_>,
        rtype: u16,
        ttl: u32,
        parts: &[&[u8]],
    ) -> Result<usize, Full> {
        debug_assert!(self.counts[section as usize + 1..].iter().all(|count| *count == 0));
        let data: usize = parts.iter().map(|part| part.len()).sum();
        let (head, tail) = self.owner(owner);
        let length = head.len() + tail.length() + 10 + data;
        if length > self.room() || data > usize::from(u16::MAX) {
            return Err(Full);
        }
        let data_at = self.at + length - data;
        self.put(head);
        match tail {
            Tail::Nothing => {}
            Tail::Pointer(at) => self.put(&(0xC000 | at as u16).to_be_bytes()),
            Tail::Copied { from, length } => {
                self.buffer.copy_within(from..from + length, self.at);
                self.at += length;
            }
        }
        self.put(&rtype.to_be_bytes());
        self.put(&1u16.to_be_bytes());
        self.put(&ttl.to_be_bytes());
        self.put(&(data as u16).to_be_bytes());
        for part in parts {
            self.put(part);
        }
        self.uncompressed += self.uncompressed_owner(owner) + 10 + data;
        self.counts[section as usize] += 1;
        Ok(data_at)
    }

    /// How an owner is written: its own labels, then the rest of the name.
    fn owner<'a>(&self, owner: Owner<'a>) -> (&'a [u8], Tail) {
        match owner {
            Owner::Question => (&[], self.question_from(0)),
            Owner::Suffix(offset) => (&[], self.question_from(offset)),
            Owner::Prefixed(labels, offset) => (labels, self.question_from(offset)),
            Owner::Whole(name) => (name, Tail::Nothing),
            Owner::Earlier { at, .. } if self.compresses && at < POINTER_REACH => {
                (&[], Tail::Pointer(at))
            }
            Owner::Earlier { copy, suffix: Some(offset), .. } => (copy, self.question_from(offset)),
            Owner::Earlier { copy, suffix: None, .. } => (copy, Tail::Nothing),
        }
    }

    /// The question's name from an offset.
    fn question_from(&self, offset: usize) -> Tail {
        let from = HEADER + offset;
        match self.compresses {
            true => Tail::Pointer(from),
            false => Tail::Copied { from, length: self.question_name - offset },
        }
    }

    /// The owner's length without compression.
    fn uncompressed_owner(&self, owner: Owner<'_>) -> usize {
        let after = |offset: usize| self.question_name - offset;
        match owner {
            Owner::Question => self.question_name,
            Owner::Suffix(offset) => after(offset),
            Owner::Prefixed(labels, offset) => labels.len() + after(offset),
            Owner::Whole(name) => name.len(),
            Owner::Earlier { copy, suffix, .. } => copy.len() + suffix.map_or(0, after),
        }
    }

    /// Writes the response's OPT record: the client's UDP size and subnet, DO cleared, and the extended error.
    /// The error's text is shortened to the space left; without space for its code, the error is omitted.
    pub fn opt(
        &mut self,
        edns: &Edns,
        code: u8,
        error: Option<ExtendedError<'_>>,
    ) -> Result<(), Full> {
        if edns.answer_length() > self.room() {
            return Err(Full);
        }
        let size = edns.udp_size.to_be_bytes();
        let option = edns.subnet.as_ref().map_or(&[][..], |subnet| subnet.bytes());
        let before = self.at;
        self.put(&[0, 0, rtype::OPT as u8, size[0], size[1], code >> 4, 0, 0, 0]);
        let left = self.limit - before - edns.answer_length();
        let error = if left >= ExtendedError::FIXED { error } else { None };
        let text = error
            .as_ref()
            .map_or(&[][..], |error| error.truncated_text(left - ExtendedError::FIXED));
        let error_length = error.map_or(0, |_| ExtendedError::FIXED + text.len());
        let data = edns.answer_length() - 11 + error_length;
        self.put(&(data as u16).to_be_bytes());
        if !option.is_empty() {
            self.put(&[0, 8, 0, option.len() as u8]);
            self.put(option);
        }
        if let Some(ExtendedError { code, .. }) = error {
            let length = (2 + text.len()) as u16;
            for word in [EXTENDED_ERROR, length, code] {
                self.put(&word.to_be_bytes());
            }
            self.put(text);
        }
        self.uncompressed += self.at - before;
        self.counts[Section::Additional as usize] += 1;
        Ok(())
    }

    fn put(&mut self, bytes: &[u8]) {
        self.buffer[self.at..self.at + bytes.len()].copy_from_slice(bytes);
        self.at += bytes.len();
    }

    /// Completes the header and returns the message's length.
    pub fn finish(self, head: Head) -> usize {
        self.buffer[2] |= u8::from(head.authoritative) << 2 | u8::from(head.truncated) << 1;
        self.buffer[3] = u8::from(head.recursion_available) << 7 | head.rcode & 0xF;
        for (index, count) in self.counts.iter().enumerate() {
            self.buffer[6 + 2 * index..8 + 2 * index].copy_from_slice(&count.to_be_bytes());
        }
        self.at
    }
}

/// The rest of an owner name, after its own labels.
#[derive(Clone, Copy)]
enum Tail {
    Nothing,
    Pointer(usize),
    /// The end of the question's name, copied.
    Copied {
        from: usize,
        length: usize,
    },
}

impl Tail {
    fn length(self) -> usize {
        match self {
            Tail::Nothing => 0,
            Tail::Pointer(_) => 2,
            Tail::Copied { length, .. } => length,
        }
    }
}
