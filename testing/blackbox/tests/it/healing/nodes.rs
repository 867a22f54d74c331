//! The catalog says only what the present agent of a node has said, and says so if that is old.

use anyhow::{Result, ensure};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually};
use blackbox::expect::{contains, equals};
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;

use super::{QUICK_GOSSIP, run};

const JOIN: &str = "-retry-join=10.0.77.1";

/// Runs a scenario with a server and, on the second host, a client agent with this configuration.
fn with_agent(
    configuration: &str,
    scenario: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    Cluster::with_hosts(2, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap", QUICK_GOSSIP])?;
        cluster.nodes[1].use_client_agent();
        cluster.nodes[1].start_with(&[JOIN, QUICK_GOSSIP, "-hcl", configuration])?;
        scenario(cluster)
    })
}

fn passes(server: &Node, service: &str, nodes: &[&str]) -> Result<()> {
    eventually(&format!("{service} on {nodes:?}"), || equals(server.passing(service)?, nodes))
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_that_only_gossips_is_reported_and_why_says_how_old_its_results_are() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_agent(
            r#"service { name = "web" check { ttl = "1h" status = "passing" } }"#,
            |cluster| {
                passes(&cluster.nodes[0], "web", &["n2"])?;

                cluster.cut_matching(1, 0, "tcp dport 8300")?;
                cluster.nodes[1].http().put_ok("/v1/agent/check/fail/service:web", "")?;

                let cli = cluster.nodes[0].cli();
                let finding = Finding::wait_for(&cli, "agent-silent", &["n2 gossips"])?;
                for subject in ["web", "@n2"] {
                    eventually("the age", || {
                        contains(
                            &cli.run(&["why", subject])?.out,
                            &["the results of the checks on n2 are at least"],
                        )
                    })?;
                }

                finding
                    .ends_by("allow TCP from that node to the server port", || cluster.heal())?;
                passes(&cluster.nodes[0], "web", &[])
            },
        )
    })
}

/// The new machine reaches no server, so it cannot remove the rows of the dead one itself.
#[test]
#[ignore = "full tier: other programs"]
fn a_new_machine_with_the_old_name_does_not_revive_the_old_instances() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_agent(r#"service { name = "old" }"#, |cluster| {
            passes(&cluster.nodes[0], "old", &["n2"])?;
            cluster.nodes[1].wipe()?;
            passes(&cluster.nodes[0], "old", &[])?;

            cluster.cut_matching(1, 0, "tcp dport 8300")?;
            cluster.nodes[1].start_with(&[
                JOIN,
                QUICK_GOSSIP,
                r#"-hcl=service { name = "new" }"#,
            ])?;
            let server = &cluster.nodes[0];
            eventually("the removal", || {
                assert_eq!(server.passing("old")?, [""; 0], "the dead instance is served");
                ensure!(
                    server.http().get_json("/v1/catalog/service/old")?[0].is_null(),
                    "it is registered"
                );
                Ok(())
            })?;

            cluster.heal()?;
            passes(server, "new", &["n2"])
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_failed_agent_is_removed_by_the_printed_command() -> Result<()> {
    on_own_machine(TOOLS, || {
        with_agent(r#"service { name = "web" }"#, |cluster| {
            passes(&cluster.nodes[0], "web", &["n2"])?;
            cluster.nodes[1].take().kill()?;

            let cli = cluster.nodes[0].cli();
            Finding::wait_for(&cli, "members-failed", &["n2"])?.ends_by_its_command()?;
            run(&cli, "operator health").map(drop)
        })
    })
}
