//! A short summary of the tests that failed, for the end of the output: continuous integration keeps only that.

use std::fmt;

/// The first line of the summary, which `.ci/run` searches for.
const HEADING: &str = "==== failed tests";

/// How many of the last lines of a test's output are repeated, and how many characters of each.
const LINES: usize = 12;
const LINE_LENGTH: usize = 240;

/// The tests that failed, each with the end of its output.
#[derive(Debug, Default)]
pub struct Failures(Vec<(String, Vec<String>)>);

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
                (_, Some((_, lines))) => lines.extend(messages(section)),
                (_, None) => {}
            }
        }
        failures
    }

    /// Adds a test with its output.
    pub fn push(&mut self, name: &str, output: &str) {
        self.0.push((name.to_owned(), messages(output).collect()));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Those that could not run, each with the reason.
    pub fn skipped(&self) -> impl Iterator<Item = (&String, &str)> {
        self.0.iter().filter_map(|(name, lines)| Some((name, reason_to_skip(lines)?)))
    }

    /// The others.
    pub fn failed(&self) -> impl Iterator<Item = &(String, Vec<String>)> {
        self.0.iter().filter(|(_, lines)| reason_to_skip(lines).is_none())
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

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.skipped().try_for_each(|(name, why)| writeln!(f, "skipped: {name}: {why}"))?;
        if self.failed().next().is_none() {
            return Ok(());
        }
        writeln!(f, "{HEADING}")?;
        for (name, lines) in self.failed() {
            writeln!(f, "---- {name}")?;
            let last = &lines[lines.len().saturating_sub(LINES)..];
            last.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        self.failed().try_for_each(|(name, _)| writeln!(f, "failed: {name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_has_the_end_of_its_output_without_backtraces() {
        let many = "early\n".to_owned() + &"line\n".repeat(LINES - 1) + &"x".repeat(1000);
        let output = format!(
            "running 3 tests\n\nfailures:\n\n---- a::one stdout ----\nError: 503\n---- n1\nits log\n\n\
             Stack backtrace:\n   0: main\n      at main.rs:1\n\n\n---- two stdout ----\n{many}\n\n\
             failures:\n    a::one\n    two\n\ntest result: FAILED. 1 passed; 2 failed\n"
        );
        let expected = format!(
            "{HEADING}\n---- a::one\n  Error: 503\n  n1\n  its log\n---- two\n{}  {}\n\
             failed: a::one\nfailed: two\n",
            "  line\n".repeat(LINES - 1),
            "x".repeat(LINE_LENGTH),
        );
        assert_eq!(Failures::read(&output).to_string(), expected);
    }

    #[test]
    fn a_run_without_failures_has_no_summary() {
        assert_eq!(Failures::read("running 1 test\n\ntest result: ok. 1 passed\n").to_string(), "");
    }
}
