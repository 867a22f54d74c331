//! Finds the `rutter` binary under test, and builds it first if it is stale. `RUTTER_BIN` names another one, used as it
//! is.
//!
//! Cargo gives the binary's path only to tests of the same package, so it is found from the path of this test executable.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The path of the `rutter` under test. Panics with the compiler's output if it does not compile.
pub fn rutter() -> &'static Path {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    FOUND.get_or_init(|| match std::env::var_os("RUTTER_BIN") {
        Some(path) => PathBuf::from(path),
        None => build(),
    })
}

/// The program of the previous release, which `cargo xtask soak upgrade` names in `RUTTER_OLDER_BIN`.
pub fn older() -> Option<PathBuf> {
    std::env::var_os("RUTTER_OLDER_BIN").map(PathBuf::from)
}

/// The workspace's root.
pub fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("testing/blackbox is two levels below the workspace")
        .to_path_buf()
}

/// The directory of the profile that this test was built with, such as `target/debug`.
pub(crate) fn profile_directory() -> PathBuf {
    let here = std::env::current_exe().expect("a running test has an executable");
    let build = here.ancestors().find(|directory| directory.ends_with("build"));

    build
        .and_then(Path::parent)
        .expect("test executables are below target/PROFILE/build")
        .to_owned()
}

/// Builds as `make dev` does; for tests of the full tier, with the default features.
fn build() -> PathBuf {
    let profile_dir = profile_directory();
    let is_full_tier =
        std::env::args().any(|word| word == "--ignored" || word == "--include-ignored");
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build-as-tested", "--quiet"]);
    cargo.args((!is_full_tier).then_some("--no-default-features"));
    cargo.args(profile_dir.ends_with("release").then_some("--release"));
    let built =
        cargo.current_dir(workspace()).output().expect("cargo runs the tests, so it is here");
    let stderr = String::from_utf8_lossy(&built.stderr);
    assert!(built.status.success(), "rutter does not build:\n{stderr}");
    profile_dir.join("rutter")
}
