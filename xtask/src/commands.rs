//! The short commands, each a list of steps.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;

use crate::shell::{cargo, run, target_directory};
use crate::{dependencies, linters, suite, tidy};

const CLIPPY: [&str; 3] = ["clippy", "--workspace", "--all-targets"];

/// A part of the checks. Continuous integration runs the parts at different times.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Check {
    /// Format, tidy, libraries, and the linters of other languages
    Sources,
    /// Clippy, also on the tests
    Clippy,
    /// The compiler, with the features of `cargo install`
    Installed,
    /// The doc comments of the shipped crates
    Rustdoc,
}

/// Runs one part of the checks, or all of them with the fastest first.
pub fn check(part: Option<Check>) -> Result<()> {
    match part {
        Some(Check::Sources) => check_sources(),
        Some(Check::Clippy) => run(cargo(&CLIPPY).args(["--", "-D", "warnings"])),
        Some(Check::Installed) => {
            run(&mut as_installed(&["check", "--locked", "--package=rutter"])?)
        }
        Some(Check::Rustdoc) => check_doc_comments(),
        None => Check::value_variants().iter().try_for_each(|part| check(Some(*part))),
    }
}

fn check_sources() -> Result<()> {
    run(&mut cargo(&["fmt", "--all", "--", "--check"]))?;
    tidy::check_all()?;
    dependencies::one_build()?;
    dependencies::installed_features()?;
    dependencies::deny()?;
    linters::check(false)
}

/// A command of cargo that gives the libraries the features which they have in `cargo install`.
///
/// Every other build selects `one-build`, and so accepts code that needs a feature which our manifests do not name.
fn as_installed(arguments: &[&str]) -> Result<Command> {
    // In a directory of its own, it does not make those builds wait for cargo's lock.
    let mut command = cargo(arguments);
    command.arg("--target-dir").arg(target_directory()?.join("as-installed"));
    Ok(command)
}

fn check_doc_comments() -> Result<()> {
    let mut doc =
        as_installed(&["doc", "--package=rutter*", "--no-deps", "--document-private-items"])?;

    run(doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))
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
