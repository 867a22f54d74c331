//! Servers that have another address in the WAN pool, are kept out of it, or were forgotten by it.

use super::{FAST, knows, resolves};
use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::expect::contains;
use blackbox::findings::{Finding, entries};

const JOIN_FIRST: &str = "-retry-join=10.0.77.1";

fn add_address(node: &Node, address: &str) -> Result<String> {
    node.host.run(&["ip", "address", "add", &format!("{address}/24"), "dev", "eth0"])
}

fn lists(node: &Node, row: &str) -> Result<()> {
    eventually(row, || contains(&node.cli().output(&["members", "-wan"])?, &[row]))
}

#[test]
#[ignore = "full tier: other programs"]
fn every_server_finds_another_datacenter_whatever_its_wan_port() -> Result<()> {
    on_hosts(4, |cluster| {
        for (nth, address) in [(0, "10.0.77.11"), (1, "10.0.77.12")] {
            let node = &mut cluster.nodes[nth];
            add_address(node, address)?;
            node.flags.extend([
                format!("-advertise={}", node.address),
                format!("-serf-wan-bind={address}"),
                format!("-advertise-wan={address}"),
            ]);
        }

        let [first, blocked, portless, far] = &mut cluster.nodes[..] else { unreachable!() };
        blocked.host.nft(
            "table ip wan { chain input { type filter hook input priority 0; tcp dport 8302 reject; }; \
             chain output { type filter hook output priority 0; tcp dport 8302 reject; }; }",
        )?;
        portless.flags.push("-serf-wan-port=-1".to_owned());
        first.start()?;
        far.start_with(&["-bootstrap", "-datacenter=dc2", "-retry-join-wan=10.0.77.11"])?;
        blocked.start()?;
        portless.start()?;

        for node in [&*first, blocked, portless] {
            resolves(node.server(), "consul.service.dc2.consul", "10.0.77.4")?;
        }

        Finding::wait_for(
            &first.cli(),
            "datacenter",
            &["cannot join the server n2 at 10.0.77.12:8302"],
        )?
        .ends_by("allow UDP and TCP", || blocked.host.nft("delete table ip wan"))?;
        lists(far, "10.0.77.12:8302  alive")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn datacenters_that_gossip_has_forgotten_meet_again_unless_one_is_removed() -> Result<()> {
    on_hosts(2, |cluster| {
        let timing = r#"-hcl=reconnect_timeout_wan = "4s" retry_interval_wan = "1s""#;
        for (node, name) in cluster.nodes.iter_mut().zip(["dc1", "dc2"]) {
            node.start_with(&["-bootstrap", "-datacenter", name, timing, FAST])?;
        }
        let cli = cluster.nodes[0].cli();
        cli.output(&["join", "-wan", "10.0.77.2"])?;
        let forgotten = || Finding::wait_for(&cli, "datacenter", &["dc2", "reconnect_timeout_wan"]);

        cluster.cut(0, 1)?;
        let finding = forgotten()?;
        knows(cluster.nodes[1].server(), &["dc2"])?;
        finding.ends_by("check the link", || cluster.heal())?;
        knows(cluster.nodes[0].server(), &["dc1", "dc2"])?;

        cluster.nodes[1].take().kill()?;
        forgotten()?.ends_by_its_command()
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_that_has_moved_is_not_reported_as_a_clone() -> Result<()> {
    on_hosts(2, |cluster| {
        let [first, moving] = &mut cluster.nodes[..] else { unreachable!() };
        // The WAN pool keeps the old address throughout, and the first server remains a majority.
        let slow = r#"-hcl=gossip_wan { probe_interval = "60s" } autopilot { server_stabilization_time = "1h" }"#;
        first.start_with(&["-bootstrap", slow])?;
        moving.start_with(&[JOIN_FIRST, slow])?;
        lists(first, "10.0.77.2:8302  alive")?;

        moving.take().kill()?;
        moving.host.run(&["ip", "-4", "address", "flush", "dev", "eth0"])?;
        add_address(moving, "10.0.77.12")?;
        moving.start()?;

        eventually("the rejection in the WAN pool", || {
            let log = first.server().process.output();
            ensure!(
                log.lines()
                    .any(|it| it.contains("not allowed to join") && it.contains("10.0.77.12:8302"))
            );
            Ok(())
        })?;
        for entry in entries(&first.cli())? {
            ensure!(entry["Kind"] != "clone" && entry["Kind"] != "join-refused", "{entry}");
        }
        Ok(())
    })
}
