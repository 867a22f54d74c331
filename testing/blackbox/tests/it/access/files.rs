//! Other users cannot read the data directory.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::files::tree;
use blackbox::server::Launch;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

fn is_private(data: &Path) -> Result<()> {
    for path in tree(data) {
        ensure!(path.metadata()?.mode() & 0o077 == 0, "{} is open", path.display());
    }
    Ok(())
}

#[test]
fn new_and_existing_files_of_a_server_are_private() -> Result<()> {
    let parent = tempfile::tempdir()?;
    let data = parent.path().join("data");
    let launch = Launch::durable_at(&data);
    let server = launch.start()?;
    // Enough for several files of the log.
    for byte in 0..12 {
        server.client().put_ok("/v1/kv/large", vec![byte; 500_000])?;
    }
    eventually("new files", || is_private(&data))?;
    server.stop()?;
    for path in tree(&data) {
        fs::set_permissions(path, Permissions::from_mode(0o755))?;
    }
    let _server = launch.start()?;
    eventually("existing files", || is_private(&data))
}
