//! How servers form a cluster, and which ones may not join.

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::cluster::{Cluster, Node, eventually, on_hosts, while_reading};
use blackbox::files::copy_directory;

use super::{has, has_no_leader, logs, register_web, write};
use crate::older_data::{fixture, is_served};

const JOIN: &str = "-join=10.0.77.1";

/// Starts a server under the name `consul`, with which it logs Consul's messages.
fn start_as_consul(node: &mut Node, flags: &[&str]) -> Result<()> {
    node.flags = vec![format!("-advertise={}", node.address)];
    let launch = node.launch()?.args(flags);
    let link = launch.dir().join("consul");
    std::os::unix::fs::symlink(rutter(), &link)?;
    node.start_by(&launch.program(&link))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_second_bootstrap_server_is_refused_and_loses_nothing() -> Result<()> {
    on_hosts(2, |cluster| {
        for node in &mut cluster.nodes {
            start_as_consul(node, &["-bootstrap"])?;
            write(node, "owner", &node.name)?;
        }
        let printed = [
            "==> WARNING: Bootstrap mode enabled! Do not enable unless necessary",
            "==> Consul agent running!",
            "Cluster Addr: 10.0.77.1 (LAN: 8301, WAN: 8302)",
            "EventMemberJoin: n1",
            "cluster leadership acquired",
            "New leader elected: n1",
            "member 'n1' joined, marking health alive",
            "Synced service 'consul'",
        ];
        logs(&cluster.nodes[0], &printed)?;
        cluster.nodes[1].cli().run(&["join", "10.0.77.1"])?;
        for node in &cluster.nodes {
            logs(node, &["already has the data of another cluster"])?;
            has(node, "owner", &node.name)?;
            write(node, "later", "1")?;
            ensure!(node.voters()? == [node.name.clone()], "{:?}", node.voters());
            ensure!(node.passing("consul")? == [node.name.clone()], "the other has rows");
        }
        // The remedy of the message.
        cluster.nodes[1].take().stop()?;
        cluster.nodes[1].move_data_away()?;
        cluster.nodes[1].start_with(&[JOIN])?;
        cluster.settled()?;
        has(&cluster.nodes[1], "owner", "n1")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn only_the_first_server_needs_the_expected_number() -> Result<()> {
    on_hosts(3, |cluster| {
        start_as_consul(&mut cluster.nodes[0], &["-bootstrap-expect=3"])?;
        start_as_consul(&mut cluster.nodes[1], &[JOIN])?;
        logs(&cluster.nodes[0], &["waiting for servers", "expected=3 found=2"])?;
        has_no_leader(&cluster.nodes[0].http().put("/v1/kv/early", "1")?)?;
        has_no_leader(&cluster.nodes[1].http().get("/v1/catalog/nodes")?)?;
        ensure!(cluster.nodes[0].leader()?.is_empty(), "two servers have elected a leader");

        start_as_consul(&mut cluster.nodes[2], &[JOIN])?;
        let leader = cluster.settled()?;
        logs(&cluster.nodes[0], &["Attempting bootstrap with nodes: ["])?;
        let all: String = cluster.nodes.iter().map(|n| n.server().process.output()).collect();
        for node in &cluster.nodes {
            let alive = format!("member '{}' joined, marking health alive", node.name);
            ensure!(all.contains(&alive), "no server has logged: {alive}");
            logs(node, &[&format!("New leader elected: {}", cluster.nodes[leader].name)])?;
            let dug = node.server().dig("consul.service.consul")?;
            ensure!(dug.data() == ["10.0.77.1", "10.0.77.2", "10.0.77.3"], "{dug:?}");
            node.http().get("/v1/kv/early")?.expect_status(404)?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn containers_behind_dnat_form_a_cluster_and_survive_the_leader() -> Result<()> {
    on_hosts(3, |cluster| {
        for node in &mut cluster.nodes {
            node.use_container()?;
            node.flags.push(format!("-advertise={}", node.address));
        }
        let leader = cluster.start_all()?;
        write(&cluster.nodes[leader], "before", "1")?;
        cluster.nodes[leader].lose_power(0)?;
        let [one, other] = cluster.others(leader);
        write(&cluster.nodes[one], "after", "2")?;
        has(&cluster.nodes[other], "before", "1")?;
        cluster.start_all()?;
        has(&cluster.nodes[leader], "after", "2")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_that_starts_too_early_does_not_wait_for_the_whole_interval() -> Result<()> {
    on_hosts(2, |cluster| {
        cluster.nodes[1].start_with(&[JOIN, "-retry-interval=1h", "-retry-max=2"])?;
        logs(&cluster.nodes[1], &["no node could be joined"])?;
        cluster.nodes[0].start_with(&["-bootstrap"])?;
        cluster.settled().map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn servers_with_a_wrong_key_name_or_datacenter_are_refused() -> Result<()> {
    const KEY: &str = "-encrypt=MDEyMzQ1Njc4OWFiY2RlZg==";
    const OTHER_KEY: &str = "-encrypt=ZmVkY2JhOTg3NjU0MzIxMA==";
    on_hosts(2, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap", KEY])?;
        let cases: [(&[&str], &str); 4] = [
            (&[OTHER_KEY], "key"),
            (&[], "key"),
            (&[KEY, "-node=N1"], "name"),
            (&[KEY, "-datacenter=dc2"], "datacenter"),
        ];
        for (flags, cause) in cases {
            cluster.nodes[1].start_with(flags)?;
            let refused = cluster.nodes[1].http().put("/v1/agent/join/10.0.77.1", "")?;
            let text = refused.expect_status(500)?.text();
            ensure!(text.contains(cause), "{flags:?}: {text}");
            let members = cluster.nodes[0].http().get_json("/v1/agent/members")?;
            ensure!(members[1].is_null(), "{flags:?}: {members}");
            cluster.nodes[1].wipe()?;
        }
        cluster.nodes[1].start_with(&[KEY, JOIN])?;
        cluster.settled().map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn data_of_the_first_release_grows_to_three_servers_once_that_is_allowed() -> Result<()> {
    on_hosts(3, |cluster| {
        let data = cluster.nodes[0].data();
        copy_directory(&fixture(1).join("data"), &data)?;
        cluster.nodes[0].start_with(&["-bootstrap-expect=1"])?;
        for node in &mut cluster.nodes[1..] {
            node.start_with(&[JOIN, "-retry-interval=200ms"])?;
            logs(node, &["no node could be joined"])?;
        }
        ensure!(cluster.nodes[0].voters()? == ["n1"], "an upgrade has opened the server");

        cluster.nodes[0].cli().output(&["operator", "allow-join"])?;
        cluster.settled()?;
        cluster.nodes[0].take().kill()?;
        cluster.leader_of(&[1, 2])?;
        is_served(cluster.nodes[2].server(), 1, |path| path.contains("/far"))?;
        is_served(cluster.nodes[1].server(), 1, |path| path.contains("/health/service/"))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_single_server_serves_all_reads_while_it_grows() -> Result<()> {
    on_hosts(3, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap-expect=1"])?;
        eventually("a registration", || register_web(&cluster.nodes[0]))?;
        while_reading(cluster, &[0], "consistent", Cluster::start_all).map(drop)
    })
}
