//! After `operator secure`, nodes regain each other whatever has become of their certificates. Strangers do not.

use anyhow::{Result, ensure};
use blackbox::clock::{DAY, WallClock};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually, on_hosts};
use blackbox::commands::Cli;
use blackbox::expect::lacks;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use tempfile::TempDir;

use super::liveness::{GOSSIP, close};
use super::{run, writes};

const SERVERS: usize = 3;
const AGENT: usize = 3;
const OUTSIDER: usize = 4;

/// Three servers and a client agent that `operator secure` has protected, and a further host.
struct Secured {
    clocks: Vec<WallClock>,
    token: String,
    _files: TempDir,
}

impl Secured {
    fn run(scenario: impl FnOnce(&mut Cluster, &Secured) -> Result<()>) -> Result<()> {
        Cluster::with_hosts(5, |cluster| {
            let secured = Secured::start(cluster)?;
            scenario(cluster, &secured)
        })
    }

    fn start(cluster: &mut Cluster) -> Result<Secured> {
        let clocks = cluster.nodes.iter_mut().map(Node::use_clock).collect::<Result<_>>()?;
        cluster.nodes[AGENT].use_client_agent();
        cluster.nodes[..=AGENT].iter_mut().try_for_each(Node::start)?;
        cluster.settled()?;
        writes(&cluster.nodes[AGENT])?;

        let files = TempDir::new()?;
        let token_file = files.path().join("token");
        run(
            &cluster.nodes[0].cli(),
            &format!("operator secure -token-out={}", token_file.display()),
        )?;
        let token = std::fs::read_to_string(token_file)?.trim().to_owned();

        Ok(Secured { clocks, token, _files: files })
    }

    fn cli(&self, node: &Node) -> Cli {
        node.cli().env("CONSUL_HTTP_TOKEN", &self.token)
    }

    /// Moves all clocks beyond the lifetime of the nodes' certificates, which is three days.
    fn end_all_certificates(&self) -> Result<()> {
        self.clocks.iter().try_for_each(|clock| clock.set(5 * DAY))
    }
}

fn kill_members(cluster: &mut Cluster) -> Result<()> {
    cluster.nodes[..=AGENT].iter_mut().try_for_each(|node| node.take().kill())
}

fn start_members(cluster: &mut Cluster) -> Result<()> {
    cluster.nodes[..=AGENT].iter_mut().try_for_each(Node::start)
}

#[test]
#[ignore = "full tier: other programs"]
fn nodes_that_have_missed_two_rotations_return() -> Result<()> {
    on_own_machine(TOOLS, || {
        Secured::run(|cluster, secured| {
            cluster.nodes[2].take().kill()?;
            cluster.nodes[AGENT].take().kill()?;
            writes(&cluster.nodes[0])?;

            for _ in 0..2 {
                run(&secured.cli(&cluster.nodes[0]), "connect ca rotate")?;
            }
            // The servers take certificates of the newest root at the latest when they start.
            for node in &mut cluster.nodes[..2] {
                node.take().kill()?;
            }

            start_members(cluster)?;
            cluster.nodes[..=AGENT].iter().try_for_each(writes)?;
            cluster.settled().map(drop)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_without_gossip_replaces_its_expired_certificate_after_a_restart() -> Result<()> {
    on_own_machine(TOOLS, || {
        Secured::run(|cluster, secured| {
            kill_members(cluster)?;
            secured.end_all_certificates()?;
            close(cluster, AGENT, GOSSIP)?;

            start_members(cluster)?;
            writes(&cluster.nodes[AGENT])
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn servers_elect_a_leader_with_ended_certificates_and_without_a_key() -> Result<()> {
    on_own_machine(TOOLS, || {
        Secured::run(|cluster, secured| {
            kill_members(cluster)?;
            for server in &cluster.nodes[..SERVERS] {
                std::fs::remove_dir_all(server.data().join("ca"))?;
            }
            secured.end_all_certificates()?;
            start_members(cluster)?;
            writes(&cluster.nodes[0])?;

            let cli = secured.cli(&cluster.nodes[0]);
            Finding::wait_for(&cli, "root-key-missing", &[])?.ends_by_its_command()?;
            cluster.settled()?;

            // The new root has no link to those that the agent knows, so the agent needs the command of the manual.
            let agent = &mut cluster.nodes[AGENT];
            agent.take().kill()?;
            run(&cli, &format!("operator secure -prepare={}", agent.data().display()))?;
            agent.start()?;
            writes(agent)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_ended_certificate_admits_members_but_no_server_from_outside_the_log() -> Result<()> {
    on_own_machine(TOOLS, || {
        Secured::run(|cluster, secured| {
            // Somebody has the gossip key and the certificate of a server, but not the key of the root.
            let data = cluster.nodes[OUTSIDER].data();
            let prepare = format!("operator secure -server -prepare={}", data.display());
            run(&secured.cli(&cluster.nodes[0]), &prepare)?;
            ensure!(!data.join("ca").exists());

            kill_members(cluster)?;
            secured.end_all_certificates()?;
            start_members(cluster)?;
            cluster.nodes[..=AGENT].iter().try_for_each(writes)?;

            let outsider = &mut cluster.nodes[OUTSIDER];
            outsider.start()?;
            eventually("the refusal", || {
                let output = outsider.server().process.output();
                ensure!(
                    output.contains("refuses this one: its certificate has expired"),
                    "{output}"
                );
                Ok(())
            })?;
            ensure!(outsider.http().get("/v1/kv/key?stale")?.status != 200, "it has the catalog");
            ensure!(
                std::fs::read_dir(data.join("ca")).map_or(0, Iterator::count) == 0,
                "it has a key"
            );

            lacks(&run(&secured.cli(&cluster.nodes[0]), "operator raft list-peers")?, "n5")
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn acls_without_tls_are_reported_until_the_cluster_is_secured() -> Result<()> {
    on_hosts(1, |cluster| {
        let acls = r#"-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
        cluster.nodes[0].start_with(&["-bootstrap", acls])?;

        let cli = cluster.nodes[0].cli().env("CONSUL_HTTP_TOKEN", "root");
        Finding::wait_for(&cli, "unverified-tls", &["n1"])?.ends_by_its_command()
    })
}
