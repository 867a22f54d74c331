//! Tests of corruption: flipped bits, torn tails and missing files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, mpsc};

use bytes::Bytes;

use super::*;
use crate::disk::{Disk, RealDisk};
use crate::error::StartError;
use crate::options::Limits;
use crate::types::{Payload, Proposal, log_id};

pub(super) const ENTRIES: u64 = 9;

/// An entry of several disk blocks without any zero byte, to test torn tails.
fn large(index: u64) -> Entry {
    let bytes = Bytes::from(vec![7; 3000]);
    Entry { log_id: log_id(1, index), payload: Payload::Normal(Proposal { bytes, ticket: None }) }
}

fn limits() -> Limits {
    Limits { chunk_bytes: 200, ..Limits::default() }
}

pub(super) fn entry(index: u64) -> Entry {
    let bytes = Bytes::from(format!("command {index}"));
    let payload = match index {
        0 => Payload::Blank,
        _ => Payload::Normal(Proposal { bytes, ticket: None }),
    };
    Entry { log_id: log_id(1, index), payload }
}

fn synced(write: impl FnOnce(Done) -> io::Result<()>) {
    let (sender, receiver) = mpsc::channel();
    write(Box::new(move |result| sender.send(result).unwrap())).unwrap();
    receiver.recv().unwrap().unwrap();
}

/// Writes a log of several files, and syncs and closes it.
pub(super) fn written(root: &Path) {
    fs::create_dir(root.join("log")).unwrap();
    let (mut log, mark) = open(root).unwrap();
    synced(|done| log.save_vote(&Vote::new_committed(1, 7), done));
    for index in 0..ENTRIES {
        synced(|done| log.append(vec![entry(index)], done));
        log.commit(&log_id(1, index)).unwrap();
    }
    log.close().unwrap();
    mark.write(true).unwrap();
}

pub(super) fn open(root: &Path) -> Result<(Chunks, Arc<Mark>), StartError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.to_owned()));
    let mark = Arc::new(Mark::load(disk, Arc::default()).unwrap());
    let directory = root.join("log");
    inspect(&directory, &limits(), mark.position())?;
    let opened = Chunks::open(&directory, &limits(), mark.clone());
    let log = opened.map_err(|source| StartError::Io { doing: "open", path: directory, source })?;
    Ok((log, mark))
}

/// The state of a log and its entries as text.
fn contents(log: &Chunks) -> (WalState, Vec<String>) {
    let entries = log.read(0..u64::MAX, usize::MAX).unwrap();
    let texts = entries.into_iter().map(|entry| match entry.payload {
        Payload::Normal(proposal) => String::from_utf8_lossy(&proposal.bytes).into_owned(),
        other => format!("{other:?}"),
    });
    (WalState { committed: None, ..log.state() }, texts.collect())
}

/// A temporary directory in memory if possible, because thousands of copies are made.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let made = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.unwrap()
}

fn copy(from: &Path) -> tempfile::TempDir {
    let to = scratch();
    fs::create_dir(to.path().join("log")).unwrap();
    for name in files(from) {
        fs::copy(from.join(&name), to.path().join(&name)).unwrap();
    }
    to
}

/// The files of the log in order, and then the mark's file.
pub(super) fn files(root: &Path) -> Vec<PathBuf> {
    let log = fs::read_dir(root.join("log")).unwrap();
    let names = log.map(|entry| Path::new("log").join(entry.unwrap().file_name()));
    let mut names: Vec<_> = names.filter(|name| name.extension().is_some()).collect();
    names.sort();
    names.push("synced".into());
    names
}

#[track_caller]
fn check_refused(root: &Path, words: &str) {
    let Err(refused) = open(root) else { panic!("opened; expected: {words}") };
    let text = refused.to_string();
    assert!(text.contains(words), "{text}");
    assert!(text.contains("move the data directory aside"), "{text}");
}

#[test]
fn every_flipped_bit_of_a_synced_log_is_detected_or_harmless() {
    let good = tempfile::tempdir().unwrap();
    written(good.path());
    let (log, _) = open(good.path()).unwrap();
    let expected = contents(&log);
    assert_eq!(expected.1.len() as u64, ENTRIES);
    drop(log);
    let names = files(good.path());
    assert!(names.len() > 5, "{names:?}");
    let mut refused = 0;
    let mut harmless = 0;
    for name in names {
        let bytes = fs::read(good.path().join(&name)).unwrap();
        for bit in 0..bytes.len() * 8 {
            let bad = copy(good.path());
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(bad.path().join(&name), flipped).unwrap();
            match open(bad.path()) {
                Err(_) => refused += 1,
                Ok((log, _)) => {
                    assert_eq!(contents(&log), expected, "{} bit {bit}", name.display());
                    harmless += 1;
                }
            }
        }
    }
    println!("{refused} refused, {harmless} harmless");
    assert!(refused > harmless);
}

#[test]
fn a_torn_tail_after_the_mark_is_truncated() {
    let good = tempfile::tempdir().unwrap();
    written(good.path());
    let (log, _) = open(good.path()).unwrap();
    let expected = contents(&log);
    drop(log);
    let names = files(good.path());
    let first = &names[0];
    let tail = &names[names.len() - 2];
    // The vote, which follows the checkpoint at the start of the file.
    let vote = &fs::read(good.path().join(first)).unwrap()[18..40];
    for torn in [&vote[..1], &vote[..20], &[0; 40], &[0; 3]] {
        let bad = copy(good.path());
        let mut bytes = fs::read(bad.path().join(tail)).unwrap();
        bytes.extend_from_slice(torn);
        fs::write(bad.path().join(tail), bytes).unwrap();
        let (mut log, mark) = open(bad.path()).unwrap();
        assert_eq!(contents(&log), expected);
        synced(|done| log.append(vec![entry(ENTRIES)], done));
        mark.write(true).unwrap();
        drop(log);
        assert_eq!(contents(&open(bad.path()).unwrap().0).1.len() as u64, ENTRIES + 1);
    }
}

/// A log that ends with a large entry, with the mark after it if `marked` is set; and the position
/// of that entry.
fn ending_large(marked: bool) -> (tempfile::TempDir, PathBuf, usize) {
    let root = scratch();
    written(root.path());
    let before = fs::read(root.path().join("synced")).unwrap();
    let (mut log, mark) = open(root.path()).unwrap();
    // Fills the file, so that the large entry is at the start of the next one, after its
    // checkpoint.
    synced(|done| log.append(vec![entry(ENTRIES)], done));
    let names = files(root.path());
    let tail = root.path().join(&names[names.len() - 2]);
    let start = fs::metadata(&tail).unwrap().len() as usize;
    synced(|done| log.append(vec![large(ENTRIES + 1)], done));
    drop(log);
    mark.write(true).unwrap();
    if !marked {
        fs::write(root.path().join("synced"), before).unwrap();
    }
    (root, tail, start)
}

/// Replaces the contents of the log's last file, and removes any later one.
fn end_with(root: &Path, tail: &Path, bytes: &[u8]) {
    for name in files(root).iter().filter(|name| name.starts_with("log")) {
        let path = root.join(name);
        if path.as_path() > tail {
            fs::remove_file(path).unwrap();
        }
    }
    fs::write(tail, bytes).unwrap();
}

#[test]
fn a_partly_zeroed_last_record_is_truncated_after_the_mark_and_an_error_before_it() {
    for marked in [false, true] {
        let (root, tail, start) = ending_large(marked);
        let whole = fs::read(&tail).unwrap();
        assert!(whole.len() > start + 3000, "{} {start}", whole.len());
        for block in (start.next_multiple_of(512)..whole.len()).step_by(512) {
            let mut bytes = whole.clone();
            bytes[block..].fill(0);
            end_with(root.path(), &tail, &bytes);
            if marked {
                check_refused(root.path(), "and was synced up to");
                continue;
            }
            let (log, _) = open(root.path()).unwrap_or_else(|error| panic!("{block}: {error}"));
            assert_eq!(contents(&log).1.len() as u64, ENTRIES + 1, "block {block}");
        }
    }
}

#[test]
fn a_corrupt_record_after_the_mark_is_not_mistaken_for_a_torn_one() {
    let (root, tail, start) = ending_large(false);
    let whole = fs::read(&tail).unwrap();
    // A flipped bit in the middle; missing first bytes; zeros that do not start at a block; and
    // zeros after a complete record.
    let mut flipped = whole.clone();
    flipped[start + 1000] ^= 1;
    let mut beheaded = whole.clone();
    beheaded[start + 40..start + 600].fill(0);
    let mut oddly = whole.clone();
    let end = oddly.len();
    oddly[start + 700..end - 9].fill(0);
    let mut followed = flipped.clone();
    followed.resize(end.next_multiple_of(512) + 512, 0);
    for (what, bytes) in
        [("flipped", flipped), ("beheaded", beheaded), ("oddly", oddly), ("followed", followed)]
    {
        end_with(root.path(), &tail, &bytes);
        println!("{what}");
        check_refused(root.path(), "a record cannot be read");
    }
}

#[test]
fn the_error_for_a_log_that_lost_data_names_the_solution() {
    let good = tempfile::tempdir().unwrap();
    written(good.path());
    let names = files(good.path());
    let middle = &names[2];
    let tail = &names[names.len() - 2];

    let bad = copy(good.path());
    let bytes = fs::read(bad.path().join(tail)).unwrap();
    fs::write(bad.path().join(tail), &bytes[..bytes.len() - 1]).unwrap();
    check_refused(bad.path(), "and was synced up to");

    let bad = copy(good.path());
    let mut longer = bytes.clone();
    longer.extend_from_slice(&[
        0, 0, 0, 0, 1, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    ]);
    fs::write(bad.path().join(tail), longer).unwrap();
    check_refused(bad.path(), "a record cannot be read");

    let bad = copy(good.path());
    fs::remove_file(bad.path().join(tail)).unwrap();
    check_refused(bad.path(), "a file is missing after it: the log can be read up to");

    let bad = copy(good.path());
    fs::remove_file(bad.path().join(middle)).unwrap();
    check_refused(bad.path(), "and the next file begins at");

    let bad = copy(good.path());
    fs::remove_file(bad.path().join(&names[0])).unwrap();
    check_refused(bad.path(), "entries 0 to");

    let bad = copy(good.path());
    let bytes = fs::read(bad.path().join(middle)).unwrap();
    fs::write(bad.path().join(middle), &bytes[..bytes.len() - 1]).unwrap();
    check_refused(bad.path(), "a record cannot be read");
}

#[test]
fn a_purged_log_starts_after_the_purged_entries() {
    let root = tempfile::tempdir().unwrap();
    written(root.path());
    let before = files(root.path()).len();
    let (mut log, mark) = open(root.path()).unwrap();
    synced(|done| log.purge(&log_id(1, 5), done));
    synced(|done| log.truncate(Some(&log_id(1, ENTRIES - 1)), done));
    log.close().unwrap();
    mark.write(true).unwrap();
    assert!(files(root.path()).len() < before);
    let (log, _) = open(root.path()).unwrap();
    let (state, texts) = contents(&log);
    assert_eq!((state.purged, state.last), (Some(log_id(1, 5)), Some(log_id(1, ENTRIES - 1))));
    assert_eq!((texts.len() as u64, &texts[0][..]), (ENTRIES - 6, "command 6"));
}

#[test]
fn a_log_opens_whichever_removals_of_a_purge_the_disk_has_kept() {
    let root = scratch();
    written(root.path());
    let before = copy(root.path());
    let (mut log, mark) = open(root.path()).unwrap();
    synced(|done| log.purge(&log_id(1, 6), done));
    let expected = contents(&log);
    log.close().unwrap();
    mark.write(true).unwrap();
    let needed = files(root.path());
    let mut purged = files(before.path());
    purged.retain(|name| !needed.contains(name));
    assert!(purged.len() >= 3, "{purged:?}");
    for subset in 0..1 << purged.len() {
        let after = copy(root.path());
        for (_, name) in purged.iter().enumerate().filter(|(nth, _)| subset >> nth & 1 == 1) {
            fs::copy(before.path().join(name), after.path().join(name)).unwrap();
        }
        // A further gap has entries that are not purged. Then nothing is removed.
        let bad = copy(after.path());
        fs::remove_file(bad.path().join(&needed[0])).unwrap();
        let left = files(bad.path());
        check_refused(bad.path(), if subset == 0 { "are missing" } else { "the next file begins" });
        assert_eq!(files(bad.path()), left);

        let (mut log, _) = open(after.path()).unwrap_or_else(|error| panic!("{subset:b}: {error}"));
        assert_eq!(contents(&log), expected, "{subset:b}");
        log.close().unwrap();
        assert_eq!(files(after.path()), needed, "{subset:b}");
    }
}

/// Copies a log that is being written, the latest file first, so that no file is newer than the one
/// after it. Returns `None` if a file was purged meanwhile.
fn copy_live(from: &Path) -> Option<tempfile::TempDir> {
    let to = tempfile::tempdir().unwrap();
    fs::create_dir(to.path().join("log")).unwrap();
    for name in files(from).iter().rev() {
        match fs::copy(from.join(name), to.path().join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && name.starts_with("log") => {
                return None;
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => panic!("{error}"),
            _ => {}
        }
    }
    Some(to)
}

/// This copies the page cache, not what would remain after a power failure. Whether `done` is
/// called after a real sync is covered by the black-box test with a simulated disk.
#[test]
fn a_copy_of_a_live_log_with_a_torn_tail_has_all_acknowledged_entries() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("log")).unwrap();
    let (mut log, mark) = open(root.path()).unwrap();
    synced(|done| log.save_vote(&Vote::new_committed(1, 7), done));
    let acknowledged = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let count = acknowledged.clone();
    let stopped = stop.clone();
    let marks = mark.clone();
    let writer = std::thread::spawn(move || {
        let mut index = 0;
        while !stopped.load(SeqCst) {
            let batch = 1 + index % 5;
            let count = count.clone();
            let last = index + batch - 1;
            let done: Done = Box::new(move |result| {
                result.unwrap();
                count.fetch_max(last + 1, SeqCst);
            });
            log.append((index..=last).map(entry).collect(), done).unwrap();
            log.commit(&log_id(1, last)).unwrap();
            index += batch;
            if index % 50 < batch && index > 60 {
                synced(|done| log.purge(&log_id(1, index - 60), done));
                marks.write(false).unwrap();
            }
        }
    });
    let mut random = testkit::rng::Rng::new(1);
    let mut checked = 0;
    while checked < 60 {
        let promised = acknowledged.load(SeqCst);
        let Some(copied) = copy_live(root.path()) else { continue };
        // A partial record at the end, as if the copy was made during a write.
        let names = files(copied.path());
        let tail = copied.path().join(&names[names.len() - 2]);
        let mut bytes = fs::read(&tail).unwrap();
        bytes.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 0][..random.below(8) as usize]);
        fs::write(&tail, bytes).unwrap();
        let (log, _) = open(copied.path()).unwrap_or_else(|error| panic!("{error}"));
        let (state, texts) = contents(&log);
        let last = state.last.map_or(0, |id| id.index + 1);
        assert!(last >= promised, "{promised} were synced, {last} are there");
        let first = state.purged.map_or(0, |id| id.index + 1);
        assert_eq!(texts.len() as u64, last - first);
        checked += 1;
    }
    stop.store(true, SeqCst);
    writer.join().unwrap();
    assert!(acknowledged.load(SeqCst) > 100);
}

#[test]
fn a_start_does_not_rely_on_the_blocks_of_a_file_whose_sync_may_have_failed() {
    let root = tempfile::tempdir().unwrap();
    written(root.path());
    let (mut log, _) = open(root.path()).unwrap();
    synced(|done| log.append(vec![entry(ENTRIES)], done));
    let before = contents(&log);
    log.close().unwrap();

    // As after a failed sync, the mark is before the last entry. The open file stands for its blocks on the disk.
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path().to_owned()));
    disk.remove("synced").unwrap();
    let names = files(root.path());
    let last = names.iter().rfind(|name| name.starts_with("log")).unwrap();
    let blocks = fs::File::options().write(true).open(root.path().join(last)).unwrap();

    open(root.path()).unwrap().0.close().unwrap();
    blocks.set_len(0).unwrap();

    assert_eq!(contents(&open(root.path()).unwrap().0), before);
}

#[test]
fn files_that_a_killed_process_may_not_have_synced_are_synced_at_the_start() {
    let root = tempfile::tempdir().unwrap();
    written(root.path());
    let names = files(root.path());
    let logs: Vec<_> = names[..names.len() - 1].iter().map(|name| root.path().join(name)).collect();
    let inspect = |mark| inspect(&root.path().join("log"), &limits(), mark).unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.path().to_owned()));
    let mark = Mark::load(disk, Arc::default()).unwrap().position();
    assert_eq!(inspect(mark), Vec::<PathBuf>::new(), "all of it was synced");
    assert_eq!(inspect(mark - 1), logs[logs.len() - 1..], "the last record was not");
    assert_eq!(inspect(0), logs, "nothing is known");
}
