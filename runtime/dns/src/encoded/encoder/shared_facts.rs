//! Lets the rows of all services on a node share one copy of the node's facts, although each service is encoded alone.

use crate::encoded::NodeFacts;
use algorithms::sync::lock;
use foldhash::quality::RandomState;
use model::{Node, Row};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

/// The fewest entries at which unused ones are removed.
const MIN_CAPACITY: usize = 64;

/// The facts that are in use, by the address of their node's row.
#[derive(Debug, Default)]
pub(super) struct SharedFacts(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    by_row: HashMap<usize, Entry, RandomState>,
    /// The number of entries at which unused ones are removed.
    capacity: usize,
}

#[derive(Debug)]
struct Entry {
    /// It reserves the address, so that no other row can get it.
    _row: Weak<Row<Node>>,
    facts: Weak<NodeFacts>,
}

impl SharedFacts {
    /// The facts of a row: those that other rows use already, or else new ones.
    pub fn of(
        &self,
        row: &Arc<Row<Node>>,
        make: impl FnOnce() -> Arc<NodeFacts>,
    ) -> Arc<NodeFacts> {
        let address = Arc::as_ptr(row).addr();
        let mut entries = lock(&self.0);
        if let Some(facts) = entries.by_row.get(&address).and_then(|entry| entry.facts.upgrade()) {
            return facts;
        }

        // Doubling the capacity keeps the cost of these passes constant for each entry.
        if entries.by_row.len() >= entries.capacity {
            entries.by_row.retain(|_, entry| entry.facts.strong_count() > 0);
            entries.capacity = MIN_CAPACITY.max(2 * entries.by_row.len());
        }

        let facts = make();
        let entry = Entry { _row: Arc::downgrade(row), facts: Arc::downgrade(&facts) };
        entries.by_row.insert(address, entry);
        facts
    }
}
