//! The record of an import: for each row, what both systems had when they last agreed. Pure.
//!
//! It is stored in rutter as pages of text. The page `head` is JSON, and the other pages contain one line per row. A
//! row's number is the digest of its id. The first byte of the number selects the page, so that a change of one row
//! rewrites only 1/256 of a part:
//!
//! | page | line |
//! |---|---|
//! | `keys-3f` | `NUMBER STATE CONSUL RUTTER PENDING`; numbers are hexadecimal; `RUTTER` is `=` if it equals `CONSUL` |
//!
//! `STATE` is `b` if the import has created ("brought") the row, and otherwise `s`. It is a capital letter while the
//! removal of the row is held back.

use super::moved::Awaited;
use super::row::Part;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

const HEAD: &str = "head";

/// Shifting the number of a row by this leaves its first byte, which selects its page.
const PAGE_SHIFT: u32 = 56;

/// Which system has the valid data of a part.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Consul; it is copied to rutter.
    Importing,
    /// rutter; nothing is copied.
    Switched,
    /// rutter; it is copied to Consul.
    Returning,
}

/// What the record knows about a row. Each content is stored as a digest, and 0 means that there is no content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Mark {
    /// Whether the import created the row in rutter, and so may remove it there.
    pub is_brought: bool,
    /// Whether the row went missing while the source seemed to have lost data. Its absence then proves nothing, so its
    /// copy is not removed.
    pub is_held: bool,
    /// The content in Consul.
    pub consul: u64,
    /// The content in rutter, which differs if one system stores a field differently.
    pub rutter: u64,
    /// The content that is being written. It is recorded first, so that the row is recognised after a crash.
    pub pending: u64,
}

/// The marks of a part, by the number of their row.
pub type Marks = BTreeMap<u64, Mark>;

/// The state of an import as a whole.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq)]
#[serde(default)]
pub struct Head {
    /// Consul's datacenter; empty if it is not known.
    pub datacenter: String,
    /// The parts that were imported.
    pub phases: BTreeMap<Part, Phase>,
    /// The index that each list of a source has had.
    pub indexes: BTreeMap<String, u64>,
    /// The services of machines on which Consul's agent has stopped, oldest first. `None` in an update keeps them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited: Option<Vec<Awaited>>,
}

/// All pages of the record, parsed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    pub head: Head,
    marks: [Marks; Part::ALL.len()],
}

/// Changes of a record. They can be applied again after another process has changed it.
#[derive(Debug, Clone, Default)]
pub struct Update {
    /// Members of the head to set.
    pub head: Head,
    /// The marks to set, each with its part and the number of its row. `None` removes the mark.
    pub marks: Vec<(Part, u64, Option<Mark>)>,
}

impl Record {
    /// Parses the pages; the error is the name of one that is damaged.
    pub fn parse(pages: &BTreeMap<String, String>) -> Result<Record, String> {
        let mut record = Record::default();
        for (name, text) in pages {
            record.add_page(name, text).ok_or_else(|| name.clone())?;
        }
        Ok(record)
    }

    fn add_page(&mut self, name: &str, text: &str) -> Option<()> {
        if name == HEAD {
            self.head = serde_json::from_str(text).ok()?;
            return Some(());
        }

        let part = Part::from_str(name.split_once('-')?.0, false).ok()?;
        for line in text.lines() {
            let (number, mark) = parse_line(line)?;
            self.marks[part as usize].insert(number, mark);
        }
        Some(())
    }

    /// The marks of a part.
    pub fn marks(&self, part: Part) -> &Marks {
        &self.marks[part as usize]
    }

    /// The services that new agents are expected to register.
    pub fn awaited(&self) -> &[Awaited] {
        self.head.awaited.as_deref().unwrap_or_default()
    }

    /// The phase of a part; `None` if it was never imported.
    pub fn phase(&self, part: Part) -> Option<Phase> {
        self.head.phases.get(&part).copied()
    }

    /// Applies changes, and returns the name and text of each changed page. The text is `None` if the page is now
    /// empty.
    pub fn apply(&mut self, update: &Update) -> Vec<(String, Option<String>)> {
        let mut changed = BTreeSet::new();
        for &(part, number, mark) in &update.marks {
            let marks = &mut self.marks[part as usize];
            let old = match mark {
                Some(mark) => marks.insert(number, mark),
                None => marks.remove(&number),
            };
            if old != mark {
                changed.insert((part, number >> PAGE_SHIFT));
            }
        }

        let mut pages: Vec<_> =
            changed.into_iter().map(|(part, nth)| self.page(part, nth)).collect();

        let old = self.head.clone();
        self.head.phases.extend(update.head.phases.clone());
        self.head.indexes.extend(update.head.indexes.clone());
        if !update.head.datacenter.is_empty() {
            self.head.datacenter.clone_from(&update.head.datacenter);
        }
        if update.head.awaited.is_some() {
            self.head.awaited.clone_from(&update.head.awaited);
        }
        if self.head != old {
            // The head is written last. If a fallen index were saved before the holds that it causes, a crash in
            // between would lose those holds.
            pages.push((HEAD.to_owned(), serde_json::to_string(&self.head).ok()));
        }
        pages
    }

    /// The name of a page, and its text unless it is empty.
    fn page(&self, part: Part, nth: u64) -> (String, Option<String>) {
        let first = nth << PAGE_SHIFT;
        let last = first | ((1 << PAGE_SHIFT) - 1);

        let mut text = String::new();
        for (number, mark) in self.marks(part).range(first..=last) {
            let Mark { is_brought, is_held, consul, rutter, pending } = *mark;
            let letter = if is_brought { 'b' } else { 's' };
            let state = if is_held { letter.to_ascii_uppercase() } else { letter };
            let rutter = if rutter == consul { "=".to_owned() } else { format!("{rutter:x}") };
            let _cannot_fail = writeln!(text, "{number:x} {state} {consul:x} {rutter} {pending:x}");
        }

        (format!("{}-{nth:02x}", part.name()), Some(text).filter(|text| !text.is_empty()))
    }
}

/// The number of a row and its mark; `None` if the line is damaged.
fn parse_line(line: &str) -> Option<(u64, Mark)> {
    let words = Vec::from_iter(line.split(' '));
    let [number, state @ ("b" | "B" | "s" | "S"), consul, rutter, pending] = words[..] else {
        return None;
    };

    let hex = |word: &str| u64::from_str_radix(word, 16).ok();
    let mark = Mark {
        is_brought: matches!(state, "b" | "B"),
        is_held: matches!(state, "B" | "S"),
        consul: hex(consul)?,
        rutter: hex(if rutter == "=" { consul } else { rutter })?,
        pending: hex(pending)?,
    };
    Some((hex(number)?, mark))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_record_is_read_as_it_was_written_and_only_changed_pages_are_written() {
        let held = Mark { is_brought: true, is_held: true, consul: 1, rutter: 1, pending: 0 };
        let shared = Mark { consul: 10, rutter: 11, pending: 12, ..Mark::default() };
        let marks = vec![(Part::Keys, u64::MAX, Some(held)), (Part::Catalog, 7, Some(shared))];
        let head = Head { phases: [(Part::Keys, Phase::Switched)].into(), ..Head::default() };
        let mut record = Record::default();
        let update = Update { head, marks };
        let pages: BTreeMap<_, _> =
            record.apply(&update).into_iter().map(|(name, text)| (name, text.unwrap())).collect();
        let expected = json!({
            "catalog-00": "7 s a b c\n",
            "keys-ff": "ffffffffffffffff B 1 = 0\n",
            "head": r#"{"datacenter":"","phases":{"keys":"switched"},"indexes":{}}"#,
        });
        assert_eq!(json!(pages), expected);
        assert_eq!(Record::parse(&pages).as_ref(), Ok(&record));
        assert_eq!(record.apply(&update), []);
        let removal = Update { marks: vec![(Part::Catalog, 7, None)], ..Update::default() };
        assert_eq!(record.apply(&removal), [("catalog-00".to_owned(), None)]);
    }

    #[test]
    fn a_damaged_page_is_named() {
        for (name, text) in
            [("head", "{"), ("keys-00", "1 b 2"), ("keys-00", "1 x 2 = 0"), ("x-00", "")]
        {
            let pages = BTreeMap::from_iter([(name.to_owned(), text.into())]);
            assert_eq!(Record::parse(&pages), Err(name.to_owned()));
        }
    }
}
