//! The project's own commands, which `cargo xtask --help` lists.
//!
//! Most commands only run cargo with the right arguments. [`tidy`] has the project's own rules, which no compiler
//! checks.

mod architecture;
mod bench;
mod budgets;
mod commands;
mod components;
mod dependencies;
mod dist;
mod docs;
mod full_tier;
mod fuzz;
mod linters;
mod metadata;
mod package;
mod packages;
mod release;
mod shell;
mod soak;
mod suite;
mod tidy;
mod tiers;
mod tools;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::full_tier::Extent;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "the project's own commands")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run all checks: format, tidy, libraries, linters, clippy and rustdoc; warnings are errors; writes nothing
    Check {
        /// Only this part
        part: Option<commands::Check>,
    },
    /// Look for security advisories about our libraries; downloads their database
    Advisories,
    /// Run the same checks and fix what can be fixed
    Fix,
    /// Check the project's own rules only: edges, lengths of files, purity, headers, links
    Tidy,
    /// Check the Python, JavaScript and shell files and the workflows only
    Lint,
    /// Build the manual as a book in `target/docs/book`, and check its links
    Docs,
    /// Run one tier of the tests; the last line is `N passed, N failed, N skipped`
    Test(suite::Suite),
    /// Run the tests of the HAProxy sink with the newest HAProxy in Debian, and upgrade to it under load
    Haproxy(suite::NewestHaproxy),
    /// Only install what the full tier of the tests needs; prompts unless `CI` is set
    Install,
    /// Compare test results with committed files
    Golden {
        /// Rewrite the files instead of comparing
        #[arg(long)]
        update: bool,
        #[command(flatten)]
        suite: suite::Suite,
    },
    /// Run the consensus simulation: a server and its disk in one thread, once for each seed
    Sim {
        /// The number of seeds
        #[arg(long, default_value_t = 200)]
        seeds: u32,
    },
    /// Fuzz all code that parses bytes from outside
    Fuzz {
        /// A target of `fuzz/src/lib.rs`; default: all
        target: Option<String>,
        #[command(flatten)]
        length: fuzz::Length,
        /// Run the target with this input only, such as a finding
        #[arg(long)]
        input: Option<std::path::PathBuf>,
        /// Add inputs found on this machine that reach new code to the committed ones
        #[arg(long)]
        collect: bool,
        /// Only build the fuzzer
        #[arg(long)]
        build: bool,
        /// Do not optimise our crates: for a short run, which takes less time than their optimisation
        #[arg(long)]
        unoptimised: bool,
    },
    /// Compare instruction counts under callgrind with `bench/budgets.toml`
    Budgets {
        /// Rewrite the file instead of comparing, after a change that is meant to change a count
        #[arg(long)]
        update: bool,
    },
    /// Run the tests of endurance: kills on disks that lose what was not synced, long simulations, and an upgrade
    Soak(soak::Soak),
    /// Run benchmarks next to a peer, which is installed
    Bench(bench::Bench),
    /// Build the fastest program for this machine, with a profile of the benchmarks, as `target/dist/rutter`
    Dist,
    /// Build the Debian package in `target/package`, without installing it
    Package {
        /// Package this program instead of building one
        #[arg(long)]
        binary: Option<std::path::PathBuf>,
    },
    /// Write archives, Debian packages, the list of components and checksums to `target/release-files`
    Release(release::Release),
    /// Build the program and run `rutter dev`
    Dev {
        /// Arguments for `rutter dev`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run what continuous integration runs, in the same order
    Ci,
}

fn main() -> ExitCode {
    match run(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<()> {
    shell::enter_the_workspace()?;
    match command {
        Command::Check { part } => commands::check(part),
        Command::Advisories => dependencies::advisories(),
        Command::Fix => commands::fix(),
        Command::Tidy => tidy::check_all(),
        Command::Lint => linters::check(false),
        Command::Docs => docs::build(),
        Command::Test(suite) => suite.run(&[]),
        Command::Haproxy(newest) => newest.run(),
        Command::Install => full_tier::install(Extent::FullTier),
        Command::Golden { update, suite } => {
            suite.run(update.then_some(("UPDATE_GOLDEN", "1")).as_slice())
        }
        Command::Sim { seeds } => commands::sim(seeds),
        Command::Fuzz { target, length, input, collect, build, unoptimised } => {
            let fuzzer = fuzz::Fuzzer::build(!unoptimised)?;
            match (collect, build) {
                (true, _) => fuzz::collect(&fuzzer),
                (_, true) => Ok(()),
                _ => fuzz::fuzz(&fuzzer, target.as_deref(), &length, input.as_deref()),
            }
        }
        Command::Budgets { update } => budgets::budgets(update),
        Command::Soak(soak) => soak.run(),
        Command::Bench(bench) => bench.run(),
        Command::Dist => dist::build().map(|program| println!("{}", program.display())),
        Command::Package { binary } => package::package(binary.as_deref()),
        Command::Release(release) => release.run(),
        Command::Dev { arguments } => commands::dev(&arguments),
        Command::Ci => commands::ci(),
    }
}
