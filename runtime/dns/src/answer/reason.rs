//! Why a response is empty or incomplete. Clients that send EDNS get it as an extended error (RFC 8914).
//!
//! The error is written last. Its text is shortened to the space left, because records matter more
//! (RFC 8914 §3). If even the code does not fit, it replaces a record:
//!
//! | the response | what is removed |
//! |---|---|
//! | has additional records | the last of them |
//! | is too large anyway, so that TC is due | the last record of a random selection |
//! | fits exactly | nothing: the error is omitted, and TC is set if that is enabled |
//!
//! RFC 8914 would omit the error in the first two cases, too. But six bytes would then often decide whether the
//! client learns that the response is incomplete, and all that is lost is glue or one randomly selected record.
//! [`Answer::error_mark`] is the position to go back to.

use super::Answer;
use crate::encoded::{Chunk, ServiceRow};
use crate::pick::RecordChoice;
use catalog::why::MAX_SENTENCE;
use dnswire::{ExtendedError, Mark, Section, rcode, rtype};
use rutter_core::Absence;
use std::fmt;

/// Why a response is empty or incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Why {
    /// The response has all that was queried.
    #[default]
    Complete,
    /// There is nothing to return.
    Empty(Absence),
    /// Instances exist, but all of them are withheld: how many.
    Withheld(u32),
    /// Records were omitted.
    Shortened {
        /// The limit that was reached.
        by: Cut,
        /// How many records were returned.
        returned: u32,
        /// How many instances or records there were; 0 if they were not counted.
        of: u32,
    },
}

/// The limit that shortened a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// `a_record_limit`.
    Addresses,
    /// `multivalue_max`, for a service with the routing policy MULTIVALUE.
    Multivalue,
    /// One record, for a service with the routing policy WEIGHTED.
    Weighted,
    /// One address, for a service whose weights an operator has set.
    Weights,
    /// `udp_answer_limit`, for clients that accept at most 512 bytes.
    SmallAnswer,
    /// The largest response that the client accepts, or the largest DNS message.
    Size,
    /// One CNAME, selected at random: a name has only one (RFC 1034 §3.6.2).
    OneAlias,
    /// The longest chain of CNAMEs that is followed.
    Depth,
    /// The most records of a CNAME's target without EDNS.
    Target,
    /// The most name servers.
    Servers,
    /// The size, for additional records only: name servers, addresses of targets, TXT records of nodes.
    Additional,
}

impl Cut {
    /// The description for people.
    pub const fn text(self) -> &'static str {
        match self {
            Cut::Addresses => "a_record_limit",
            Cut::Multivalue => "multivalue_max",
            Cut::Weighted => "routing policy WEIGHTED",
            Cut::Weights => "one address by weight",
            Cut::SmallAnswer => "udp_answer_limit",
            Cut::Size => "response size limit",
            Cut::OneAlias => "one CNAME per name",
            Cut::Depth => "CNAME chain too long",
            Cut::Target => "five records per CNAME target without EDNS",
            Cut::Servers => "three name servers per response",
            Cut::Additional => "additional records do not fit",
        }
    }
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Why::Complete => f.write_str("complete"),
            Why::Empty(absence) => f.write_str(absence.text()),
            Why::Withheld(1) => f.write_str("1 instance withheld"),
            Why::Withheld(count) => write!(f, "{count} instances withheld"),
            Why::Shortened { by, of: 0, .. } => write!(f, "shortened: {}", by.text()),
            Why::Shortened { by, returned, of } => {
                write!(f, "{returned} of {of} returned: {}", by.text())
            }
        }
    }
}

/// The space reserved for an extended error in a shortened response: the option without its text.
const SHORT_ROOM: usize = ExtendedError::FIXED;

/// The longest text: the reason for one withheld instance, and how many more there are.
const MAX_TEXT: usize = MAX_SENTENCE + 24;

impl<'a> Answer<'a, '_, '_> {
    /// Determines why none of a service's instances, or of those with a tag, is returned. Instances that would
    /// have the queried records come first.
    pub(super) fn explain_empty(
        &mut self,
        service: &'a ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) {
        self.explain_type(service, tag, choice);
        if self.why != Why::Complete {
            return;
        }
        self.why = match (self.count_withheld(service, |chunk| chunk.withheld(tag)), tag) {
            (0, Some(_)) => Why::Empty(Absence::NoSuchTag),
            (0, None) => Why::Empty(Absence::NoSuchService),
            (count, _) => Why::Withheld(count),
        };
    }

    /// Determines why none of the served instances has the queried records. If withheld instances have
    /// them, that is the reason.
    pub(super) fn explain_type(
        &mut self,
        service: &'a ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) {
        if service.withheld == 0 {
            return;
        }

        // A host name would not be returned beside addresses, even if its instance were healthy.
        let hides_hosts = choice.may_be_alias()
            && self.scratch.select(service, tag, RecordChoice::Ip).matching > 0;
        let count = self.count_withheld(service, |chunk| {
            let hidden =
                if hides_hosts { chunk.withheld_making(RecordChoice::Host, tag) } else { 0 };
            chunk.withheld_making(choice, tag) & !hidden
        });
        if count > 0 {
            self.why = Why::Withheld(count);
        }
    }

    /// Counts withheld rows and keeps the reason of the first.
    fn count_withheld(&mut self, service: &'a ServiceRow, withheld: impl Fn(&Chunk) -> u64) -> u32 {
        let mut count = 0;
        for chunk in service.chunks.iter() {
            let mask = withheld(chunk);
            if let (0, Some(row)) = (count, chunk.rows().get(mask.trailing_zeros() as usize)) {
                self.withheld_reason = chunk.reason(row);
            }
            count += mask.count_ones();
        }
        count
    }

    /// Notes that records are omitted. The first limit that was reached is reported.
    pub(super) fn shorten(&mut self, by: Cut) {
        self.shorten_of(by, self.candidates);
    }

    /// The same for additional records and those of an alias's target, which are not counted.
    pub(super) fn shorten_uncounted(&mut self, by: Cut) {
        self.shorten_of(by, 0);
    }

    fn shorten_of(&mut self, by: Cut, of: u32) {
        if self.why == Why::Complete {
            self.why = Why::Shortened { by, returned: 0, of };
        }
    }

    /// The same for records that do not fit; sets TC.
    pub(super) fn overflow(&mut self, by: Cut) {
        self.overflowed = true;
        self.shorten(by);
    }

    /// Notes that the records left by `udp_answer_limit` are still too large.
    pub(super) fn overflow_again(&mut self) {
        if let Why::Shortened { by: by @ Cut::SmallAnswer, .. } = &mut self.why {
            *by = Cut::Size;
        }
    }

    /// Whether records were omitted so far.
    pub(super) fn is_short(&self) -> bool {
        matches!(self.why, Why::Shortened { .. })
    }

    /// Marks the end of the last record as a position to go back to, if an extended error fits after it.
    pub(super) fn mark_error_room(&mut self) {
        if self.edns.is_some() && self.writer.room() >= SHORT_ROOM {
            self.error_mark = Some(self.writer.mark());
        }
    }

    /// Marks a position before the last record, if none is marked yet.
    pub(super) fn mark_error_room_before(&mut self, mark: Mark) {
        if self.edns.is_some() {
            self.error_mark.get_or_insert(mark);
        }
    }

    /// Frees `room` bytes for the OPT record with an extended error.
    fn make_room(&mut self, room: usize) {
        if self.writer.room() >= room {
            return;
        }
        let returned = self.writer.count(Section::Answer);
        match self.error_mark.filter(|safe| safe.length() < self.writer.length()) {
            Some(safe) if self.overflowed || safe.count(Section::Answer) == returned => {
                self.writer.back_to(safe);
            }
            // An omitted extended error sets TC (RFC 8914 §3).
            _ => self.omits_error = true,
        }
    }

    /// Determines the final reason and writes the OPT record with it.
    pub(super) fn put_opt(&mut self, code: u8) {
        let Some(edns) = self.edns else {
            self.why = self.final_why(code);
            return;
        };
        self.writer.set_limit(self.limit.bytes);
        self.why = self.final_why(code);

        // Extended errors name checks and the state of the cluster, which are not for strangers.
        if self.context.viewer.is_outside() {
            let _ = self.writer.opt(edns, code, None);
            return;
        }

        if self.why != Why::Complete {
            self.make_room(edns.answer_length() + SHORT_ROOM);
            self.why = self.final_why(code);
        }
        let mut text = Text { bytes: [0; MAX_TEXT], length: 0 };
        let room = self.writer.room().saturating_sub(edns.answer_length() + ExtendedError::FIXED);
        let error = match self.context.age_s {
            0 => self.extended_error(&mut text, room),
            _ => self.stale_error(&mut text, room, code),
        };
        // Its space was reserved; it fails only if the question alone fills the response.
        let _ = self.writer.opt(edns, code, error);
    }

    fn returned(&self) -> u32 {
        u32::from(self.writer.count(Section::Answer))
    }

    fn final_why(&self, code: u8) -> Why {
        let returned = self.returned();
        match self.why {
            Why::Shortened { by: Cut::OneAlias, of, .. } => {
                Why::Shortened { by: Cut::OneAlias, returned: 1, of }
            }
            // An empty answer matters more than omitted additional records.
            Why::Shortened { by, of, .. } if returned > 0 || by != Cut::Additional => {
                Why::Shortened { by, returned, of }
            }
            Why::Complete | Why::Shortened { .. } if returned == 0 && code == rcode::NOERROR => {
                Why::Empty(match self.question.qtype {
                    rtype::A => Absence::NoIpv4,
                    rtype::AAAA => Absence::NoIpv6,
                    rtype::NS => Absence::NoNameServer,
                    _ => Absence::NoSuchType,
                })
            }
            why => why,
        }
    }

    /// The extended error of a response from rows without a leader: their age, then the reason if there is one.
    #[cold]
    fn stale_error<'t>(
        &self,
        text: &'t mut Text,
        room: usize,
        code: u8,
    ) -> Option<ExtendedError<'t>>
    where
        'a: 't,
    {
        if code == rcode::SERVFAIL {
            return self.extended_error(text, room);
        }
        text.put(b"last known state, ");
        text.put_number(self.context.age_s);
        text.put(b" s old");
        let mut other = Text { bytes: [0; MAX_TEXT], length: 0 };
        if let Some(reason) = self.extended_error(&mut other, room) {
            text.put(b"; ");
            text.put(reason.text);
        }
        let code = match code {
            rcode::NXDOMAIN => ExtendedError::STALE_NXDOMAIN,
            _ => ExtendedError::STALE_ANSWER,
        };
        Some(ExtendedError { code, text: text.written() })
    }

    /// The extended error, with the longest of its texts that fits.
    fn extended_error<'t>(&self, text: &'t mut Text, room: usize) -> Option<ExtendedError<'t>>
    where
        'a: 't,
    {
        let (code, text) = match self.why {
            Why::Complete => return None,
            Why::Empty(absence) => {
                (info_code(absence), absence.text_if(self.context.encoded.may_hide).as_bytes())
            }
            Why::Withheld(1) => (ExtendedError::OTHER, self.withheld_reason),
            Why::Withheld(count) => {
                text.put(self.withheld_reason);
                text.put(b" (and ");
                text.put_number(count - 1);
                text.put(b" more)");
                (ExtendedError::OTHER, text.written())
            }
            Why::Shortened { by, returned, of } => {
                if of > 0 {
                    text.put_number(returned);
                    text.put(b" of ");
                    text.put_number(of);
                    text.put(b" returned: ");
                } else {
                    text.put(b"shortened: ");
                }
                text.put(by.text().as_bytes());
                let texts = [text.written(), by.text().as_bytes()];
                let fitting = texts.into_iter().find(|text| text.len() <= room);
                (ExtendedError::OTHER, fitting.unwrap_or_default())
            }
        };
        Some(ExtendedError { code, text })
    }
}

fn info_code(absence: Absence) -> u16 {
    match absence {
        Absence::NoTransfer => ExtendedError::NOT_SUPPORTED,
        Absence::Unreachable | Absence::NotReady => ExtendedError::NOT_READY,
        Absence::ForeignZone => ExtendedError::NOT_AUTHORITATIVE,
        _ => ExtendedError::OTHER,
    }
}

/// A text buffer on the stack.
struct Text {
    bytes: [u8; MAX_TEXT],
    length: usize,
}

impl Text {
    fn put(&mut self, part: &[u8]) {
        let length = part.len().min(MAX_TEXT - self.length);
        self.bytes[self.length..self.length + length].copy_from_slice(&part[..length]);
        self.length += length;
    }

    fn put_number(&mut self, mut number: u32) {
        let mut digits = [0; 10];
        let mut at = digits.len();
        loop {
            at -= 1;
            digits[at] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                break;
            }
        }
        self.put(&digits[at..]);
    }

    fn written(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_put_together_without_allocation_and_has_a_bound() {
        let mut text = Text { bytes: [0; MAX_TEXT], length: 0 };
        for number in [0, 7, 1000, u32::MAX] {
            text.put_number(number);
            text.put(b" ");
        }
        assert_eq!(text.written(), b"0 7 1000 4294967295 ");
        text.put(&[b'x'; 1000]);
        assert_eq!(text.written().len(), MAX_TEXT);
    }
}
