//! The data directory of a server is copied, and each remedy of the messages is followed as it is written.

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, Node, eventually, on_hosts};
use blackbox::expect::{contains, has_length};
use blackbox::files::copy_directory;
use blackbox::findings::Finding;
use blackbox::server::Launch;

use super::{has, logs, write};

const IS_CLONE: &str = "this server is a clone of";
const JOIN: &str = "-retry-join=10.0.77.1";

/// Copies the data of a node, which is stopped for it.
fn copy(cluster: &mut Cluster, from: usize, to: usize) -> Result<()> {
    cluster.nodes[from].take().stop()?;
    copy_directory(&cluster.nodes[from].data(), &cluster.nodes[to].data())
}

/// Requires that a server exits with these words, and returns its output.
fn is_refused(launch: &Launch, words: &[&str]) -> Result<String> {
    let (status, output) = launch.run()?;
    ensure!(status.code() == Some(1), "{status}: {output}");
    contains(&output, words).map(|()| output)
}

/// Waits until a running server has exited as a clone.
fn stops(node: &mut Node) -> Result<()> {
    logs(node, &[IS_CLONE])?;
    let status = node.take().process.wait_end(blackbox::wait::SOON)?;
    ensure!(status.code() == Some(1), "{status}");
    Ok(())
}

#[test]
fn a_log_does_not_get_another_node_id() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    server.client().put_ok("/v1/kv/key", "1")?;
    server.stop()?;
    let data = launch.dir().join("data");
    let with_id = |id: &str| Launch::durable_at(&data).args(&["-node-id", id]);
    let output =
        is_refused(&with_id("11111111-1111-1111-1111-111111111111"), &["set node_id to that ID"])?;
    let id = &output.split_once("the node with the ID ").context("no ID")?.1[..36];
    with_id(id).start()?.stop()?;
    fs::remove_file(data.join("node-id"))?;
    is_refused(&launch, &["nothing changed", "write that ID into"])?;
    fs::write(data.join("node-id"), id)?;
    launch.start()?.client().get("/v1/kv/key")?.expect_status(200).map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn clones_of_a_single_server_stop_and_become_new_servers_by_the_remedy() -> Result<()> {
    on_hosts(3, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap"])?;
        write(&cluster.nodes[0], "key", "1")?;
        copy(cluster, 0, 1)?;
        copy_directory(&cluster.nodes[0].data(), &cluster.nodes[2].data())?;
        cluster.nodes[0].start()?;
        // It has no address to join.
        cluster.nodes[1].flags = vec!["-bootstrap".into()];
        is_refused(&cluster.nodes[1].launch()?, &[IS_CLONE, "n1 at 10.0.77.1:8300"])?;
        let finding = Finding::wait_for(
            &cluster.nodes[0].cli(),
            "clone",
            &["n2 at 10.0.77.2:8300 is a clone"],
        )?;
        // Its configuration is a copy too.
        cluster.nodes[2].flags = vec!["-advertise=10.0.77.1".into(), "-node=n1".into()];
        cluster.cut(2, 0)?;
        cluster.nodes[2].start()?;
        cluster.heal()?;
        stops(&mut cluster.nodes[2])?;

        finding.ends_by("move its data directory away, and start it without -bootstrap", || {
            cluster.nodes[0].take().stop()?;
            for clone in &mut cluster.nodes[1..] {
                is_refused(&clone.launch()?, &[IS_CLONE, "move its data directory away"])?;
                clone.move_data_away()?;
                clone.flags = vec![JOIN.into()];
            }
            cluster.start_all()
        })?;
        has(&cluster.nodes[2], "key", "1")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_original_that_returns_after_its_copy_has_taken_over_stops() -> Result<()> {
    on_hosts(4, |cluster| {
        (0..3).try_for_each(|nth| cluster.nodes[nth].start())?;
        cluster.settled()?;
        copy(cluster, 2, 3)?;
        cluster.nodes[3].start()?;
        cluster.settled()?;
        write(&cluster.nodes[3], "key", "1")?;
        is_refused(&cluster.nodes[2].launch()?, &[IS_CLONE, "delete the file `clone`"])?;

        cluster.nodes[3].take().stop()?;
        cluster.nodes[3].move_data_away()?;
        fs::remove_file(cluster.nodes[2].data().join("clone"))?;
        cluster.start_all()?;
        has(&cluster.nodes[2], "key", "1")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_clone_that_does_not_reach_its_original_is_accepted_by_no_other_server() -> Result<()> {
    on_hosts(4, |cluster| {
        (0..3).try_for_each(|nth| cluster.nodes[nth].start())?;
        cluster.settled()?;
        copy(cluster, 2, 3)?;
        cluster.nodes[2].start()?;
        cluster.settled()?;
        cluster.cut(3, 2)?;
        cluster.nodes[3].start()?;
        logs(&cluster.nodes[3], &["has the identity of the one at 10.0.77.3:8300"])?;
        // The clone stops by itself, so no remedy is needed.
        drop(Finding::wait_for(
            &cluster.nodes[0].cli(),
            "clone",
            &["n4 at 10.0.77.4:8301 was rejected as a clone"],
        )?);
        ensure!(cluster.nodes[3].leader()?.is_empty(), "the clone has a leader");
        write(&cluster.nodes[2], "key", "1")?;
        cluster.heal()?;
        stops(&mut cluster.nodes[3])?;
        cluster.settled().map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_cloned_agent_joins_by_the_remedy() -> Result<()> {
    on_hosts(3, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap"])?;
        cluster.nodes[1..].iter_mut().for_each(Node::use_client_agent);
        cluster.nodes[1].start_with(&[JOIN])?;
        write(&cluster.nodes[1], "key", "1")?;
        copy(cluster, 1, 2)?;
        cluster.nodes[1].start()?;
        write(&cluster.nodes[1], "key", "2")?;
        cluster.nodes[2].start_with(&[JOIN])?;
        logs(&cluster.nodes[2], &["stop it, move that directory away"])?;
        cluster.nodes[2].take().stop()?;
        cluster.nodes[2].move_data_away()?;
        cluster.nodes[2].start()?;
        eventually("three healthy nodes", || {
            has_length(&cluster.nodes[2].http().get_json("/v1/health/state/passing")?, 3)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_removed_server_returns_by_the_remedy() -> Result<()> {
    on_hosts(3, |cluster| {
        let leader = cluster.start_all()?;
        let [removed, _] = cluster.others(leader);
        let address = format!("-address={}", cluster.nodes[removed].server_address());
        cluster.nodes[leader].cli().output(&["operator", "raft", "remove-peer", &address])?;
        let remedy = "stop it, move its data directory away and start it";
        logs(&cluster.nodes[removed], &[remedy])?;

        let name = cluster.nodes[removed].name.clone();
        let finding = Finding::wait_for(&cluster.nodes[leader].cli(), "not-in-log", &[&name])?;
        finding.ends_by(remedy, || {
            cluster.nodes[removed].take().stop()?;
            cluster.nodes[removed].move_data_away()?;
            cluster.start_all().map(drop)
        })
    })
}
