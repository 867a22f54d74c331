//! Runs tests by `cargo test`, and reads the results from its output.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use starvation::Watch;

use super::failures::Failures;
use super::results::Results;
use crate::shell::cargo;

/// libtest does not tell when a test began, so the machine is judged for this time before the test's end.
const ASSUMED_DURATION: Duration = Duration::from_secs(30);

/// Runs the tests that `prepare` selects, and prints their output at once.
pub fn run(threads: usize, prepare: impl FnOnce(&mut Command)) -> Result<Results> {
    let mut test = cargo(&["test", "--no-fail-fast"]);
    prepare(&mut test);
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        test.arg(format!("--test-threads={threads}"));
    }

    let watch = Watch::start();
    let mut child =
        test.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("start cargo test")?;

    let mut output = String::new();
    let mut failed_at = BTreeMap::new();
    for line in BufReader::new(child.stdout.take().expect("stdout is piped")).split(b'\n') {
        let line = String::from_utf8_lossy(&line.context("read the output of cargo test")?)
            .into_owned()
            + "\n";
        print!("{line}");
        output += &line;

        if let Some(name) = failed_test(&line) {
            failed_at.insert(name.to_owned(), SystemTime::now());
        }
    }
    let status = child.wait().context("wait for cargo test")?;

    let mut results = read(&output);
    for failure in results.failures.iter_mut() {
        failure.time = failed_at.get(&failure.name).map(|end| *end - ASSUMED_DURATION..*end);
    }
    results.failures.judge_the_machine(watch);
    Ok(results.ended(status))
}

/// The name in a line such as `test NAME ... FAILED`, or `test NAME - should panic ... FAILED`.
fn failed_test(line: &str) -> Option<&str> {
    line.strip_prefix("test ")?.strip_suffix(" ... FAILED\n")?.split(' ').next()
}

/// The output of each executable begins with `running N tests`, and ends with `test result: ok. N passed; …`.
fn read(output: &str) -> Results {
    let mut results = Results::default();
    for report in output.split("\nrunning ").skip(1) {
        // Earlier ones are in the output of tests that run their own executable again.
        let total = report.lines().rev().find_map(|line| line.strip_prefix("test result: "));
        let passed = total.and_then(|total| total.split(' ').nth(1)?.parse().ok());
        results.passed += passed.unwrap_or(0);
        let mut failures = Failures::read(report);
        if failures.is_empty() && !total.is_some_and(|total| total.starts_with("ok.")) {
            failures.push("a test executable", report);
        }
        results.failures.add(failures);
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSES: &str = "\nrunning 6 tests\ntest result: ok. 5 passed; 0 failed; 1 ignored\n";

    fn fails(output: &str) -> String {
        format!(
            "\nrunning 4 tests\n\nfailures:\n\n---- a stdout ----\n{output}\n\nfailures:\n    a\n\n\
             test result: FAILED. 3 passed; 1 failed; 0 ignored\n"
        )
    }

    #[track_caller]
    fn check(outputs: &[&str], expected: &str) {
        assert_eq!(read(&outputs.concat()).to_string().lines().last(), Some(expected));
    }

    #[test]
    fn results_of_all_binaries_are_added_up() {
        check(&[PASSES, &fails("why"), &fails("SKIPPED: why")], "11 passed, 1 failed, 1 skipped");
        check(&["test a ... ok\nnot a test result: ok. 7 passed"], "0 passed, 0 failed, 0 skipped");
    }

    #[test]
    fn a_result_in_the_output_of_a_test_is_not_counted() {
        check(&[&fails("test result: ok. 1 passed; 0 failed")], "3 passed, 1 failed, 0 skipped");
    }

    #[test]
    fn an_executable_that_ends_without_a_result_has_failed() {
        check(&["\nrunning 2 tests\ntest a ... ok\n", PASSES], "5 passed, 1 failed, 0 skipped");
    }
}
