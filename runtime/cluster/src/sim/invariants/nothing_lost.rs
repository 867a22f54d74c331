//! No acknowledged write is lost, and none is applied that was refused.

use catalog::{KvRowKey, View};
use consensus::sim::Violations;
use model::Tenant;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// What a client knows of its request to create a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sim) enum Fate {
    /// It was written at this index or before.
    Written(u64),
    /// The error says that nothing changed.
    Refused,
    /// It may have been written.
    Unknown,
}

#[derive(Clone)]
pub(in crate::sim) struct NothingLost {
    keys: Arc<Mutex<BTreeMap<String, Fate>>>,
    violations: Violations,
}

impl NothingLost {
    pub fn new(violations: Violations) -> NothingLost {
        NothingLost { keys: Arc::default(), violations }
    }

    pub fn record(&self, key: String, fate: Fate) {
        self.keys.lock().unwrap().insert(key, fate);
    }

    /// The number of keys that were written, refused, and unknown.
    pub fn counts(&self) -> (u64, u64, u64) {
        let keys = self.keys.lock().unwrap();
        let count = |is: fn(&Fate) -> bool| keys.values().filter(|fate| is(fate)).count() as u64;
        let written = count(|fate| matches!(fate, Fate::Written(_)));
        (written, count(|fate| *fate == Fate::Refused), count(|fate| *fate == Fate::Unknown))
    }

    /// Checks the view of a server that has applied everything.
    pub fn check(&self, nth: usize, view: &View) {
        for (key, fate) in self.keys.lock().unwrap().iter() {
            let row = view.kv(&KvRowKey::new(Tenant::DEFAULT, key.as_bytes()));
            let row = row.ok().and_then(|row| row.value.map(|row| row.modified.0));
            let is_right = match fate {
                // A repeated request has the index of the last attempt.
                Fate::Written(index) => row.is_some_and(|row| row <= *index),
                Fate::Refused => row.is_none(),
                Fate::Unknown => true,
            };
            self.violations
                .check(is_right, || format!("{key} is {fate:?}, and server {nth} has {row:?}"));
        }
    }
}
