//! Tests of disk failures.

use super::*;
use crate::local::TtlState;
use crate::time::WallTime;
use model::{Instance, Registration, Status};
use rutter_core::ExistingChecks;
use std::cell::RefCell;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

fn register(id: &str) -> Operation {
    let instance = Instance { id: id.into(), service: id.into(), ..Instance::default() };
    let registration = Registration { instance, checks: Vec::new(), token: None };
    Operation::Register(Box::new(registration), ExistingChecks::Keep)
}

fn failed() -> io::Result<()> {
    Err(io::Error::other("the disk is gone"))
}

fn held(directory: &Path) -> Vec<Operation> {
    Store::open(directory).unwrap().1
}

/// The messages after one registration and then another.
fn answers(store: &Store, done: &mut UnboundedReceiver<Done>) -> Vec<Done> {
    store.append(encode(&register("refused")), 1);
    let first = [done.blocking_recv().unwrap(), done.blocking_recv().unwrap()];
    store.append(encode(&register("later")), 2);
    first.into_iter().chain(done.blocking_recv()).collect()
}

fn not_kept(up_to: u64, loss: Loss) -> Done {
    Done::Appended { up_to, result: Err(loss) }
}

#[test]
fn an_operation_whose_sync_failed_does_not_exist_after_a_restart() {
    static SYNCS: AtomicUsize = AtomicUsize::new(0);
    let fails_later = Disk {
        // The first one is at the start.
        sync_data: |_| if SYNCS.fetch_add(1, Ordering::SeqCst) < 1 { Ok(()) } else { failed() },
        ..Disk::REAL
    };
    let directory = tempfile::tempdir().unwrap();
    let (store, _, mut done) = Store::open_on(fails_later, directory.path()).unwrap();
    let why = || "the disk is gone".to_owned();
    assert_eq!(
        answers(&store, &mut done),
        [
            not_kept(1, Loss::Unknown(why())),
            Done::Broken(why()),
            not_kept(2, Loss::NotWritten(why())),
        ]
    );
    drop(store);
    assert_eq!(held(directory.path()), []);
}

#[test]
fn a_start_does_not_rely_on_the_blocks_of_operations_that_may_not_be_synced() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(FILE);
    let mut bytes = frame::HEADER.to_vec();
    frame::write(&mut bytes, frame::HEADER.len() as u64, 0, &encode(&register("cached")));
    fs::write(&path, bytes).unwrap();

    // The open file stands for the blocks on the disk, which a failed sync has never written.
    let blocks = File::options().write(true).open(&path).unwrap();
    assert_eq!(held(directory.path()), [register("cached")]);
    blocks.set_len(0).unwrap();

    let rewritten = fs::metadata(&path).unwrap().ino();
    assert_eq!(held(directory.path()), [register("cached")]);
    assert_eq!(fs::metadata(&path).unwrap().ino(), rewritten, "a synced file is kept");
}

#[test]
fn a_compaction_that_fails_after_the_rename_loses_nothing_and_ends_the_store() {
    static SYNCS: AtomicUsize = AtomicUsize::new(0);
    let fails_later = Disk {
        // The first two are at the start.
        sync_names: |_| if SYNCS.fetch_add(1, Ordering::SeqCst) < 2 { Ok(()) } else { failed() },
        ..Disk::REAL
    };
    let directory = tempfile::tempdir().unwrap();
    let (store, _, mut done) = Store::open_on(fails_later, directory.path()).unwrap();
    store.compact(&[register("kept")]);
    assert_eq!(done.blocking_recv(), Some(Done::Compacted));
    store.append(encode(&register("later")), 1);
    let Some(Done::Broken(why)) = done.blocking_recv() else { panic!("no failure reported") };
    assert_eq!(done.blocking_recv(), Some(not_kept(1, Loss::NotWritten(why))));
    assert!(!store.needs_compaction());
    drop(store);
    assert_eq!(held(directory.path()), [register("kept")]);
}

#[test]
fn after_a_compaction_operations_are_appended_to_the_new_file() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _, mut done) = Store::open(directory.path()).unwrap();
    let before = fs::metadata(directory.path().join(FILE)).unwrap().ino();
    store.compact(&[register("a")]);
    store.append(encode(&register("b")), 1);
    assert_eq!(done.blocking_recv(), Some(Done::Compacted));
    assert_eq!(done.blocking_recv(), Some(Done::Appended { up_to: 1, result: Ok(()) }));
    assert_ne!(fs::metadata(directory.path().join(FILE)).unwrap().ino(), before);
    assert_eq!(held(directory.path()), [register("a"), register("b")]);
}

#[test]
fn a_compaction_that_cannot_start_leaves_the_store_unchanged() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _, mut done) = Store::open(directory.path()).unwrap();
    store.append(encode(&register("a")), 1);
    done.blocking_recv();
    fs::create_dir(directory.path().join(format!("{FILE}.new"))).unwrap();
    store.compact(&[register("a")]);
    assert_eq!(done.blocking_recv(), Some(Done::Compacted));
    store.append(encode(&register("b")), 2);
    assert_eq!(done.blocking_recv(), Some(Done::Appended { up_to: 2, result: Ok(()) }));
    drop(store);
    assert_eq!(held(directory.path()), [register("a"), register("b")]);
}

#[test]
fn directories_that_existed_are_synced_too() {
    thread_local!(static SYNCED: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) });
    let noting = Disk {
        sync_names: |directory| {
            let inode = directory.metadata()?.ino();
            SYNCED.with_borrow_mut(|synced| synced.push(inode));
            Ok(())
        },
        ..Disk::REAL
    };
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("agent");
    let inode = |path: &Path| fs::metadata(path).unwrap().ino();
    for _ in 0..2 {
        drop(Store::open_on(noting, &directory).unwrap());
        let both = vec![inode(&directory), inode(parent.path())];
        assert_eq!(SYNCED.take(), both);
    }
}

#[test]
fn continuous_lazy_writes_are_synced_nevertheless() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _, _done) = Store::open(directory.path()).unwrap();
    let report = Operation::TtlState(TtlState {
        id: "c".into(),
        status: Status::Passing,
        output: "fine".into(),
        expires: WallTime(5),
        has_expired: false,
    });
    let limit = Instant::now() + Duration::from_secs(10);
    while store.syncs() < 1 {
        assert!(Instant::now() < limit, "{} syncs", store.syncs());
        store.append_lazily(&report);
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_store_that_cannot_be_written_reports_why_and_works_again_after_a_compaction() {
    let directory = tempfile::tempdir().unwrap();
    drop(Store::open(directory.path()).unwrap());
    let handle = File::open(directory.path().join(FILE)).unwrap();
    let whole = handle.metadata().unwrap().len();
    let location = StoreFile { directory: directory.path().into(), file: FILE, disk: Disk::REAL };
    let writer = Writer::new(location, Ok(handle), whole, Arc::default()).unwrap();
    let (jobs, waiting) = mpsc::channel();
    let (answers, mut done) = unbounded_channel();

    let append = |id, ticket| Job::Append { payload: encode(&register(id)), ticket: Some(ticket) };
    jobs.send(append("refused", 1)).unwrap();
    jobs.send(Job::Compact { payloads: vec![encode(&register("kept"))] }).unwrap();
    jobs.send(append("later", 2)).unwrap();
    drop(jobs);
    writer.run(&waiting, &answers);

    let Some(Done::Unwritable(why)) = done.blocking_recv() else { panic!("no failure reported") };
    assert!(why.contains("Bad file descriptor"), "{why}");

    let rest = Vec::from_iter(std::iter::from_fn(|| done.try_recv().ok()));
    let appended = Done::Appended { up_to: 2, result: Ok(()) };
    assert_eq!(
        rest,
        [not_kept(1, Loss::NotWritten(why)), Done::Compacted, Done::Writable, appended]
    );
    assert_eq!(held(directory.path()), [register("kept"), register("later")]);
}
