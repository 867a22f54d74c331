//! The index that the clients of a machine see never falls, also if its server restarts.

use consensus::sim::Violations;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub(in crate::sim) struct IndexNeverFalls {
    highest: Arc<Mutex<BTreeMap<usize, u64>>>,
    violations: Violations,
}

impl IndexNeverFalls {
    pub fn new(violations: Violations) -> IndexNeverFalls {
        IndexNeverFalls { highest: Arc::default(), violations }
    }

    /// Checks the index of a view that a client reads now.
    pub fn check(&self, nth: usize, index: u64) {
        let mut all = self.highest.lock().unwrap();
        let highest = all.entry(nth).or_default();
        self.violations.check(index >= *highest, || {
            format!("a client of server {nth} reads {index} after {highest}")
        });
        *highest = index.max(*highest);
    }
}
