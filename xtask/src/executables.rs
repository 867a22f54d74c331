//! Runs the workspace's test executables, several at a time.
//!
//! `cargo test` runs them one after another, and most end with a few slow tests that leave processors idle. Examples in
//! doc comments are not run; there are none.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Mutex;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::failures::Failures;
use crate::shell::{self, cargo};
use crate::suite::Tally;

/// The executables that take longest, which are started first.
const LONGEST: &[&str] = &["testing/blackbox", "crates/cluster", "crates/consensus"];

/// Tests of the blackbox crate that put a machine under full load. They run last, one at a time, so that only simulations
/// add to the load.
const ALONE: [&str; 3] = ["storm::", "servers::outage::", "ecs::sizes::t12"];

/// Tests that use all processors for minutes, on a simulated clock. They run beside all others with the lowest priority,
/// so they use the time in which those wait, and delay none that has a time limit.
const SIMULATIONS: [&str; 1] = ["sim::"];

/// The crates that have such tests.
const SIMULATING: &[&str] = &["crates/cluster", "crates/consensus", "crates/gossip"];

/// The crate none of whose tests reads a clock, so that all of them run as simulations do.
const PURE: &str = "crates/catalog";

/// One test executable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Executable {
    program: PathBuf,
    /// The arguments that select its tests.
    words: &'static [&'static str],
    /// The directory of its crate, in which the tests must run.
    home: PathBuf,
    has_low_priority: bool,
}

/// A line that cargo prints for each file that it builds.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    profile: Profile,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Leaves out what only debugging and the next edit need, which adds a third to the build. Panics still name their line.
/// `.ci/run` sets the same for its other steps, which would otherwise build again.
const SHORT_BUILD: [(&str, &str); 2] =
    [("CARGO_INCREMENTAL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "0")];

/// Builds all tests and programs of the workspace.
pub fn build() -> Result<Vec<Executable>> {
    let words = ["build", "--workspace", "--features=ecs", "--bins", "--tests"];
    let output = shell::output(
        cargo(&words).envs(SHORT_BUILD).arg("--message-format=json-render-diagnostics"),
    )?;
    let mut all: Vec<Executable> = output.lines().filter_map(executable).collect();
    all.sort_by_key(|one| LONGEST.iter().position(|home| one.home.ends_with(home)).unwrap_or(9));
    Ok(all)
}

fn executable(line: &str) -> Option<Executable> {
    let built: Artifact = serde_json::from_str(line).ok()?;
    let program = built.executable.filter(|_| built.profile.test)?;
    Some(Executable::new(program, built.manifest_path.parent()?.to_owned()))
}

/// The results of executables.
#[derive(Debug, Default)]
pub struct Results {
    pub tally: Tally,
    pub failures: Failures,
}

impl Results {
    fn and(mut self, other: Results) -> Results {
        self.tally.add(other.tally);
        self.failures.add(other.failures);
        self
    }
}

/// Runs all executables and returns the sum of their results.
pub fn run(mut all: Vec<Executable>, settings: &[(&str, PathBuf)]) -> Result<Results> {
    let (mut alone, mut simulations) = (Vec::new(), Vec::new());
    for one in &mut all {
        if one.is_blackbox() {
            one.words = &["--skip", ALONE[0], "--skip", ALONE[1], "--skip", ALONE[2]];
            alone.push(Executable { words: &ALONE, ..one.clone() });
        } else if SIMULATING.iter().any(|home| one.home.ends_with(home)) {
            one.words = &["--skip", SIMULATIONS[0]];
            simulations.push(Executable { words: &SIMULATIONS, ..one.clone() });
        }
    }
    simulations.extend(all.extract_if(.., |one| one.home.ends_with(PURE)));
    simulations.iter_mut().for_each(|one| one.has_low_priority = true);
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let simulated = scope.spawn(|| run_each(simulations.into_iter(), settings, processors));
        let together = run_together(all, settings, processors)?;
        let alone = run_each(alone.into_iter(), settings, 1)?;
        Ok(together.and(alone).and(simulated.join().expect("no worker panics")?))
    })
}

/// Runs as many at a time as there are processors.
fn run_together(
    all: Vec<Executable>,
    settings: &[(&str, PathBuf)],
    processors: usize,
) -> Result<Results> {
    let waiting = Mutex::new(all.into_iter());
    let next = || waiting.lock().expect("no worker panics").next();
    let work = || run_each(std::iter::from_fn(next), settings, processors);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..processors).map(|_| scope.spawn(work)).collect();
        let mut ended = workers.into_iter().map(|worker| worker.join().expect("no worker panics"));
        ended.try_fold(Results::default(), |sum, results| Ok(sum.and(results?)))
    })
}

/// Runs one after another, each on so many processors.
fn run_each(
    mut all: impl Iterator<Item = Executable>,
    settings: &[(&str, PathBuf)],
    processors: usize,
) -> Result<Results> {
    all.try_fold(Results::default(), |sum, one| Ok(sum.and(one.run(settings, processors)?)))
}

impl Executable {
    fn new(program: PathBuf, home: PathBuf) -> Executable {
        Executable { program, words: &[], home, has_low_priority: false }
    }

    fn command(&self, settings: &[(&str, PathBuf)], processors: usize) -> Command {
        let mut test = Command::new(&self.program);
        if self.has_low_priority {
            test = Command::new("nice");
            test.args(["-n", "19"]).arg(&self.program);
        }
        // Tests of the whole program mostly wait for other processes.
        let mostly_waits = self.is_blackbox() && self.words != ALONE;
        let threads = if mostly_waits { processors * 5 / 2 } else { processors };
        test.args(self.words).current_dir(&self.home).env("CARGO_MANIFEST_DIR", &self.home);
        test.envs(settings.iter().map(|(name, value)| (name, value)));
        test.env("RUST_TEST_THREADS", threads.to_string());
        test
    }

    /// Prints the result of each test at once, and all other output at the end, so that the reports of two executables
    /// are not mixed.
    fn run(&self, settings: &[(&str, PathBuf)], processors: usize) -> Result<Results> {
        let name = self.program.display().to_string();
        let mut test = self.command(settings, processors);
        let child = test.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("start {name}"))?;
        let stdout = child.stdout.take().context("stdout is piped")?;
        let (mut report, mut are_tests_over) = (format!("\n{name}\n"), false);
        for line in BufReader::new(stdout).split(b'\n') {
            let line = line.with_context(|| format!("read the output of {name}"))?;
            let line = String::from_utf8_lossy(&line);
            are_tests_over |= line == "failures:";
            if line.starts_with("test ") && !line.starts_with("test result") && !are_tests_over {
                println!("{line}");
            } else {
                report.push_str(&format!("{line}\n"));
            }
        }
        let status = child.wait().with_context(|| format!("wait for {name}"))?;
        let mut results = Results { tally: Tally::default(), failures: Failures::read(&report) };
        // Earlier ones are output of tests that run their own executable again.
        let result = report.lines().rfind(|line| line.starts_with("test result: "));
        results.tally.read(result.unwrap_or_default());
        if !status.success() && results.tally.failed == 0 {
            // It ended before it could print its result.
            report.push_str(&format!("{status}\n"));
            results.tally.failed = 1;
            results.failures = Failures::of_executable(&name, &report);
        }
        print!("{report}");
        Ok(results)
    }

    fn is_blackbox(&self) -> bool {
        self.home.ends_with(LONGEST[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_test_executables_are_run() {
        let line = |test: bool, executable: &str| {
            format!(
                r#"{{"reason":"compiler-artifact","manifest_path":"/w/crates/a/Cargo.toml","target":{{"name":"a"}},
                "profile":{{"opt_level":"0","test":{test}}},"executable":{executable}}}"#
            )
        };
        let found = Executable::new("/t/a-1".into(), "/w/crates/a".into());
        assert_eq!(executable(&line(true, r#""/t/a-1""#)), Some(found));
        assert_eq!(executable(&line(false, r#""/t/a""#)), None, "a program");
        assert_eq!(executable(&line(true, "null")), None, "a library");
        assert_eq!(executable(r#"{"reason":"build-finished","success":true}"#), None);
    }

    /// Runs a shell as the test executable of a crate. Returns the total, and what the script wrote to `calls`.
    fn run_script(krate: &str, script: &str) -> (String, Vec<String>) {
        let name = format!("xtask-executables-{}-{}", std::process::id(), krate.replace('/', "-"));
        let root = std::env::temp_dir().join(name);
        let (home, program) = (root.join(krate), root.join("it"));
        std::fs::create_dir_all(&home).unwrap();
        // A file that this process writes cannot be executed while a child of another test has it open.
        let write = "printf '#!/bin/sh\\n%s\\n' \"$1\" > \"$0\" && chmod +x \"$0\"";
        shell::output(Command::new("sh").args(["-c", write]).arg(&program).arg(script)).unwrap();
        let one = Executable::new(program, home.clone());
        let tally = run(vec![one], &[]).unwrap().tally;
        let calls = std::fs::read_to_string(home.join("calls")).unwrap_or_default();
        std::fs::remove_dir_all(root).unwrap();
        (tally.to_string(), calls.lines().map(str::to_owned).collect())
    }

    const PASSES: &str = "echo 'test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured'";

    #[test]
    fn a_load_test_runs_last_and_alone() {
        let script = format!("echo \"$RUST_TEST_THREADS $*\" >> calls; {PASSES}");
        let (tally, calls) = run_script(LONGEST[0], &script);
        assert_eq!(tally, "2 passed, 0 failed, 0 skipped");
        assert!(
            calls[0].ends_with(" --skip storm:: --skip servers::outage:: --skip ecs::sizes::t12"),
            "{calls:?}"
        );
        assert_eq!(calls[1..], ["1 storm:: servers::outage:: ecs::sizes::t12"]);
    }

    #[test]
    fn simulations_run_with_the_lowest_priority() {
        let script = format!("echo \"$* $(nice)\" >> calls; {PASSES}");
        let (tally, mut calls) = run_script(SIMULATING[0], &script);
        calls.sort();
        assert_eq!(tally, "2 passed, 0 failed, 0 skipped");
        let own = shell::output(&mut Command::new("nice")).unwrap();
        assert_eq!(calls, [format!("--skip sim:: {}", own.trim()), "sim:: 19".to_owned()]);
        assert_eq!(run_script(PURE, &script).1, [" 19"]);
    }

    #[test]
    fn a_result_in_the_output_of_a_test_is_not_counted() {
        let fails = "echo 'test result: FAILED. 0 passed; 1 failed; 0 ignored'";
        let (tally, _) = run_script("crates/a", &format!("{fails}; {fails}; exit 101"));
        assert_eq!(tally, "0 passed, 1 failed, 0 skipped");
    }

    #[test]
    fn an_executable_that_ends_without_a_result_has_failed() {
        let run = |program: &str| {
            let one = Executable::new(program.into(), "/".into());
            run(vec![one], &[]).map(|results| results.tally.failed)
        };
        assert_eq!(run("/bin/true").expect("it runs"), 0);
        assert_eq!(run("/bin/false").expect("it runs"), 1);
        assert!(run("/nowhere/at/all").is_err());
    }
}
