//! All servers apply the same command at the same index.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::sim::runtime::Violations;

/// The command at each index.
#[derive(Clone, Default)]
pub(in crate::sim) struct SameState {
    commands: Arc<Mutex<BTreeMap<u64, u64>>>,
    violations: Violations,
}

impl SameState {
    pub(in crate::sim) fn new(violations: Violations) -> SameState {
        SameState { commands: Arc::default(), violations }
    }

    /// Checks a command that a server applies, or has in a snapshot.
    pub(in crate::sim) fn check(&self, index: u64, number: u64) {
        let first = *self.commands.lock().unwrap().entry(index).or_insert(number);
        self.violations.check(first == number, || format!("two servers differ at index {index}"));
    }
}
