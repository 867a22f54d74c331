//! What operators do with a cluster: restart it, choose its leader, and remove servers.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Node, eventually, on_three_servers, while_reading};
use blackbox::expect::has_length;
use blackbox::wait::SOON;

use super::{has, register_web, write};

#[test]
#[ignore = "full tier: other programs"]
fn a_rolling_restart_fails_no_read_and_ends_no_session() -> Result<()> {
    on_three_servers(|cluster| {
        register_web(&cluster.nodes[0])?;
        for node in &cluster.nodes {
            node.http().put_ok("/v1/session/create", "")?;
        }
        let leader = cluster.settled()?;
        for nth in (leader..leader + 3).map(|nth| nth % 3) {
            let others = cluster.others(nth);
            let value = nth.to_string();
            while_reading(cluster, &others, "", |cluster| {
                cluster.nodes[nth].take().stop()?;
                cluster.nodes[others[0]].http().put_ok("/v1/kv/missed", &value)?;
                cluster.nodes[nth].start()?;
                let first = cluster.nodes[nth].http().get("/v1/kv/missed?raw&stale")?;
                ensure!(first.text() == value, "it serves before it has caught up: {first:?}");
                cluster.settled()
            })?;
        }
        let sessions = cluster.nodes[0].http().get_json("/v1/session/list")?;
        ensure!(sessions[2].is_object(), "{sessions}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn any_server_transfers_the_leader_and_removes_a_peer() -> Result<()> {
    on_three_servers(|cluster| {
        let old = cluster.settled()?;
        let [new, third] = cluster.others(old);
        let cli = cluster.nodes[third].cli();
        let peers = cli.output(&["operator", "raft", "list-peers"])?;
        let row = peers.lines().find(|row| row.starts_with(&cluster.nodes[new].name));
        let id = row.and_then(|row| row.split_whitespace().nth(1)).context(peers.clone())?;
        cli.output(&["operator", "raft", "transfer-leader", "-id", id])?;
        ensure!(cluster.leader_of(&[0, 1, 2])? == new, "another server leads");

        cluster.nodes[old].take().kill()?;
        let address = cluster.nodes[old].server_address();
        cli.output(&["operator", "raft", "remove-peer", "-address", &address])?;
        cluster.settled()?;
        write(&cluster.nodes[third], "key", "1")?;
        has(&cluster.nodes[new], "key", "1")
    })
}

/// Waits until `api` has this number of instances in the catalog, and of addresses in DNS.
fn serves(node: &Node, registered: usize, passing: usize) -> Result<()> {
    eventually("the instances of api", || {
        has_length(&node.http().get_json("/v1/catalog/service/api")?, registered)?;
        let dug = node.server().dig("api.service.consul")?;
        ensure!(dug.answer.len() == passing, "{dug:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn services_follow_their_node_when_it_fails_returns_and_leaves() -> Result<()> {
    on_three_servers(|cluster| {
        for node in &cluster.nodes {
            node.cli().output(&["services", "register", "-name=api", "-port=80"])?;
        }
        serves(&cluster.nodes[0], 3, 3)?;
        cluster.nodes[2].lose_power(0)?;
        serves(&cluster.nodes[0], 3, 2)?;
        let leader = cluster.start_all()?;
        serves(&cluster.nodes[0], 3, 3)?;

        cluster.nodes[leader].cli().output(&["leave"])?;
        ensure!(cluster.nodes[leader].take().process.wait_end(SOON)?.success());
        let [one, other] = cluster.others(leader);
        serves(&cluster.nodes[one], 2, 2)?;
        cluster.settled()?;
        cluster.start_all()?;
        serves(&cluster.nodes[one], 3, 3)?;

        cluster.nodes[other].take().kill()?;
        cluster.leader_of(&[leader, one])?;
        cluster.nodes[one].cli().output(&["force-leave", "-prune", &cluster.nodes[other].name])?;
        serves(&cluster.nodes[one], 2, 2)?;
        cluster.settled().map(drop)
    })
}
