//! Each request is applied once, however often it was sent.
//!
//! A client creates keys that nobody else writes, under the condition that they do not exist. If such a
//! request was applied twice and the second outcome is returned, the condition has failed.

use catalog::{Outcome, Reply};
use consensus::sim::Violations;
use rutter_core::Committed;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub(in crate::sim) struct AppliedOnce {
    /// The request of each index that was returned.
    requests: Arc<Mutex<BTreeMap<u64, String>>>,
    violations: Violations,
}

impl AppliedOnce {
    pub fn new(violations: Violations) -> AppliedOnce {
        AppliedOnce { requests: Arc::default(), violations }
    }

    /// Checks the outcome of creating a key.
    pub fn check(&self, key: &str, committed: &Committed) {
        let is_created = committed.outcome == Outcome::Done(vec![Reply::Done]);
        self.violations.check(is_created, || {
            format!("{key} was created by the request itself before: {:?}", committed.outcome)
        });
        let mut requests = self.requests.lock().unwrap();
        if let Some(other) = requests.insert(committed.index.0, key.to_owned()) {
            let index = committed.index.0;
            self.violations.report(format!("{other} and {key} were both written at {index}"));
        }
    }
}
