//! The state of an instance that is withheld because it flaps.

use crate::{Index, Timestamp};

/// A period in which an instance is to be withheld.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Suppression {
    /// The failures since `first`.
    pub failures: u32,
    /// The first of the failures that began it.
    pub first: Timestamp,
    /// The last of them.
    pub began: Timestamp,
    /// Since when the instance is up; `None` while it is down.
    pub up_since: Option<Timestamp>,
}

/// What the check that withholds the instance records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The suppression.
    pub suppression: Suppression,
    /// When it ends unless the instance changes.
    pub end: Timestamp,
    /// The last entry whose events are included.
    pub index: Index,
}
