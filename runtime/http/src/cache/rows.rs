//! The text of single rows. They have a store of their own, because a client that reads the whole catalog would otherwise
//! evict every response.

use super::OVERHEAD;
use super::store::Store;
use foldhash::quality::RandomState;
use model::{Check, Instance, Node, Row};
use std::hash::BuildHasher;
use std::sync::Arc;

/// A row whose rendering can be cached.
#[derive(Debug, Clone)]
pub enum AnyRow {
    /// A node.
    Node(Arc<Row<Node>>),
    /// An instance.
    Instance(Arc<Row<Instance>>),
    /// A check.
    Check(Arc<Row<Check>>),
}

impl AnyRow {
    /// Identifies the row as long as it is in memory.
    fn address(&self) -> (u8, usize) {
        match self {
            AnyRow::Node(row) => (0, Arc::as_ptr(row).addr()),
            AnyRow::Instance(row) => (1, Arc::as_ptr(row).addr()),
            AnyRow::Check(row) => (2, Arc::as_ptr(row).addr()),
        }
    }
}

struct Rendered {
    /// Keeps the row's address from being used again.
    row: AnyRow,
    text: Box<[u8]>,
}

pub(super) struct RowTexts {
    store: Store<Rendered>,
    hasher: RandomState,
}

impl RowTexts {
    pub fn new(budget: usize) -> RowTexts {
        RowTexts { store: Store::new(budget), hasher: RandomState::default() }
    }

    pub fn bytes(&self) -> usize {
        self.store.bytes()
    }

    /// Appends the text of a row, and returns whether it was there.
    pub fn append(&self, out: &mut Vec<u8>, row: &AnyRow) -> bool {
        let copy = |kept: &Rendered| {
            (kept.row.address() == row.address()).then(|| out.extend_from_slice(&kept.text))
        };

        self.store.find(self.hasher.hash_one(row.address()), copy).is_some()
    }

    /// Keeps the text of a row if that pays. Returns how many others were evicted for it.
    pub fn offer(&self, row: &AnyRow, text: &[u8]) -> u64 {
        // The entry keeps the row in memory, which is about as large as its text.
        let size = OVERHEAD + 2 * text.len();
        if size > self.store.budget() / 4 || !self.store.admits(size) {
            return 0;
        }

        self.store.insert(
            self.hasher.hash_one(row.address()),
            Rendered { row: row.clone(), text: text.into() },
            size,
        )
    }
}
