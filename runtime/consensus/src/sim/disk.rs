//! A simulated disk: after a power failure, data that was not synced may be missing, torn or zero.
//!
//! The contents of a file are durable up to its last sync; a name (created, renamed, removed) is
//! durable after a sync of its directory. Each changing operation is counted, and the power can
//! fail in any of them. From then on all operations fail, and the next run has what was durable.
//! After a mere crash of the process, the next run has everything, but what was not synced still is
//! not.

use algorithms::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::Random;
use crate::disk::{Disk, DiskFile};

/// A simulated failure.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Failure {
    PowerFails,
    Full,
}

/// The simulated disk of one server. Clones refer to the same one.
#[derive(Clone)]
pub struct SimDisk {
    held: Arc<Mutex<Held>>,
    /// Notified when the failure occurs.
    pub(super) failure: Arc<Notify>,
}

struct Held {
    random: Random,
    next: u64,
    files: BTreeMap<u64, Content>,
    names: BTreeMap<String, u64>,
    /// The names at the last sync of their directories, and the changes since then.
    safe: BTreeMap<String, u64>,
    since: Vec<(String, Option<u64>)>,
    operations: u64,
    at: Option<(u64, Failure)>,
    /// The power fails in this operation, after it was executed so many times.
    aimed: Option<(&'static str, u64)>,
    begun: Option<Failure>,
    /// The operation in which the failure occurred.
    cut_in: String,
    survived: BTreeMap<String, Vec<u8>>,
    free: u64,
    /// How much longer than usual each sync of the log takes.
    sync_delay: Duration,
    /// How many times a torn tail was removed.
    repairs: u64,
}

#[derive(Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    synced: usize,
}

fn directory(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

/// The part of an operation's label for a path: its directory, or the file name in the root.
fn kind(path: &str) -> &str {
    match directory(path) {
        "" => path.trim_end_matches(".tmp"),
        directory => directory,
    }
}

impl Held {
    /// Counts an operation. Returns an error if it must fail because of the simulated failure.
    fn count(&mut self, what: &str, path: &str) -> Result<(), Option<Failure>> {
        if self.begun.is_some() {
            return Err(None);
        }
        self.operations += 1;
        if let Some((operation, left)) = &mut self.aimed
            && *operation == format!("{what} {}", kind(path))
        {
            if *left == 0 {
                self.at = Some((0, Failure::PowerFails));
            }
            *left = left.saturating_sub(1);
        }
        match self.at {
            Some((at, failure)) if self.operations >= at => {
                self.cut_in = format!("{what} {}", kind(path));
                self.begun = Some(failure);
                Err(Some(failure))
            }
            _ => Ok(()),
        }
    }

    fn name(&mut self, path: &str, file: Option<u64>) {
        match file {
            Some(file) => self.names.insert(path.to_owned(), file),
            None => self.names.remove(path),
        };
        self.since.push((path.to_owned(), file));
    }

    fn sync_names(&mut self, of: &str) {
        for (path, file) in self.since.extract_if(.., |(path, _)| directory(path) == of) {
            match file {
                Some(file) => self.safe.insert(path, file),
                None => self.safe.remove(&path),
            };
        }
    }

    /// Determines what remains after the power failure.
    fn lose_power(&mut self) {
        let kept = self.random.below(self.since.len() as u64 + 1) as usize;
        let mut names = self.safe.clone();
        for (path, file) in &self.since[..kept] {
            match file {
                Some(file) => names.insert(path.clone(), *file),
                None => names.remove(path),
            };
        }
        self.survived.clear();
        for (path, file) in names {
            let content = &self.files[&file];
            let unsynced = content.bytes.len() - content.synced;
            let torn = match self.random.below(3) {
                0 => 0,
                1 => unsynced,
                _ => self.random.below(unsynced as u64 + 1) as usize,
            };
            let mut bytes = content.bytes[..content.synced + torn].to_vec();
            if self.random.one_in(6) {
                // The length was stored, but not some or all of the blocks.
                let lost = content.synced + self.random.below(torn as u64 + 1) as usize;
                bytes[lost..].fill(0);
            }
            self.survived.insert(path, bytes);
        }
    }
}

fn full() -> io::Error {
    io::ErrorKind::StorageFull.into()
}

impl SimDisk {
    /// An empty disk.
    pub fn new(random: Random) -> SimDisk {
        SimDisk::holding(random, BTreeMap::new())
    }

    fn holding(random: Random, survived: BTreeMap<String, Vec<u8>>) -> SimDisk {
        let mut files = BTreeMap::new();
        let mut names = BTreeMap::new();
        for (number, (path, bytes)) in survived.into_iter().enumerate() {
            let synced = bytes.len();
            files.insert(number as u64, Content { bytes, synced });
            names.insert(path, number as u64);
        }
        let held = Held {
            random,
            next: names.len() as u64,
            files,
            safe: names.clone(),
            names,
            since: Vec::new(),
            operations: 0,
            at: None,
            aimed: None,
            begun: None,
            cut_in: String::new(),
            survived: BTreeMap::new(),
            free: u64::MAX,
            sync_delay: Duration::ZERO,
            repairs: 0,
        };
        SimDisk { held: Arc::new(Mutex::new(held)), failure: Arc::default() }
    }

    /// Lets the power fail after this many operations.
    #[cfg(test)]
    pub(super) fn fail_power_after(&self, operations: u64) {
        let mut held = self.held();
        held.at = Some((held.operations + operations + 1, Failure::PowerFails));
    }

    /// Lets the power fail in this operation when it is executed the `nth` time.
    #[cfg(test)]
    pub(super) fn fail_power_in(&self, operation: &'static str, nth: u64) {
        self.held().aimed = Some((operation, nth));
    }

    /// Lets the disk become full after this many operations.
    pub fn fill_after(&self, operations: u64) {
        let mut held = self.held();
        held.at = Some((held.operations + operations + 1, Failure::Full));
    }

    /// The size of all files in bytes. Also frees the memory of removed files that no power failure can bring back; none
    /// of them may be open.
    pub fn used(&self) -> u64 {
        let held = &mut *self.held();
        let unsynced = held.since.iter().filter_map(|(_, file)| file.as_ref());
        let named: BTreeSet<&u64> =
            held.names.values().chain(held.safe.values()).chain(unsynced).collect();
        held.files.retain(|file, _| named.contains(file));
        held.names.values().map(|file| held.files[file].bytes.len() as u64).sum()
    }

    /// Sets the reported free space.
    pub fn set_free(&self, free: u64) {
        self.held().free = free;
    }

    /// Makes each sync of the log take this much longer.
    pub fn slow_down(&self, delay: Duration) {
        self.held().sync_delay = delay;
    }

    /// How much longer than usual each sync of the log takes.
    pub fn sync_delay(&self) -> Duration {
        self.held().sync_delay
    }

    /// Lets the disk be fast and have free space, and cancels a failure that has not occurred yet.
    pub fn heal(&self) {
        let mut held = self.held();
        held.free = u64::MAX;
        held.sync_delay = Duration::ZERO;
        held.at = None;
    }

    /// The operation in which the failure occurred, if any.
    pub fn cut_in(&self) -> Option<String> {
        let held = self.held();
        held.begun.map(|_| held.cut_in.clone())
    }

    /// The disk for the next run.
    pub fn after_power_failure(&self) -> SimDisk {
        let mut held = self.held();
        if held.begun != Some(Failure::PowerFails) {
            held.lose_power();
        }

        let next = SimDisk::holding(held.random.split(), std::mem::take(&mut held.survived));
        next.slow_down(held.sync_delay);
        next
    }

    /// The disk for the next run after the process was killed: nothing is lost, but what was not
    /// synced still is not.
    pub fn after_kill(&self) -> SimDisk {
        let mut held = self.held();
        let next = Held {
            random: held.random.split(),
            next: held.next,
            files: held.files.clone(),
            names: held.names.clone(),
            safe: held.safe.clone(),
            since: held.since.clone(),
            operations: 0,
            at: None,
            aimed: None,
            begun: None,
            cut_in: String::new(),
            survived: BTreeMap::new(),
            free: held.free,
            sync_delay: held.sync_delay,
            repairs: 0,
        };
        held.begun = Some(Failure::PowerFails);
        SimDisk { held: Arc::new(Mutex::new(next)), failure: Arc::default() }
    }

    /// Lets the power fail now.
    pub fn cut_power(&self) {
        let mut held = self.held();
        if held.begun != Some(Failure::PowerFails) {
            held.lose_power();
            held.begun = Some(Failure::PowerFails);
        }
    }

    /// Truncates a file, as a repair does.
    pub(super) fn truncate(&self, path: &str, length: usize) -> io::Result<()> {
        self.change("truncate", path, |held, _| {
            let file = held.names[path];
            let content = held.files.get_mut(&file).expect("a name has a file");
            content.bytes.truncate(length);
            content.synced = content.synced.min(length);
            held.repairs += 1;
        })
    }

    /// How many times a torn tail was removed since the last failure.
    #[cfg(test)]
    pub(super) fn repairs(&self) -> u64 {
        self.held().repairs
    }

    /// Random numbers for the server that uses this disk.
    pub(super) fn random(&self) -> Random {
        self.held().random.split()
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        lock(&self.held)
    }

    /// Executes a changing operation. `half` is set if the power fails in it.
    fn change<T: Default>(
        &self,
        what: &str,
        path: &str,
        apply: impl FnOnce(&mut Held, bool) -> T,
    ) -> io::Result<T> {
        let mut held = self.held();
        match held.count(what, path) {
            Ok(()) => Ok(apply(&mut held, false)),
            Err(Some(Failure::PowerFails)) => {
                // It may have been executed nevertheless, but the caller gets an error.
                if held.random.one_in(2) {
                    apply(&mut held, true);
                }
                held.lose_power();
                self.failure.notify_one();
                Err(io::Error::other("the power failed"))
            }
            Err(begins) if held.begun == Some(Failure::Full) => {
                if begins.is_some() {
                    self.failure.notify_one();
                }
                match what {
                    // These operations free space or need none.
                    "remove" | "sync" | "sync directory" | "rename" => Ok(apply(&mut held, false)),
                    _ => Err(full()),
                }
            }
            Err(_) => Err(io::Error::other("the power is off")),
        }
    }

    fn make(&self, what: &str, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.change(what, path, |held, _| {
            let file = held.next;
            held.next += 1;
            held.files.insert(file, Content::default());
            held.name(path, Some(file));
            file
        })?;
        Ok(Box::new(SimFile { disk: self.clone(), file, path: path.to_owned() }))
    }
}

impl Disk for SimDisk {
    fn list(&self, of: &str) -> io::Result<Vec<String>> {
        let held = self.held();
        let inside = held.names.keys().filter(|path| directory(path) == of);
        Ok(inside.map(|path| path.rsplit('/').next().unwrap_or(path).to_owned()).collect())
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        let held = self.held();
        let file = held.names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(held.files[file].bytes.len() as u64)
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + Send>> {
        let held = self.held();
        let file = held.names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(Cursor::new(held.files[file].bytes.clone())))
    }

    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.make("create", path)
    }

    fn append(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let known = self.held().names.get(path).copied();
        match known {
            Some(file) => Ok(Box::new(SimFile { disk: self.clone(), file, path: path.to_owned() })),
            None => self.make("append", path),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change("rename", to, |held, _| {
            let file = held.names[from];
            // Both names change together, so that a failure affects both or none.
            held.names.remove(from);
            held.name(to, Some(file));
            let last = held.since.len() - 1;
            held.since.insert(last, (from.to_owned(), None));
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        if !self.held().names.contains_key(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.change("remove", path, |held, _| held.name(path, None))
    }

    fn sync_directory(&self, of: &str) -> io::Result<()> {
        let label = if of.is_empty() { "root" } else { of };
        self.change("sync directory", &format!("{label}/"), |held, _| held.sync_names(of))
    }

    fn free(&self) -> io::Result<u64> {
        Ok(self.held().free)
    }

    fn locate(&self, path: &str) -> PathBuf {
        PathBuf::from("/sim").join(path)
    }
}

struct SimFile {
    disk: SimDisk,
    file: u64,
    path: String,
}

impl Write for SimFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file;
        self.disk.change("write", &self.path, |held, half| {
            let length =
                if half { held.random.below(bytes.len() as u64 + 1) as usize } else { bytes.len() };
            let content = held.files.get_mut(&file).expect("an open file exists");
            content.bytes.extend_from_slice(&bytes[..length]);
            length
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl DiskFile for SimFile {
    fn sync(&mut self) -> io::Result<()> {
        let file = self.file;
        self.disk.change("sync", &self.path, |held, _| {
            let content = held.files.get_mut(&file).expect("an open file exists");
            content.synced = content.bytes.len();
        })
    }
}
