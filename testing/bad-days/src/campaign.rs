//! A whole run: its days, the reduction of what they found, and the summary.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};

use crate::mishaps::Mishap;
use crate::plan::{Pairs, Plan, Planner};
use crate::reduction::reduce;
use crate::runner::Runner;
use crate::verdict::Verdict;
use crate::{day, known};

/// The programs that a day needs besides rutter.
const PROGRAMS: &[&str] =
    &["cc", "dnsmasq", "haproxy", "ip", "nft", "nginx", "nsenter", "setpriv", "timeout", "unshare"];

/// No day is begun if less than this is left of the run.
const USUAL_DAY: Duration = Duration::from_secs(90);

const DAYS_FOR_EACH_PROCESSOR: usize = 3;

/// The file in the output directory that has the pairs of all runs.
const COVERED_FILE: &str = "covered.json";

/// Lets mishaps overlap on real clusters, and judges what their users see.
#[derive(Debug, clap::Parser)]
#[command(name = "cargo xtask soak bad-days")]
pub struct Campaign {
    /// How long days are run; the reduction of findings comes after that
    #[arg(long, default_value_t = 20)]
    minutes: u64,
    /// Run the same days as an earlier run; with --mishaps, the seed of that one day
    #[arg(long)]
    seed: Option<u64>,
    /// Replay one day with these mishaps; may be repeated for further days with the same seed
    #[arg(long, value_parser = mishap_list, requires = "seed", value_name = "NAME,…")]
    mishaps: Vec<MishapList>,
    /// Run this program; `cargo xtask` otherwise builds an optimised one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Run days without any mishap
    #[arg(long, conflicts_with = "mishaps")]
    calm: bool,
    /// Fail on known failures too
    #[arg(long)]
    strict: bool,
    /// How many of the findings are reduced to the fewest mishaps; each takes some minutes
    #[arg(long, default_value_t = 3)]
    reduce: usize,
    /// How many days run side by side; default: three for each processor
    #[arg(long)]
    jobs: Option<std::num::NonZeroUsize>,
    /// The directory for the chronicles and logs of the days that found something
    #[arg(long, default_value = "target/bad-days")]
    output: PathBuf,
    /// Also keep the chronicles and logs of the days that found nothing
    #[arg(long)]
    keep: bool,
    /// Run nothing, and judge the days in the output directory again
    #[arg(long, conflicts_with_all = ["mishaps", "calm"])]
    again: bool,
    /// Be the process of one day, and write its files into this directory
    #[arg(long, hide = true, requires = "mishaps")]
    live_in: Option<PathBuf>,
}

#[derive(Debug, Clone)]
struct MishapList(Vec<&'static Mishap>);

fn mishap_list(names: &str) -> Result<MishapList, String> {
    let names = names.split(',').filter(|name| !name.is_empty());
    names.map(Mishap::named).collect::<Result<_, _>>().map(MishapList)
}

impl Campaign {
    /// Runs what the arguments say. An error is a finding that fails the run, or a run that could not judge most of its days.
    pub fn run(&self) -> Result<()> {
        if let Some(directory) = &self.live_in {
            return day::live(&self.named_days()?[0], directory);
        }

        std::fs::create_dir_all(&self.output)?;
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let runner = Runner {
            program: self.program()?,
            output: std::path::absolute(&self.output)?,
            jobs: self.jobs.map_or(processors * DAYS_FOR_EACH_PROCESSOR, usize::from),
        };

        let outcomes = if self.again { recorded_days(&runner)? } else { self.live(&runner)? };
        let unlived = outcomes.iter().filter(|outcome| outcome.is_err()).count();
        let verdicts: Vec<Verdict> = outcomes.into_iter().flatten().collect();

        self.report_failures(&runner, &verdicts);
        self.summarise(&verdicts, unlived)
    }

    fn program(&self) -> Result<PathBuf> {
        match &self.binary {
            Some(program) => {
                program.canonicalize().with_context(|| format!("find {}", program.display()))
            }
            // Judging again starts no program.
            None if self.again => Ok(PathBuf::new()),
            None => bail!("name the program with --binary"),
        }
    }

    fn named_days(&self) -> Result<Vec<Plan>> {
        let seed = self.seed.unwrap_or_default();
        let plans = self.mishaps.iter().map(|list| Plan { seed, mishaps: list.0.clone() });
        let plans: Vec<Plan> = plans.collect();

        for plan in &plans {
            let impossible =
                plan.mishaps.iter().find(|mishap| !mishap.can_befall(plan.protection()));
            if let Some(Mishap { name, .. }) = impossible {
                bail!("{name} needs a secured cluster, which seed {seed} lacks; use another seed");
            }
        }

        Ok(plans)
    }

    fn live(&self, runner: &Runner) -> Result<Vec<Result<Verdict>>> {
        for program in PROGRAMS {
            let found = blackbox::tools::find(program);
            found.with_context(|| {
                format!("{program} is missing; `cargo xtask install` installs it")
            })?;
        }

        if !self.mishaps.is_empty() {
            return Ok(runner.run(self.named_days()?.into_iter()));
        }

        // A given seed must repeat its days, so only a run without one avoids the pairs of earlier runs.
        let covered = if self.seed.is_some() { Pairs::default() } else { self.covered_before() };
        let seed = self.seed.unwrap_or(UNIX_EPOCH.elapsed()?.as_secs());
        println!("The seed of this run is {seed}.");

        let began = Instant::now();
        let duration = Duration::from_secs(self.minutes * 60);
        let has_time = |nth: usize| nth < runner.jobs || began.elapsed() + USUAL_DAY < duration;

        let plans = Planner::new(seed, covered).enumerate().take_while(|(nth, _)| has_time(*nth));
        let plans = plans.map(|(_, plan)| match self.calm {
            true => Plan { mishaps: Vec::new(), ..plan },
            false => plan,
        });

        Ok(runner.run(plans))
    }

    fn covered_before(&self) -> Pairs {
        let text = std::fs::read(self.output.join(COVERED_FILE)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    fn report_failures(&self, runner: &Runner, verdicts: &[Verdict]) {
        let mut reduced = BTreeSet::new();
        let may_reduce = !self.again && self.mishaps.is_empty();

        for verdict in verdicts {
            let Some(symptom) = verdict.failures(self.strict).next() else { continue };
            println!("\n{}", verdict.report(self.strict));

            let has_room = may_reduce && reduced.len() < self.reduce;
            if !has_room || verdict.plan.mishaps.len() < 2 || reduced.contains(&symptom.kind) {
                continue;
            }
            reduced.insert(symptom.kind);

            println!("Reducing this day:");
            let replay =
                |plans: Vec<Plan>| runner.run(plans.into_iter()).into_iter().flatten().collect();
            match reduce(&verdict.plan, symptom.kind, replay) {
                Some(smaller) => println!("\n{}", smaller.report(self.strict)),
                None => println!("No day with fewer mishaps showed it."),
            }
        }
    }

    fn summarise(&self, verdicts: &[Verdict], unlived: usize) -> Result<()> {
        print_known_failures(verdicts);

        let mut pairs = Pairs::default();
        verdicts.iter().for_each(|verdict| pairs.add(&verdict.pairs));

        let mut covered = self.covered_before();
        covered.add(&pairs);
        std::fs::write(self.output.join(COVERED_FILE), serde_json::to_vec(&covered)?)?;

        if !self.keep {
            for clean in verdicts.iter().filter(|verdict| verdict.symptoms.is_empty()) {
                std::fs::remove_dir_all(&clean.directory)?;
            }
        }

        let starved = verdicts.iter().filter(|verdict| verdict.is_starved).count();
        let judged = verdicts.len() - starved;
        let failed =
            verdicts.iter().filter(|verdict| verdict.failures(self.strict).next().is_some());
        let failed = failed.count();

        println!(
            "\nDays: {judged} judged, {failed} failed, {starved} on a starved machine, {unlived} not set up."
        );
        println!(
            "Pairs of mishaps: {} of {} in this run, and {} with earlier runs.",
            pairs.count(),
            Pairs::possible(),
            covered.count()
        );

        ensure!(failed == 0, "{failed} of the days broke a promise");
        ensure!(unlived == 0, "{unlived} of the days could not be set up");
        ensure_most_are_judged(judged, starved)
    }
}

/// A run that has looked at few of its days must not pass for a run that has found nothing.
fn ensure_most_are_judged(judged: usize, starved: usize) -> Result<()> {
    ensure!(judged + starved > 0, "there was no day to judge");
    ensure!(
        judged >= starved,
        "{starved} of {} days were not judged, because the machine was too busy; use fewer --jobs",
        judged + starved
    );
    Ok(())
}

fn print_known_failures(verdicts: &[Verdict]) {
    let mut days = BTreeMap::<&str, usize>::new();

    for verdict in verdicts {
        let names = verdict.symptoms.iter().filter_map(|symptom| Some(symptom.known?.name));
        for name in BTreeSet::from_iter(names) {
            *days.entry(name).or_default() += 1;
        }
    }

    println!("\nKnown failures, with the number of days that showed them:");
    for known in known::ALL {
        let count = days.get(known.name).copied().unwrap_or(0);
        println!("{count:4}  {}: {}", known.name, known.cause);
    }
}

/// Judges the days that earlier runs have kept.
fn recorded_days(runner: &Runner) -> Result<Vec<Result<Verdict>>> {
    let mut verdicts = Vec::new();

    for entry in std::fs::read_dir(&runner.output)? {
        let directory = entry?.path();
        if let Some(plan) = Runner::plan_of(&directory) {
            verdicts.push(Verdict::of(&plan, &directory));
        }
    }

    Ok(verdicts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: bad days"]
    fn a_run_fails_if_most_of_its_days_were_not_judged() {
        for (judged, starved, passes) in
            [(1, 0, true), (5, 5, true), (5, 6, false), (0, 1, false), (0, 0, false)]
        {
            assert_eq!(
                ensure_most_are_judged(judged, starved).is_ok(),
                passes,
                "{judged}, {starved}"
            );
        }
    }
}
