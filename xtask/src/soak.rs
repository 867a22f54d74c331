//! The tests of endurance: tests of the full tier, optimised and run much longer, or with the last release.

mod system;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};

use crate::full_tier::Extent;
use crate::shell::{self, cargo, run, target_directory};

/// The commit of the last release.
const RELEASED: &str = "f3350a2f";

/// What is run, and how long.
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Soak {
    #[command(subcommand)]
    generator: Option<Generator>,
    /// The parts to run; default: all
    parts: Vec<Part>,
    /// The number of kills, for one server and again for three
    #[arg(long, default_value_t = 1000)]
    kills: u64,
    /// The number of clusters that share these kills, and run at the same time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,
    /// Run this program instead of building one
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The commit from whose program the upgrade begins; default: the last release, and for `system` that of 0.1
    #[arg(long)]
    from: Option<String>,
    /// Begin the upgrade from this program instead of building one
    #[arg(long, conflicts_with = "from")]
    from_binary: Option<PathBuf>,
    /// The release of Debian that `system` boots; default: one after another
    #[arg(long, value_parser = system::RELEASES)]
    debian: Option<String>,
    /// Leave the guest of `system` running, for `testing/system/guest run`; without `--debian`, boot only Debian 12
    #[arg(long)]
    keep: bool,
    /// The number of simulated clusters
    #[arg(long, default_value_t = 10_000)]
    seeds: u32,
    /// The simulated hours of churn
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(12..))]
    hours: u32,
    /// The minutes of partitions, for three servers and again for five
    #[arg(long, default_value_t = 5)]
    minutes: u64,
}

/// A part that is a program of its own, and so has its own arguments.
#[derive(clap::Subcommand)]
enum Generator {
    /// Let mishaps overlap on real clusters, and judge what their users see; `--help` lists its arguments
    #[command(disable_help_flag = true)]
    BadDays {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    /// Kill one server on a disk that loses everything that was not synced
    Kills,
    /// The same with the leader of three servers, and each fifth time with all three
    LeaderKills,
    /// The log's bounds on disk and memory after a million overwrites
    Overwrites,
    /// Simulate three servers with faults, once for each seed
    Seeds,
    /// Search a seed for each planted fault
    Faults,
    /// Simulate churn, during which memory and disk must stay flat
    Churn,
    /// Upgrade three servers and an agent from the last release, one after another and under load, and go back
    Upgrade,
    /// Check that keys, transactions and locks are linearizable while links are cut and servers change
    Partitions,
    /// Time an import of 120,000 rows from the real Consul; give it an optimised `--binary`
    Import,
    /// Run RabbitMQ and Prometheus over HTTPS, weigh blocking queries, and compare 300 new policies with the real Consul
    Clients,
    /// Install, upgrade and reboot the package on a Debian in QEMU, with the real systemd, resolvers and Docker
    System,
}

impl Soak {
    /// Runs the parts one after another, until one fails.
    pub fn run(&self) -> Result<()> {
        if let Some(Generator::BadDays { arguments }) = &self.generator {
            return bad_days(arguments);
        }

        let all = <Part as clap::ValueEnum>::value_variants();
        let parts = if self.parts.is_empty() { all } else { &self.parts };
        parts.iter().try_for_each(|part| match part {
            Part::Kills => self.kill("nothing_acknowledged_is_lost_by_kills"),
            Part::LeaderKills => self.kill("nothing_acknowledged_is_lost_when_leaders_lose_power"),
            Part::Overwrites => {
                run(test("rutter-consensus", "at_full_size").env("RUTTER_VOLUME", "1000000"))
            }
            Part::Seeds => run(test("rutter-cluster", "sim::world")
                .env("RUTTER_CLUSTER_SEEDS", self.seeds.to_string())),
            Part::Faults => run(test("rutter-cluster", "sim::bugs").env("RUTTER_SEARCH", "1")),
            Part::Churn => run(test("rutter-cluster", "sim::churn")
                .env("RUTTER_CHURN_HOURS", self.hours.to_string())),
            Part::Upgrade => self.upgrade(),
            Part::Import => run(self
                .black_box("stack::the_real_consul_is_copied")?
                .env("RUTTER_SOAK_IMPORT", "1")),
            Part::System => self.system(),
            Part::Clients => self.clients(),
            Part::Partitions => ["3", "5"].into_iter().try_for_each(|count| self.partition(count)),
        })
    }

    fn program(&self) -> Result<PathBuf> {
        match &self.binary {
            Some(program) => Ok(std::path::absolute(program)?),
            None => crate::commands::build_for_development(),
        }
    }

    fn older_program(&self, commit: &str) -> Result<PathBuf> {
        match &self.from_binary {
            Some(program) => Ok(std::path::absolute(program)?),
            None => program_of(commit),
        }
    }

    fn system(&self) -> Result<()> {
        let commit = self.from.as_deref().unwrap_or(RELEASED);
        let releases = match &self.debian {
            Some(release) => vec![release.as_str()],
            // A guest that stays would be in the way of the next.
            None if self.keep => vec!["12"],
            None => system::RELEASES.to_vec(),
        };

        let test = system::SystemTest {
            program: &self.program()?,
            released_program: &self.older_program(commit)?,
            released_commit: commit,
            releases: &releases,
            keeps_guest: self.keep,
        };
        test.run()
    }

    fn upgrade(&self) -> Result<()> {
        let older = self.older_program(self.from.as_deref().unwrap_or(RELEASED))?;

        run(self.black_box("upgrade::three_servers")?.env("RUTTER_OLDER_BIN", &older))
    }

    fn clients(&self) -> Result<()> {
        crate::full_tier::install(Extent::Everything)?;
        crate::full_tier::install_rabbitmq()?;
        crate::full_tier::programs("prometheus")?;
        run(&mut self.black_box("stack::soak::")?)?;

        let seed = UNIX_EPOCH.elapsed()?.as_secs().to_string();
        let mut differential = self.black_box("stack::generated_policies")?;
        run(differential.env("RUTTER_SEED", seed).env("RUTTER_POLICIES", "300"))
    }

    fn partition(&self, servers: &str) -> Result<()> {
        let seed = UNIX_EPOCH.elapsed()?.as_secs().to_string();
        println!("RUTTER_SOAK_SERVERS={servers} RUTTER_SEED={seed}");
        let mut test = self.black_box("servers::linearizable")?;
        test.env("RUTTER_SOAK_SECONDS", (self.minutes * 60).to_string());
        run(test
            .env("RUTTER_SOAK_SERVERS", servers)
            .env("RUTTER_SEED", seed)
            .env("REQUIRE_ALL", "1"))
    }

    /// The command for a test that needs no optimised build, and so uses that of `make dev`.
    fn black_box(&self, name: &str) -> Result<Command> {
        Ok(black_box(name, &self.program()?))
    }

    /// Runs a kill test once for each job, with seeds that no other job has.
    fn kill(&self, name: &str) -> Result<()> {
        let program = match &self.binary {
            Some(program) => std::path::absolute(program)?,
            None => {
                run(&mut cargo(&[
                    "build",
                    "--profile=soak",
                    "--no-default-features",
                    "--bin=rutter",
                ]))?;
                target_directory()?.join("soak/rutter")
            }
        };
        let kills = self.kills.div_ceil(self.jobs);
        let first = UNIX_EPOCH.elapsed()?.as_secs();
        let job = &|number: u64| {
            // The kill test of one server has up to ten times as many cycles on a slow machine.
            let seed = first + number * 10 * kills;
            let mut test = black_box(name, &program);
            test.env("RUTTER_SOAK_KILLS", kills.to_string()).env("RUTTER_SEED", seed.to_string());
            run(&mut test)
        };
        std::thread::scope(|scope| {
            let jobs: Vec<_> =
                (0..self.jobs).map(|number| scope.spawn(move || job(number))).collect();
            jobs.into_iter().try_for_each(|job| job.join().expect("a job does not panic"))
        })
    }
}

/// Runs the program of `testing/bad-days`.
fn bad_days(arguments: &[String]) -> Result<()> {
    // With the whole workspace selected, the libraries are those that `make dev` has built.
    let mut build = cargo(&["build", "--workspace", "--no-default-features", "--bin=bad-days"]);
    run(build.arg("--features=rutter-consensus/simulation"))?;

    let mut generator = Command::new(target_directory()?.join("debug/bad-days"));
    generator.args(arguments);

    let has = |flag: &str| arguments.iter().any(|argument| argument.starts_with(flag));
    if has("--help") || has("-h") || has("--again") {
        return run(&mut generator);
    }

    crate::full_tier::install(Extent::FullTier)?;

    // With a debug build, a processor could carry only one cluster instead of three.
    if !has("--binary") {
        run(&mut cargo(&["build", "--locked", "--release", "--package=rutter"]))?;
        generator.arg("--binary").arg(target_directory()?.join("release/rutter"));
    }

    run(generator.env("RUTTER_CLIENTS", target_directory()?.join(crate::full_tier::CLIENTS)))
}

/// Builds the program of a commit of this repository, once, as `target/released/COMMIT/rutter`.
fn program_of(revision: &str) -> Result<PathBuf> {
    let commit = shell::output(Command::new("git").args([
        "rev-parse",
        "--verify",
        "--quiet",
        &format!("{revision}^{{commit}}"),
    ]))
    .with_context(|| {
        format!("this clone has no commit {revision}; a shallow one needs `git fetch --unshallow`")
    })?;
    let home = target_directory()?.join("released").join(commit.trim());
    let program = home.join("rutter");
    let sources = home.join("sources");
    if !program.is_file() {
        shell::make_directory(&sources)?;
        run(Command::new("git")
            .args(["archive", commit.trim(), "--output"])
            .arg(sources.join("all.tar")))?;
        run(Command::new("tar").args(["-xf", "all.tar"]).current_dir(&sources))?;
        let mut build = cargo(&[
            "build",
            "--locked",
            "--no-default-features",
            "--bin=rutter",
            "--target-dir=target",
        ]);
        run(build
            .env("CARGO_INCREMENTAL", "0")
            .env("CARGO_PROFILE_DEV_DEBUG", "0")
            .current_dir(&sources))?;
        std::fs::rename(sources.join("target/debug/rutter"), &program)
            .context("keep the program")?;
        std::fs::remove_dir_all(&sources).context("remove its build")?;
    }
    Ok(program)
}

/// The command that runs the black-box tests with this name against `program`. It reuses the build of `make test`.
fn black_box(name: &str, program: &Path) -> Command {
    let mut test = cargo(&["test", "--package=blackbox", "--test=it", "--", name]);
    test.args(["--include-ignored", "--nocapture"]).env("RUTTER_BIN", program);
    test
}

/// The command that runs a crate's tests with this name.
fn test(krate: &str, name: &str) -> Command {
    cargo(&[
        "test",
        "--quiet",
        "--profile=soak",
        "--package",
        krate,
        "--",
        name,
        "--include-ignored",
        "--nocapture",
    ])
}
