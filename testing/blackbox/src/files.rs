//! Copies and lists directories, and raises the limit of open files for tests that open many connections.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Enough for the connections of all tests at the same time. It is not higher because programs that these tests start
/// inherit the limit, and some allocate memory for each file that they may open.
const ENOUGH: u64 = 16 << 10;

/// Raises this process's limit of open files, if the system allows it.
pub fn allow_many() -> Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    ensure!(
        hard >= 4096,
        "the hard limit of open files (ulimit -Hn) is {hard}, and 4096 are needed"
    );
    let raised = ENOUGH.min(hard).max(soft);
    setrlimit(Resource::RLIMIT_NOFILE, raised, hard).context("raising the limit of open files")
}

/// Copies a directory with all that is below it.
pub fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

/// This path and all that is below it.
pub fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.flat_map(|entry| tree(&entry.path())).chain([path.to_owned()]).collect()
}
