//! Benchmarks that print a ratio against a peer in the same run.
//!
//! A single figure depends as much on the machine as on the program, so rutter and a peer take short turns in a
//! [`contest`], which prints the median of the paired ratios. Benchmarks without a peer print medians with their range.
//!
//! Run by `cargo xtask bench [NAME]`; `bench/RESULTS.md` has the current figures.

mod acl;
mod agent_costs;
mod agents;
mod churn;
mod contest;
mod dns;
mod dns_load;
mod entrants;
mod fleet;
mod gossip;
mod grpc;
mod haproxy;
mod health;
mod http;
mod load;
mod lookup;
mod measure;
mod memory;
mod metrics;
mod namespace;
mod packets;
mod pages;
mod peers;
mod process;
mod queries;
mod register;
mod training;
mod watchers;
mod writes;
mod xds;

use anyhow::{Result, bail, ensure};
use std::time::Instant;

/// Thousands of agents run in this process, with the allocator that they have in the program.
#[global_allocator]
static ALLOCATOR: os::Allocator = os::Allocator;

/// A benchmark.
struct Bench {
    name: &'static str,
    run: fn() -> Result<()>,
    /// Approximately how long it takes.
    seconds: u64,
    /// The programs that it calls, each with its Debian package.
    needs: &'static [(&'static str, &'static str)],
}

const KNOT: (&str, &str) = ("knotd", "knot");
const NGINX: (&str, &str) = ("nginx", "nginx-light");
const HAPROXY: (&str, &str) = ("haproxy", "haproxy");
const IP: (&str, &str) = ("ip", "iproute2");
const ETCD: (&str, &str) = ("etcd", "etcd-server");

/// All benchmarks. To add one: a file next to this one, a line here, and its figure in `bench/RESULTS.md`.
const BENCHES: &[Bench] = &[
    Bench { name: "dns", run: dns::run, seconds: 130, needs: &[KNOT] },
    Bench { name: "register", run: register::run, seconds: 85, needs: &[ETCD] },
    Bench { name: "lone-write", run: register::alone, seconds: 90, needs: &[ETCD] },
    Bench { name: "health", run: health::run, seconds: 150, needs: &[NGINX] },
    Bench { name: "memory", run: memory::run, seconds: 240, needs: &[] },
    Bench { name: "xds", run: xds::run, seconds: 90, needs: &[] },
    Bench { name: "pages", run: pages::run, seconds: 130, needs: &[] },
    Bench {
        name: "haproxy-requests",
        run: haproxy::requests::run,
        seconds: 80,
        needs: &[HAPROXY, IP, NGINX],
    },
    Bench {
        name: "haproxy-changes",
        run: haproxy::changes::run,
        seconds: 360,
        needs: &[HAPROXY, IP, NGINX],
    },
    Bench {
        name: "haproxy-failures",
        run: haproxy::failures::run,
        seconds: 520,
        needs: &[HAPROXY, IP],
    },
    Bench { name: "agent-costs", run: agent_costs::run, seconds: 330, needs: &[HAPROXY] },
    Bench { name: "fleet", run: fleet::run, seconds: 720, needs: &[] },
    Bench { name: "quiet-servers", run: fleet::quiet::run, seconds: 150, needs: &[] },
    Bench { name: "day", run: fleet::day::run, seconds: 300, needs: &[] },
    Bench { name: "gossip", run: gossip::run, seconds: 300, needs: &[] },
];

fn main() -> Result<()> {
    let names: Vec<String> = std::env::args().skip(1).collect();
    if names == ["--train"] {
        return training::run();
    }
    if let [flag, port] = &names[..]
        && flag == xds::clients::FLAG
    {
        return xds::clients::run(port.parse()?);
    }

    if let Some(unknown) = names.iter().find(|name| !BENCHES.iter().any(|held| held.name == **name))
    {
        let all: Vec<_> = BENCHES.iter().map(|held| held.name).collect();
        bail!("no benchmark {unknown}; there are {}", all.join(", "));
    }
    let is_chosen = |name: &str| names.is_empty() || names.iter().any(|given| given == name);
    let chosen: Vec<&Bench> = BENCHES.iter().filter(|held| is_chosen(held.name)).collect();
    refuse_without_peers(&chosen)?;
    let seconds: u64 = chosen.iter().map(|held| held.seconds).sum();
    println!("machine: {}", measure::machine());
    println!("{} benchmarks, about {} min in all", chosen.len(), seconds.div_ceil(60));

    // One rejected run should not cost the results of the others.
    let mut failed = Vec::new();
    for (number, Bench { name, run, .. }) in chosen.iter().enumerate() {
        let began = Instant::now();
        println!("\n{name} ({} of {})", number + 1, chosen.len());

        if let Err(error) = run() {
            println!("  failed: {error:#}");
            failed.push(*name);
        }
        println!("{name} took {} s", began.elapsed().as_secs());
    }

    ensure!(failed.is_empty(), "these benchmarks have no result: {}", failed.join(", "));
    Ok(())
}

/// Fails if a program is missing that a benchmark will call later.
fn refuse_without_peers(chosen: &[&Bench]) -> Result<()> {
    let mut packages: Vec<&str> = chosen
        .iter()
        .flat_map(|held| held.needs)
        .filter(|(program, _)| testkit::find(program).is_none())
        .map(|(_, package)| *package)
        .collect();
    packages.sort_unstable();
    packages.dedup();
    ensure!(
        packages.is_empty(),
        "peers are missing; on Debian: apt-get install {}",
        packages.join(" ")
    );
    Ok(())
}
