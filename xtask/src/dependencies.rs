//! Checks the libraries: by the rules of `deny.toml`, and that all builds for development share them (decision 0036).

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::metadata::{Metadata, Package};
use crate::shell::{self, cargo, run};
use crate::tools::DENY;

/// The crate that gives each library its features.
pub const ONE_BUILD: &str = "one-build";

const DENY_CHECK: [&str; 3] = ["--locked", "--workspace", "check"];

/// Checks licences, sources and second versions.
pub fn deny() -> Result<()> {
    let Some(program) = DENY.install()? else {
        eprintln!("warning: deny.toml is not checked");
        return Ok(());
    };

    run(Command::new(program).args(DENY_CHECK).args(["bans", "licenses", "sources"]))
}

/// Fetches the database of security advisories, and fails if one concerns a library of ours.
///
/// An advisory can appear on any day, so this is a scheduled check and does not fail an unrelated change.
pub fn advisories() -> Result<()> {
    let program = DENY.install()?.context("cargo-deny is not installed")?;

    run(Command::new(program).args(DENY_CHECK).arg("advisories"))
}

/// Each library must have the same features in `make dev`, in the tests of each crate, and in the whole workspace.
pub fn one_build() -> Result<()> {
    let whole = libraries(&["--workspace"])?;
    let compare = |build: &str, selection: &[&str]| {
        let differing: Vec<_> = libraries(selection)?.difference(&whole).cloned().collect();
        ensure!(
            differing.is_empty(),
            "{build} would build these libraries again, with other features: {differing:#?}\n\
             Each crate needs the dev-dependency {ONE_BUILD}, and that needs each library with the features of \
             `cargo tree --workspace --format '{{p}} {{f}}'`."
        );
        Ok(())
    };
    compare(
        "`make dev`",
        &[
            "--workspace",
            "--features=rutter-consensus/simulation",
            "--no-default-features",
            "--edges=no-dev",
        ],
    )?;
    compare(ONE_BUILD, &["--package", ONE_BUILD])?;

    // `cargo tree` is too slow to ask it about each crate. A crate that names only libraries of `one-build` has their features.
    let packages = Metadata::load()?.packages;
    let one_build = packages.iter().find(|package| package.name == ONE_BUILD);
    let shared = direct_libraries(one_build.with_context(|| format!("{ONE_BUILD} is missing"))?);

    for package in &packages {
        let has_tests = package.targets.iter().any(|target| target.test);
        let has_one_build = package.dependencies.iter().any(|it| it.name == ONE_BUILD);
        let is_covered = has_one_build && direct_libraries(package).is_subset(&shared);

        if has_tests && !is_covered {
            compare(&format!("the tests of {}", package.name), &["--package", &package.name])?;
        }
    }
    Ok(())
}

/// The names of the libraries in the manifest of a crate.
fn direct_libraries(package: &Package) -> BTreeSet<&str> {
    let foreign = package.dependencies.iter().filter(|dependency| dependency.path.is_none());

    foreign.map(|dependency| dependency.name.as_str()).collect()
}

/// The libraries of a build, each with its version and features.
fn libraries(selection: &[&str]) -> Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    // Macros and build scripts have their own copies, whose features would hide a difference in the program's.
    for (edges, place) in [(None, ""), (Some("--edges=no-build,no-proc-macro"), " in the program")]
    {
        // Without a target, cargo merges the two copies of a library if they have the same features. It then prints the
        // dependencies of only one of them, and which one depends on the order of our crates.
        let mut tree = cargo(&["tree", "--target=host-tuple", "--prefix=none", "--format={p} {f}"]);
        let tree = shell::output(tree.args(selection).args(edges))?;
        // Our own crates are followed by their path.
        let foreign = tree.lines().filter(|line| !line.contains(" (/"));
        all.extend(foreign.map(|line| line.trim_end_matches(" (*)").to_owned() + place));
    }
    Ok(all)
}
