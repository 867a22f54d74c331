//! Decides when a directory is read, and which of its files are complete.
//!
//! A file is complete when it was unchanged between two polls. A file that is written constantly keeps its former
//! contents, and does not delay the others.

use super::directory::Fingerprint;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// After this time, a file that is still being written is reported.
const LONG: Duration = Duration::from_secs(10);

/// The results of earlier polls.
#[derive(Debug, Default)]
pub struct Changes {
    last: Option<Fingerprint>,
    read: Option<(Fingerprint, Instant)>,
    /// Files that are being written, with the time since when.
    busy: BTreeMap<PathBuf, Instant>,
}

/// The files of a directory that is read now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// The complete files.
    pub complete: Vec<PathBuf>,
    /// The files that are being written, and whether they have been for long.
    pub busy: BTreeMap<PathBuf, bool>,
}

impl Changes {
    /// Records the result of a poll. Returns the files if they are to be read now: because complete files have changed,
    /// or because the last read is longer ago than the interval.
    pub fn observe(&mut self, seen: Fingerprint, interval: Duration) -> Option<Due> {
        let now = Instant::now();
        let last = self.last.replace(seen.clone());
        let is_busy = |path, mark| last.as_ref().is_some_and(|last| last.get(path) != Some(mark));
        // A removal waits for a poll too, so that it is applied together with the file that replaces this one.
        let removed = last.iter().flatten().filter(|(path, _)| !seen.contains_key(*path));
        let busy = seen.iter().filter(|(path, mark)| is_busy(*path, *mark)).chain(removed);
        let since = |path| self.busy.get(path).copied().unwrap_or(now);
        self.busy = busy.map(|(path, _)| (path.clone(), since(path))).collect();
        // For a file that is being written, the state at its last read counts.
        let mut complete = seen;
        for path in self.busy.keys() {
            match self.read.as_ref().and_then(|(read, _)| read.get(path)) {
                Some(mark) => drop(complete.insert(path.clone(), *mark)),
                None => drop(complete.remove(path)),
            }
        }
        let is_read = |(read, at): &(Fingerprint, Instant)| {
            *read == complete && now.duration_since(*at) < interval
        };
        if self.read.as_ref().is_some_and(is_read) {
            return None;
        }
        let files = complete.keys().filter(|path| !self.busy.contains_key(*path)).cloned();
        let is_long = |since: &Instant| now.duration_since(*since) >= LONG;
        let busy = self.busy.iter().map(|(path, since)| (path.clone(), is_long(since)));
        let due = Due { complete: files.collect(), busy: busy.collect() };
        self.read = Some((complete, now));
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(30);

    fn observe(changes: &mut Changes, files: &[(&str, u64)]) -> Option<(Vec<String>, Vec<bool>)> {
        let seen = files.iter().map(|(name, size)| (PathBuf::from(name), (*size, 0, 0, 0)));
        let due = changes.observe(seen.collect(), INTERVAL)?;
        let names = due.complete.iter().map(|path| path.display().to_string());
        Some((names.collect(), due.busy.into_values().collect()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_file_that_is_written_all_the_time_holds_up_no_other() {
        let mut changes = Changes::default();
        let due = |names: &[&str], busy: &[bool]| {
            Some((names.iter().map(|name| (*name).to_owned()).collect(), busy.to_vec()))
        };
        assert_eq!(observe(&mut changes, &[("a", 1), ("log", 1)]), due(&["a", "log"], &[]));
        assert_eq!(observe(&mut changes, &[("a", 1), ("log", 2)]), None);
        assert_eq!(observe(&mut changes, &[("a", 1), ("b", 1), ("log", 3)]), None, "b may be half");
        assert_eq!(
            observe(&mut changes, &[("a", 1), ("b", 1), ("log", 4)]),
            due(&["a", "b"], &[false])
        );
        assert_eq!(observe(&mut changes, &[("b", 1), ("log", 9)]), None, "a may be replaced");
        assert_eq!(observe(&mut changes, &[("b", 1), ("log", 5)]), due(&["b"], &[false]));
        tokio::time::advance(INTERVAL).await;
        assert_eq!(observe(&mut changes, &[("b", 1), ("log", 6)]), due(&["b"], &[true]));
        assert_eq!(observe(&mut changes, &[("b", 1), ("log", 6)]), due(&["b", "log"], &[]));
        assert_eq!(observe(&mut changes, &[("b", 1), ("log", 6)]), None);
    }
}
