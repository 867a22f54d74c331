//! Runs tests by cargo-nextest, and reads the results from its JUnit report. `.config/nextest.toml` has the settings.

use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;
use starvation::Watch;

use super::results::Results;
use crate::shell;

/// The `threads-required` of a usual test in `.config/nextest.toml`.
const THREADS_OF_A_TEST: usize = 3;

/// Runs the tests that `prepare` selects, with a profile of nextest.
pub fn run(
    program: &Path,
    profile: &str,
    threads: usize,
    prepare: impl FnOnce(&mut Command),
) -> Result<Results> {
    // nextest's `store.dir`, which does not follow `CARGO_TARGET_DIR`.
    let reports = Path::new("target/nextest").join(profile);
    shell::empty_directory(&reports)?;
    let mut nextest = Command::new(program);
    nextest.args(["nextest", "run", "--profile", profile]);
    // `.ci/timed` runs each test, and appends its times to this file.
    nextest.env("RUTTER_TIMES", std::path::absolute(reports.join("times.tsv"))?);
    if std::env::var_os("NEXTEST_TEST_THREADS").is_none() {
        nextest.arg(format!("--test-threads={}", threads * THREADS_OF_A_TEST));
    }
    prepare(&mut nextest);

    let watch = Watch::start();
    let status = nextest.status().context("start cargo-nextest")?;

    let report = std::fs::read_to_string(reports.join("junit.xml"));
    let report =
        report.with_context(|| format!("cargo-nextest ended without a report ({status})"))?;
    let mut results = read(&report).context("read the report of cargo-nextest")?;
    results.failures.judge_the_machine(watch);
    Ok(results.ended(status))
}

fn read(report: &str) -> Result<Results> {
    let mut reader = Reader::from_str(report);
    let mut results = Results::default();
    reader.config_mut().expand_empty_elements = true;
    let mut name = String::new();
    let mut timestamp = String::new();
    let mut seconds = String::new();
    let mut failure = None;
    let mut has_run = false;
    loop {
        match reader.read_event()? {
            Event::Start(start) => {
                let attribute = |key| {
                    let found = start.try_get_attribute(key).ok().flatten();
                    found.map(|found| found.value.into_owned()).unwrap_or_default()
                };
                match (start.name().into_inner(), &mut failure) {
                    ("testcase", _) => {
                        name = format!("{} {}", attribute("classname"), attribute("name"));
                        timestamp = attribute("timestamp");
                        seconds = attribute("time");
                        has_run = true;
                    }
                    ("skipped", _) => has_run = false,
                    ("failure" | "error", _) => failure = Some(attribute("type") + "\n"),
                    ("system-err", Some(output)) => {
                        *output += &unescape(&reader.read_text(start.name())?)?
                    }
                    _ => {}
                }
            }
            Event::End(end) if end.name().into_inner() == "testcase" => match failure.take() {
                Some(output) => {
                    results.failures.push(&name, &output).time = time_of_test(&timestamp, &seconds)
                }
                None => results.passed += usize::from(has_run),
            },
            Event::Eof => return Ok(results),
            _ => {}
        }
    }
}

/// When a test ran, from its start such as `2027-01-04T21:24:32.123+01:00` and its duration in seconds.
fn time_of_test(timestamp: &str, seconds: &str) -> Option<Range<SystemTime>> {
    // The standard library reads no dates, and a library for them would prolong each first `cargo xtask`.
    let mut date = Command::new("date");
    let since_epoch = shell::output(date.arg("--date").arg(timestamp).arg("+%s.%N")).ok()?;

    let began = SystemTime::UNIX_EPOCH + Duration::from_secs_f64(since_epoch.trim().parse().ok()?);
    Some(began..began + Duration::from_secs_f64(seconds.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_has_the_time_of_its_test() {
        let report = r#"<testcase timestamp="1970-01-01T01:01:00.500+01:00" time="2.500"><failure/></testcase>"#;
        let at = |milliseconds| SystemTime::UNIX_EPOCH + Duration::from_millis(milliseconds);

        let results = read(report).unwrap();

        assert_eq!(results.failures.failed().next().unwrap().time, Some(at(60_500)..at(63_000)));
    }

    #[test]
    fn only_a_test_that_ran_without_a_failure_has_passed() {
        let report = r#"<testsuites><testsuite name="c">
            <testcase name="good" classname="c"/>
            <testcase name="other_tier" classname="c"><skipped/></testcase>
            <testcase name="slow" classname="c"><failure type="test timeout"/><system-err>1 &lt; 2</system-err></testcase>
            <testcase name="root" classname="c"><failure type="x"/><system-err>SKIPPED: why</system-err></testcase>
            </testsuite></testsuites>"#;
        let expected = "skipped: c root: why\n==== failed tests\n---- c slow\n  test timeout\n  1 < 2\nfailed: c slow\n\
                        1 passed, 1 failed, 1 skipped";
        assert_eq!(read(report).unwrap().to_string(), expected);
    }
}
