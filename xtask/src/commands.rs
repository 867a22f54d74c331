//! The short commands, each a list of steps.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::shell::{cargo, output, run, target_directory};
use crate::{dependencies, linters, suite, tidy};

const CLIPPY: [&str; 3] = ["clippy", "--workspace", "--all-targets"];

/// Runs all checks, the fastest first.
pub fn check() -> Result<()> {
    run(&mut cargo(&["fmt", "--all", "--", "--check"]))?;
    tidy::check_all()?;
    dependencies::one_build()?;
    dependencies::deny()?;
    linters::check(false)?;
    run(cargo(&CLIPPY).args(["--", "-D", "warnings"]))?;
    rustdoc("--lib")?;
    rustdoc("--bins")
}

/// Checks the doc comments of these targets. It reuses what clippy has compiled, and so should run after it.
fn rustdoc(targets: &str) -> Result<()> {
    // With `--examples` the dependencies have the features of the tests, as for clippy.
    let mut doc = cargo(&["doc", "--workspace", "--examples", "--no-deps"]);
    doc.arg("--document-private-items").arg(targets);
    doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links");

    // `cargo clippy -- -D warnings` sets these two variables. Without them, cargo would check all our crates again.
    let sysroot = output(Command::new("rustc").arg("--print=sysroot"))?;
    let driver = Path::new(sysroot.trim()).join("bin/clippy-driver");
    if driver.is_file() {
        doc.env("RUSTC_WORKSPACE_WRAPPER", driver);
        doc.env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    }

    run(&mut doc)
}

/// Fixes what programs can fix; tidy's diagnostics have to be fixed by hand.
pub fn fix() -> Result<()> {
    run(cargo(&CLIPPY).args(["--fix", "--allow-dirty", "--allow-staged"]))?;
    run(&mut cargo(&["fmt", "--all"]))?;
    linters::check(true)?;
    tidy::check_all()
}

/// Runs the simulation of a server with its log disk and crashes, once for each seed.
pub fn sim(seeds: u32) -> Result<()> {
    let mut test = cargo(&["test", suite::OPTIMISED, "--package", "rutter-consensus", "--lib"]);
    test.args(["--", "sim", "--include-ignored", "--nocapture"]);
    run(test.env("RUTTER_SIM_SEEDS", seeds.to_string()))
}

/// Runs one server on this machine, with a sample service, until Ctrl-C.
pub fn dev(arguments: &[String]) -> Result<()> {
    run(Command::new(build_for_development()?).arg("dev").args(arguments))
}

/// Builds the program as `make dev` does, and returns its path.
pub fn build_for_development() -> Result<PathBuf> {
    run(&mut cargo(&["build-as-tested", "--no-default-features"]))?;
    Ok(target_directory()?.join("debug/rutter"))
}

/// Continuous integration is a script, so that it also runs where cargo is not installed yet.
pub fn ci() -> Result<()> {
    run(&mut Command::new(".ci/run"))
}
