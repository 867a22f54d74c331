//! A workflow that skips tests is not green.
//!
//! `cargo xtask test` tolerates a test that cannot run, unless `REQUIRE_ALL` is 1.

use super::Diagnostic;
use super::checkout::Checkout;

/// The variable in a workflow's own `env`, where it applies to all jobs.
const SETTING: &str = "  REQUIRE_ALL: \"1\"";

/// Each workflow requires all tests, and no job, step or action overrides that or ignores a failure.
pub(super) fn workflows_skip_no_test(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();

    for (path, text) in checkout.texts.iter().filter(|(path, _)| path.starts_with(".github/")) {
        let mut report = |line, message| {
            diagnostics.push(Diagnostic { path: path.clone(), line, rule: "workflows", message });
        };

        if path.starts_with(".github/workflows/") && !text.lines().any(|line| line == SETTING) {
            report(1, format!("add `{}` to the workflow's `env`", SETTING.trim()));
        }

        for (number, line) in (1..).zip(text.lines()) {
            let overrides = line.contains("REQUIRE_ALL") && line != SETTING;
            if overrides || line.contains("continue-on-error") {
                report(number, "this lets a workflow pass without all its tests".to_owned());
            }
        }
    }
    diagnostics
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::checkout::checkout_of;

    #[test]
    fn a_workflow_that_may_skip_tests_is_reported() {
        for (text, expected_lines) in [
            ("env:\n  REQUIRE_ALL: \"1\"\n", vec![]),
            ("jobs:\n", vec![1]),
            ("env:\n  REQUIRE_ALL: \"1\"\n      REQUIRE_ALL: \"0\"\n", vec![3]),
            ("env:\n  REQUIRE_ALL: \"1\"\n    continue-on-error: true\n", vec![3]),
        ] {
            let found =
                workflows_skip_no_test(&checkout_of("a", &[(".github/workflows/a.yml", text)]));

            assert_eq!(Vec::from_iter(found.iter().map(|it| it.line)), expected_lines, "{text}");
        }
    }
}
