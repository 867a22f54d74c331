//! The parts common to all rows of the catalog: a tenant in the key, an owner, two indexes.

use crate::Owner;
use std::fmt;
use std::ops::Deref;

/// A position in the replicated log; 0 means "never".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Index(pub u64);

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An isolated set of names and permissions; the first part of every key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Tenant(pub u32);

impl Tenant {
    /// The tenant of requests that do not specify one.
    pub const DEFAULT: Tenant = Tenant(0);
}

/// A row of the catalog: the registered value, its owner, and the indexes of its first and last change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row<T> {
    /// The value, as registered.
    pub claim: T,
    /// The component that registered it and alone reconciles it (invariant 1).
    pub owner: Owner,
    /// The index of the entry that created the row.
    pub created: Index,
    /// The index of the last entry that changed what readers see. A change of owner does not count.
    pub modified: Index,
}

impl<T> Row<T> {
    /// A row with the same owner and indexes, and another claim.
    pub fn with_claim<U>(&self, claim: U) -> Row<U> {
        Row { claim, owner: self.owner.clone(), created: self.created, modified: self.modified }
    }
}

impl<T> Deref for Row<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.claim
    }
}
