//! Real servers whose syncs take longer than an election timeout.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::findings::Finding;
use blackbox::sync_delay::SyncDelay;
use serde_json::json;

use super::write;

/// Longer than the 1.5 s after which these servers give up on their leader.
const SLOW: Duration = Duration::from_millis(1600);

/// The multiplier keeps a busy machine from causing an election.
const SETTINGS: &str = r#"-hcl=session_ttl_min = "1s" performance { raft_multiplier = 2 }"#;

fn subject_to(node: &mut Node, delay: &SyncDelay) -> Result<()> {
    node.flags.push(SETTINGS.to_owned());
    node.env.extend(delay.env()?.map(|(name, value)| (name, value.display().to_string())));
    Ok(())
}

/// Makes each server start a new file, for which it also syncs its directory.
fn fill_a_file_of_the_log(at: &Node) -> Result<()> {
    (0..5).try_for_each(|_| write(at, "large", &"x".repeat(500_000)))
}

fn leader_changes(node: &Node) -> usize {
    node.server().process.output().matches("leadership changed").count()
}

#[test]
#[ignore = "full tier: other programs"]
fn slow_disks_are_reported_while_the_leader_stays_and_sessions_expire() -> Result<()> {
    on_hosts(3, |cluster| {
        let delay = SyncDelay::new()?;
        for node in &mut cluster.nodes {
            subject_to(node, &delay)?;
        }

        let leader = cluster.start_all()?;
        let leader = &cluster.nodes[leader];
        let session = json!({ "TTL": "3s" }).to_string();
        leader.http().put_ok("/v1/session/create", &session)?;
        let changes = leader_changes(leader);

        delay.set(SLOW)?;
        fill_a_file_of_the_log(leader)?;

        eventually("the end of the session", || {
            let sessions = leader.http().get_json("/v1/session/list")?;
            ensure!(sessions.as_array().context("no list")?.is_empty(), "{sessions}");
            Ok(())
        })?;

        let finding = Finding::wait_for(&leader.cli(), "disk-slow", &[&leader.name])?;
        ensure!(leader_changes(leader) == changes, "the leader was deposed");

        finding.ends_by("faster disk", || {
            delay.set(Duration::ZERO)?;
            write(leader, "small", "x")
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_leader_whose_disk_hangs_while_it_starts_a_file_is_replaced() -> Result<()> {
    on_hosts(3, |cluster| {
        let delays = [SyncDelay::new()?, SyncDelay::new()?, SyncDelay::new()?];
        for (node, delay) in cluster.nodes.iter_mut().zip(&delays) {
            subject_to(node, delay)?;
        }

        let leader = cluster.start_all()?;
        let [follower, _] = cluster.others(leader);
        delays[leader].set(Duration::from_secs(600))?;

        fill_a_file_of_the_log(&cluster.nodes[follower])
    })
}
