//! One wrong clock changes nothing, and a cluster whose time is wrong has a way back.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use blackbox::clock::{DAY, WallClock};
use blackbox::cluster::{Cluster, Node, eventually, on_hosts};
use blackbox::findings::Finding;
use serde_json::{Value, json};

use super::{logs, write};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

/// Gives each node ACLs, the authority, and a clock of its own that is so many days ahead.
fn prepare(cluster: &mut Cluster, days: [i64; 4]) -> Result<Vec<WallClock>> {
    cluster.nodes[3].use_client_agent();
    let prepare = |(node, days): (&mut Node, i64)| {
        let tokens = format!(r#"tokens {{ initial_management = "{ROOT}" }}"#);
        node.flags
            .push(format!("-hcl=acl {{ enabled = true {tokens} }} connect {{ enabled = true }}"));
        let clock = node.use_clock()?;
        clock.set(days * DAY).map(|()| clock)
    };
    cluster.nodes.iter_mut().zip(days).map(prepare).collect()
}

fn token_for_an_hour(at: &Node) -> Result<Value> {
    let path = format!("/v1/acl/token?token={ROOT}");
    let body = json!({ "ExpirationTTL": "1h" });
    eventually("a token", || at.http().put_ok(&path, body.to_string())?.json())
}

fn read_self(at: &Node, token: &Value) -> Result<Value> {
    let secret = token["SecretID"].as_str().context("no secret")?;
    at.http().get_json(&format!("/v1/acl/token/self?token={secret}"))
}

/// Requires that a time is within a few minutes of so many seconds from now.
fn is_in(time: &Value, seconds: u64) -> Result<()> {
    let text = time.as_str().with_context(|| format!("no time: {time}"))?;
    let parsed = std::process::Command::new("date").args(["+%s", "-d", text]).output()?.stdout;
    let found: u64 = String::from_utf8(parsed)?.trim().parse()?;
    ensure!(found.abs_diff(UNIX_EPOCH.elapsed()?.as_secs() + seconds) < 300, "{text}");
    Ok(())
}

/// Requires that the history, a new token and a new certificate have the present time at this node.
fn has_right_time(at: &Node, service: &str) -> Result<()> {
    write(at, "key", service)?;
    is_in(&token_for_an_hour(at)?["CreateTime"], 0)?;
    let history = at.http().get_json("/v1/rutter/history?since=10m")?;
    let entries = history["Rows"].as_array().filter(|all| !all.is_empty());
    entries
        .with_context(|| history.to_string())?
        .iter()
        .try_for_each(|it| is_in(&it["Time"], 0))?;
    is_in(&at.http().get_json(&format!("/v1/agent/connect/ca/leaf/{service}"))?["ValidAfter"], 0)
}

fn make_leader(cluster: &Cluster, nth: usize) -> Result<()> {
    let id = std::fs::read_to_string(cluster.nodes[nth].data().join("node-id"))?;
    eventually("the transfer", || {
        // It fails if that server leads already.
        let ran = cluster.nodes[nth].cli().run(&[
            "operator",
            "raft",
            "transfer-leader",
            "-id",
            id.trim(),
        ])?;
        ensure!(cluster.leader_of(&[0, 1, 2])? == nth, "{ran:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_leader_and_an_agent_with_wrong_clocks_use_the_time_of_the_others() -> Result<()> {
    on_hosts(4, |cluster| {
        let clocks = prepare(cluster, [30, 0, 0, -30])?;
        cluster.start_all()?;
        let token = token_for_an_hour(&cluster.nodes[1])?;
        for (round, (days, restarts)) in
            [(30, false), (-30, false), (-400, true), (400, true)].into_iter().enumerate()
        {
            clocks[0].set(days * DAY)?;
            clocks[3].set(-days * DAY)?;
            if restarts {
                cluster.nodes[0].take().stop()?;
                cluster.start_all()?;
            }
            make_leader(cluster, 0)?;
            for node in [&cluster.nodes[0], &cluster.nodes[3]] {
                has_right_time(node, &format!("web{round}"))?;
                read_self(node, &token)?;
            }
        }
        logs(&cluster.nodes[0], &["this clock differs"])?;
        let finding =
            Finding::wait_for(&cluster.nodes[1].cli(), "clock", &["n1", "34560000 s ahead"])?;
        // An agent's clock is reported at the servers too.
        drop(Finding::wait_for(&cluster.nodes[1].cli(), "clock", &["clock of n4"])?);
        finding.ends_by("synchronize the clocks of all hosts", || {
            clocks.iter().try_for_each(|clock| clock.set(0))
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_operator_brings_the_time_of_a_cluster_back_from_the_future() -> Result<()> {
    on_hosts(4, |cluster| {
        let clocks = prepare(cluster, [30; 4])?;
        cluster.start_all()?;
        let token = token_for_an_hour(&cluster.nodes[3])?;
        clocks.iter().try_for_each(|clock| clock.set(0))?;
        let cli = cluster.nodes[3].cli();
        let finding = Finding::wait_for(&cli, "log-time", &["cluster's time is 259"])?;
        std::thread::scope(|scope| {
            let reset = scope.spawn(|| finding.ends_by_its_command());
            while !reset.is_finished() {
                cluster
                    .nodes
                    .iter()
                    .try_for_each(|it| it.http().put_ok("/v1/kv/load", "1").map(drop))?;
            }
            reset.join().expect("it does not panic")
        })?;
        is_in(&read_self(&cluster.nodes[3], &token)?["ExpirationTime"], 3600)?;
        for nth in 0..3 {
            make_leader(cluster, nth)?;
            has_right_time(&cluster.nodes[nth], "web")?;
        }
        (0..3).try_for_each(|nth| cluster.nodes[nth].take().kill())?;
        cluster.start_all()?;
        has_right_time(&cluster.nodes[3], "db")
    })
}
