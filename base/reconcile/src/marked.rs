//! The rows of one kind on a node, of which the desired ones are marked.

use model::{Check, Folded, Instance, Row};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A value with an id that is unique on its node without regard to case.
pub(super) trait Identified {
    /// The id.
    fn id(&self) -> &str;
}

impl Identified for Instance {
    fn id(&self) -> &str {
        self.id.as_str()
    }
}

impl Identified for Check {
    fn id(&self) -> &str {
        self.id.as_str()
    }
}

/// The rows on a node, with the marks of the desired ones.
///
/// The mark of an existing row is beside it, so that comparing unchanged rows builds no map.
pub(super) struct Marked<'v, T, M> {
    /// By folded id.
    existing: Vec<(&'v Arc<Row<T>>, Option<M>)>,
    /// The marks of rows that are not in `existing`.
    others: BTreeMap<Folded, M>,
}

/// Where the mark of an id is.
pub(super) enum Place {
    Existing(usize),
    Other(Folded),
}

impl<T, M> Default for Marked<'_, T, M> {
    fn default() -> Self {
        Marked { existing: Vec::new(), others: BTreeMap::new() }
    }
}

impl<'v, T: Identified, M: Copy> Marked<'v, T, M> {
    /// No row is marked. The rows must be sorted by folded id.
    pub fn new(rows: Vec<&'v Arc<Row<T>>>) -> Marked<'v, T, M> {
        let existing = rows.into_iter().map(|row| (row, None)).collect();
        Marked { existing, others: BTreeMap::new() }
    }

    /// Finds an id.
    pub fn place(&self, id: &str) -> Place {
        let found = self.existing.binary_search_by(|(row, _)| Folded::order(row.id(), id));
        found.map_or_else(|_| Place::Other(Folded::new(id)), Place::Existing)
    }

    /// The existing row.
    pub fn row(&self, place: &Place) -> Option<&'v Arc<Row<T>>> {
        match place {
            Place::Existing(at) => Some(self.existing[*at].0),
            Place::Other(_) => None,
        }
    }

    /// The mark; `None` without one.
    pub fn mark(&self, place: &Place) -> Option<M> {
        match place {
            Place::Existing(at) => self.existing[*at].1,
            Place::Other(id) => self.others.get(id).copied(),
        }
    }

    /// Marks an id.
    pub fn set_mark(&mut self, place: Place, mark: M) {
        match place {
            Place::Existing(at) => self.existing[at].1 = Some(mark),
            Place::Other(id) => drop(self.others.insert(id, mark)),
        }
    }

    /// Whether an id is marked.
    pub fn has(&self, id: &str) -> bool {
        self.mark(&self.place(id)).is_some()
    }
}
