//! Budgets for the messages and wake-ups of three servers, which the kernel counts.
//!
//! `docs/walks.md` lists the steps behind these numbers. A busy machine stretches a run, but adds no step to a write and
//! no timer to a second. So a run may cost the budget of its writes plus the budget of its seconds.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, eventually, on_three_servers};

/// What all three servers may spend on an idle second.
const IDLE_SECOND: Counts = Counts { messages: 52.0, wake_ups: 165.0 };

/// What a write that arrives alone may add, including its HTTP response.
const LONE_WRITE: Counts = Counts { messages: 7.0, wake_ups: 23.0 };

const WRITES: u32 = 50;

/// This is short, so that the budget for the seconds does not hide another message in each write.
const WRITE_PERIOD: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    /// TCP segments with data, without retransmissions.
    messages: f64,
    /// How often a thread has gone to sleep.
    wake_ups: f64,
}

/// The kernel's counters at one moment.
#[derive(Default)]
struct Reading {
    messages: f64,
    /// By thread, because a thread that ends takes its count with it.
    wake_ups: BTreeMap<PathBuf, f64>,
}

impl Reading {
    fn of(cluster: &Cluster) -> Result<Reading> {
        let mut reading = Reading::default();
        for node in &cluster.nodes {
            let pid = node.server().process.pid();
            reading.messages += messages(pid)?;
            reading.wake_ups.extend(wake_ups(pid)?);
        }
        Ok(reading)
    }

    fn since(&self, before: &Reading) -> Counts {
        let mut wake_ups = 0.0;
        for (thread, count) in &self.wake_ups {
            wake_ups += count - before.wake_ups.get(thread).copied().unwrap_or_default();
        }
        Counts { messages: self.messages - before.messages, wake_ups }
    }
}

impl Counts {
    fn plus(self, times: f64, other: Counts) -> Counts {
        Counts {
            messages: self.messages + times * other.messages,
            wake_ups: self.wake_ups + times * other.wake_ups,
        }
    }
}

/// Each server is alone in its network namespace.
fn messages(pid: u32) -> Result<f64> {
    let table = fs::read_to_string(format!("/proc/{pid}/net/netstat"))?;
    let mut lines = table.lines().filter(|line| line.starts_with("TcpExt:"));
    let names = lines.next().context("no counters of TCP")?.split(' ');
    let values = lines.next().context("no values of TCP's counters")?.split(' ');

    let sent = names.zip(values).find(|(name, _)| *name == "TCPOrigDataSent");
    Ok(sent.context("the kernel does not count TCPOrigDataSent")?.1.parse()?)
}

fn wake_ups(pid: u32) -> Result<BTreeMap<PathBuf, f64>> {
    let mut counts = BTreeMap::new();

    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = thread?.path();
        let status = fs::read_to_string(thread.join("status"))?;
        // The sleeps of the log's thread depend on the file system, and the number of DNS threads on the processors.
        if status.starts_with("Name:\ttokio") {
            let count = status.lines().find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"));
            counts.insert(thread, count.context("no count of context switches")?.trim().parse()?);
        }
    }

    ensure!(!counts.is_empty(), "process {pid} has no threads of tokio");
    Ok(counts)
}

/// Runs a step once in each period, and compares the servers' counts with the budgets for the steps and their time.
fn check(
    cluster: &Cluster,
    budget: Counts,
    steps: u32,
    period: Duration,
    mut step: impl FnMut(u32) -> Result<()>,
) -> Result<()> {
    let began = Instant::now();
    let before = Reading::of(cluster)?;

    for number in 0..steps {
        let next = Instant::now() + period;
        step(number)?;
        // This sets the pace of the load. It does not wait for anything to happen.
        sleep(next.saturating_duration_since(Instant::now()));
    }

    let spent = Reading::of(cluster)?.since(&before);
    let seconds = began.elapsed().as_secs_f64();
    let allowed = Counts::default().plus(steps.into(), budget).plus(seconds, IDLE_SECOND);
    let report = format!("{steps} steps have cost {spent:.0?}, and may cost {allowed:.0?}");
    println!("{report}");

    // Threads also sleep when they contend for a lock, so wake-ups are not steady enough to judge every change.
    let judges_wake_ups = testkit::scheduled::size(false, true);
    ensure!(spent.messages <= allowed.messages, "{report}");
    ensure!(spent.wake_ups <= allowed.wake_ups || !judges_wake_ups, "{report}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn idle_servers_and_lone_writes_keep_their_budgets() -> Result<()> {
    on_three_servers(|cluster| {
        // The start of the cluster or an election may fall into a run. A step too many is in every run.
        eventually("idle servers within their budget", || {
            check(cluster, Counts::default(), 3, Duration::from_secs(1), |_| Ok(()))
        })?;

        eventually("lone writes within their budget", || {
            let mut leader = cluster.nodes[cluster.leader_of(&[0, 1, 2])?].http();
            check(cluster, LONE_WRITE, WRITES, WRITE_PERIOD, |number| {
                leader.put_ok("/v1/kv/counted", number.to_string()).map(drop)
            })
        })
    })
}
