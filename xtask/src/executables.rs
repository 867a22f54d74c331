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

use crate::shell::{self, cargo};
use crate::suite::Tally;

/// The executables that take longest, which are started first.
const LONGEST: &[&str] =
    &["testing/blackbox", "crates/cluster", "crates/consensus", "crates/catalog"];

/// Tests of the blackbox crate that put a machine under full load. They run last and alone, so that nothing else adds
/// to the load.
const ALONE: [&str; 2] = ["storm::", "servers::outage::"];

/// One test executable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Executable {
    program: PathBuf,
    /// The arguments that select its tests.
    words: &'static [&'static str],
    /// The directory of its crate, in which the tests must run.
    home: PathBuf,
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

/// Builds all tests and programs of the workspace.
pub fn build() -> Result<Vec<Executable>> {
    let words = ["build", "--workspace", "--bins", "--tests"];
    let output = shell::output(cargo(&words).arg("--message-format=json-render-diagnostics"))?;
    let mut all: Vec<Executable> = output.lines().filter_map(executable).collect();
    all.sort_by_key(|one| LONGEST.iter().position(|home| one.home.ends_with(home)).unwrap_or(9));
    Ok(all)
}

fn executable(line: &str) -> Option<Executable> {
    let built: Artifact = serde_json::from_str(line).ok()?;
    let program = built.executable.filter(|_| built.profile.test)?;
    Some(Executable { program, words: &[], home: built.manifest_path.parent()?.to_owned() })
}

/// Runs all executables and returns the sum of their results.
pub fn run(mut all: Vec<Executable>, settings: &[(&str, PathBuf)]) -> Result<Tally> {
    let mut alone = Vec::new();
    for one in all.iter_mut().filter(|one| one.is_blackbox()) {
        one.words = &["--skip", ALONE[0], "--skip", ALONE[1]];
        alone.push(Executable { words: &ALONE, ..one.clone() });
    }
    let mut tally = run_together(all, settings)?;
    for one in alone {
        tally.add(one.run(settings, 1)?);
    }
    Ok(tally)
}

/// Runs as many at a time as there are processors.
fn run_together(all: Vec<Executable>, settings: &[(&str, PathBuf)]) -> Result<Tally> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let (waiting, tally) = (Mutex::new(all.into_iter()), Mutex::new(Ok(Tally::default())));
    let next = || waiting.lock().expect("no worker panics").next();
    std::thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| {
                while let Some(one) = next() {
                    // Tests of the whole program mostly wait for other processes.
                    let threads = if one.is_blackbox() { 2 * processors } else { processors };
                    let ended = one.run(settings, threads);
                    let mut tally = tally.lock().expect("no worker panics");
                    match (&mut *tally, ended) {
                        (Ok(tally), Ok(more)) => tally.add(more),
                        (tally, Err(error)) => *tally = Err(error),
                        (Err(_), _) => {}
                    }
                }
            });
        }
    });
    tally.into_inner().expect("no worker panics")
}

impl Executable {
    /// Prints the result of each test at once, and all other output at the end, so that the reports of two executables
    /// are not mixed.
    fn run(&self, settings: &[(&str, PathBuf)], threads: usize) -> Result<Tally> {
        let name = self.program.display();
        let mut test = Command::new(&self.program);
        test.args(self.words).current_dir(&self.home).env("CARGO_MANIFEST_DIR", &self.home);
        test.envs(settings.iter().map(|(name, value)| (name, value)));
        test.env("RUST_TEST_THREADS", threads.to_string());
        let mut child = test.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let child = child.as_mut().map_err(|error| anyhow::anyhow!("start {name}: {error}"))?;
        let stdout = child.stdout.take().context("stdout is piped")?;
        let (mut tally, mut report) = (Tally::default(), format!("\n{name}\n"));
        for line in BufReader::new(stdout).split(b'\n') {
            let line = line.with_context(|| format!("read the output of {name}"))?;
            let line = String::from_utf8_lossy(&line);
            tally.read(&line);
            if line.starts_with("test ") && !line.starts_with("test result") {
                println!("{line}");
            } else {
                report.push_str(&format!("{line}\n"));
            }
        }
        let status = child.wait().with_context(|| format!("wait for {name}"))?;
        if !status.success() && tally.failed == 0 {
            // It ended before it could print its result.
            report.push_str(&format!("{status}\n"));
            tally.failed = 1;
        }
        print!("{report}");
        Ok(tally)
    }

    fn is_blackbox(&self) -> bool {
        self.home.ends_with(LONGEST[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_test_executables_are_run() {
        let line = |test: bool, executable: &str| {
            format!(
                r#"{{"reason":"compiler-artifact","manifest_path":"/w/crates/a/Cargo.toml","target":{{"name":"a"}},
                "profile":{{"opt_level":"0","test":{test}}},"executable":{executable}}}"#
            )
        };
        let found = Executable { program: "/t/a-1".into(), words: &[], home: "/w/crates/a".into() };
        assert_eq!(executable(&line(true, r#""/t/a-1""#)), Some(found));
        assert_eq!(executable(&line(false, r#""/t/a""#)), None, "a program");
        assert_eq!(executable(&line(true, "null")), None, "a library");
        assert_eq!(executable(r#"{"reason":"build-finished","success":true}"#), None);
    }

    /// A program that records its arguments and directory, and reports one test.
    #[test]
    fn a_load_test_runs_last_and_alone() {
        let root = std::env::temp_dir().join(format!("xtask-executables-{}", std::process::id()));
        let home = root.join(LONGEST[0]);
        std::fs::create_dir_all(&home).unwrap();
        let program = root.join("it");
        let script = "#!/bin/sh\necho \"$RUST_TEST_THREADS $*\" >> calls\n\
                      echo 'test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured'\n";
        std::fs::write(&program, script).unwrap();
        std::fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
        let one = Executable { program, words: &[], home: home.clone() };
        assert_eq!(run(vec![one], &[]).unwrap().passed, 2);
        let calls = std::fs::read_to_string(home.join("calls")).unwrap();
        let lines: Vec<&str> = calls.lines().collect();
        assert!(lines[0].ends_with(" --skip storm:: --skip servers::outage::"), "{calls}");
        assert_eq!(lines[1..], ["1 storm:: servers::outage::"]);
        std::fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn an_executable_that_ends_without_a_result_has_failed() {
        let run = |program: &str| {
            let one = Executable { program: program.into(), words: &[], home: "/".into() };
            run(vec![one], &[]).map(|tally| tally.failed)
        };
        assert_eq!(run("/bin/true").expect("it runs"), 0);
        assert_eq!(run("/bin/false").expect("it runs"), 1);
        assert!(run("/nowhere/at/all").is_err());
    }
}
