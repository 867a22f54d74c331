//! Keys, transactions and locks are linearizable at servers and at an agent, during partitions, changes of the servers
//! and transfers of snapshots. Clients with `?stale` run beside the others, and their history must not pass.
//!
//! `cargo xtask soak partitions` runs it for longer: `RUTTER_SOAK_SECONDS`, `RUTTER_SOAK_SERVERS`, `RUTTER_SEED`.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use blackbox::cluster::{Cluster, TOOLS, Workload, eventually};
use blackbox::own_machine::on_own_machine;
use blackbox::rng::Rng;
use blackbox::wait::{SOON, let_pass};
use nix::sys::signal::Signal;
use serde_json::json;

use super::{logs, register_web, write};

/// How long a fault of the network lasts after the majority has committed a write.
const HOLD: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The leader reaches nobody.
    Isolation,
    /// Random links are cut, but not those within a random majority.
    Links,
    Pause,
    PowerFailure,
    /// A server leaves, and returns with its data.
    Leave,
    /// A server returns without its data, and needs a snapshot.
    Wipe,
}

/// Each of them happens at least once.
const FAULTS: [Fault; 8] = {
    use Fault::*;
    [Isolation, Links, Wipe, Links, Pause, Leave, Links, PowerFailure]
};

fn setting(name: &str, default: u64) -> Result<u64> {
    Ok(std::env::var(name).map_or(Ok(default), |text| text.parse())?)
}

/// Waits until one of these servers acknowledges a write, and lets the clients go on for a while.
fn commits(cluster: &Cluster, servers: &[usize]) -> Result<()> {
    let mut next = servers.iter().cycle();
    eventually("a write of the majority", || {
        let http = cluster.nodes[*next.next().expect("there are servers")].http();
        http.timeout(Duration::from_secs(1)).put_ok("/v1/kv/alive", "1")
    })?;
    let_pass(HOLD);
    Ok(())
}

/// Lets a fault happen, and ends it. The last host is the agent.
fn inject(cluster: &mut Cluster, fault: Fault, rng: &mut Rng) -> Result<()> {
    let leader = cluster.whole()?;
    let hosts = cluster.nodes.len();
    let servers: Vec<usize> = (0..hosts - 1).collect();
    let others: Vec<usize> = servers.iter().copied().filter(|nth| *nth != leader).collect();
    let any = rng.below(servers.len() as u64) as usize;
    match fault {
        Fault::Isolation => {
            others.iter().try_for_each(|other| cluster.cut(leader, *other))?;
            commits(cluster, &others)?;
        }
        Fault::Links => {
            let is_spared = |nth: usize| {
                nth < servers.len() && (nth + any) % servers.len() <= servers.len() / 2
            };
            for (from, to) in (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to))) {
                if from != to && !(is_spared(from) && is_spared(to)) && rng.below(5) < 2 {
                    cluster.cut(from, to)?;
                }
            }
            commits(cluster, &servers)?;
        }
        Fault::Pause => {
            cluster.nodes[leader].server().process.signal(Signal::SIGSTOP)?;
            commits(cluster, &others)?;
            cluster.nodes[leader].server().process.signal(Signal::SIGCONT)?;
        }
        Fault::PowerFailure => {
            cluster.nodes[leader].lose_power(rng.next())?;
            commits(cluster, &others)?;
            cluster.nodes[leader].start()?;
        }
        Fault::Leave => {
            eventually("the server to leave", || cluster.nodes[any].cli().output(&["leave"]))?;
            cluster.nodes[any].take().process.wait_end(SOON)?;
            cluster.whole()?;
            cluster.nodes[any].start()?;
        }
        Fault::Wipe => {
            cluster.nodes[any].wipe()?;
            cluster.nodes[any].start()?;
            logs(&cluster.nodes[any], &["received a snapshot"])?;
        }
    }
    cluster.heal()
}

/// Writes so much that the log no longer has its beginning. Returns a session for each host.
fn prepare(cluster: &mut Cluster) -> Result<Vec<String>> {
    cluster.nodes.last_mut().expect("there are hosts").use_client_agent();
    let leader = cluster.start_all()?;
    let leader = &cluster.nodes[leader];
    let value = "x".repeat(500 << 10);
    (0..80).try_for_each(|_| write(leader, "large", &value))?;
    register_web(leader)?;
    let session = json!({ "Node": "outside", "Checks": [], "NodeChecks": [] });
    cluster.nodes.iter().map(|_| leader.http().create_session(&session)).collect()
}

fn run(cluster: &mut Cluster, mut rng: Rng, time: Duration) -> Result<()> {
    let began = Instant::now();
    let sessions = prepare(cluster)?;
    let stop = &AtomicBool::new(false);
    let [judged, control] = ["consistent", "stale"].map(|reads| Workload::new(reads, &sessions));
    let mut count = 0;
    std::thread::scope(|scope| {
        for workload in [&judged, &control] {
            for (number, address) in (0..).zip(cluster.nodes.iter().map(|node| node.server().http))
            {
                let rng = Rng::new(rng.next());
                scope.spawn(move || workload.run(number, address, rng, stop));
            }
        }
        let mut result = Ok(());
        while result.is_ok() && (count < FAULTS.len() || began.elapsed() < time) {
            let fault = FAULTS[count % FAULTS.len()];
            println!("{:.0?}: {fault:?}", began.elapsed());
            result = inject(cluster, fault, &mut rng);
            count += 1;
        }
        stop.store(true, SeqCst);
        result
    })?;
    let leader = cluster.settled()?;
    let answered = judged.read_all(&mut cluster.nodes[leader].http())?;
    ensure!(answered.iter().all(|count| *count > 100), "too few responses: {answered:?}");
    println!("{} operations during {count} faults are linearizable", judged.check()?);
    ensure!(control.check().is_err(), "the checker accepts stale reads too");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn operations_are_linearizable_under_faults_and_stale_reads_are_not() -> Result<()> {
    on_own_machine(TOOLS, || {
        let hosts = setting("RUTTER_SOAK_SERVERS", 3)? + 1;
        let time =
            Duration::from_secs(setting("RUTTER_SOAK_SECONDS", testkit::scheduled::size(0, 60))?);
        let rng = Rng::new(setting("RUTTER_SEED", 1)?);
        Cluster::with_hosts(hosts.try_into()?, |cluster| run(cluster, rng, time))
    })
}
