//! The mark: a position up to which the log is known to be synced, stored in a separate file.
//!
//! raft-log treats a record that extends beyond the end of its file as a torn tail and truncates
//! it, but a flipped bit in a length looks the same. The mark distinguishes them: it is written
//! after the log was synced, so it is never ahead of the log, and a log that ends before it has
//! lost data. It may be behind (a fraction of a second under load); data after it is only checked
//! by its checksum.
//!
//! The file is a sequence of (position, checksum), of which the last valid one counts. It is
//! appended to, and replaced when it has become long.

use algorithms::sync::lock;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::disk::{self, Disk, DiskFile};

const FILE: &str = "synced";
const RECORD: usize = 12;
const LONG: usize = 64 << 10;

/// The shortest time between two records that the log's thread appends.
const APPEND_EVERY: Duration = Duration::from_millis(50);

/// The mark of a log.
pub(crate) struct Mark {
    disk: Arc<dyn Disk>,
    wake: Arc<Notify>,
    /// Updated by the log after each sync.
    synced: AtomicU64,
    file: Mutex<Writer>,
}

#[derive(Default)]
struct Writer {
    marked: u64,
    length: usize,
    open: Option<Box<dyn DiskFile>>,
    /// Whether the file has data that is not synced.
    unsynced: bool,
    /// Whether the file may end with a partial record, which would misalign later ones. It must
    /// then be replaced.
    torn: bool,
    /// When the log's thread last appended a record.
    appended_at: Option<Instant>,
}

impl Mark {
    /// Reads the mark; without a file it is at position 0.
    pub(crate) fn load(disk: Arc<dyn Disk>, wake: Arc<Notify>) -> io::Result<Mark> {
        let bytes = disk::read_small(disk.as_ref(), FILE)?.unwrap_or_default();
        let (records, rest) = bytes.as_chunks::<RECORD>();
        let marked = records.iter().filter_map(decode).max().unwrap_or(0);
        let torn = !rest.is_empty();
        let writer = Writer { marked, length: bytes.len(), torn, ..Writer::default() };
        let file = Mutex::new(writer);
        Ok(Mark { disk, wake, synced: AtomicU64::new(marked), file })
    }

    /// The position in the file.
    pub(crate) fn position(&self) -> u64 {
        self.writer().marked
    }

    /// Called by the log after a sync.
    pub(crate) fn advance(&self, position: u64) {
        if self.synced.fetch_max(position, Relaxed) < position {
            self.wake.notify_one();
        }
    }

    /// Updates the file, and syncs it if `sync` is set. Returns whether everything is synced.
    ///
    /// After an error, the next call replaces the file.
    pub(crate) fn write(&self, sync: bool) -> io::Result<bool> {
        self.update(&mut self.writer(), sync)
    }

    /// Updates the file from the log's thread, which is awake anyway after a sync.
    ///
    /// The next write waits for this thread, so whatever needs another sync is left to [`Mark::write`].
    pub(crate) fn append_if_due(&self, now: Instant) {
        let Ok(mut writer) = self.file.try_lock() else { return };

        let can_append = writer.open.is_some() && writer.length + RECORD <= LONG;
        if can_append && writer.appended_at.is_none_or(|at| now >= at + APPEND_EVERY) {
            writer.appended_at = Some(now);
            let _write_retries_and_reports = self.update(&mut writer, false);
        }
    }

    fn update(&self, writer: &mut Writer, sync: bool) -> io::Result<bool> {
        let written = self.bring_up(writer, sync);
        if written.is_err() {
            writer.open = None;
            writer.torn = true;
        }
        written
    }

    fn bring_up(&self, writer: &mut Writer, sync: bool) -> io::Result<bool> {
        let position = self.synced.load(Relaxed);
        if position > writer.marked || writer.torn {
            let record = encode(position);
            if writer.torn || writer.length + RECORD > LONG {
                writer.open = None;
                disk::replace(self.disk.as_ref(), FILE, &record)?;
                writer.length = RECORD;
                writer.torn = false;
                writer.unsynced = false;
            } else {
                self.file(writer)?.write_all(&record)?;
                writer.length += RECORD;
                writer.unsynced = true;
            }
            writer.marked = position;
        }
        if sync && let Some(file) = &mut writer.open {
            file.sync()?;
            writer.unsynced = false;
        }
        Ok(!writer.unsynced)
    }

    fn file<'a>(&self, writer: &'a mut Writer) -> io::Result<&'a mut Box<dyn DiskFile>> {
        if writer.open.is_none() {
            let file = self.disk.append(FILE)?;
            self.disk.sync_directory("")?;
            writer.open = Some(file);
        }
        Ok(writer.open.as_mut().expect("it was opened above"))
    }

    fn writer(&self) -> std::sync::MutexGuard<'_, Writer> {
        lock(&self.file)
    }
}

fn encode(position: u64) -> [u8; RECORD] {
    let mut record = [0; RECORD];
    record[..8].copy_from_slice(&position.to_be_bytes());
    let sum = crc32fast::hash(&record[..8]);
    record[8..].copy_from_slice(&sum.to_be_bytes());
    record
}

fn decode(record: &[u8; RECORD]) -> Option<u64> {
    let (position, sum) = record.split_at(8);
    let sum = u32::from_be_bytes(sum.try_into().ok()?);
    (crc32fast::hash(position) == sum)
        .then(|| u64::from_be_bytes(position.try_into().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::path::PathBuf;

    use super::*;
    use crate::disk::RealDisk;

    /// A disk with limited space, whose syncs of directories can be made to fail.
    struct Narrow {
        disk: RealDisk,
        room: Arc<AtomicU64>,
        failing: Arc<AtomicU64>,
    }

    struct NarrowFile(Box<dyn DiskFile>, Arc<AtomicU64>);

    impl Write for NarrowFile {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let part = bytes.len().min(self.1.load(Relaxed) as usize);
            if part == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.1.fetch_sub(part as u64, Relaxed);
            self.0.write(&bytes[..part])
        }

        fn flush(&mut self) -> io::Result<()> {
            self.0.flush()
        }
    }

    impl DiskFile for NarrowFile {
        fn sync(&mut self) -> io::Result<()> {
            self.0.sync()
        }
    }

    impl Disk for Narrow {
        fn list(&self, directory: &str) -> io::Result<Vec<String>> {
            self.disk.list(directory)
        }
        fn size(&self, path: &str) -> io::Result<u64> {
            self.disk.size(path)
        }
        fn open(&self, path: &str) -> io::Result<Box<dyn Read + Send>> {
            self.disk.open(path)
        }
        fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
            Ok(Box::new(NarrowFile(self.disk.create(path)?, self.room.clone())))
        }
        fn append(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
            Ok(Box::new(NarrowFile(self.disk.append(path)?, self.room.clone())))
        }
        fn rename(&self, from: &str, to: &str) -> io::Result<()> {
            self.disk.rename(from, to)
        }
        fn remove(&self, path: &str) -> io::Result<()> {
            self.disk.remove(path)
        }
        fn sync_directory(&self, directory: &str) -> io::Result<()> {
            if self.failing.load(Relaxed) > 0 {
                self.failing.fetch_sub(1, Relaxed);
                return Err(io::Error::other("made to fail"));
            }
            self.disk.sync_directory(directory)
        }
        fn free(&self) -> io::Result<u64> {
            self.disk.free()
        }
        fn locate(&self, path: &str) -> PathBuf {
            self.disk.locate(path)
        }
    }

    fn load(disk: &Arc<dyn Disk>) -> Mark {
        Mark::load(disk.clone(), Arc::default()).unwrap()
    }

    #[test]
    fn the_last_valid_record_counts_and_the_file_stays_short() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_owned()));
        let mark = load(&disk);
        for position in 1..=20_000 {
            mark.advance(position);
            mark.write(false).unwrap();
        }
        mark.advance(5);
        mark.write(true).unwrap();
        assert!(disk.size(FILE).unwrap() <= LONG as u64);
        assert_eq!(load(&disk).position(), 20_000);

        disk.append(FILE).unwrap().write_all(b"torn").unwrap();
        let mark = load(&disk);
        assert_eq!(mark.position(), 20_000);
        mark.advance(20_001);
        mark.write(true).unwrap();
        assert_eq!(load(&disk).position(), 20_001);
    }

    #[test]
    fn the_thread_of_the_log_keeps_the_mark_at_most_one_interval_behind() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_owned()));
        let mark = load(&disk);
        mark.advance(1);
        mark.write(true).unwrap();

        let began = Instant::now();
        for (at_ms, synced, marked) in [(0, 2, 2), (49, 3, 2), (50, 4, 4), (900, 5, 5)] {
            mark.advance(synced);
            mark.append_if_due(began + Duration::from_millis(at_ms));
            assert_eq!(load(&disk).position(), marked, "at {at_ms} ms");
        }
    }

    #[test]
    fn after_a_short_write_or_a_failed_sync_the_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let room = Arc::new(AtomicU64::new(1 << 20));
        let failing = Arc::<AtomicU64>::default();
        let disk = RealDisk::new(directory.path().to_owned());
        let narrow = Narrow { disk, room: room.clone(), failing: failing.clone() };
        let disk: Arc<dyn Disk> = Arc::new(narrow);
        let mark = load(&disk);

        failing.store(1, Relaxed);
        mark.advance(1);
        mark.write(true).unwrap_err();
        mark.write(true).unwrap();
        assert_eq!(load(&disk).position(), 1);

        mark.advance(2);
        mark.write(true).unwrap();
        for left in 0..RECORD as u64 {
            let position = 10 * (left + 1);
            room.store(left, Relaxed);
            mark.advance(position);
            mark.write(false).unwrap_err();
            room.store(1 << 20, Relaxed);
            for more in 1..4 {
                mark.advance(position + more);
                mark.write(false).unwrap();
                assert_eq!(load(&disk).position(), position + more, "after {left} bytes");
            }
        }
    }
}
