//! Recovery by `peers.json`, and servers that read different formats.
//!
//! The older version is this program with `max_format`: like one, it publishes that format, ends at a newer entry, and
//! does not open a newer directory.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually};
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use serde_json::{Value, json};

use super::upgrade::{make_leader, roll};
use super::{has, put, register_web, save};

fn write_peers(node: &Node, peers: &[Value]) -> Result<()> {
    fs::create_dir_all(node.data().join("raft"))?;
    Ok(fs::write(node.data().join("raft/peers.json"), json!(peers).to_string())?)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_servers_of_peers_json_go_on_with_the_data_of_the_first() -> Result<()> {
    on_own_machine(TOOLS, || {
        Cluster::with_three(|cluster| {
            put(cluster.nodes[0].server(), "colour", "red")?;
            cluster.settled()?;
            let mut peers = Vec::new();
            for node in &cluster.nodes[..2] {
                let id = fs::read_to_string(node.data().join("node-id"))?;
                peers.push(json!({ "id": id.trim(), "address": node.server_address(), "non_voter": false }));
            }
            cluster.nodes[2].wipe()?;
            (0..2).try_for_each(|nth| cluster.nodes[nth].take().stop())?;

            write_peers(&cluster.nodes[0], &peers[1..])?;
            let (status, output) = cluster.nodes[0].launch()?.run()?;
            ensure!(!status.success() && output.contains("does not list this server"), "{output}");
            (0..2).try_for_each(|nth| write_peers(&cluster.nodes[nth], &peers))?;
            // The second one creates no empty cluster, although it starts first and may create one alone.
            cluster.nodes[1].start_with(&["-bootstrap-expect=1"])?;
            cluster.nodes[0].start()?;
            cluster.start_all()?;
            for node in &cluster.nodes {
                has(node.server(), "colour", Some("red"))?;
                ensure!(!node.data().join("raft/peers.json").exists(), "the file is left");
            }
            ensure!(cluster.nodes[1].data().join("raft/before-recovery-1/identity").exists());
            put(cluster.nodes[2].server(), "colour", "blue")
        })
    })
}

fn older(node: &Node) -> Result<Launch> {
    Ok(node.launch()?.hcl("max_format = 9"))
}

#[test]
#[ignore = "full tier: other programs"]
fn servers_are_upgraded_and_taken_back_under_load() -> Result<()> {
    on_own_machine(TOOLS, || {
        Cluster::with_hosts(3, |cluster| {
            for node in &mut cluster.nodes {
                node.start_by(&older(node)?)?;
            }
            cluster.settled()?;
            register_web(cluster.nodes[0].server(), "10.0.0.1")?;
            for nth in 0..3 {
                let newer = cluster.nodes[nth].launch()?;
                roll(cluster, nth, &newer)?;
                if nth == 1 {
                    refuses_a_restore(cluster)?;
                }
            }
            for nth in (0..3).rev() {
                let older = older(&cluster.nodes[nth])?;
                roll(cluster, nth, &older)?;
            }
            Ok(())
        })
    })
}

/// While `n3` is older, a newer leader writes no entry of the new format.
fn refuses_a_restore(cluster: &Cluster) -> Result<()> {
    let first = &cluster.nodes[0];
    let second = cluster.nodes[1].server();
    let archive = save(second)?;
    eventually("a refusal by the first server", || {
        make_leader(first)?;
        let response = second.client().put("/v1/snapshot", &archive)?;
        assert_eq!(response.status, 500, "it was restored");
        ensure!(
            response.text().contains("the server n3 reads only up to 9"),
            "{}",
            response.text()
        );
        Ok(())
    })
}

#[test]
fn a_new_format_is_used_once_all_servers_read_it_and_then_keeps_older_ones_out() -> Result<()> {
    let newer = Launch::durable().args(&["-node", "s1"]);
    let pinned = |launch: &Launch| launch.clone().hcl("max_format = 9");
    let server = pinned(&newer).start()?;
    let archive = save(&server)?;
    let refused = server.client().put("/v1/snapshot", &archive)?.text();
    ensure!(refused.contains("it needs format 12, and the leader reads only up to 9"), "{refused}");
    server.stop()?;
    let server = newer.start()?;
    server.client().put_ok("/v1/snapshot", &archive)?;

    let joining =
        Launch::bare(&["agent", "-server", "-data-dir=data", "-node=s2", "-bind=127.0.0.1"]);
    let joining = joining.args(&["-http-port=0", "-dns-port=0", "-server-port=0", "-join"]);
    let _older = pinned(&joining.args(&[server.gossip.to_string()])).listen()?;
    server.process.wait_for_output(&["s2 reads only up to version 9"])?;
    server.stop()?;
    let (status, output) = pinned(&newer).run()?;
    ensure!(!status.success() && output.contains("format version 12"), "{output}");
    Ok(())
}
