//! Hands a configuration file from one sink to the next.
//!
//! A reload of the agent cancels a sink's task, but not a deploy that already runs on a blocking thread. That deploy must
//! neither overlap with its successor's first one, nor start HAProxy against the new settings. So all
//! [`Process`](super::Process) values of one file share a lock, and only the newest may act.

use algorithms::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// The files that a sink of this program uses, by their configured paths.
static FILES: Mutex<BTreeMap<PathBuf, Weak<SharedFile>>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Default)]
struct SharedFile {
    changing: Mutex<()>,
    /// The numbers of its tenures that have not been dropped. The highest is the newest.
    tenures: Mutex<BTreeSet<u64>>,
}

/// The right to change a configuration file and its HAProxy, while no newer tenure of that file exists.
#[derive(Debug)]
pub(super) struct Tenure {
    file: Arc<SharedFile>,
    number: u64,
}

impl Tenure {
    /// Ends the present tenure of this file, without waiting for its work.
    pub fn begin(config: &Path) -> Tenure {
        let mut files = lock(&FILES);
        files.retain(|_, file| file.strong_count() > 0);

        let file = files.get(config).and_then(Weak::upgrade).unwrap_or_default();
        files.insert(config.to_owned(), Arc::downgrade(&file));

        let mut tenures = lock(&file.tenures);
        let number = tenures.last().map_or(0, |newest| newest + 1);
        tenures.insert(number);
        drop(tenures);

        Tenure { file, number }
    }

    /// Whether a successor exists.
    pub fn is_over(&self) -> bool {
        lock(&self.file.tenures).last() != Some(&self.number)
    }

    /// Waits until nobody else changes the file or the process, not even a predecessor.
    pub fn lock(&self) -> MutexGuard<'_, ()> {
        lock(&self.file.changing)
    }

    /// Returns `None` if somebody changes the file or the process now, or if this tenure is over.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        let guard = self.file.changing.try_lock().ok()?;

        if self.is_over() { None } else { Some(guard) }
    }
}

impl Drop for Tenure {
    fn drop(&mut self) {
        lock(&self.file.tenures).remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_ends_the_tenure_of_its_file_and_waits_for_running_work() {
        let other = Tenure::begin(Path::new("/tenure/other.cfg"));
        let old = Tenure::begin(Path::new("/tenure/haproxy.cfg"));
        let deploy = old.lock();

        let new = Tenure::begin(Path::new("/tenure/haproxy.cfg"));
        assert!(old.is_over());
        assert!(new.try_lock().is_none());
        assert!(other.try_lock().is_some());

        drop(deploy);
        assert!(new.try_lock().is_some());
        assert!(old.try_lock().is_none());

        drop(new);
        assert!(!old.is_over());
    }
}
