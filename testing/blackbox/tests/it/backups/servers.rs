//! Recovery by `peers.json`, and servers that read different formats.
//!
//! The older version is this program with `max_format`: like one, it publishes that format, ends at a newer entry, and
//! does not open a newer directory.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts, on_three_servers};
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

use super::upgrade::make_leader;
use super::{has, put};
use crate::restarts::send_restart_signal;

fn write_peers(node: &Node, peers: &[Value]) -> Result<()> {
    fs::create_dir_all(node.data().join("raft"))?;
    Ok(fs::write(node.data().join("raft/peers.json"), json!(peers).to_string())?)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_servers_of_peers_json_go_on_with_the_data_of_the_first() -> Result<()> {
    on_three_servers(|cluster| {
        put(cluster.nodes[0].server(), "colour", "red")?;
        cluster.settled()?;
        let mut peers = Vec::new();
        for node in &cluster.nodes[..2] {
            let id = fs::read_to_string(node.data().join("node-id"))?;
            peers.push(
                json!({ "id": id.trim(), "address": node.server_address(), "non_voter": false }),
            );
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
}

/// A restore with ACLs is the write that needs format 22.
const ACLS: &str =
    r#"acl { enabled = true default_policy = "allow" tokens { initial_management = "root" } }"#;

/// The newest format of version 0.3.
const PINNED: &str = "max_format = 21";

/// Saves and restores a snapshot. Returns whether the restore has used format 22, by which it keeps the present tokens.
fn restores_in_format_22(server: &Server) -> Result<bool> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("backup").display().to_string();
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", "root");

    eventually("a snapshot", || cli.output(&["snapshot", "save", &file]))?;
    let ran = cli.run(&["snapshot", "restore", &file])?;
    ensure!(ran.code == 0, "{ran:?}");
    Ok(!ran.err.contains("valid again"))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_leader_writes_no_format_that_another_server_cannot_read() -> Result<()> {
    on_hosts(3, |cluster| {
        for (node, setting) in cluster.nodes.iter_mut().zip(["", "", PINNED]) {
            node.start_by(&node.launch()?.hcl(ACLS).hcl(setting))?;
        }
        cluster.settled()?;
        make_leader(&cluster.nodes[0])?;

        ensure!(!restores_in_format_22(cluster.nodes[0].server())?);
        cluster.settled().map(drop)
    })
}

#[test]
fn a_new_format_is_used_once_all_servers_read_it_and_then_keeps_older_ones_out() -> Result<()> {
    let launch = Launch::durable().args(&["-node", "s1"]).hcl(ACLS);
    let file = launch.dir().join("format.hcl");
    let launch = launch.args(&["-config-file"]).args(&[&file]);

    fs::write(&file, PINNED)?;
    let server = launch.start()?;
    ensure!(!restores_in_format_22(&server)?);
    server.stop()?;

    fs::write(&file, "")?;
    let server = launch.start()?;
    ensure!(restores_in_format_22(&server)?);

    let joining =
        Launch::bare(&["agent", "-server", "-data-dir=data", "-node=s2", "-bind=127.0.0.1"]);
    let joining = joining.args(&["-http-port=0", "-dns-port=0", "-server-port=0", "-join"]);
    let _older = joining.args(&[server.gossip.to_string()]).hcl(ACLS).hcl(PINNED).listen()?;
    server.process.wait_for_output(&["s2 reads only up to version 21"])?;

    fs::write(&file, PINNED)?;
    send_restart_signal(&server.process)?;
    server.process.wait_for_output(&["remove max_format = 21"])?;
    server.stop()?;

    let (status, output) = launch.run()?;
    ensure!(!status.success() && output.contains("format version 22"), "{output}");
    Ok(())
}

#[test]
fn a_max_format_below_what_this_version_writes_is_refused_with_the_step() -> Result<()> {
    let (status, output) = Launch::durable().hcl("max_format = 17").run()?;

    ensure!(!status.success() && output.contains("set it to 21 or remove it on all"), "{output}");
    Ok(())
}
