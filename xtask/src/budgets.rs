//! Compares instruction counts under callgrind with `bench/budgets.toml`.
//!
//! The counts depend on the versions of the compiler, of the C library and of valgrind, so the file records these: with
//! other versions the tolerance is larger. The counts must not depend on the processor.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::shell::{self, cargo};

const FILE: &str = "bench/budgets.toml";

/// The accepted difference from the recorded count, in thousandths. A lower count fails too: otherwise a later change
/// could lose the improvement unnoticed.
const TOLERANCE: u64 = 30;

/// The same with other versions than the recorded ones, each of which changes counts by a few percent.
const ELSEWHERE: u64 = 200;

const VALGRIND: &str = "valgrind";

/// glibc chooses its copy and compare functions by processor, and a copy by one instruction counts as one for each
/// byte. Without these three features it chooses the same functions on every x86-64.
const SAME_EVERYWHERE: (&str, &str) =
    ("GLIBC_TUNABLES", "glibc.cpu.hwcaps=-AVX2,-ERMS,-AVX_Fast_Unaligned_Load");

/// Counts only the instructions within this function of `bench/budgets/src/main.rs`.
const MEASURED: &str = "--toggle-collect=budgets_measured";

/// Counts instructions, and compares them with the recorded counts or rewrites the file.
pub fn budgets(update: bool) -> Result<()> {
    let program = build()?;
    let versions = Versions::here()?;
    if update {
        let counts: Result<Vec<_>> = tasks(&program)?
            .into_iter()
            .map(|task| Ok((task.clone(), count(&program, &task)?)))
            .collect();
        let text = versions.write(&counts?);
        return std::fs::write(FILE, text).with_context(|| format!("write {FILE}"));
    }
    match compare(&program, &versions)? {
        0 => Ok(()),
        failed => {
            bail!(
                "{failed} counts differ from those recorded; if that is intended: `cargo xtask budgets --update`"
            )
        }
    }
}

fn build() -> Result<PathBuf> {
    shell::run(cargo(crate::fuzz::RELEASE_BUILD).arg("--bin=budgets"))?;
    Ok(shell::target_directory()?.join("release/budgets"))
}

fn tasks(program: &Path) -> Result<Vec<String>> {
    Ok(shell::output(&mut Command::new(program))?.lines().map(str::to_owned).collect())
}

/// Prints each count next to the recorded one. Returns how many differ too much.
fn compare(program: &Path, here: &Versions) -> Result<usize> {
    let text = std::fs::read_to_string(FILE).with_context(|| format!("read {FILE}"))?;
    let (held_with, held) = Versions::read(&text)?;
    let is_held = held_with == *here;
    if !is_held {
        println!(
            "the counts were recorded with {held_with}; this machine has {here}: 20 % difference allowed"
        );
    }
    let mut failed = 0;
    let tasks = tasks(program)?;
    if let Some(unknown) = held.keys().find(|name| !tasks.contains(name)) {
        bail!("{FILE} contains {unknown}, which is no task");
    }
    for task in &tasks {
        let count = count(program, task)?;
        let held = held.get(task).copied();
        let is_well = is_within(count, held, if is_held { TOLERANCE } else { ELSEWHERE });
        let verdict = if is_well { "ok" } else { "FAILED" };
        let held = held.map_or("none".to_owned(), |held| held.to_string());
        println!("budget {task} ... {verdict} ({count} instructions, {held} recorded)");
        failed += usize::from(!is_well);
    }
    Ok(failed)
}

fn is_within(count: u64, held: Option<u64>, tolerance: u64) -> bool {
    held.is_some_and(|held| count.abs_diff(held) * 1000 <= held * tolerance)
}

/// The number of instructions of one round of a task.
fn count(program: &Path, task: &str) -> Result<u64> {
    let mut valgrind = Command::new(VALGRIND);
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", MEASURED]);
    valgrind.env(SAME_EVERYWHERE.0, SAME_EVERYWHERE.1);
    let done = valgrind.arg(program).arg(task).stdin(Stdio::null()).output();
    let done = done.context("start valgrind")?;
    let output = String::from_utf8_lossy(&done.stdout);
    let log = String::from_utf8_lossy(&done.stderr);
    if !done.status.success() {
        bail!("{task} failed under valgrind:\n{log}");
    }
    let rounds: u64 = output.trim().parse().context("a task prints its number of rounds")?;
    let collected =
        collected(&log).with_context(|| format!("callgrind counted nothing:\n{log}"))?;
    Ok(collected / rounds.max(1))
}

/// The count in `==123== Collected : 456`.
fn collected(log: &str) -> Option<u64> {
    let (_, count) = log.lines().find_map(|line| line.split_once("Collected : "))?;
    count.trim().parse().ok().filter(|count| *count > 0)
}

/// The versions on which counts depend.
#[derive(Debug, PartialEq, Eq)]
struct Versions {
    rustc: String,
    valgrind: String,
    libc: String,
    architecture: String,
}

impl std::fmt::Display for Versions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Versions { rustc, valgrind, libc, architecture } = self;
        write!(f, "{rustc}, {valgrind} and {libc} on {architecture}")
    }
}

impl Versions {
    fn here() -> Result<Versions> {
        let version = |program: &str, word: &str| -> Result<String> {
            Ok(shell::output(Command::new(program).arg(word))?.trim().to_owned())
        };
        Ok(Versions {
            rustc: version("rustc", "--version")?,
            valgrind: version(VALGRIND, "--version")?,
            libc: version("getconf", "GNU_LIBC_VERSION").unwrap_or_else(|_| "no glibc".to_owned()),
            architecture: std::env::consts::ARCH.to_owned(),
        })
    }

    /// Reads the file: `name = "text"` and `name = number`, with comments.
    fn read(text: &str) -> Result<(Versions, BTreeMap<String, u64>)> {
        let mut words = BTreeMap::new();
        let mut counts = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with(['#', '[']) && !line.is_empty()) {
            let (name, value) =
                line.split_once(" = ").with_context(|| format!("{FILE}: {line}"))?;
            match value.strip_prefix('"').and_then(|value| value.strip_suffix('"')) {
                Some(word) => drop(words.insert(name, word.to_owned())),
                None => {
                    let count = value.replace('_', "").parse();
                    counts
                        .insert(name.to_owned(), count.with_context(|| format!("{FILE}: {line}"))?);
                }
            }
        }
        let mut word = |name| words.remove(name).with_context(|| format!("{FILE} names no {name}"));
        let versions = Versions {
            rustc: word("rustc")?,
            valgrind: word("valgrind")?,
            libc: word("libc")?,
            architecture: word("architecture")?,
        };
        Ok((versions, counts))
    }

    fn write(&self, counts: &[(String, u64)]) -> String {
        let Versions { rustc, valgrind, libc, architecture } = self;
        let mut text = format!(
            "# Instructions of each task, counted by callgrind: `make budgets` accepts 3 % more\n\
             # or less allowed. After a change that is meant to move one:\n\
             # `cargo xtask budgets --update`. They depend on these versions; with others they are held to a fifth.\n\
             rustc = \"{rustc}\"\nvalgrind = \"{valgrind}\"\nlibc = \"{libc}\"\n\
             architecture = \"{architecture}\"\n\n[instructions]\n"
        );
        for (name, count) in counts {
            writeln!(text, "{name} = {count}").expect("a string takes every word");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_of_three_percent_is_allowed() {
        for (count, held, expected) in [
            (1000, Some(1000), true),
            (1030, Some(1000), true),
            (1031, Some(1000), false),
            (970, Some(1000), true),
            (969, Some(1000), false),
            (1, None, false),
        ] {
            assert_eq!(is_within(count, held, TOLERANCE), expected, "{count} {held:?}");
        }
    }

    #[test]
    fn a_written_file_is_read() {
        let versions = Versions {
            rustc: "rustc 1".into(),
            valgrind: "valgrind-3".into(),
            libc: "glibc 2".into(),
            architecture: "x86_64".into(),
        };
        let text = versions.write(&[("a".into(), 7), ("b".into(), 1_000_000)]);
        let (read, counts) = Versions::read(&text).unwrap();
        assert_eq!(read, versions);
        assert_eq!(counts, [("a".to_owned(), 7), ("b".to_owned(), 1_000_000)].into());
        assert!(Versions::read("a = x").is_err());
        assert!(Versions::read("a = 1").is_err(), "it has no versions");
    }

    #[test]
    fn a_run_without_counted_instructions_has_no_result() {
        assert_eq!(collected("==7== \n==7== Collected : 123\n"), Some(123));
        assert_eq!(collected("==7== Collected : 0\n"), None, "the function was not called");
        assert_eq!(collected("==7== Events    : Ir\n"), None);
    }
}
