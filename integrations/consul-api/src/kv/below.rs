//! Lists of keys, which are read from the view while they are rendered, so that they need no memory for each
//! key.

use crate::types::{KvPair, KvPairIn, to_text};
use catalog::{Authorizer, KvRowKey, View};
use model::{KvEntry, KvKey, Row};
use rutter_http::answer::append;
use rutter_http::blocked::{Blocked, Data};
use rutter_http::read::ReadInput;
use rutter_http::streaming::{List, Position};
use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

/// What is returned for each key.
pub enum Return {
    /// The key with its value.
    Pairs,
    /// The name up to and including the first separator after the prefix, without duplicates.
    Names {
        /// Empty for complete names.
        separator: Vec<u8>,
    },
}

/// The keys below a prefix that the caller may read.
pub struct Below {
    view: Arc<View>,
    auth: Authorizer,
    blocked: Blocked,
    prefix: KvRowKey,
    returns: Return,
    count: usize,
}

impl Below {
    /// The list, and whether keys were omitted because of the caller's rights.
    pub fn of(input: &ReadInput, prefix: KvRowKey, returns: Return) -> (Below, bool) {
        let (view, auth) = (Arc::clone(input.view), input.auth.clone());
        let blocked = input.call.context.settings.blocked(Data::Keys);
        let mut below = Below { view, auth, blocked, prefix, returns, count: 0 };
        let filtered = Cell::new(false);
        let count = below.rows(None, &filtered).count();
        below.count = count;
        (below, filtered.get())
    }

    /// The rows after a key, or all rows. Sets `filtered` if a row is omitted.
    fn rows<'b>(
        &'b self,
        after: Option<&'b KvKey>,
        filtered: &'b Cell<bool>,
    ) -> impl Iterator<Item = (&'b KvKey, Cow<'b, str>, &'b Arc<Row<KvEntry>>)> {
        let is_seen = |key: &KvKey| {
            let seen =
                self.auth.key_read(&to_text(key.as_bytes())) && !self.blocked.has(key.as_bytes());
            filtered.set(filtered.get() | !seen);
            seen
        };
        let mut last = after.map(|key| self.name(key));
        let rows = self.view.kv_below(&self.prefix, after).filter(move |(key, _)| is_seen(key));
        rows.filter_map(move |(key, row)| {
            let name = self.name(key);
            if matches!(self.returns, Return::Names { .. }) {
                if last.as_ref() == Some(&name) {
                    return None;
                }
                last = Some(name.clone());
            }
            Some((key, name, row))
        })
    }

    fn name<'k>(&self, key: &'k KvKey) -> Cow<'k, str> {
        match &self.returns {
            Return::Pairs => Cow::Borrowed(""),
            Return::Names { separator } => {
                to_text(up_to(key.as_bytes(), self.prefix.key.as_bytes().len(), separator))
            }
        }
    }
}

fn up_to<'k>(key: &'k [u8], from: usize, separator: &[u8]) -> &'k [u8] {
    if separator.is_empty() {
        return key;
    }
    let found = key[from..].windows(separator.len()).position(|framing| framing == separator);
    found.map_or(key, |at| &key[..from + at + separator.len()])
}

impl List for Below {
    fn count(&self) -> usize {
        self.count
    }

    fn append(&self, from: &Position, out: &mut Vec<u8>, enough: usize) -> Option<Position> {
        if from.rows == 0 {
            out.push(b'[');
        }
        let filtered = Cell::new(false);
        let rows = self.rows(from.after.as_ref(), &filtered);
        for ((key, name, row), before) in rows.zip(from.rows..) {
            if before > 0 {
                out.push(b',');
            }
            match self.returns {
                Return::Pairs => {
                    append(out, &KvPairIn(KvPair(key, row), &self.view, self.prefix.tenant))
                }
                Return::Names { .. } => append(out, &name),
            }
            let rows = before + 1;
            if out.len() >= enough && rows < self.count {
                return Some(Position { rows, after: Some(key.clone()) });
            }
        }
        out.push(b']');
        None
    }
}
