//! The states of all servers are equal at an equal index.

use catalog::{Touched, View};
use consensus::sim::Violations;
use rutter_core::Projection;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub(in crate::sim) struct SameState {
    digests: Arc<Mutex<BTreeMap<u64, u128>>>,
    violations: Violations,
}

impl SameState {
    pub fn new(violations: Violations) -> SameState {
        SameState { digests: Arc::default(), violations }
    }

    /// Compares a view with those that other servers had at its index.
    pub fn check(&self, view: &View) {
        let index = view.index().0;
        let digest = view.digest();
        let first = *self.digests.lock().unwrap().entry(index).or_insert(digest);
        self.violations.check(first == digest, || format!("two servers differ at {index}"));
    }
}

impl Projection for SameState {
    fn publish(&self, view: &Arc<View>, _: &Touched) {
        self.check(view);
    }
}
