//! Builds and runs one tier of the tests. The last line is `N passed, N failed, N skipped`.
//!
//! The tests of the full tier are those with `#[ignore = "full tier: …"]`, so no test is in both. They are run by
//! cargo-nextest where it is installed, and otherwise by `cargo test`. Decision 0036.

mod failures;
mod libtest;
mod nextest;
mod results;

use std::process::Command;

use anyhow::Result;

use crate::full_tier;
use crate::shell::{self, cargo};
use crate::tools::NEXTEST;
use results::Results;

/// The crates whose tests run the built program.
const BLACK_BOXES: [&str; 3] = ["bad-days", "blackbox", "xds-client"];

/// The crates of the quick tier, built as `make dev` builds them.
const QUICK: &[&str] = &[
    "--workspace",
    "--exclude=bad-days",
    "--exclude=bench",
    "--exclude=budgets",
    "--exclude=fuzz",
    "--exclude=judges",
    "--exclude=xds-client",
];

/// Makes cargo optimise the crates in which the full tier spends its time.
pub const OPTIMISED: &str = "--config=.config/full-tier.toml";

/// With this variable the quick tier optimises the same crates. That pays if the full tier runs afterwards.
const SHARE_FULL_BUILD: &str = "SHARE_FULL_BUILD";

/// Which tests are run.
#[derive(clap::Args)]
pub struct Suite {
    /// Only the tests of this crate
    #[arg(value_name = "CRATE", value_parser = crate::metadata::package_named)]
    krate: Option<String>,
    /// Only the tests whose names contain one of these texts
    names: Vec<String>,
    /// The full tier instead of the quick one; prompts before it installs what that needs
    #[arg(long)]
    full: bool,
}

impl Suite {
    /// Runs the tests with these variables in their environment, and prints the total as the last line.
    pub fn run(&self, variables: &[(&str, &str)]) -> Result<()> {
        if self.full {
            full_tier::install()?;
        }
        let results = self.results(variables).unwrap_or_else(|error| Results::of_error(&error));
        println!("{results}");
        // The total must stay the last line, so nothing else is printed after a failure.
        if !results.are_good(shell::requires_all()) {
            std::process::exit(1);
        }
        Ok(())
    }

    fn results(&self, variables: &[(&str, &str)]) -> Result<Results> {
        self.build()?;
        let target = shell::target_directory()?;
        let prepare = |runner: &mut Command| {
            runner
                .args(self.selection())
                .arg("--")
                .args(self.full.then_some("--ignored"))
                .args(&self.names);
            runner.env("RUTTER_BIN", target.join("debug/rutter")).envs(variables.iter().copied());
            match self.full {
                true => runner.env("RUTTER_CLIENTS", target.join(full_tier::CLIENTS)),
                false => runner.env("RUTTER_QUICK_TIER", "1"),
            };
        };
        // Most of the long tests wait for other processes.
        let threads = std::thread::available_parallelism().map_or(1, usize::from) * 3;
        match NEXTEST.find()? {
            Some(program) => {
                nextest::run(&program, if self.full { "full" } else { "default" }, threads, prepare)
            }
            None => libtest::run(threads, prepare),
        }
    }

    /// Builds the program that black-box tests run; if all tests are run, in one go with them.
    fn build(&self) -> Result<()> {
        match self.krate.as_deref() {
            None => shell::run(cargo(&["build", "--bin=rutter"]).args(self.selection())),
            Some(krate) if BLACK_BOXES.contains(&krate) => {
                shell::run(cargo(&["build-as-tested"]).args(self.variant()))
            }
            Some(_) => Ok(()),
        }
    }

    /// The arguments by which cargo builds these tests.
    fn selection(&self) -> Vec<&str> {
        let crates = match (&self.krate, self.full) {
            // The program's package has the default features.
            (Some(krate), _) => &["--package", krate, "--package=rutter"][..],
            (None, true) => &["--workspace"],
            (None, false) => QUICK,
        };
        [crates, self.variant(), &["--tests"]].concat()
    }

    fn variant(&self) -> &'static [&'static str] {
        if self.full {
            &[OPTIMISED]
        } else if std::env::var_os(SHARE_FULL_BUILD).is_some() {
            &["--no-default-features", OPTIMISED]
        } else {
            &["--no-default-features"]
        }
    }
}
