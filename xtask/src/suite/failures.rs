//! A short summary of the tests that failed, for the end of the output: continuous integration keeps only that.

use std::fmt;
use std::ops::Range;
use std::time::SystemTime;

use starvation::{Verdict, Watch};

/// The first line of the summary, which `.ci/run` searches for.
const HEADING: &str = "==== failed tests";

/// How many of the last lines of a test's output are repeated, and how many characters of each.
const LINES: usize = 8;
const LINE_LENGTH: usize = 240;

/// How many lines are repeated from the beginning of an error. A failed `assert_eq!` has four.
const ERROR_LINES: usize = 4;

/// How many errors and causes are repeated besides the first. The last one is the root cause.
const CAUSES: usize = 3;

/// The tests that failed.
#[derive(Debug, Default)]
pub struct Failures(Vec<Failure>);

#[derive(Debug)]
pub struct Failure {
    pub name: String,
    lines: Vec<String>,
    /// When the test ran; unknown for a failure of the whole run.
    pub time: Option<Range<SystemTime>>,
    starvation: Option<Verdict>,
}

impl Failures {
    /// Reads the output of a test executable, in which libtest begins a section with `---- NAME stdout ----`.
    pub fn read(output: &str) -> Failures {
        let mut failures = Failures::default();
        // The sections are followed by a second list of the names.
        let sections = output.rsplit_once("\nfailures:\n").map_or("", |(before, _)| before);
        for section in sections.split("\n---- ").skip(1) {
            match (section.split_once(" stdout ----\n"), failures.0.last_mut()) {
                (Some((name, text)), _) if !name.contains(char::is_whitespace) => {
                    failures.push(name, text);
                }
                // The test itself has printed such a line.
                (_, Some(failure)) => failure.lines.extend(messages(section)),
                (_, None) => {}
            }
        }
        failures
    }

    /// Adds a test with its output.
    pub fn push(&mut self, name: &str, output: &str) -> &mut Failure {
        let lines = messages(output).collect();
        self.0.push(Failure { name: name.to_owned(), lines, time: None, starvation: None });

        self.0.last_mut().expect("it was just added")
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Failure> {
        self.0.iter_mut()
    }

    /// Notes for each test whether the machine was starved while it ran.
    pub fn judge_the_machine(&mut self, watch: Watch) {
        if self.failed().next().is_none() {
            // A good run should not wait for the last probe.
            return;
        }

        let record = watch.finish();
        for failure in &mut self.0 {
            failure.starvation = failure.time.as_ref().map(|time| record.verdict(time));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Those that could not run, each with the reason.
    pub fn skipped(&self) -> impl Iterator<Item = (&String, &str)> {
        self.0.iter().filter_map(|failure| Some((&failure.name, reason_to_skip(&failure.lines)?)))
    }

    /// The others.
    pub fn failed(&self) -> impl Iterator<Item = &Failure> {
        self.0.iter().filter(|failure| reason_to_skip(&failure.lines).is_none())
    }

    /// Adds other failures.
    pub fn add(&mut self, other: Failures) {
        self.0.extend(other.0);
    }
}

/// Finds the message of `testkit::skip`.
fn reason_to_skip(lines: &[String]) -> Option<&str> {
    lines.iter().find_map(|line| line.strip_prefix("SKIPPED: "))
}

/// The lines that are neither empty nor part of a backtrace.
fn messages(text: &str) -> impl Iterator<Item = String> {
    let mut is_backtrace = false;
    let is_message = move |line: &&str| {
        let is_title = line.eq_ignore_ascii_case("stack backtrace:");
        is_backtrace = is_title || is_backtrace && line.starts_with(' ');
        !is_backtrace && !line.trim().is_empty() && !line.starts_with("note: ")
    };
    text.lines().filter(is_message).map(|line| line.chars().take(LINE_LENGTH).collect())
}

/// The lines at which a panic, an error or one of its causes begins, in the formats of libtest and anyhow.
fn beginnings_of_errors(lines: &[String]) -> Vec<usize> {
    let mut beginnings = Vec::new();
    let mut next_cause = None;

    for (index, line) in lines.iter().enumerate() {
        if line == "Caused by:" {
            // A single cause has no number.
            beginnings.push(index + 1);
            next_cause = Some(1);
        } else if let Some(number) = next_cause
            && line.starts_with(&format!("{number:5}: "))
        {
            beginnings.push(index);
            next_cause = Some(number + 1);
        } else if line.starts_with("Error: ") || line.contains(" panicked at ") {
            beginnings.push(index);
        }
    }
    beginnings
}

/// Shows the beginnings of the errors as well as the end of the output, which is often only the log of a server.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut errors = beginnings_of_errors(&self.lines);
        if errors.len() > 1 + CAUSES {
            errors.drain(1..errors.len() - CAUSES);
        }

        writeln!(f, "---- {}", self.name)?;
        let mut was_shown = true;
        for (index, line) in self.lines.iter().enumerate() {
            let is_error =
                errors.iter().any(|first| (*first..first + ERROR_LINES).contains(&index));
            // The first line has the kind of failure, such as a timeout.
            let is_shown = index == 0 || is_error || index + LINES >= self.lines.len();

            if is_shown {
                writeln!(f, "  {line}")?;
            } else if was_shown {
                writeln!(f, "  …")?;
            }
            was_shown = is_shown;
        }

        match &self.starvation {
            Some(verdict) => writeln!(f, "  {verdict}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.skipped().try_for_each(|(name, why)| writeln!(f, "skipped: {name}: {why}"))?;
        if self.failed().next().is_none() {
            return Ok(());
        }
        writeln!(f, "{HEADING}")?;
        self.failed().try_for_each(|failure| write!(f, "{failure}"))?;
        self.failed().try_for_each(|failure| writeln!(f, "failed: {}", failure.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_has_the_end_of_its_output_without_backtraces() {
        let many = "first\nearly\n".to_owned() + &"line\n".repeat(LINES - 1) + &"x".repeat(1000);
        let output = format!(
            "running 3 tests\n\nfailures:\n\n---- a::one stdout ----\nError: 503\n---- n1\nits log\n\n\
             Stack backtrace:\n   0: main\n      at main.rs:1\n\n\n---- two stdout ----\n{many}\n\n\
             failures:\n    a::one\n    two\n\ntest result: FAILED. 1 passed; 2 failed\n"
        );
        let expected = format!(
            "{HEADING}\n---- a::one\n  Error: 503\n  n1\n  its log\n---- two\n  first\n  …\n{}  {}\n\
             failed: a::one\nfailed: two\n",
            "  line\n".repeat(LINES - 1),
            "x".repeat(LINE_LENGTH),
        );
        assert_eq!(Failures::read(&output).to_string(), expected);
    }

    #[test]
    fn the_cause_is_repeated_wherever_the_logs_of_servers_are() {
        let log = "a line of a server\n".repeat(60);
        let causes: String = (0..9).map(|number| format!("{number:5}: context\n{log}")).collect();

        for output in [
            format!("Error: the cause\n{log}"),
            format!(
                "{log}thread 'a' panicked at a.rs:1:1:\nunequal\n left: 1\n right: the cause\n{log}"
            ),
            format!("Error: its output:\n{log}\nCaused by:\n    the cause\n{log}"),
            format!("Error: its output:\n{log}\nCaused by:\n{causes}    9: the cause\n{log}"),
        ] {
            let summary = Failures::default().push("a", &output).to_string();

            assert!(summary.contains("the cause"), "{summary}");
            assert!(summary.lines().count() < 30, "{summary}");
        }
    }

    #[test]
    fn a_failed_test_ends_with_whether_the_machine_was_starved() {
        let began = SystemTime::now();
        let watch = Watch::start();
        let mut failures = Failures::default();
        failures.push("a", "why").time = Some(began..SystemTime::now());

        failures.judge_the_machine(watch);

        assert!(failures.to_string().contains("---- a\n  why\n  The machine was "), "{failures}");
    }

    #[test]
    fn a_run_without_failures_has_no_summary() {
        assert_eq!(Failures::read("running 1 test\n\ntest result: ok. 1 passed\n").to_string(), "");
    }
}
