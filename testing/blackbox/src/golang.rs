//! Builds Go programs into `target/go`: those of `testing/clients/go`, and others by `go install`.
//!
//! Modules, compiled packages and programs are all stored there, so a second run reuses them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::binary::{profile_directory, workspace};
use crate::tools::{printed, require, skip};

/// Without optimisation and debug information: the programs run for seconds, and their build takes minutes.
const SHORT_BUILD: &str = "'-gcflags=all=-N -l -dwarf=false' -ldflags=-w";

/// The program of `testing/clients/go/NAME`. Without `go` or the modules the test is skipped.
pub fn program(name: &str) -> Result<PathBuf> {
    build(&workspace().join("testing/clients/go").join(name), name)
}

/// Builds the module in a directory, and gives the program this name.
pub fn build(from: &Path, name: &str) -> Result<PathBuf> {
    let _lock = lock()?;
    fetch(go(&["mod", "download"], from));

    let program = root().join("bin").join(name);
    let mut build = go(&["build", "-o"], from);
    build.arg(&program).arg(".");
    printed(build)?;
    Ok(program)
}

/// A program installed by `go install PACKAGE@VERSION`. If that is impossible, the test is skipped.
pub fn installed(package: &str, version: &str) -> Result<PathBuf> {
    let _lock = lock()?;
    let name = package.rsplit('/').next().unwrap_or(package);
    let into = root().join("bin").join(format!("{name}-{version}"));
    let program = into.join(name);
    if !program.is_file() {
        let mut install = go(&["install"], &root());
        install.arg(format!("{package}@{version}")).env("GOBIN", into);
        fetch(install);
    }
    Ok(program)
}

fn fetch(go: Command) {
    if let Err(error) = printed(go) {
        skip(format!("the Go modules cannot be fetched: {error:#}"));
    }
}

/// One test builds at a time, so that a second one finds the program instead of building it too.
fn lock() -> Result<File> {
    require(&["go"]);
    std::fs::create_dir_all(root())?;
    let file = File::create(root().join("lock"))?;
    file.lock()?;
    Ok(file)
}

/// The directory of all Go files: `target/go`.
fn root() -> PathBuf {
    profile_directory().with_file_name("go")
}

/// Runs `go` with its directories in ours, independent of the user's settings. It compiles only two packages at a time,
/// because other tests run at the same time.
fn go(words: &[&str], from: &Path) -> Command {
    let mut go = Command::new("go");
    go.args(words).current_dir(from).env("GOPATH", root()).env("GOCACHE", root().join("cache"));
    go.env("GOFLAGS", format!("-p=2 -modcacherw -buildvcs=false -mod=readonly {SHORT_BUILD}"));
    // The compiler is a Go program too, and is faster if it collects garbage less often.
    go.env("GOGC", "400");
    go.env("GOWORK", "off").env("CGO_ENABLED", "0").env_remove("GOBIN").env_remove("GOMODCACHE");
    go
}
