//! A disk that is full, or that cannot be written.
//!
//! It is a tmpfs in a mount namespace of its own, in which the test runs again.

use super::edge::{Edge, get};
use std::fs;
use std::process::Command;

/// Set for the run in the namespace: the mounted directory.
const DISK: &str = "RUTTER_TEST_DISK";

#[test]
#[ignore = "full tier: other programs"]
fn on_a_full_or_read_only_disk_the_last_files_remain() {
    if let Ok(disk) = std::env::var(DISK) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        return runtime.block_on(deploy_on(&disk));
    }
    let place = tempfile::tempdir().unwrap();
    let script = "mount -t tmpfs -o size=256k tmpfs \"$TMPDIR\" && exec \"$0\" --include-ignored --exact --nocapture \"$1\"";
    let ended = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", script])
        .arg(std::env::current_exe().unwrap())
        .arg("process::tests::disks::on_a_full_or_read_only_disk_the_last_files_remain")
        .env(DISK, place.path())
        .env("TMPDIR", place.path())
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success() && output.contains("1 passed"), "{ended:?}");
}

async fn deploy_on(disk: &str) {
    let edge = Edge::serving("/a").await;
    let good = fs::read(edge.config()).unwrap();
    let files = edge.files();
    let check = async |expected: &str| {
        let diagnostic = edge.deploy().await.unwrap_err();
        assert_eq!(diagnostic.cause, "configuration file not written");
        assert!(diagnostic.detail.contains(expected), "{diagnostic:?}");
        assert_eq!((fs::read(edge.config()).unwrap(), edge.files()), (good.clone(), files.clone()));
        assert_eq!(get(edge.port("/a")), "/a");
    };
    edge.state.lock().unwrap().head = "  # a long line\n".repeat(20_000);
    check("No space left on device").await;

    edge.state.lock().unwrap().head.clear();
    let mount = |option: &str| {
        let status = Command::new("mount").args(["-o", option, disk]).status().unwrap();
        assert!(status.success());
    };
    mount("remount,ro");
    check("Read-only file system").await;
    mount("remount,rw");
    edge.deploy().await.unwrap();
}
