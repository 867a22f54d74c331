//! Checks the libraries: by the rules of `deny.toml`, that all builds for development share them, and that `cargo install` has
//! their features too (decision 0036).

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::metadata::{Metadata, Package};
use crate::shell::{self, cargo, run};
use crate::tools::DENY;

/// The crate that gives each library its features.
pub const ONE_BUILD: &str = "one-build";

/// The features that the libraries of the program have only in builds for development.
const ONLY_IN_DEVELOPMENT: &[(&str, &str)] = &[
    // Tests use these.
    ("rutter-consensus", "simulation"),
    ("tokio", "test-util"),
    // proptest, tempfile and the AWS SDK of the tests add these.
    ("aws-smithy-types", "rt-tokio"),
    ("once_cell", "default"),
    ("rand_core", "os_rng std"),
    ("rustix", "fs"),
    // Envoy's generated client adds these.
    ("hyper-util", "service"),
    ("tokio-stream", "net"),
    ("tonic", "channel codegen h2 server transport"),
    ("tower", "balance discover indexmap limit load load-shed make ready-cache slab"),
];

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

/// No feature that our code can use in development may be missing in `cargo install`, apart from [`ONLY_IN_DEVELOPMENT`].
pub fn installed_features() -> Result<()> {
    let installed = tree(&["--package=rutter", "--edges=normal,no-proc-macro"])?;
    let development = tree(&["--workspace", "--edges=no-build,no-proc-macro"])?;

    let hidden = hidden_features(&installed, &development);
    ensure!(
        hidden.is_empty(),
        "`cargo install` lacks these features, which the tests have: {hidden:?}\n\
         Name them in the manifest of the crate that uses them. If `make check PART=installed` passes without them, add \
         them to ONLY_IN_DEVELOPMENT in {}.",
        file!()
    );
    Ok(())
}

/// Compares two results of [`tree`]. Returns each unexpected feature as `library/feature`.
fn hidden_features(installed: &str, development: &str) -> BTreeSet<String> {
    let installed = features_by_library(installed);
    let mut hidden = BTreeSet::new();

    for (library, features) in features_by_library(development) {
        let Some(shipped) = installed.get(library) else { continue };
        let name = library.split(' ').next().unwrap_or(library);
        let known = ONLY_IN_DEVELOPMENT.iter().find(|(own, _)| *own == name).map_or("", |it| it.1);

        let unknown =
            features.difference(shipped).filter(|it| known.split(' ').all(|own| own != **it));
        hidden.extend(unknown.map(|feature| format!("{name}/{feature}")));
    }
    hidden
}

fn features_by_library(tree: &str) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut found: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();

    for (library, features) in tree.lines().filter_map(|line| line.rsplit_once(' ')) {
        found.entry(library).or_default().extend(features.split_terminator(','));
    }
    found
}

/// A line for each crate of a build: its name and version, a space, and its features.
fn tree(selection: &[&str]) -> Result<String> {
    // Without a target, cargo merges the two copies of a library if they have the same features. It then prints the
    // dependencies of only one of them, and which one depends on the order of our crates.
    let mut tree = cargo(&["tree", "--target=host-tuple", "--prefix=none", "--format={p} {f}"]);

    Ok(shell::output(tree.args(selection))?.replace(" (*)", ""))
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
        let tree = tree(&[selection, edges.as_slice()].concat())?;
        // Our own crates are followed by their path.
        let foreign = tree.lines().filter(|line| !line.contains(" (/"));
        all.extend(foreign.map(|line| line.to_owned() + place));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_is_hidden_if_the_program_has_its_library_without_it() {
        let installed = "tokio v1.0.0 net\nbytes v1.0.0 \n";

        for (development, expected) in [
            ("tokio v1.0.0 net\nbytes v1.0.0 \n", vec![]),
            ("tokio v1.0.0 fs,net,test-util\n", vec!["tokio/fs"]),
            ("bytes v1.0.0 serde\n", vec!["bytes/serde"]),
            ("bytes v2.0.0 serde\nproptest v1.0.0 std\n", vec![]),
        ] {
            assert_eq!(Vec::from_iter(hidden_features(installed, development)), expected);
        }
    }
}
