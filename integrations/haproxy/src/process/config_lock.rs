//! The lock of a configuration file, which passes from one sink to the next.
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
    /// The generations of its locks that have not been dropped. The highest is the newest.
    generations: Mutex<BTreeSet<u64>>,
}

/// The right to change a configuration file and its HAProxy, until a newer `ConfigLock` of that file supersedes it.
#[derive(Debug)]
pub(super) struct ConfigLock {
    file: Arc<SharedFile>,
    generation: u64,
}

impl ConfigLock {
    /// Supersedes the present lock of this file, without waiting for its work.
    pub fn new(config: &Path) -> ConfigLock {
        let mut files = lock(&FILES);
        files.retain(|_, file| file.strong_count() > 0);

        let file = files.get(config).and_then(Weak::upgrade).unwrap_or_default();
        files.insert(config.to_owned(), Arc::downgrade(&file));

        let mut generations = lock(&file.generations);
        let generation = generations.last().map_or(0, |newest| newest + 1);
        generations.insert(generation);
        drop(generations);

        ConfigLock { file, generation }
    }

    /// Whether a successor exists.
    pub fn is_superseded(&self) -> bool {
        lock(&self.file.generations).last() != Some(&self.generation)
    }

    /// Waits until nobody else changes the file or the process, not even a predecessor.
    pub fn lock(&self) -> MutexGuard<'_, ()> {
        lock(&self.file.changing)
    }

    /// Returns `None` if somebody changes the file or the process now, or if this lock is superseded.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        let guard = self.file.changing.try_lock().ok()?;

        if self.is_superseded() { None } else { Some(guard) }
    }
}

impl Drop for ConfigLock {
    fn drop(&mut self) {
        lock(&self.file.generations).remove(&self.generation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_supersedes_the_lock_of_its_file_and_waits_for_running_work() {
        let other = ConfigLock::new(Path::new("/locked/other.cfg"));
        let old = ConfigLock::new(Path::new("/locked/haproxy.cfg"));
        let deploy = old.lock();

        let new = ConfigLock::new(Path::new("/locked/haproxy.cfg"));
        assert!(old.is_superseded());
        assert!(new.try_lock().is_none());
        assert!(other.try_lock().is_some());

        drop(deploy);
        assert!(new.try_lock().is_some());
        assert!(old.try_lock().is_none());

        drop(new);
        assert!(!old.is_superseded());
    }
}
