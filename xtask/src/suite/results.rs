//! The results of a run, whichever program has run the tests.

use std::fmt;
use std::process::ExitStatus;

use super::failures::Failures;
use crate::shell;

/// The results. Their text ends with the total.
#[derive(Debug, Default)]
pub struct Results {
    pub passed: usize,
    /// Includes the tests that could not run.
    pub failures: Failures,
}

impl Results {
    /// The tests could not be built or started.
    pub fn of_error(error: &anyhow::Error) -> Results {
        let mut results = Results::default();
        results.failures.push("the run", &format!("{error:#}"));
        results
    }

    /// Adds a failure if the runner has failed for another reason than a test, or has run none.
    pub fn ended(mut self, status: ExitStatus) -> Results {
        if self.failures.is_empty() && (!status.success() || self.passed == 0) {
            self.failures.push("the run", &format!("{status}, after {} tests", self.passed));
        }
        self
    }

    /// Adds the results of another run.
    pub fn add(&mut self, other: Results) {
        self.passed += other.passed;
        self.failures.add(other.failures);
    }

    /// Prints the results, and exits if the run has failed.
    pub fn conclude(&self) {
        println!("{self}");

        // The total must stay the last line, so nothing else is printed after a failure.
        if !self.are_good(shell::requires_all()) {
            std::process::exit(1);
        }
    }

    /// Whether the run was successful.
    pub fn are_good(&self, requires_all: bool) -> bool {
        if requires_all { self.failures.is_empty() } else { self.failures.failed().count() == 0 }
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Results { passed, failures } = self;
        let failed = failures.failed().count();
        let skipped = failures.skipped().count();
        write!(f, "{failures}{passed} passed, {failed} failed, {skipped} skipped")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    fn with_a_skip() -> Results {
        let mut results = Results { passed: 3, ..Results::default() };
        results.failures.push("a", "thread 'a' panicked:\nSKIPPED: no mount namespace\n");
        results
    }

    #[test]
    fn a_test_that_reports_a_skip_has_not_passed() {
        assert_eq!(
            with_a_skip().to_string(),
            "skipped: a: no mount namespace\n3 passed, 0 failed, 1 skipped"
        );
    }

    #[test]
    fn a_skip_is_a_failure_only_if_all_tests_are_required() {
        let mut results = with_a_skip();
        assert!(results.are_good(false) && !results.are_good(true));
        results.failures.push("b", "a message that is no SKIPPED: one");
        assert!(!results.are_good(false));
    }

    #[test]
    fn a_runner_that_fails_or_runs_nothing_has_failed() {
        let is_good = |passed, status| {
            Results { passed, ..Results::default() }
                .ended(ExitStatus::from_raw(status))
                .are_good(false)
        };
        assert_eq!([is_good(1, 0), is_good(1, 9), is_good(0, 0)], [true, false, false]);
    }
}
