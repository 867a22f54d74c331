//! A queried name: lower-cased, dotted, with the start of each label.
//!
//! Length bytes become dots, so that a run of labels is one slice (`a.b` of `a.b.web.service.…`
//! is a tag), and a label's offset on the wire is its offset here minus one.

use crate::MAX_NAME;

/// A lower-cased name with the position of each label.
#[derive(Clone)]
pub struct Name {
    /// The wire bytes, lower-cased, each length byte replaced by a dot.
    text: [u8; MAX_NAME],
    /// Where each label begins in `text`; the entry after the last label is the root's.
    starts: [u8; 129],
    labels: u8,
    /// Length on the wire, the root label included.
    length: u8,
    has_dotted_label: bool,
    is_ascii: bool,
}

/// Why a name cannot be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The input ends inside the name, the name is longer than 255 bytes, or a label type is unknown.
    #[error("malformed name")]
    Malformed,
    /// The name has a compression pointer, which is rare in a query.
    #[error("compressed name")]
    Compressed,
}

impl Name {
    /// Parses the uncompressed name at the start of `wire`.
    pub fn parse(wire: &[u8]) -> Result<Name, NameError> {
        let mut name = Name {
            text: [0; MAX_NAME],
            starts: [0; 129],
            labels: 0,
            length: 0,
            has_dotted_label: false,
            is_ascii: true,
        };
        let mut at = 0;
        loop {
            let length = *wire.get(at).ok_or(NameError::Malformed)?;
            match length {
                0 => break,
                1..=63 => {}
                0xC0.. => return Err(NameError::Compressed),
                _ => return Err(NameError::Malformed),
            }
            let end = at + 1 + usize::from(length);
            // One byte must remain for the root.
            if end >= MAX_NAME || end > wire.len() {
                return Err(NameError::Malformed);
            }
            name.text[at] = b'.';
            for (to, from) in name.text[at + 1..end].iter_mut().zip(&wire[at + 1..end]) {
                *to = from.to_ascii_lowercase();
                name.has_dotted_label |= *from == b'.';
                name.is_ascii &= from.is_ascii();
            }
            // 254 bytes hold at most 127 labels, so the index is in range and the casts do not truncate.
            name.starts[usize::from(name.labels)] = (at + 1) as u8;
            name.labels += 1;
            at = end;
        }
        name.starts[usize::from(name.labels)] = (at + 1) as u8;
        name.length = (at + 1) as u8;
        Ok(name)
    }

    /// Number of labels, without the root.
    pub fn labels(&self) -> usize {
        usize::from(self.labels)
    }

    /// Length on the wire, the root label included.
    pub fn wire_length(&self) -> usize {
        usize::from(self.length)
    }

    /// Whether a label contains a dot, which makes [`Name::joined`] ambiguous.
    pub fn has_dotted_label(&self) -> bool {
        self.has_dotted_label
    }

    /// Whether the name is ASCII only. Other letters are not lower-cased.
    pub fn is_ascii(&self) -> bool {
        self.is_ascii
    }

    /// The label at `index`, counted from the left.
    ///
    /// # Panics
    /// If there is no such label.
    pub fn label(&self, index: usize) -> &[u8] {
        self.joined(index, index + 1)
    }

    /// Labels `from..to`, separated by dots; empty if the range is.
    ///
    /// # Panics
    /// If the range exceeds the labels.
    pub fn joined(&self, from: usize, to: usize) -> &[u8] {
        assert!(to <= self.labels());
        if from >= to {
            return &[];
        }
        &self.text[usize::from(self.starts[from])..usize::from(self.starts[to]) - 1]
    }

    /// Offset of label `index` in the wire form, at its length byte.
    ///
    /// `index` may be the number of labels, for the root.
    pub fn offset(&self, index: usize) -> usize {
        usize::from(self.starts[index]) - 1
    }

    /// The name without the labels that are an asterisk, among those at `1..before`; `None` if there are none.
    pub fn without_asterisks(&self, before: usize) -> Option<Name> {
        let is_asterisk =
            |index: usize| (1..before).contains(&index) && *self.label(index) == *b"*";
        if !(1..before).any(is_asterisk) {
            return None;
        }
        let mut wire = [0; MAX_NAME];
        let mut at = 0;
        for label in (0..self.labels()).filter(|index| !is_asterisk(*index)) {
            let label = self.label(label);
            // The cast does not truncate: a label has at most 63 bytes.
            wire[at] = label.len() as u8;
            wire[at + 1..][..label.len()].copy_from_slice(label);
            at += 1 + label.len();
        }
        Name::parse(&wire).ok()
    }

    /// The first `before` labels, followed by `last`; `None` if that is too long, or if `last` is no label.
    ///
    /// # Panics
    /// If the name has fewer labels.
    pub fn with_last(&self, before: usize, last: &[u8]) -> Option<Name> {
        let at = self.offset(before);
        if !(1..=63).contains(&last.len()) || at + 1 + last.len() >= MAX_NAME {
            return None;
        }
        let mut wire = [0; MAX_NAME];
        wire[..at].copy_from_slice(&self.text[..at]);
        // The casts do not truncate: a label has at most 63 bytes.
        (0..before).for_each(|index| wire[self.offset(index)] = self.label(index).len() as u8);
        wire[at] = last.len() as u8;
        wire[at + 1..][..last.len()].copy_from_slice(last);
        Name::parse(&wire).ok()
    }

    /// Number of labels before `suffix`, or `None` if the name does not end in it. `suffix` must be
    /// lower-cased and dotted, without a leading dot.
    pub fn before_suffix(&self, suffix: &[u8], suffix_labels: usize) -> Option<usize> {
        let before = self.labels().checked_sub(suffix_labels)?;
        (self.joined(before, self.labels()) == suffix).then_some(before)
    }
}

impl std::fmt::Debug for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.", self.joined(0, self.labels()).escape_ascii())
    }
}

/// Appends a dotted name in wire form, with the root label. Keeps its case; a trailing dot is allowed.
///
/// Returns false and appends nothing if a label is empty or over 63 bytes, or the name over 255.
pub fn to_wire(dotted: &[u8], out: &mut Vec<u8>) -> bool {
    let dotted = dotted.strip_suffix(b".").unwrap_or(dotted);
    if dotted.len() + 2 > MAX_NAME || dotted.is_empty() {
        return false;
    }
    let before = out.len();
    for label in dotted.split(|byte| *byte == b'.') {
        if label.is_empty() || label.len() > 63 {
            out.truncate(before);
            return false;
        }
        out.push(label.len() as u8);
        out.extend_from_slice(label);
    }
    out.push(0);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(wire: &[u8], expected: Result<&str, NameError>) {
        let got = Name::parse(wire);
        assert_eq!(
            got.as_ref().map(|name| format!("{name:?}")).map_err(|e| *e),
            expected.map(String::from)
        );
    }

    #[test]
    fn the_end_of_a_name_can_be_replaced_by_one_label() {
        let replaced = |dotted: &str, before: usize, last: &str| {
            let mut wire = Vec::new();
            assert!(to_wire(dotted.as_bytes(), &mut wire));
            let name = Name::parse(&wire).expect("a name").with_last(before, last.as_bytes());
            name.map(|name| format!("{name:?}"))
        };
        assert_eq!(replaced("a.Web.b.c", 2, "zone").as_deref(), Some("a.web.zone."));
        assert_eq!(replaced("b.c", 0, "zone").as_deref(), Some("zone."));
        assert_eq!(replaced("b.c", 1, ""), None);
        let long = format!("{}c", "a.".repeat(125));
        assert_eq!(replaced(&long, 125, "xyz").map(|name| name.len()), Some(254));
        assert_eq!(replaced(&long, 125, "wxyz"), None);
    }

    #[test]
    fn names_are_lower_cased_and_dotted() {
        check(b"\0", Ok("."));
        check(b"\x03WeB\x06CONSUL\0rest", Ok("web.consul."));
        check(b"\x03We", Err(NameError::Malformed));
        check(b"", Err(NameError::Malformed));
        check(b"\x01a", Err(NameError::Malformed));
        check(b"\xC0\x0C", Err(NameError::Compressed));
        check(b"\x01a\xC0\x0C", Err(NameError::Compressed));
        check(b"\x40aaaa", Err(NameError::Malformed));
        check(&[&[63u8; 64][..]; 4].concat(), Err(NameError::Malformed));
    }

    #[test]
    fn the_longest_name_fits_and_one_more_byte_does_not() {
        let label = |n: u8| [&[n][..], &vec![b'x'; usize::from(n)]].concat();
        let longest = [label(63), label(63), label(63), label(61), vec![0]].concat();
        assert_eq!(longest.len(), 255);
        assert_eq!(Name::parse(&longest).expect("fits").wire_length(), 255);
        let over = [label(63), label(63), label(63), label(62), vec![0]].concat();
        check(&over, Err(NameError::Malformed));
    }

    #[test]
    fn labels_can_be_read_one_by_one_and_joined() {
        let name = Name::parse(b"\x01A\x01b\x03web\x07service\x06consul\0").expect("plain");
        assert_eq!((name.labels(), name.label(2)), (5, &b"web"[..]));
        assert_eq!(name.joined(0, 2), b"a.b");
        assert_eq!(name.joined(2, 2), b"");
        assert_eq!((name.offset(0), name.offset(2), name.offset(5)), (0, 4, 23));
        assert_eq!(name.before_suffix(b"consul", 1), Some(4));
        assert_eq!(name.before_suffix(b"service.consul", 2), Some(3));
        assert_eq!(name.before_suffix(b"onsul", 1), None);
        let dotted = Name::parse(b"\x05b.web\x06consul\0").expect("plain");
        assert_eq!((name.has_dotted_label(), dotted.has_dotted_label()), (false, true));
    }

    #[test]
    fn asterisks_after_the_first_label_can_be_removed() {
        let without = |dotted: &str, before: usize| {
            let mut wire = Vec::new();
            assert!(to_wire(dotted.as_bytes(), &mut wire));
            let name = Name::parse(&wire).expect("a name").without_asterisks(before);
            name.map(|name| format!("{name:?}"))
        };
        assert_eq!(without("Web.*.Marathon.*.mesos", 4).as_deref(), Some("web.marathon.mesos."));
        assert_eq!(without("*.*.mesos", 2).as_deref(), Some("*.mesos."));
        for unchanged in ["*.marathon.mesos", "web.a*.*x.mesos", "web.marathon.*"] {
            assert_eq!(without(unchanged, 2), None, "{unchanged}");
        }
    }

    #[test]
    fn a_dotted_name_is_converted_to_wire_form_or_rejected() {
        let wire = |text: &str| {
            let mut out = Vec::new();
            to_wire(text.as_bytes(), &mut out).then_some(out)
        };
        assert_eq!(wire("www.Example").as_deref(), Some(&b"\x03www\x07Example\0"[..]));
        assert_eq!(wire("a.").as_deref(), Some(&b"\x01a\0"[..]));
        assert_eq!((wire(""), wire("a..b"), wire(".a")), (None, None, None));
        assert_eq!(wire(&"x".repeat(64)), None);
        assert_eq!(wire(&"x.".repeat(200)), None);
    }
}
