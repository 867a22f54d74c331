//! Tests with many writes: shared syncs, and limits on disk and memory use.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use bytes::Bytes;
use consensus::{Consensus, Limits};
use testkit::wait::soon;

use crate::machine::{limits, start};

/// Sets keys from `writers` concurrent tasks until `total` writes are acknowledged.
async fn load(server: &Consensus, writers: usize, total: u64) {
    let next = Arc::new(AtomicU64::new(0));
    let tasks: Vec<_> = (0..writers)
        .map(|_| {
            let server = server.clone();
            let next = next.clone();
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Relaxed);
                    if number >= total {
                        return;
                    }
                    let command = format!("k{}={number}", number % 1000);
                    server.propose(Bytes::from(command)).await.unwrap();
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
}

/// The size of all files. Those that are purged meanwhile are ignored.
fn bytes_in(directory: &Path) -> u64 {
    let mut sum = 0;
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let Ok(held) = entry.metadata() else { continue };
        sum += if held.is_dir() { bytes_in(&entry.path()) } else { held.len() };
    }
    sum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_64_writers_at_least_eight_writes_share_a_sync() {
    let directory = tempfile::tempdir().unwrap();
    let (server, view) = start(Some(directory.path()), limits()).await.unwrap();
    let begun = Instant::now();
    load(&server, 64, 10_000).await;
    let took = begun.elapsed();
    let syncs = server.status().log_syncs;
    println!("{:.0} writes/s, {syncs} syncs for 10,000", 10_000.0 / took.as_secs_f64());
    assert!(syncs * 8 <= 10_000, "{syncs} syncs");
    assert_eq!(view.lock().unwrap().count, 10_000);
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overwriting_the_same_keys_uses_limited_disk_space() {
    let directory = tempfile::tempdir().unwrap();
    let limits = Limits { snapshot_log_bytes: 1 << 20, chunk_bytes: 64 << 10, ..limits() };
    let (server, view) = start(Some(directory.path()), limits.clone()).await.unwrap();
    load(&server, 64, 60_000).await;
    soon("the log was purged", || server.status().first_log_index > 30_000).await;
    let status = server.status();
    assert!(status.last_snapshot_index >= status.first_log_index, "{status:?}");
    soon("the disk holds less than 5 MiB", || bytes_in(directory.path()) < 5 << 20).await;
    let before = view.lock().unwrap().clone();
    server.shutdown().await;

    let (server, view) = start(Some(directory.path()), limits).await.unwrap();
    assert_eq!(*view.lock().unwrap(), before);
    server.shutdown().await;
}

/// The peak memory of this process in KiB.
fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

/// The number of overwrites, the server's limits and the expected resource use.
struct Volume {
    total: u64,
    limits: Limits,
    memory_kib: Option<u64>,
    disk_bytes: u64,
}

/// By default a small number, for which the log would need 0.9 MiB if it was not purged. Memory is
/// not measured then, because other tests run in the same process. `RUTTER_VOLUME=1000000` uses the
/// default limits and takes a minute or two; it must run alone.
fn volume() -> Volume {
    let given = std::env::var("RUTTER_VOLUME").ok();
    match given.map(|text| text.parse().expect("RUTTER_VOLUME is a number")) {
        Some(total) => {
            Volume { total, limits: limits(), memory_kib: Some(300 << 10), disk_bytes: 220 << 20 }
        }
        None => {
            let limits =
                Limits { snapshot_log_bytes: 512 << 10, chunk_bytes: 32 << 10, ..limits() };
            Volume { total: 20_000, limits, memory_kib: None, disk_bytes: 700 << 10 }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_use_is_limited_at_full_size() {
    let Volume { total, limits, memory_kib, disk_bytes } = volume();
    let directory = tempfile::tempdir().unwrap();
    let before = peak_memory();
    let (server, view) = start(Some(directory.path()), limits.clone()).await.unwrap();
    let begun = Instant::now();
    load(&server, 64, total).await;
    let rate = total as f64 / begun.elapsed().as_secs_f64();
    // At full size, a snapshot is due every quarter million writes.
    soon("the log was purged", || server.status().first_log_index > total / 4).await;
    let small = || bytes_in(directory.path()) < disk_bytes;
    soon("the disk holds little", small).await;
    let added = peak_memory() - before;
    let bytes = bytes_in(directory.path());
    println!("{total} overwrites, {rate:.0}/s: {added} KiB more memory, {bytes} bytes on disk");
    println!("{:?}", server.status());
    assert!(memory_kib.is_none_or(|most| added < most), "{added} KiB");
    server.shutdown().await;
    let begun = Instant::now();
    let (server, again) = start(Some(directory.path()), limits).await.unwrap();
    println!("restarted in {:?}", begun.elapsed());
    assert_eq!(*again.lock().unwrap(), *view.lock().unwrap());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_in_memory_is_purged_too() {
    let limits = Limits { snapshot_log_bytes: 1 << 20, ..limits() };
    let (server, _) = start(None, limits).await.unwrap();
    load(&server, 64, 60_000).await;
    soon("the log was purged", || server.status().first_log_index > 30_000).await;
    server.shutdown().await;
}
