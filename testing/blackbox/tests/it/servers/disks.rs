//! Servers that lose power, and disks that are wiped, full or slow.
//!
//! `RUTTER_SOAK_KILLS` sets how often the leader is killed; `RUTTER_SEED` repeats the choices of a run.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, eventually, on_hosts, on_three_servers, while_reading};
use blackbox::files::copy_directory;
use blackbox::load::Load;
use nix::sys::signal::Signal;
use serde_json::json;
use testkit::scheduled;

use super::{has, register_web, write};
use crate::power_failures::setting;

/// Waits until the load's clients have made progress.
fn acknowledges(load: &Load, writes: usize) -> Result<()> {
    let enough = load.acknowledged() + writes;
    eventually("acknowledged writes", || {
        ensure!(load.acknowledged() >= enough, "{} of {enough}", load.acknowledged());
        Ok(())
    })
}

/// Kills the leader during writes at all servers. Each fifth time the two others lose power soon after it, so that
/// only synced data is left anywhere.
fn kill_the_leader(cluster: &mut Cluster, load: &Load, seed: u64) -> Result<()> {
    let all: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.server().http).collect();
    load.storm(&all, seed, seed.is_multiple_of(7), || {
        acknowledges(load, 30 + seed as usize % 40)?;
        let leader = cluster.leader_of(&[0, 1, 2])?;
        let others = cluster.others(leader);
        while_reading(cluster, &others, "stale", |cluster| {
            cluster.nodes[leader].lose_power(seed)?;
            write(&cluster.nodes[others[0]], "seed", &seed.to_string())
        })?;
        if seed.is_multiple_of(5) {
            let kill = |nth: &usize| cluster.nodes[*nth].server().process.signal(Signal::SIGKILL);
            others.iter().try_for_each(kill)?;
            others.iter().try_for_each(|nth| cluster.nodes[*nth].lose_power(0))?;
        }
        Ok(())
    })?;
    cluster.start_all()?;
    has(&cluster.nodes[0], "seed", &seed.to_string())?;
    load.verify(all[0]).map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn nothing_acknowledged_is_lost_when_leaders_lose_power() -> Result<()> {
    on_three_servers(|cluster| {
        let now = std::time::UNIX_EPOCH.elapsed()?.as_secs();
        let load = Load::default();
        let seed = setting("RUTTER_SEED").unwrap_or(now);
        register_web(&cluster.nodes[0])?;
        load.prepare(cluster.nodes[0].server().http)?;
        cluster.settled()?;
        let kills = setting("RUTTER_SOAK_KILLS").unwrap_or(scheduled::size(5, 20));
        for kill in 0..kills {
            let killed = kill_the_leader(cluster, &load, seed + kill);
            let refused = load.take_refused();
            killed.with_context(|| format!("kill {kill}, RUTTER_SEED={seed}; {refused:?}"))?;
        }
        println!("{kills} kills, {} writes acknowledged, none lost", load.acknowledged());
        Ok(())
    })
}

/// Writes a large value to the keys `large/0` to `large/9` until all servers have a snapshot. Returns the value.
fn write_until_snapshots(cluster: &Cluster) -> Result<String> {
    let value = "x".repeat(500_000);
    let mut written = 0;
    eventually("all servers to purge the beginning of their log", || {
        for _ in 0..10 {
            written += 1;
            write(&cluster.nodes[0], &format!("large/{}", written % 10), &value)?;
        }
        let first = "log/r-00_000_000_000_000_000_000.wal";
        ensure!(!cluster.nodes.iter().any(|node| node.data().join(first).exists()));
        Ok(())
    })?;
    ensure!(written > 10, "the first file of a log has another name");
    Ok(value)
}

/// A server that crashes while it installs a snapshot has the snapshot, and still its old log.
#[test]
#[ignore = "full tier: other programs"]
fn a_log_that_ends_before_the_snapshot_is_repaired() -> Result<()> {
    on_three_servers(|cluster| {
        let [crashed, other] = cluster.others(cluster.settled()?);
        let data = cluster.nodes[crashed].data();
        let earlier = tempfile::tempdir()?;
        cluster.nodes[crashed].take().stop()?;
        copy_directory(&data, earlier.path())?;
        cluster.start_all()?;
        let value = write_until_snapshots(cluster)?;
        cluster.nodes[crashed].take().stop()?;
        std::fs::remove_dir_all(data.join("log"))?;
        copy_directory(&earlier.path().join("log"), &data.join("log"))?;
        std::fs::copy(earlier.path().join("synced"), data.join("synced"))?;
        cluster.start_all()?;
        // Now the majority needs the repaired log.
        cluster.nodes[other].take().stop()?;
        write(&cluster.nodes[crashed], "after", "1")?;
        has(&cluster.nodes[crashed], "large/3", &value)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_wiped_leader_returns_under_its_name_and_receives_a_snapshot() -> Result<()> {
    on_three_servers(|cluster| {
        register_web(&cluster.nodes[0])?;
        let value = write_until_snapshots(cluster)?;
        let wiped = cluster.settled()?;
        let others = cluster.others(wiped);
        while_reading(cluster, &others, "stale", |cluster| {
            cluster.nodes[wiped].wipe()?;
            cluster.start_all()
        })?;
        // The majority needs the new server, with what it has synced of the snapshot.
        cluster.nodes[wiped].lose_power(0)?;
        cluster.nodes[others[0]].lose_power(0)?;
        cluster.nodes[wiped].start()?;
        write(&cluster.nodes[wiped], "after", "1")?;
        has(&cluster.nodes[wiped], "large/3", &value)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_with_an_older_copy_of_its_data_catches_up() -> Result<()> {
    on_three_servers(|cluster| {
        let [restored, other] = cluster.others(cluster.settled()?);
        let data = cluster.nodes[restored].data();
        let backup = tempfile::tempdir()?;
        cluster.nodes[restored].take().stop()?;
        copy_directory(&data, backup.path())?;
        cluster.start_all()?;
        write(&cluster.nodes[other], "later", "1")?;
        cluster.settled()?;
        cluster.nodes[restored].wipe()?;
        copy_directory(backup.path(), &cluster.nodes[restored].data())?;
        cluster.start_all()?;
        has(&cluster.nodes[restored], "later", "1")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn writes_go_on_when_the_disk_of_the_leader_fills() -> Result<()> {
    on_hosts(3, |cluster| {
        let small = &mut cluster.nodes[0];
        let data = small.data().display().to_string();
        small.host.run(&["mount", "--mkdir", "-t", "tmpfs", "-osize=96m", "tmpfs", &data])?;
        small.start_with(&["-bootstrap"])?;
        cluster.start_all()?;

        let fill = format!("cat /dev/zero > {data}/ballast; truncate -s -1M {data}/ballast");
        cluster.nodes[0].host.run(&["sh", "-c", &fill])?;
        let value = "x".repeat(100_000);
        for key in 0..30 {
            write(&cluster.nodes[1 + key % 2], &format!("full/{key}"), &value)?;
        }
        let mut full = cluster.nodes[0].take().process;
        let status = full.wait_end(blackbox::wait::SOON)?;
        let output = full.output();
        ensure!(status.code() == Some(1) && output.contains("space"), "{status}\n{output}");

        cluster.nodes[0].host.run(&["rm", &format!("{data}/ballast")])?;
        cluster.start_all()?;
        (0..30).try_for_each(|key| has(&cluster.nodes[0], &format!("full/{key}"), &value))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_large_entry_is_replicated_to_disks_that_are_slower_than_a_heartbeat() -> Result<()> {
    on_hosts(3, |cluster| {
        let limits = json!({ "limits": { "kv_max_value_size": 4 << 20 } });
        for node in &mut cluster.nodes {
            node.env.push(("SHIM_SYNC_US", "120000".to_owned()));
            node.start_by(&node.launch()?.config(&limits))?;
        }
        let [one, other] = cluster.others(cluster.settled()?);
        let value = "x".repeat(4 << 20);
        write(&cluster.nodes[one], "large", &value)?;
        cluster.settled()?;
        has(&cluster.nodes[other], "large", &value)
    })
}
