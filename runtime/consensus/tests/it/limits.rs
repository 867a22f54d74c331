//! Tests of the limits, and of failures of the state machine and the disk.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Limits, ProposeError, ReadError};
use futures_util::future::join_all;
use testkit::wait::soon;

use crate::machine::{limits, set, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_large_an_entry_is_rejected_and_the_largest_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let limits = Limits { max_entry_bytes: 1000, ..limits() };
    let (server, view) = start(Some(directory.path()), limits.clone()).await.unwrap();
    set(&server, "a", &"x".repeat(998)).await;
    let refused = server.propose(Bytes::from(format!("a={}", "x".repeat(999)))).await.unwrap_err();
    assert_eq!(refused, ProposeError::TooLarge { bytes: 1001, limit: 1000 });
    assert_eq!(view.lock().unwrap().count, 1);
    server.shutdown().await;
    let (server, view) = start(Some(directory.path()), limits).await.unwrap();
    assert_eq!(view.lock().unwrap().keys["a"].len(), 998);
    server.shutdown().await;
}

/// With one thread, the engine cannot empty the queue before all proposals have been made.
#[tokio::test]
async fn a_full_queue_rejects_proposals_which_change_nothing() {
    let limits = Limits { queue_entries: 4, ..limits() };
    let (server, view) = start(None, limits).await.unwrap();

    let proposals = (0..10).map(|number| server.propose(Bytes::from(format!("k{number}=1"))));
    let results = join_all(proposals).await;

    let (taken, refused) = results.split_at(4);
    assert!(taken.iter().all(Result::is_ok), "{taken:?}");
    assert_eq!(refused, vec![Err(ProposeError::QueueFull); 6]);
    assert_eq!(server.status().refused, 6);

    let keys = Vec::from_iter(view.lock().unwrap().keys.keys().cloned());
    assert_eq!(keys, ["k0", "k1", "k2", "k3"]);

    soon("the queue is empty again", || server.status().queued == 0).await;
    set(&server, "after", "1").await;
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn below_the_reserve_writes_are_rejected_and_reads_still_work() {
    let directory = tempfile::tempdir().unwrap();
    let limits = Limits { disk_reserve_bytes: u64::MAX / 4, ..limits() };
    let (server, _) = start(Some(directory.path()), limits).await.unwrap();
    let refused = server.propose(Bytes::from_static(b"a=1")).await.unwrap_err();
    assert_matches!(refused, ProposeError::DiskFull { free, needed } if free < needed);
    assert!(refused.to_string().contains("bytes free, and writes need"), "{refused}");
    assert!(server.consistent().await.is_ok());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_has_a_lease_while_it_is_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let (server, _) = start(Some(directory.path()), limits()).await.unwrap();
    assert!(!server.has_lease(), "no read has confirmed it yet");
    server.consistent().await.unwrap();
    assert!(server.has_lease());
    set(&server, "a", "1").await;
    assert!(server.has_lease());
    server.shutdown().await;
    assert!(!server.has_lease(), "a stopped server is not the leader");
}

/// Runs a server until this command makes the state machine fail with `message`.
async fn killed_by(command: &'static str, message: &str) {
    let directory = tempfile::tempdir().unwrap();
    let (server, view) = start(Some(directory.path()), limits()).await.unwrap();
    set(&server, "a", "1").await;
    let fatal = server.fatal();
    let answer = server.propose(Bytes::from_static(command.as_bytes())).await;
    assert_eq!(answer.unwrap_err(), ProposeError::Unknown);
    let reported = tokio::time::timeout(Duration::from_secs(5), fatal).await.unwrap();
    assert!(reported.to_string().starts_with(message), "{reported}");
    let after = server.propose(Bytes::from_static(b"a=2")).await;
    assert_eq!(after.unwrap_err(), ProposeError::Stopped);
    assert_eq!(server.consistent().await.unwrap_err(), ReadError::Stopped);
    assert!(!server.has_lease());
    assert_eq!(view.lock().unwrap().count, 1, "nothing later is applied");
    soon("there is no leader", || !server.leadership().borrow().is_leader).await;
    server.shutdown().await;
    // The command is committed, so the next start fails with the same error.
    let Err(refused) = start(Some(directory.path()), limits()).await else { panic!("started") };
    assert!(refused.to_string().contains(message), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_state_machine_ends_the_process_with_its_message() {
    killed_by("fail=1", "failed on purpose; see the test").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panicking_state_machine_ends_the_process_with_a_message() {
    killed_by("panic=1", "the state machine panicked applying from index").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_stop_is_not_fatal() {
    let (server, _) = start(None, limits()).await.unwrap();
    let fatal = server.fatal();
    server.shutdown().await;
    let waited = tokio::time::timeout(Duration::from_millis(100), fatal).await;
    assert!(waited.is_err(), "{waited:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_snapshot_does_not_stop_the_server() {
    let directory = tempfile::tempdir().unwrap();
    let limits = Limits { snapshot_log_bytes: 2000, ..limits() };
    let (server, view) = start(Some(directory.path()), limits).await.unwrap();
    set(&server, "snapshot", "fails").await;
    let half = directory.path().join("snapshots");
    for number in 0..200 {
        set(&server, "a", &number.to_string()).await;
    }
    let is_reported = async {
        while server.status().snapshot_error.is_none() {
            set(&server, "a", "again").await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), is_reported).await.unwrap();
    assert_eq!(server.status().last_snapshot_index, 0);
    server.shutdown().await;
    assert_eq!(std::fs::read_dir(half).unwrap().count(), 0, "no partial file remains");
    let (server, again) = start(Some(directory.path()), crate::machine::limits()).await.unwrap();
    assert_eq!(*again.lock().unwrap(), *view.lock().unwrap());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_panics_ends_the_process_with_a_message() {
    let directory = tempfile::tempdir().unwrap();
    let limits = Limits { snapshot_log_bytes: 2000, ..limits() };
    let (server, _) = start(Some(directory.path()), limits).await.unwrap();
    let fatal = server.fatal();
    set(&server, "snapshot", "panics").await;
    for number in 0..20 {
        let command = Bytes::from(format!("a={number}"));
        // Rejected once the panic was detected.
        let _answer = server.propose(command).await;
    }
    let message = tokio::time::timeout(Duration::from_secs(5), fatal).await.unwrap();
    assert!(message.to_string().starts_with("the background task failed"), "{message}");
    server.shutdown().await;
}
