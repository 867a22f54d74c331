//! Lists of keys, which are read from the view while they are rendered, so that they need no memory for each
//! key.

use crate::types::{KvPair, KvPairIn, to_text};
use catalog::acl::{Access, Resource};
use catalog::{Authorizer, KvRowKey, View};
use model::{KvEntry, KvKey, Row};
use rutter_http::answer::append;
use rutter_http::blocked::{Blocked, Data};
use rutter_http::read::ReadInput;
use rutter_http::streaming::{Cut, List, Position};
use std::borrow::Cow;
use std::ops::Bound;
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
    /// The list, and whether keys were omitted because of the caller's permissions.
    pub fn of(input: &ReadInput, prefix: KvRowKey, returns: Return) -> (Below, bool) {
        let view = Arc::clone(input.view);
        let auth = input.auth.clone();
        let blocked = input.call.context.settings.blocked(Data::Keys);
        let mut below = Below { view, auth, blocked, prefix, returns, count: 0 };

        let mut rows = below.rows(None, false);
        let count = rows.by_ref().count();
        let filtered = rows.has_omitted;
        drop(rows);

        below.count = count;
        (below, filtered)
    }

    /// The rows after a key, or all rows. With `has_omitted`, it does not search for keys that are left out.
    fn rows<'b>(&'b self, after: Option<&'b KvKey>, has_omitted: bool) -> Rows<'b> {
        Rows {
            below: self,
            keys: Box::new(self.view.kv_below(&self.prefix, after)),
            last_name: after.map(|key| self.name(key)),
            has_omitted,
        }
    }

    fn is_readable(&self, key: &KvKey) -> bool {
        self.auth.key_read(&to_text(key.as_bytes())) && !self.blocked.has(key.as_bytes())
    }

    /// The folder that stands for a key in a list of names, if the key has a separator after the prefix.
    fn folder_of(&self, key: &KvKey) -> Option<KvRowKey> {
        let Return::Names { separator } = &self.returns else { return None };
        let name = up_to(key.as_bytes(), self.prefix.key.as_bytes().len(), separator);
        let is_folder = name.len() < key.as_bytes().len();

        is_folder.then(|| KvRowKey::new(self.prefix.tenant, name))
    }

    fn is_wholly_readable(&self, folder: &KvRowKey) -> bool {
        // Rules are about text, and a folder that ends within a character has no text of its own.
        let Ok(name) = std::str::from_utf8(folder.key.as_bytes()) else { return false };
        self.auth.allows_all(Resource::Key, name, Access::Read) && !self.blocked.has_below(name)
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

/// One element of the list.
struct Listed<'b> {
    key: &'b KvKey,
    name: Cow<'b, str>,
    entry: &'b Arc<Row<KvEntry>>,
}

/// The elements of the list. It skips the rest of a folder when that cannot change the response.
struct Rows<'b> {
    below: &'b Below,
    keys: Box<dyn Iterator<Item = (&'b KvKey, &'b Arc<Row<KvEntry>>)> + 'b>,
    last_name: Option<Cow<'b, str>>,
    /// Whether a key was left out, which a header of the response reports.
    has_omitted: bool,
}

impl Rows<'_> {
    fn skip_folder_of(&mut self, key: &KvKey) {
        let below = self.below;
        let Some(folder) = below.folder_of(key) else { return };

        if self.has_omitted || below.is_wholly_readable(&folder) {
            self.keys = match folder.after_prefix() {
                Some(next) => Box::new(below.view.kv_from(&below.prefix, Bound::Included(next))),
                None => Box::new(std::iter::empty()),
            };
        }
    }
}

impl<'b> Iterator for Rows<'b> {
    type Item = Listed<'b>;

    fn next(&mut self) -> Option<Listed<'b>> {
        loop {
            let (key, entry) = self.keys.next()?;
            if !self.below.is_readable(key) {
                self.has_omitted = true;
                continue;
            }

            let name = self.below.name(key);
            if matches!(self.below.returns, Return::Names { .. }) {
                self.skip_folder_of(key);
                if self.last_name.replace(name.clone()).is_some_and(|last| last == name) {
                    continue;
                }
            }

            return Some(Listed { key, name, entry });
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

    fn append(&self, from: &Position, out: &mut Vec<u8>, cut: &Cut) -> Option<Position> {
        if from.rows == 0 {
            out.push(b'[');
        }
        let rows = self.rows(from.after.as_ref(), true);
        for (Listed { key, name, entry }, before) in rows.zip(from.rows..) {
            if before > 0 {
                out.push(b',');
            }

            let start = out.len();
            match self.returns {
                Return::Pairs => {
                    append(out, &KvPairIn(KvPair(key, entry), &self.view, self.prefix.tenant))
                }
                Return::Names { .. } => append(out, &name),
            }
            let rows = before + 1;
            if rows < self.count && cut.ends_chunk(out, start) {
                return Some(Position { rows, after: Some(key.clone()) });
            }
        }
        out.push(b']');
        None
    }
}
