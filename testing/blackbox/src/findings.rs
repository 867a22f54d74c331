//! Follows the remedy of a finding as it is printed, in the state that has printed it.
//!
//! The test `healing::each_kind_of_finding_has_a_test_that_follows_its_remedy` requires a use of this for each kind.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::time::Duration;

use crate::commands::Cli;
use crate::expect::contains;
use crate::tools::printed;
use crate::wait::{SOON, until_at_ease};

/// A finding that `operator health` and `doctor` have both reported.
#[derive(Debug)]
#[must_use = "a test follows the remedy of the finding that it has waited for"]
pub struct Finding {
    cli: Cli,
    kind: &'static str,
    words: Vec<String>,
    /// The causes and the remedy.
    pub text: String,
    remedy: String,
}

impl Finding {
    /// Waits until both commands report a finding of this kind whose text has all these words.
    pub fn wait_for(cli: &Cli, kind: &'static str, words: &[&str]) -> Result<Finding> {
        let words = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));

        let entry = eventually(&format!("the finding {kind}"), || {
            let entries = entries(cli)?;
            let entry = entries.iter().find(|entry| is_entry_of(entry, kind, &words));
            let entry = entry.with_context(|| format!("there are only {entries:?}"))?;

            // `doctor` has kinds of its own for sources and sinks, so there the words must do.
            let diagnosis = cli.run(&["doctor", "-format=json"])?.out;
            let has_words = !words.is_empty() && words.iter().all(|word| diagnosis.contains(word));
            ensure!(
                has_words || diagnosis.contains(&format!("\"{kind}\"")),
                "doctor says {diagnosis}"
            );

            Ok(entry.clone())
        })?;

        let field =
            |name: &str| entry[name].as_str().map(str::to_owned).context("a field is missing");
        Ok(Finding {
            cli: cli.clone(),
            kind,
            words,
            text: field("Text")?,
            remedy: field("Remedy")?,
        })
    }

    /// Runs the first command of the remedy, and waits until the finding has ended.
    pub fn ends_by_its_command(self) -> Result<()> {
        let command = self.remedy.split('`').nth(1).and_then(|it| it.strip_prefix("rutter "));
        let command = command.with_context(|| format!("no command in {:?}", self.remedy))?;

        // Some commands write a file.
        let directory = tempfile::tempdir()?;
        let mut command = self.cli.command(&Vec::from_iter(command.split(' ')));
        command.current_dir(directory.path());
        printed(command).with_context(|| self.text.clone())?;

        self.has_ended()
    }

    /// Requires this instruction in the remedy, lets `follow` carry it out, and waits until the finding has ended.
    pub fn ends_by<T>(self, instruction: &str, follow: impl FnOnce() -> Result<T>) -> Result<T> {
        contains(&self.remedy, &[instruction])?;

        let outcome = follow().with_context(|| self.text.clone())?;
        self.has_ended()?;

        Ok(outcome)
    }

    fn has_ended(&self) -> Result<()> {
        eventually(&format!("the end of the finding {}", self.kind), || {
            let entries = entries(&self.cli)?;
            let left = entries.iter().find(|entry| is_entry_of(entry, self.kind, &self.words));
            ensure!(left.is_none(), "{left:?}");
            Ok(())
        })
    }
}

/// Each probe starts a program, and many findings have a delay of seconds, so this polls quickly only at first.
fn eventually<T>(what: &str, mut probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, Duration::from_secs(1), Duration::from_millis(50), &mut probe)
        .or_else(|_| until_at_ease(what, 6 * SOON, Duration::from_millis(500), probe))
}

/// The entries of `operator health`.
pub fn entries(cli: &Cli) -> Result<Vec<Value>> {
    let ran = cli.run(&["operator", "health", "-format=json"])?;
    let health: Value = serde_json::from_str(&ran.out).with_context(|| format!("{ran:?}"))?;

    health["Findings"].as_array().cloned().with_context(|| format!("no findings in {health}"))
}

fn is_entry_of(entry: &Value, kind: &str, words: &[String]) -> bool {
    let text = entry["Text"].as_str().unwrap_or_default();
    entry["Kind"] == kind && words.iter().all(|word| text.contains(word))
}
