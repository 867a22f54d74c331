//! Builds and runs one tier of the tests. The last line is `N passed, N failed, N skipped`.
//!
//! The tests of the full tier are those with `#[ignore = "full tier: …"]`, so no test is in both. They are run by
//! cargo-nextest where it is installed, and otherwise by `cargo test`. The scheduled run has both tiers, with more seeds and
//! with the tests of `xtask/scheduled.txt`. Decision 0036.

mod failures;
mod haproxy;
mod libtest;
mod nextest;
mod results;

use std::hash::{BuildHasher, RandomState};
use std::process::Command;

use anyhow::Result;

use crate::full_tier::Extent;
use crate::shell::{self, cargo};
use crate::tools::NEXTEST;
use crate::{full_tier, tiers};
pub use haproxy::NewestHaproxy;
use results::Results;

/// The crates whose tests run the built program.
const BLACK_BOXES: [&str; 4] = ["bad-days", "blackbox", "traffic-matrix", "xds-client"];

/// Makes cargo optimise the crates in which the full tier spends its time.
pub const OPTIMISED: &str = "--config=.config/full-tier.toml";

/// Makes cargo keep what it needs to build only the changed parts of a crate. It keeps this build beside that of `make dev`.
const INCREMENTAL: &str = "--config=profile.dev.incremental=true";

/// With this variable the quick tier optimises the same crates. That pays if the full tier runs afterwards.
const SHARE_FULL_BUILD: &str = "SHARE_FULL_BUILD";

/// Where `testkit::scheduled`, the black-box tests and proptest look for a seed.
const SEED_VARIABLES: [&str; 3] = ["RUTTER_SCHEDULED", "RUTTER_SEED", "PROPTEST_RNG_SEED"];

/// Which tests are run.
#[derive(clap::Args)]
pub struct Suite {
    /// Only the tests of this crate
    #[arg(value_name = "CRATE", value_parser = crate::metadata::package_named)]
    krate: Option<String>,
    /// Only the tests whose names contain one of these texts
    names: Vec<String>,
    /// The full tier instead of the quick one; prompts before it installs what that needs
    #[arg(long, default_value_if("scheduled", "true", "true"))]
    full: bool,
    /// Both tiers and the tests of `xtask/scheduled.txt`, at full size and with new seeds
    #[arg(long)]
    scheduled: bool,
    /// Repeat the scheduled run that printed this seed
    #[arg(long, requires = "scheduled")]
    seed: Option<u32>,
}

impl Suite {
    /// Runs the tests with these variables in their environment, and prints the total as the last line.
    pub fn run(&self, variables: &[(&str, &str)]) -> Result<()> {
        if self.full {
            full_tier::install(self.extent())?;
        }

        let seed = self.seed.unwrap_or_else(new_seed).to_string();
        let mut variables = variables.to_vec();
        if self.scheduled {
            println!("The seed of this run is {seed}.");
            variables.extend(seed_variables(&seed));
        }

        let results = self.results(&variables).unwrap_or_else(|error| Results::of_error(&error));
        if self.scheduled {
            println!("To repeat this run: cargo xtask test --scheduled --seed {seed}");
        }
        results.conclude();
        Ok(())
    }

    fn results(&self, variables: &[(&str, &str)]) -> Result<Results> {
        let selection = self.selection();
        self.build(&selection)?;

        let target = shell::target_directory()?;
        let prepare = |runner: &mut Command| {
            runner.args(&selection).arg("--").args(self.filters());
            runner.env("RUTTER_BIN", target.join("debug/rutter")).envs(variables.iter().copied());
            match self.full {
                true => runner.env("RUTTER_CLIENTS", target.join(full_tier::CLIENTS)),
                false => runner.env("RUTTER_QUICK_TIER", "1"),
            };
        };
        // Most of the long tests wait for other processes. At full size they compute more, and would starve each other.
        let per_processor = match (self.scheduled, self.full) {
            (true, _) => 2,
            (false, true) => 4,
            (false, false) => 3,
        };
        let threads = std::thread::available_parallelism().map_or(1, usize::from) * per_processor;
        match NEXTEST.find()? {
            Some(program) => {
                nextest::run(&program, if self.full { "full" } else { "default" }, threads, prepare)
            }
            None => libtest::run(threads, prepare),
        }
    }

    /// Builds the program that black-box tests run; if all tests are run, in one go with them.
    fn build(&self, selection: &[String]) -> Result<()> {
        match self.krate.as_deref() {
            None => shell::run(cargo(&["build", "--bin=rutter"]).args(selection)),
            Some(krate) if BLACK_BOXES.contains(&krate) => {
                shell::run(cargo(&["build-as-tested"]).args(self.variant()))
            }
            Some(_) => Ok(()),
        }
    }

    /// The arguments by which cargo builds these tests.
    fn selection(&self) -> Vec<String> {
        let mut arguments = vec!["--tests".to_owned()];
        arguments.extend(self.variant().iter().map(ToString::to_string));

        if let Some(krate) = &self.krate {
            // The program's package has the default features.
            arguments.extend([format!("--package={krate}"), "--package=rutter".to_owned()]);
            return arguments;
        }

        arguments.push("--workspace".to_owned());
        if !self.full {
            let excluded = tiers::FULL_TIER_ONLY.iter();
            arguments.extend(excluded.map(|member| format!("--exclude={}", member.package)));
        }
        arguments
    }

    /// Whether the tests of `xtask/scheduled.txt` are included. A test that the user has named always runs.
    fn extent(&self) -> Extent {
        match self.scheduled || !self.names.is_empty() {
            true => Extent::Everything,
            false => Extent::FullTier,
        }
    }

    /// The arguments by which libtest and nextest choose among the tests that were built.
    fn filters(&self) -> Vec<&str> {
        let mut filters: Vec<_> = self.names.iter().map(String::as_str).collect();

        if self.scheduled {
            filters.push("--include-ignored");
        } else if self.full {
            filters.push("--ignored");
            if self.extent() == Extent::FullTier {
                filters.extend(tiers::scheduled_only().flat_map(|name| ["--skip", name]));
            }
        }
        filters
    }

    /// The arguments that the tests and the program under test must have in common, so that they share their libraries.
    fn variant(&self) -> Vec<&'static str> {
        let mut arguments = Vec::new();

        if !self.full {
            arguments.push("--no-default-features");
        }
        if self.full || std::env::var_os(SHARE_FULL_BUILD).is_some() {
            arguments.push(OPTIMISED);
        }

        // Whoever names a crate is editing, and will run the same command again. A whole tier is mostly built only once.
        if self.krate.is_some() {
            arguments.push(INCREMENTAL);
        }
        arguments
    }
}

fn seed_variables(seed: &str) -> [(&'static str, &str); 3] {
    SEED_VARIABLES.map(|name| (name, seed))
}

/// A random seed. It has only 32 bits, so that tests can add to it and multiply it without an overflow.
fn new_seed() -> u32 {
    RandomState::new().hash_one(()) as u32
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        suite: Suite,
    }

    fn suite(line: &str) -> Suite {
        Line::parse_from(line.split(' ')).suite
    }

    #[test]
    fn the_listed_tests_run_when_they_are_scheduled_or_named() {
        assert!(suite("test").filters().is_empty());
        assert!(suite("test --full").filters().starts_with(&["--ignored", "--skip"]));
        assert_eq!(suite("test --full blackbox stories").filters(), ["stories", "--ignored"]);
        assert_eq!(suite("test --scheduled").filters(), ["--include-ignored"]);
    }

    #[test]
    fn only_the_tests_of_one_crate_are_built_incrementally() {
        for (line, expected) in [
            ("test", false),
            ("test --full", false),
            ("test blackbox version", true),
            ("test --full dns", true),
        ] {
            assert_eq!(suite(line).variant().contains(&INCREMENTAL), expected, "{line}");
        }
    }

    #[test]
    fn the_scheduled_run_builds_what_the_full_tier_builds() {
        let full = suite("test --full").selection();

        assert_eq!(suite("test --scheduled").selection(), full);
        assert_ne!(suite("test").selection(), full);
    }
}
