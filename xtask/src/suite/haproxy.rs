//! Runs the tests of HAProxy's sink and of the drop-in commands with the newest HAProxy in Debian.
//!
//! All other runs use the installed HAProxy, which on Debian 12 is the oldest that we support. The newest version is not
//! pinned, so that a scheduled run fails soon after Debian has packaged a version that breaks us.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::results::Results;
use super::{Suite, new_seed, seed_variables};
use crate::{full_tier, shell};

/// Parts of the names of the black-box tests that run HAProxy. `edge` alone would also select `acknowledged`.
const BLACK_BOX_TESTS: &[&str] = &[
    "haproxy",
    "a_load_balancer_joins",
    "drop_in::",
    "edge::",
    "edge_admin::",
    "edge_changes::",
    "edge_example::",
    "edge_faults::",
    "edge_fixtures::",
    "rollouts::",
    "routes::",
    "steering::",
];

/// The arguments of `cargo xtask haproxy`.
#[derive(clap::Args)]
pub struct NewestHaproxy {
    /// Only unpack it, and print the directory of the program
    #[arg(long)]
    fetch: bool,
    /// Repeat the run that printed this seed
    #[arg(long, conflicts_with = "fetch")]
    seed: Option<u32>,
}

impl NewestHaproxy {
    /// Fetches HAProxy and runs the tests. The last line is their total.
    pub fn run(&self) -> Result<()> {
        if self.fetch {
            println!("{}", fetch()?.display());
            return Ok(());
        }

        full_tier::install(full_tier::Extent::Everything)?;
        let oldest = shell::find("haproxy").context("HAProxy is not installed")?;
        let directory = fetch()?;
        let newest = directory.join("haproxy");
        announce_versions(&oldest, &newest)?;

        let seed = self.seed.unwrap_or_else(new_seed).to_string();
        println!("The seed of this run is {seed}.");

        let path = format!("{}:{}", directory.display(), std::env::var("PATH")?);
        let oldest = oldest.to_string_lossy();
        let mut variables = vec![("PATH", path.as_str()), ("RUTTER_OLDER_HAPROXY", &oldest)];
        variables.extend(seed_variables(&seed));

        let mut total = Results::default();
        for suite in [scheduled("rutter-haproxy", &[]), scheduled("blackbox", BLACK_BOX_TESTS)] {
            total.add(suite.results(&variables).unwrap_or_else(|error| Results::of_error(&error)));
        }

        println!("To repeat this run: cargo xtask haproxy --seed {seed}");
        total.conclude();
        Ok(())
    }
}

/// Unpacks the newest HAProxy into `target`, and returns a directory that contains only its program.
fn fetch() -> Result<PathBuf> {
    let directory = shell::target_directory()?.join("newest-haproxy");
    shell::run(Command::new("testing/clients/newest-haproxy").arg(&directory))?;

    Ok(directory.join("bin"))
}

/// Fails if the versions are equal, because the test of an upgrade would then pass without one.
fn announce_versions(oldest: &Path, newest: &Path) -> Result<()> {
    let oldest = version_of(oldest)?;
    let newest = version_of(newest)?;
    ensure!(oldest != newest, "the first HAProxy in PATH is already the newest: {newest}");

    println!("Installed: {oldest}\nNewest:    {newest}");
    Ok(())
}

fn version_of(program: &Path) -> Result<String> {
    let output = shell::output(Command::new(program).arg("-v"))?;

    Ok(output.lines().next().unwrap_or_default().to_owned())
}

/// Both tiers of one package, with the tests that are otherwise only scheduled.
fn scheduled(package: &str, names: &[&str]) -> Suite {
    Suite {
        krate: Some(package.to_owned()),
        names: names.iter().map(ToString::to_string).collect(),
        full: true,
        scheduled: true,
        seed: None,
    }
}
