//! A rolling upgrade of three servers and an agent, and its reversal.
//!
//! `cargo xtask soak upgrade` builds the last release and names it in `RUTTER_OLDER_BIN`. Without that, both versions are
//! this program, and the test is one of rolling restarts.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use blackbox::binary::{self, rutter};
use blackbox::cluster::{CLIENT, Cluster, Node, TOOLS, eventually, on_hosts, while_reading};
use blackbox::expect::has_field;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use fakes::Marathon;
use serde_json::{Value, json};
use testkit::scheduled;

use super::{has, put, register_web, save, while_writing};

/// The host of the client agent.
const AGENT: usize = 3;

const FLAGS: [&str; 2] = [
    "-encrypt=MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=",
    "-hcl=leave_on_terminate = false connect { enabled = true }",
];

/// What [`fill`] stores, and must never change.
const STORED: &[&str] = &[
    "/v1/kv/lock",
    "/v1/session/list",
    "/v1/query",
    "/v1/catalog/service/web",
    "/v1/connect/ca/roots",
];

#[test]
#[ignore = "full tier: other programs"]
fn three_servers_and_an_agent_are_upgraded_and_taken_back() -> Result<()> {
    on_own_machine(TOOLS, || {
        let older = binary::older().unwrap_or_else(|| rutter().into());
        Cluster::with_hosts(4, |cluster| {
            cluster.nodes[AGENT].use_client_agent();
            for node in &mut cluster.nodes {
                node.flags.extend(FLAGS.map(str::to_owned));
                node.start_by(&node.launch()?.program(&older))?;
            }
            cluster.settled()?;
            fill(&cluster.nodes[AGENT])?;
            let before = stored(&cluster.nodes[0])?;
            let backup = save(cluster.nodes[0].server())?;
            let mut written = Vec::new();
            // The agent is last both times, so each version of it meets servers of the other one only.
            for program in [rutter(), &older] {
                for nth in 0..=AGENT {
                    written.extend(replace(cluster, nth, program)?);
                    cluster
                        .nodes
                        .iter()
                        .try_for_each(|node| has_everything(node, &before, &written))?;
                }
            }
            let newer = Launch::durable().start()?;
            newer.client().put_ok("/v1/snapshot", backup)?;
            has(&newer, "lock", Some("held"))
        })
    })
}

/// The leases and the apps of format 16 appear while the agent still has the older version.
#[test]
#[ignore = "full tier: other programs"]
fn three_servers_and_an_agent_follow_marathon_throughout_the_upgrade() -> Result<()> {
    on_own_machine(TOOLS, || {
        let older = binary::older().unwrap_or_else(|| rutter().into());

        Cluster::with_hosts(4, |cluster| {
            let marathon = Marathon::recorded_at((CLIENT, 0).into(), 1)?;
            let source = format!(
                r#"-hcl=source "marathon" "main" {{ urls = [{:?}] resync = "5s" }}"#,
                marathon.url()
            );
            marathon.edit(Vec::clear);

            cluster.nodes[AGENT].use_client_agent();
            for node in &mut cluster.nodes {
                node.flags.push(source.clone());
                node.start_by(&node.launch()?.program(&older))?;
            }
            cluster.settled()?;

            for nth in 0..=AGENT {
                if nth == AGENT {
                    eventually("a lease that is renewed", || {
                        let report = cluster.nodes[0].http().get_json("/v1/rutter/sources")?;
                        has_field(&report, "/0/HolderState", "working")
                    })?;
                }
                follows_a_new_version(cluster, &marathon, nth)?;

                cluster.nodes[nth].take().stop()?;
                cluster.nodes[nth].start()?;
                cluster.whole()?;
            }

            follows_a_new_version(cluster, &marathon, AGENT + 1)
        })
    })
}

/// Replaces the only app of Marathon and its task, and waits until every node has the new task in its own rows.
fn follows_a_new_version(cluster: &Cluster, marathon: &Marathon, number: usize) -> Result<()> {
    let version = format!("2024-01-05T08:00:0{number}.001Z");
    let port = 31_000 + number;
    let task = json!({
        "id": format!("web.{number}"), "appId": "/web", "version": version,
        "host": "10.1.0.1", "ports": [port], "state": "TASK_RUNNING",
    });
    let app = json!({
        "id": "/web", "version": version, "instances": 1, "portDefinitions": [{ "port": 10_000 }], "tasks": [task],
    });
    marathon.edit(|apps| *apps = vec![app]);

    cluster.nodes.iter().try_for_each(|node| {
        eventually(&format!("port {port} at {}", node.name), || {
            let entries = node.http().get_json("/v1/health/service/web?passing&stale")?;
            ensure!(entries[0]["Service"]["Port"] == port && entries[1].is_null(), "{entries}");
            Ok(())
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn no_write_at_an_agent_fails_while_its_servers_restart() -> Result<()> {
    on_hosts(4, |cluster| {
        cluster.nodes[AGENT].use_client_agent();
        cluster.start_all()?;
        put(cluster.nodes[AGENT].server(), "ready", "")?;
        for nth in [0, 1, 2].repeat(scheduled::size(1, 3)) {
            let stop = |cluster: &mut Cluster| cluster.nodes[nth].take().stop();
            let written = while_writing(cluster, &[AGENT; 16], stop)?;
            cluster.start_all()?;
            has_keys(&cluster.nodes[nth], &written)?;
        }
        Ok(())
    })
}

fn fill(agent: &Node) -> Result<()> {
    let mut http = agent.http();
    put(agent.server(), "lock", "free")?;
    register_web(agent.server(), "10.0.0.1")?;
    let own = json!({ "Name": "own", "Check": { "TTL": "1h" } });
    http.register_service(&own)?;
    http.put_ok("/v1/agent/check/pass/service:own", "")?;
    let session = http.create_session(&json!({ "Node": "outside", "NodeChecks": [] }))?;
    ensure!(http.put_ok(&format!("/v1/kv/lock?acquire={session}"), "held")?.json()? == true);
    let query = json!({ "Name": "nearest", "Service": { "Service": "web" } });
    http.send("POST", "/v1/query", query.to_string().as_bytes())?.expect_status(200)?;
    eventually("a certificate", || http.get_json("/v1/agent/connect/ca/leaf/own").map(drop))
}

fn stored(node: &Node) -> Result<Vec<Value>> {
    STORED.iter().map(|path| node.http().get_json(path)).collect()
}

fn has_everything(node: &Node, before: &[Value], written: &[String]) -> Result<()> {
    let now = stored(node)?;
    ensure!(now == before, "{} has {now:#?} instead of {before:#?}", node.name);
    eventually("the agent's own service", || node.passing("own")?.pop().context("none passes"))?;
    has_keys(node, written)
}

/// Replaces the program of a node, and then lets each server lead while all nodes write. Returns the keys written.
fn replace(cluster: &mut Cluster, nth: usize, program: &Path) -> Result<Vec<String>> {
    let launch = cluster.nodes[nth].launch()?.program(program);
    let mut written = roll(cluster, nth, &launch)?;
    let running = program_of(&cluster.nodes[nth])?;
    ensure!(running == program.canonicalize()?, "{} runs", running.display());
    for leader in 0..AGENT {
        written.extend(while_writing(cluster, &[0, 1, 2, AGENT], |cluster| {
            make_leader(&cluster.nodes[leader])
        })?);
    }
    println!("{} runs {}: {} writes", cluster.nodes[nth].name, running.display(), written.len());
    Ok(written)
}

fn program_of(node: &Node) -> Result<PathBuf> {
    Ok(fs::read_link(format!("/proc/{}/exe", node.server().process.pid()))?)
}

/// Restarts a node, while clients write and read at all others without a failure. Returns the keys written.
pub fn roll(cluster: &mut Cluster, nth: usize, launch: &Launch) -> Result<Vec<String>> {
    let others: Vec<usize> = (0..cluster.nodes.len()).filter(|other| *other != nth).collect();
    let written = while_reading(cluster, &others, "", |cluster| {
        while_writing(cluster, &others, |cluster| {
            cluster.nodes[nth].take().stop()?;
            cluster.nodes[nth].start_by(launch)
        })
    })?;
    cluster.settled()?;
    has_keys(&cluster.nodes[nth], &written)?;
    Ok(written)
}

fn has_keys(node: &Node, written: &[String]) -> Result<()> {
    let keys: BTreeSet<String> =
        serde_json::from_value(node.http().get_json("/v1/kv/load/?keys")?)?;
    ensure!(written.iter().all(|key| keys.contains(key)), "an acknowledged write is lost");
    Ok(())
}

/// Transfers the leadership to a server.
pub fn make_leader(node: &Node) -> Result<()> {
    let id = fs::read_to_string(node.data().join("node-id"))?;
    eventually("the transfer", || {
        if node.leader()? != node.server_address() {
            node.cli().output(&["operator", "raft", "transfer-leader", "-id", id.trim()])?;
        }
        ensure!(node.leader()? == node.server_address(), "another server leads");
        Ok(())
    })
}
