//! The short commands, each a list of steps.

use std::process::Command;

use anyhow::{Result, bail};

use crate::shell::{cargo, run, target_directory};
use crate::{linters, suite, tidy};

/// The programs that the benchmarks call, each with its Debian package.
const PEERS: &[&str] =
    &["knotd=knot", "etcd=etcd-server", "nginx=nginx-light", "haproxy=haproxy", "wrk=wrk"];

/// The benchmarks in the order in which they run; each is a file in `bench/src`.
const BENCHES: &[&str] = &[
    "dns",
    "dns-large",
    "register",
    "kv",
    "health",
    "memory",
    "idle",
    "waiters",
    "shared",
    "checks",
    "storm",
    "sources",
    "mesos",
    "mesos-dns",
    "ecs",
    "haproxy",
    "cluster",
    "cloud-map",
    "turns",
];

const CLIPPY: [&str; 4] = ["clippy", "--workspace", "--features=ecs", "--all-targets"];

/// Runs all checks, the fastest first.
pub fn check() -> Result<()> {
    run(&mut cargo(&["fmt", "--all", "--", "--check"]))?;
    tidy::check_all()?;
    linters::check(false)?;
    run(cargo(&CLIPPY).args(["--", "-D", "warnings"]))?;
    let mut doc =
        cargo(&["doc", "--workspace", "--features=ecs", "--no-deps", "--document-private-items"]);
    run(doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))
}

/// Fixes what programs can fix; tidy's complaints have to be fixed by hand.
pub fn fix() -> Result<()> {
    run(cargo(&CLIPPY).args(["--fix", "--allow-dirty", "--allow-staged"]))?;
    run(&mut cargo(&["fmt", "--all"]))?;
    linters::check(true)?;
    tidy::check_all()
}

/// Runs the tests that compare with committed files, or rewrites these files.
pub fn golden(update: bool, krate: Option<&str>) -> Result<()> {
    let mut test = suite::cargo_test(krate);
    if update {
        test.env("UPDATE_GOLDEN", "1");
    }
    run(&mut test)
}

/// Runs the simulation of a server with its log disk and crashes, once for each seed.
pub fn sim(seeds: u32) -> Result<()> {
    let mut test = cargo(&["test", "--package", "consensus", "--", "sim", "--nocapture"]);
    run(test.env("RUTTER_SIM_SEEDS", seeds.to_string()))
}

/// Runs the kill test of `testing/blackbox` longer than `make test` does, and tests the log's bounds on disk and memory
/// after a million overwrites. Then simulates three servers with more seeds, and searches a seed for each planted fault.
/// The simulation also runs `hours` of churn, during which memory and disk must stay flat.
pub fn soak(kills: u32, seeds: u32, hours: u32) -> Result<()> {
    let binary = suite::build_the_program()?;
    let mut test = cargo(&["test", "--package", "blackbox", "--", "power_failures", "--nocapture"]);
    run(test.env("RUTTER_SOAK_KILLS", kills.to_string()).env("RUTTER_BIN", binary))?;
    let mut volume =
        cargo(&["test", "--package", "consensus", "--", "at_full_size", "--nocapture"]);
    run(volume.env("RUTTER_VOLUME", "1000000"))?;
    let mut simulation = cargo(&["test", "--package", "cluster", "--", "sim::", "--nocapture"]);
    simulation.env("RUTTER_CHURN_HOURS", hours.to_string());
    run(simulation.env("RUTTER_SEARCH", "1").env("RUTTER_CLUSTER_SEEDS", seeds.to_string()))
}

/// Builds for release, installs the peers and runs these benchmarks.
pub fn bench(names: &[String]) -> Result<()> {
    if let Some(unknown) = names.iter().find(|name| !BENCHES.contains(&name.as_str())) {
        bail!("no benchmark {unknown}; there are {}", BENCHES.join(", "));
    }
    run(Command::new(".ci/need").args(PEERS))?;
    let has_ecs = names.is_empty() || names.iter().any(|name| name == "ecs");
    let mut build = cargo(&["build", "--release", "--package", "rutter", "--package", "bench"]);
    run(build.args(has_ecs.then_some("--features=rutter/ecs")))?;
    let built = target_directory()?.join("release");
    let mut bench = Command::new(built.join("bench"));
    run(bench.args(names).env("RUTTER_BIN", built.join("rutter")))
}

/// Runs one server on this machine, with a sample service, until Ctrl-C.
pub fn dev(arguments: &[String]) -> Result<()> {
    run(cargo(&["run", "--bin", "rutter", "--", "dev"]).args(arguments))
}

/// Continuous integration is a script, so that it also runs where cargo is not installed yet.
pub fn ci() -> Result<()> {
    run(&mut Command::new(".ci/run"))
}
