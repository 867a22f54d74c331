//! Runs the whole test suite; its last line is `N passed, N failed, N skipped`.
//!
//! libtest has no result "skipped", so a test that cannot run on this machine appends `SKIPPED: reason` to the file
//! that `RUTTER_SKIP_LOG` names, and returns. Such a test is not counted as passed.

use std::fmt;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::shell::{self, cargo};
use crate::{clients, executables};

/// The crate whose tests run the built program.
const BLACKBOX: &str = "blackbox";

/// The number of tests for each result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub passed: u64,
    pub failed: u64,
    pub skipped: u64,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

impl Tally {
    /// Adds the result line of one test executable; any other line is ignored.
    ///
    /// The line is libtest's: `test result: ok. 5 passed; 0 failed; 1 ignored; …`.
    pub fn read(&mut self, line: &str) {
        let Some((_, counts)) = line.strip_prefix("test result: ").and_then(|l| l.split_once(". "))
        else {
            return;
        };
        for count in counts.split("; ") {
            let Some((number, what)) = count.split_once(' ') else { continue };
            let Ok(number) = number.parse::<u64>() else { continue };
            match what.trim() {
                "passed" => self.passed += number,
                "failed" => self.failed += number,
                "ignored" => self.skipped += number,
                _ => {}
            }
        }
    }

    /// Moves the tests that reported a skip from passed to skipped.
    fn take_reported_skips(&mut self, log: &str) {
        let reported = log.lines().filter(|line| line.starts_with("SKIPPED:")).count() as u64;
        self.passed = self.passed.saturating_sub(reported);
        self.skipped += reported;
    }

    /// Adds another total.
    pub fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }

    /// Whether the run was successful.
    fn is_good(&self, require_all: bool) -> bool {
        self.failed == 0 && (self.skipped == 0 || !require_all)
    }
}

/// Builds, runs all tests (or those of one crate), and prints the total as the last line.
pub fn test(krate: Option<&str>) -> Result<()> {
    let tally = match counted(krate) {
        Ok(tally) => tally,
        Err(error) => {
            eprintln!("error: {error:#}");
            Tally { failed: 1, ..Tally::default() }
        }
    };
    println!("{tally}");
    // The total must stay the last line, so nothing else is printed after a failure.
    if !tally.is_good(shell::requires_all()) {
        std::process::exit(1);
    }
    Ok(())
}

fn counted(krate: Option<&str>) -> Result<Tally> {
    let missing = shell::missing_tools(shell::TOOLS);
    if !missing.is_empty() {
        let what =
            format!("not on this machine: {} (`make test` installs them)", missing.join(" "));
        if shell::requires_all() {
            bail!(what);
        }
        eprintln!("warning: {what}");
    }
    let binary = shell::target_directory()?.join("debug/rutter");
    let has_clients = matches!(krate, None | Some(BLACKBOX));
    let install = || has_clients.then(|| clients::install(shell::requires_what_is_fetched()));
    let (all, clients) = std::thread::scope(|scope| {
        let installing = scope.spawn(install);
        let all = match krate {
            // One build serves the program and the tests, with the same features.
            None => executables::build().map(Some),
            Some(BLACKBOX) => build_the_program().map(|_| None),
            Some(_) => Ok(None),
        };
        (all, installing.join().expect("the installation does not panic"))
    });
    let (all, clients) = (all?, clients.transpose()?);
    let skip_log = shell::target_directory()?.join("skipped-tests.log");
    std::fs::write(&skip_log, "").with_context(|| format!("write {}", skip_log.display()))?;
    let mut settings = vec![("RUTTER_BIN", binary), ("RUTTER_SKIP_LOG", skip_log.clone())];
    settings.extend(clients.map(|clients| ("RUTTER_CLIENTS", clients)));
    let mut tally = match all {
        Some(all) => {
            let results = executables::run(all, &settings)?;
            print!("{}", results.failures);
            results.tally
        }
        None => stream(cargo_test(krate).envs(settings))?,
    };
    let log = std::fs::read_to_string(&skip_log)
        .with_context(|| format!("read {}", skip_log.display()))?;
    log.lines().for_each(|line| println!("{line}"));
    tally.take_reported_skips(&log);
    Ok(tally)
}

/// `cargo test` for the workspace or one crate, continuing after a failure.
pub fn cargo_test(krate: Option<&str>) -> Command {
    let mut test = cargo(&["test", "--no-fail-fast"]);
    match krate {
        Some(krate) => test.args(["--package", krate]),
        None => test.arg("--workspace"),
    };
    test
}

/// Builds the program and returns where it is.
fn build_the_program() -> Result<PathBuf> {
    shell::run(&mut cargo(&["build", "--features=ecs", "--bin", "rutter"]))?;
    Ok(shell::target_directory()?.join("debug/rutter"))
}

/// Runs the tests, prints their output at once, and returns the total.
fn stream(test: &mut Command) -> Result<Tally> {
    let mut tally = Tally::default();
    let mut child = test.stdout(Stdio::piped()).spawn().context("start cargo test")?;
    let stdout = child.stdout.take().expect("stdout is piped");
    for line in BufReader::new(stdout).split(b'\n') {
        let line = line.context("read cargo test's output")?;
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        tally.read(&line);
    }
    let status = child.wait().context("wait for cargo test")?;
    if !status.success() && tally.failed == 0 {
        // It did not compile, or a test executable ended before it printed its result.
        tally.failed = 1;
    }
    Ok(tally)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(output: &str, skip_log: &str, expected: &str) {
        let mut tally = Tally::default();
        output.lines().for_each(|line| tally.read(line));
        tally.take_reported_skips(skip_log);
        assert_eq!(tally.to_string(), expected);
    }

    #[test]
    fn results_of_all_binaries_are_added_up() {
        let one = "test result: ok. 5 passed; 0 failed; 1 ignored; 0 measured; 2 filtered out; \
                   finished in 0.01s";
        let two = "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out";
        check(&format!("running 6 tests\n{one}\n\n{two}\n"), "", "8 passed, 2 failed, 1 skipped");
        check(
            "test a ... ok\nnot a test result: ok. 7 passed",
            "",
            "0 passed, 0 failed, 0 skipped",
        );
    }

    #[test]
    fn a_test_that_reports_a_skip_has_not_passed() {
        let run = "test result: ok. 4 passed; 0 failed; 0 ignored; 0 measured";
        check(run, "SKIPPED: no mount namespace\n", "3 passed, 0 failed, 1 skipped");
        check(run, "a note that is no skip\n", "4 passed, 0 failed, 0 skipped");
    }

    #[test]
    fn a_skip_is_a_failure_only_if_all_tests_are_required() {
        let tally = Tally { passed: 3, failed: 0, skipped: 1 };
        assert!(tally.is_good(false));
        assert!(!tally.is_good(true));
        assert!(!Tally { failed: 1, ..tally }.is_good(false));
    }
}
