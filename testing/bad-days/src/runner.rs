//! Runs days side by side, each in a process of its own. Days mostly wait, so a processor can carry several.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use blackbox::own_machine;

use crate::mishaps::Mishap;
use crate::plan::Plan;
use crate::verdict::Verdict;

/// Longer than a day on which the operator gives up twice, in seconds.
const DAY_TIMEOUT: &str = "480";

/// Where and how days are run.
pub struct Runner {
    /// Gets a directory for each day.
    pub output: PathBuf,
    pub jobs: usize,
    /// The rutter under test.
    pub program: PathBuf,
}

impl Runner {
    /// Lives and judges these days, and prints a line for each. An error is a day that could not be set up.
    pub fn run(&self, plans: impl Iterator<Item = Plan> + Send) -> Vec<Result<Verdict>> {
        let plans = Mutex::new(plans);
        let next_plan = || plans.lock().expect("planning does not panic").next();

        let work = || {
            let mut verdicts = Vec::new();

            while let Some(plan) = next_plan() {
                let verdict = self.live(&plan).with_context(|| plan.to_string());
                match &verdict {
                    Ok(verdict) => println!("{}", verdict.headline()),
                    Err(error) => println!("{error:#}"),
                }
                verdicts.push(verdict);
            }

            verdicts
        };

        std::thread::scope(|scope| {
            let jobs: Vec<_> = (0..self.jobs).map(|_| scope.spawn(work)).collect();
            jobs.into_iter().flat_map(|job| job.join().expect("judging does not panic")).collect()
        })
    }

    /// The directory of a day's chronicle and logs.
    fn directory_of(&self, plan: &Plan) -> PathBuf {
        let mut name = vec![plan.seed.to_string()];
        name.extend(plan.names().into_iter().map(str::to_owned));

        self.output.join(name.join("_"))
    }

    /// The plan of the day that has this directory.
    pub fn plan_of(directory: &Path) -> Option<Plan> {
        let mut words = directory.file_name()?.to_str()?.split('_');

        let seed = words.next()?.parse().ok()?;
        let mishaps = words.map(|name| Mishap::named(name).ok()).collect::<Option<_>>()?;
        Some(Plan { seed, mishaps })
    }

    fn live(&self, plan: &Plan) -> Result<Verdict> {
        let directory = self.directory_of(plan);
        std::fs::create_dir_all(&directory)?;

        let files = tempfile::TempDir::with_prefix("rutter-day-")?;
        let mut machine = own_machine::command(files.path(), &self.program);
        machine.args(["timeout", "--signal=KILL", DAY_TIMEOUT]).arg(std::env::current_exe()?);
        machine.args(plan.to_string().split(' ')).arg("--live-in").arg(&directory);

        let ended = machine.output().context("start a machine for the day")?;
        let diagnostic = String::from_utf8_lossy(&ended.stderr);
        ensure!(
            ended.status.success(),
            "the day could not be lived ({}): {}\nlogs: {}",
            ended.status,
            diagnostic.trim(),
            directory.display()
        );

        Verdict::of(plan, &directory)
    }
}
