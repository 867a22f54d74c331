//! Builds the benchmarks, installs their peers, and runs them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::full_tier;
use crate::shell::{cargo, run, target_directory};

/// The programs that the benchmarks call, each with its Debian package.
const PEERS: &[&str] = &["knotd=knot", "etcd=etcd-server", "nginx=nginx-light", "haproxy=haproxy"];

/// The arguments of `cargo xtask bench`.
#[derive(clap::Args)]
pub struct Bench {
    /// The benchmarks to run; default: all
    names: Vec<String>,
    /// Measure this program, such as target/dist/rutter, instead of building one
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Let this build of rutter take part in each comparison too, for example an earlier one; may be repeated
    #[arg(long, value_name = "FILE")]
    beside: Vec<PathBuf>,
}

/// Whether the load generator can run agents in its own process, for which most of the product must be built.
pub enum Fleet {
    With,
    Without,
}

impl Bench {
    /// Runs the benchmarks.
    pub fn run(&self) -> Result<()> {
        run(Command::new(".ci/need").args(PEERS))?;

        let program = match &self.binary {
            Some(program) => program.clone(),
            None => {
                // Built alone, it is the same program as that of `cargo install`.
                run(&mut cargo(&["build", "--locked", "--release", "--package=rutter"]))?;
                target_directory()?.join("release/rutter")
            }
        };

        let fleet = if self.includes("fleet") { Fleet::With } else { Fleet::Without };
        let mut generator = Command::new(build_generator(fleet)?);
        generator.args(&self.names).env("RUTTER_BIN", program);
        generator.env("RUTTER_BESIDE", std::env::join_paths(&self.beside)?);

        let with_the_stack = ["day", "fleet", "haproxy-changes", "quiet-servers"];
        if with_the_stack.into_iter().any(|name| self.includes(name)) {
            let programs = full_tier::programs("stack")?;
            let consul =
                std::env::var_os("CONSUL_BIN").map_or(programs.join("consul"), PathBuf::from);
            generator.env("CONSUL_BIN", std::path::absolute(consul)?);
            generator.env("TRAEFIK_BIN", programs.join("traefik"));
        }
        if self.includes("day") {
            // Debian's Prometheus is built without the discovery for Consul.
            generator.env("PROMETHEUS_BIN", full_tier::programs("prometheus")?.join("prometheus"));
        }
        if self.includes("xds") {
            generator.env("XDS_PEER", build_xds_peer()?);
        }

        run(&mut generator)
    }

    fn includes(&self, benchmark: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|name| name == benchmark)
    }
}

/// Builds the program that generates the load, and returns its path.
pub fn build_generator(fleet: Fleet) -> Result<PathBuf> {
    let mut build = cargo(&["build", "--locked", "--release", "--package=bench"]);
    if let Fleet::Without = fleet {
        build.arg("--no-default-features");
    }

    run(&mut build)?;
    Ok(target_directory()?.join("release/bench"))
}

fn build_xds_peer() -> Result<PathBuf> {
    run(Command::new(".ci/need").arg("go=golang-go"))?;

    let target = target_directory()?;
    let peer = target.join("release/xds-peer");

    let mut build = Command::new("go");
    build
        .args(["build", "-C", "testing/clients/go/xds", "-modcacherw", "-o"])
        .arg(&peer)
        .arg("./peer");
    run(build.env("GOPATH", target.join("go")).env("GOCACHE", target.join("go/cache")))?;
    Ok(peer)
}
