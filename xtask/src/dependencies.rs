//! Checks the libraries: by the rules of `deny.toml`, and that all builds for development share them (decision 0036).

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::metadata::Metadata;
use crate::shell::{self, cargo, run};
use crate::tools::DENY;

/// The crate that gives each library its features.
pub const ONE_BUILD: &str = "one-build";

/// The seconds in which the database of advisories must be fetched.
const FETCH_TIMEOUT: &str = "120";

/// Checks licences, sources and second versions, and the advisories if their database can be fetched.
pub fn deny() -> Result<()> {
    let Some(program) = DENY.install()? else {
        eprintln!("warning: deny.toml is not checked");
        return Ok(());
    };
    let check = |what: &[&str]| {
        run(Command::new(&program).args(["--locked", "--workspace", "check"]).args(what))
    };
    check(&["bans", "licenses", "sources"])?;
    let fetched =
        Command::new("timeout").arg(FETCH_TIMEOUT).arg(&program).args(["fetch", "db"]).output()?;
    if fetched.status.success() {
        return check(&["advisories"]);
    }
    let why = String::from_utf8_lossy(&fetched.stderr);
    eprintln!(
        "warning: advisories are not checked, their database cannot be fetched: {}",
        why.trim()
    );
    Ok(())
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
    for package in Metadata::load()?.packages {
        if package.targets.iter().any(|target| target.test) {
            compare(&format!("the tests of {}", package.name), &["--package", &package.name])?;
        }
    }
    Ok(())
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
