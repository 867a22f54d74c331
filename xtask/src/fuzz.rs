//! Builds the fuzzer and runs its targets in parallel.
//!
//! Our own crates are compiled by `fuzz/instrument`; the dependencies are those of the release build. Inputs that reach
//! new code stay in `target/fuzz/TARGET` for the next run, and so does each finding.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, bail};

use crate::shell::{self, cargo};

/// The default duration for each target.
pub const SECONDS: u64 = 20;

/// The limits for one input: seconds, and MB for the whole process. The targets themselves have far lower limits.
const LIMITS: &[&str] = &["-timeout=30", "-rss_limit_mb=1024"];

/// Selects the fuzzer and the budgets together, so that their libraries have the same features and are built once.
pub const RELEASE_BUILD: &[&str] =
    &["build", "--release", "--package=fuzz", "--package=budgets", "--features=fuzzer"];

/// How the targets are run.
#[derive(clap::Args)]
pub struct Length {
    /// How long each target runs
    #[arg(long, default_value_t = SECONDS)]
    seconds: u64,
    /// Use this seed, so that a run can be repeated
    #[arg(long)]
    seed: Option<u32>,
}

/// Runs the targets; fails if one has a finding.
pub fn fuzz(
    fuzzer: &Fuzzer,
    target: Option<&str>,
    length: &Length,
    input: Option<&Path>,
) -> Result<()> {
    let targets = match target {
        Some(name) => vec![fuzzer.target(name)?],
        None => fuzzer.targets.clone(),
    };
    if let Some(input) = input {
        let [name] = &targets[..] else { bail!("which target is {} for?", input.display()) };
        return shell::run(fuzzer.start(name).arg(input));
    }
    println!("running {} fuzz targets, {} s each", targets.len(), length.seconds);
    let failed = fuzzer.run_all(&targets, length)?;
    if failed > 0 {
        bail!("{failed} targets have findings");
    }
    Ok(())
}

/// Adds to each corpus a minimal set of the inputs found here that reach new code.
pub fn collect(fuzzer: &Fuzzer) -> Result<()> {
    for target in &fuzzer.targets {
        let mut merge = fuzzer.start(target);
        // Counts which edges were reached, not how often: that takes a tenth of the files.
        merge.args(["-set_cover_merge=1", "-use_counters=0", "-max_len=4096"]);
        merge.arg(corpus(target)).arg(fuzzer.found(target)?);
        shell::run(merge.stdout(Stdio::null()).stderr(Stdio::null()))?;
    }
    Ok(())
}

fn corpus(target: &str) -> PathBuf {
    Path::new("fuzz/corpus").join(target)
}

/// The names of the targets: each has a directory of inputs.
fn targets() -> Result<Vec<String>> {
    let entries = std::fs::read_dir("fuzz/corpus").context("read fuzz/corpus")?;
    let names: std::io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.file_name())).collect();
    let mut names: Vec<String> =
        names?.into_iter().map(|name| name.to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// The built program, with its targets.
pub struct Fuzzer {
    program: PathBuf,
    /// The directory of findings and new inputs.
    home: PathBuf,
    targets: Vec<String>,
}

impl Fuzzer {
    /// Builds the program.
    pub fn build(is_optimised: bool) -> Result<Fuzzer> {
        // Cargo distinguishes the two builds by the name of the script.
        let script = if is_optimised { "fuzz/instrument" } else { "fuzz/instrument-unoptimised" };
        let instrument = std::env::current_dir()?.join(script);
        let mut build = cargo(RELEASE_BUILD);
        build.arg("--bin=fuzz");
        shell::run(build.env("RUSTC_WORKSPACE_WRAPPER", instrument))?;
        let target = shell::target_directory()?;
        let program = target.join("release/fuzz");
        let home = target.join("fuzz");
        Ok(Fuzzer { program, home, targets: targets()? })
    }

    fn target(&self, name: &str) -> Result<String> {
        match self.targets.iter().find(|known| *known == name) {
            Some(known) => Ok(known.clone()),
            None => bail!("no target {name}; there are {}", self.targets.join(", ")),
        }
    }

    /// The program with the environment for this target.
    fn start(&self, target: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.env("RUTTER_FUZZ_TARGET", target).args(LIMITS);
        command
    }

    /// The directory of inputs that reached new code.
    fn found(&self, target: &str) -> Result<PathBuf> {
        let found = self.home.join(target);
        shell::make_directory(&found)?;
        Ok(found)
    }

    /// Runs these targets, as many at a time as there are processors. Returns how many failed.
    fn run_all(&self, targets: &[String], length: &Length) -> Result<usize> {
        let next = AtomicUsize::new(0);
        let failures = Mutex::new(Ok(0));
        let workers =
            std::thread::available_parallelism().map_or(1, usize::from).min(targets.len());
        std::thread::scope(|scope| {
            for _ in 0..workers {
                scope.spawn(|| {
                    while let Some(target) = targets.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let is_well = self.run(target, length);
                        let mut failures = failures.lock().expect("no worker panics");
                        match (is_well, &mut *failures) {
                            (Ok(true), _) | (_, Err(_)) => {}
                            (Ok(false), Ok(count)) => *count += 1,
                            (Err(error), failures) => *failures = Err(error),
                        }
                    }
                });
            }
        });
        failures.into_inner().expect("no worker panics")
    }

    /// Runs one target, with its output in a file. Returns true if it has no finding.
    fn run(&self, target: &str, length: &Length) -> Result<bool> {
        let found = self.found(target)?;
        let log_file = self.home.join(format!("{target}.log"));
        let log = std::fs::File::create(&log_file)
            .with_context(|| format!("create {}", log_file.display()))?;
        let finds = self.home.join(format!("find-{target}-"));
        let mut fuzzer = self.start(target);
        fuzzer.args(length.seed.map(|seed| format!("-seed={seed}")));
        fuzzer.arg(format!("-max_total_time={}", length.seconds)).arg("-print_final_stats=1");
        fuzzer.arg(format!("-artifact_prefix={}", finds.display()));
        fuzzer.arg("-reload=0").arg(found).arg(corpus(target));
        fuzzer.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let status = fuzzer.status().context("start the fuzzer")?;
        let log =
            std::fs::read(&log_file).with_context(|| format!("read {}", log_file.display()))?;
        let log = String::from_utf8_lossy(&log);
        let verdict = if status.success() { "ok" } else { "FAILED" };
        println!("fuzz {target} ... {verdict} ({})", figures(&log));
        if !status.success() {
            let tail: Vec<&str> = log.lines().rev().take(40).collect();
            tail.iter().rev().for_each(|line| println!("    {line}"));
            println!("    {}", how_to_repeat(target, &log));
        }
        Ok(status.success())
    }
}

/// The totals of a run: how often the target was called, and how much code was reached.
fn figures(log: &str) -> String {
    let stat = |name: &str| {
        let line = log.lines().find(|line| line.starts_with(name))?;
        line.rsplit(' ').next().map(str::to_owned)
    };
    let calls = stat("stat::number_of_executed_units:").unwrap_or_else(|| "?".into());
    let rate = stat("stat::average_exec_per_sec:").unwrap_or_else(|| "?".into());
    let last = log.lines().rev().find_map(|line| line.split_once(" cov: ")).unwrap_or_default().1;
    let mut words = last.split_whitespace();
    let edges = words.next().unwrap_or("?");
    let features = words.nth(1).unwrap_or("?");
    format!("{calls} inputs, {rate}/s, {edges} edges, {features} features")
}

/// The command that repeats a finding, if there is one.
fn how_to_repeat(target: &str, log: &str) -> String {
    let written = log.lines().find_map(|line| line.split_once("Test unit written to "));
    match written {
        Some((_, file)) => format!(
            "repeat: cargo xtask fuzz {target} --input {file}; once fixed, add it to \
             fuzz/corpus/{target}"
        ),
        None => "there is no input to repeat".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "#1024\tpulse  cov: 812 ft: 2001 corp: 40/2Kb lim: 4096 exec/s: 512 rss: 40Mb\n\
                       #2048\tDONE   cov: 900 ft: 2410 corp: 44/2Kb lim: 4096 exec/s: 512 rss: 40Mb\n\
                       stat::number_of_executed_units: 2048\nstat::average_exec_per_sec:     512\n";

    #[test]
    fn the_totals_of_a_run_are_printed() {
        assert_eq!(figures(LOG), "2048 inputs, 512/s, 900 edges, 2410 features");
        assert_eq!(figures("thread panicked"), "? inputs, ?/s, ? edges, ? features");
    }

    #[test]
    fn a_finding_has_a_command_that_repeats_it() {
        let log = "artifact_prefix='t/find-hcl-'; Test unit written to t/find-hcl-crash-1";
        let message = how_to_repeat("hcl", log);
        assert!(message.contains("cargo xtask fuzz hcl --input t/find-hcl-crash-1;"), "{message}");
        assert_eq!(how_to_repeat("hcl", "killed"), "there is no input to repeat");
    }
}
