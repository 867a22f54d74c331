//! Compiles the preloaded libraries of `testing/shim`, each once for a version of its source.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Result;

use crate::binary::workspace;
use crate::tools;

/// The result of compiling one library.
type Built = OnceLock<Result<PathBuf, String>>;

/// The shared object of `testing/shim/power_failure.c`, which records file operations.
pub fn library() -> Result<&'static Path> {
    static BUILT: Built = OnceLock::new();
    once(&BUILT, "power_failure")
}

/// The shared object of `testing/shim/clock.c`, which changes the wall clock.
pub fn clock() -> Result<&'static Path> {
    static BUILT: Built = OnceLock::new();
    once(&BUILT, "clock")
}

/// The shared object of `testing/shim/slow_sync.c`, which delays syncs.
pub fn slow_sync() -> Result<&'static Path> {
    static BUILT: Built = OnceLock::new();
    once(&BUILT, "slow_sync")
}

fn once(built: &'static Built, name: &str) -> Result<&'static Path> {
    let built = built.get_or_init(|| compile(name).map_err(|e| format!("{e:#}")));
    built.as_deref().map_err(|e| anyhow::anyhow!("{e}"))
}

/// Compiles into the directory of this build, unless an earlier test has done so.
fn compile(name: &str) -> Result<PathBuf> {
    let source = workspace().join(format!("testing/shim/{name}.c"));
    let mut version = DefaultHasher::new();
    std::fs::read(&source)?.hash(&mut version);

    let dir =
        std::env::current_exe()?.parent().expect("an executable has a parent directory").to_owned();
    let shared = dir.join(format!("lib{name}-{:016x}.so", version.finish()));
    if shared.is_file() {
        return Ok(shared);
    }

    // Two tests may compile at the same time, so each writes to its own directory and renames the file. Process ids are
    // not unique among tests on machines of their own.
    let scratch = tempfile::TempDir::new_in(&dir)?;
    let own = scratch.path().join(name);

    // The shims are C23. GCC 13, which runs the quick tier in the workflows, knows that standard only as `c2x`.
    let mut cc = Command::new("cc");
    cc.args(["-std=c2x", "-O1", "-Wall", "-fPIC", "-shared"]);
    cc.arg("-o").arg(&own).arg(source).arg("-ldl");
    tools::printed(cc)?;

    std::fs::rename(own, &shared)?;
    Ok(shared)
}
