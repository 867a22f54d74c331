//! There is at most one leader in each term.

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::handle::Leadership;
use crate::sim::runtime::Violations;

/// The leaders of all terms.
#[derive(Clone)]
pub(in crate::sim) struct OneLeader {
    leaders: Arc<Mutex<BTreeMap<u64, u64>>>,
    violations: Violations,
}

impl OneLeader {
    pub(in crate::sim) fn new(violations: Violations) -> OneLeader {
        OneLeader { leaders: Arc::default(), violations }
    }

    fn leaders(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        lock(&self.leaders)
    }

    /// Checks what a server with this ID publishes about itself.
    pub(in crate::sim) fn check(&self, id: u64, now: &Leadership) {
        if now.is_leader {
            let leader = *self.leaders().entry(now.term).or_insert(id);
            self.violations.check(leader == id, || format!("two leaders in term {}", now.term));
        }
    }

    /// The number of terms that had a leader.
    pub(in crate::sim) fn count(&self) -> u64 {
        self.leaders().len() as u64
    }
}
