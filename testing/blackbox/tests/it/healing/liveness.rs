//! A node fails only if both gossip and the servers miss it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually, on_hosts, while_reading};
use blackbox::expect::{contains, equals};
use blackbox::findings::{Finding, entries};
use blackbox::own_machine::on_own_machine;
use blackbox::wait::let_pass;
use serde_json::json;

use super::{QUICK_GOSSIP, run};

const JOIN: &str = "-retry-join=10.0.77.1";
const WEB: &str = r#"-hcl=service { name = "web" port = 80 }"#;

const EVERYTHING: &str = "";
pub(super) const GOSSIP: &str = "meta l4proto { tcp, udp } th dport 8301";

const OLD_KEY: &str = "i0P+gFTkLPg0h53eNYjydg==";
const NEW_KEY: &str = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";

/// Runs a scenario with these servers, and after them client agents that each offer `web`.
fn with_site(
    servers: u8,
    agents: u8,
    timing: &str,
    scenario: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    Cluster::with_hosts(servers + agents, |cluster| {
        let expect = format!("-bootstrap-expect={servers}");
        let (first, rest) = cluster.nodes.split_at_mut(servers.into());
        for server in first {
            server.start_with(&[JOIN, timing, &expect])?;
        }
        for agent in rest {
            agent.use_client_agent();
            agent.start_with(&[JOIN, timing, WEB])?;
        }

        for node in &cluster.nodes {
            serves(node, agents.into())?;
        }
        scenario(cluster)
    })
}

fn serves(node: &Node, instances: usize) -> Result<()> {
    eventually(&format!("{instances} instances at {}", node.name), || {
        let passing = node.passing("web")?;
        ensure!(passing.len() == instances, "{passing:?}");
        Ok(())
    })
}

/// Drops the matching packets between a host and all others.
pub(super) fn close(cluster: &Cluster, host: usize, matches: &str) -> Result<()> {
    for other in (0..cluster.nodes.len()).filter(|other| *other != host) {
        cluster.cut_matching(host, other, matches)?;
        cluster.cut_matching(other, host, matches)?;
    }
    Ok(())
}

/// Creates a session that ends if this node is ever declared failed.
fn session_of(node: &Node) -> Result<String> {
    eventually("a session", || node.http().create_session(&json!({})))
}

fn still_exists(session: &str, server: &Node) -> Result<()> {
    let path = format!("/v1/session/info/{session}");
    let found = eventually("a read", || server.http().get_json(&path))?;
    ensure!(found[0].is_object(), "the session has ended");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_without_gossip_keeps_its_instances_and_sessions_and_is_reported() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_site(1, 1, QUICK_GOSSIP, |cluster| {
            let session = session_of(&cluster.nodes[1])?;
            close(cluster, 1, GOSSIP)?;

            let cli = cluster.nodes[0].cli();
            let finding = Finding::wait_for(&cli, "no-gossip", &["n2 reports"])?;
            ensure!(entries(&cli)?.iter().all(|entry| entry["Kind"] != "members-failed"));
            serves(&cluster.nodes[1], 1)?;

            finding.ends_by("allow UDP and TCP to the gossip port", || cluster.heal())?;
            still_exists(&session, &cluster.nodes[0])
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn neither_side_of_a_closed_gossip_port_can_change_the_primary_key() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_site(1, 1, &format!("{QUICK_GOSSIP} encrypt = {OLD_KEY:?}"), |cluster| {
            let server = cluster.nodes[0].cli();
            let agent = cluster.nodes[1].cli();
            server.output(&["keyring", "-install", NEW_KEY])?;
            close(cluster, 1, GOSSIP)?;

            for (cli, cause) in
                [(&server, "does not reach n2"), (&agent, "no majority of the servers")]
            {
                eventually("a failed member", || {
                    contains(&cli.output(&["members"])?, &["failed"])
                })?;
                let refused = cli.run(&["keyring", "-use", NEW_KEY])?;
                contains(&refused.err, &[cause, "nothing was changed"])?;
            }

            cluster.heal()?;
            eventually("the change", || server.output(&["keyring", "-use", NEW_KEY])).map(drop)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn another_datacenter_cannot_lock_out_a_node_without_gossip() -> Result<()> {
    on_hosts(3, |cluster| {
        let gossip = &format!("{QUICK_GOSSIP} encrypt = {OLD_KEY:?}");
        cluster.nodes[0].start_with(&[gossip, "-bootstrap"])?;
        cluster.nodes[1].use_client_agent();
        cluster.nodes[1].start_with(&[gossip, JOIN, WEB])?;
        cluster.nodes[2].start_with(&[
            gossip,
            "-bootstrap",
            "-datacenter=dc2",
            "-retry-join-wan=10.0.77.1",
        ])?;
        serves(&cluster.nodes[0], 1)?;

        let far = cluster.nodes[2].cli();
        eventually("the join", || far.output(&["catalog", "nodes", "-datacenter=dc1"]))?;
        far.output(&["keyring", "-install", NEW_KEY])?;

        close(cluster, 1, GOSSIP)?;
        eventually("a failed member", || {
            contains(&cluster.nodes[0].cli().output(&["members"])?, &["failed"])
        })?;

        let refused = far.run(&["keyring", "-use", NEW_KEY])?;
        contains(&refused.err, &["dc1", "does not reach n2", "another datacenter has made"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_returns_from_a_crash_while_its_gossip_port_is_closed() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_site(1, 1, QUICK_GOSSIP, |cluster| {
            eventually("the saved servers", || {
                let saved = std::fs::read_to_string(cluster.nodes[1].data().join("servers"))?;
                saved.find("n1").context("n1 is missing")
            })?;

            close(cluster, 1, GOSSIP)?;
            cluster.nodes[1].take().kill()?;
            serves(&cluster.nodes[0], 0)?;

            cluster.nodes[1].start()?;
            serves(&cluster.nodes[0], 1)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn agents_deny_nothing_when_their_cut_heals() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_site(1, 1, QUICK_GOSSIP, |cluster| {
            let dug = cluster.nodes[1].server().dig("web.service.consul")?;
            ensure!(dug.answer.len() == 1, "{dug:?}");

            close(cluster, 0, EVERYTHING)?;
            serves(&cluster.nodes[0], 0)?;

            while_reading(cluster, &[1], "stale", |cluster| {
                cluster.heal()?;
                serves(&cluster.nodes[0], 1)
            })
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_that_is_cut_off_retains_its_agents_until_one_is_back() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_site(1, 3, "-hcl=", |cluster| {
            let session = session_of(&cluster.nodes[1])?;
            close(cluster, 0, EVERYTHING)?;
            for lost in [2, 3] {
                cluster.nodes[lost].take().kill()?;
            }

            let cli = cluster.nodes[0].cli();
            let finding = Finding::wait_for(&cli, "agent-silent", &["n2 is cut off or dead"])?;
            // By then, the probes would have condemned them.
            let_pass(Duration::from_secs(4));
            serves(&cluster.nodes[0], 3)?;

            finding.ends_by("repair the network", || cluster.heal())?;
            serves(&cluster.nodes[0], 1)?;
            still_exists(&session, &cluster.nodes[0])
        })
    })
}

/// Gossip alone would need minutes: it finds one dead member at a time, and nobody confirms its suspicions.
#[test]
#[ignore = "full tier: other programs"]
fn the_leader_finds_dead_machines_without_waiting_for_gossip() -> Result<()> {
    let rare_probes = r#"-hcl=gossip_lan { probe_interval = "4s" suspicion_mult = 1 }"#;

    on_own_machine(TOOLS, || {
        with_site(1, 9, rare_probes, |cluster| {
            for lost in &cluster.nodes[2..10] {
                lost.host.run(&["ip", "link", "set", "eth0", "down"])?;
            }

            blackbox::wait::until("the survivor alone", Duration::from_secs(25), || {
                equals(cluster.nodes[1].passing("web")?, ["n2"])
            })
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_and_an_agent_without_gossip_outlive_a_change_of_the_leader() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_site(5, 1, QUICK_GOSSIP, |cluster| {
            eventually("five voters", || {
                cluster.nodes[0].voters()?.get(4).cloned().context("fewer")
            })?;
            let leader = cluster.leader_of(&[0, 1, 2, 3, 4])?;
            let closed = [(leader + 1) % 5, 5];

            let mut sessions = Vec::new();
            for host in closed {
                sessions.push(session_of(&cluster.nodes[host])?);
                close(cluster, host, GOSSIP)?;
            }

            let server = &cluster.nodes[leader];
            let _before = Finding::wait_for(&server.cli(), "no-gossip", &["n6 reports"])?;
            run(&server.cli(), "operator raft transfer-leader")?;

            // Longer than a new leader waits for reports, and than autopilot waits for a failed server.
            let_pass(Duration::from_secs(15));
            ensure!(server.voters()?.len() == 5, "a server has lost its vote");
            sessions.iter().try_for_each(|session| still_exists(session, server))
        })
    })
}
