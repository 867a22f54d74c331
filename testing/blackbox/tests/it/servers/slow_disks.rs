//! Real servers whose syncs take longer than an election timeout.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually};
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::sync_delay::SyncDelay;
use serde_json::json;

use super::write;

/// Longer than the 1.5 s after which these servers give up on their leader.
const SLOW: Duration = Duration::from_millis(1600);

/// The multiplier keeps a busy machine from causing an election.
const SETTINGS: &str = r#"-hcl=session_ttl_min = "1s" performance { raft_multiplier = 2 }"#;

fn leader_changes(node: &Node) -> usize {
    node.server().process.output().matches("leadership changed").count()
}

#[test]
#[ignore = "full tier: other programs"]
fn slow_disks_are_reported_while_the_leader_stays_and_sessions_expire() -> Result<()> {
    on_own_machine(TOOLS, || {
        Cluster::with_hosts(3, |cluster| {
            let delay = SyncDelay::new()?;
            for node in &mut cluster.nodes {
                node.flags.push(SETTINGS.to_owned());
                node.env
                    .extend(delay.env()?.map(|(name, value)| (name, value.display().to_string())));
            }

            let leader = cluster.start_all()?;
            let leader = &cluster.nodes[leader];
            let session = json!({ "TTL": "3s" }).to_string();
            leader.http().put_ok("/v1/session/create", &session)?;
            let changes = leader_changes(leader);

            // These fill a file of the log, so each server also syncs its directory.
            delay.set(SLOW)?;
            for _ in 0..5 {
                write(leader, "large", &"x".repeat(500_000))?;
            }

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
    })
}
