//! Networks without UDP, with slow links, and with unusual addresses; certificates that end.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::clock::DAY;
use blackbox::cluster::{Cluster, Node, eventually, on_hosts};
use blackbox::commands::Cli;
use blackbox::expect::lacks;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process};
use blackbox::wait::let_pass;

use super::{has, logs, write};

const JOIN: &str = "-retry-join=10.0.77.1";
const KEY: &str = "-encrypt=MDEyMzQ1Njc4OWFiY2RlZg==";
const WITH_PYTHON: &[&str] = &["cc", "curl", "dig", "nft", "nsenter", "python3"];

/// Long enough for gossip to declare a member failed.
const FAILURE_TIME: Duration = Duration::from_secs(8);

/// Makes a round trip between a host and the first take a second, until the result is dropped.
fn slow_down(node: &Node) -> Result<Process> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../shim/delay.py");
    let launch = Launch::bare(&[script, "1", "10.0.77.1"]).program(Path::new("python3"));
    let process = launch.under(&node.host.enter()).spawn()?;
    process.wait_for_output(&["delaying"]).map(|_| process)
}

fn nobody_has_failed(cluster: &Cluster) -> Result<()> {
    let_pass(FAILURE_TIME);
    let has_seen = |node: &&Node| node.server().process.output().contains("member failed");
    ensure!(cluster.nodes.iter().filter(has_seen).count() == 0, "a member has failed");
    Ok(())
}

/// Creates an authority, and a certificate for servers for each lifetime. Returns the flag for each.
fn certificates<const N: usize>(directory: &Path, days: [u32; N]) -> Result<[String; N]> {
    let create = |words: &[&str]| {
        let output = Cli::new().command(words).current_dir(directory).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    };
    create(&["tls", "ca", "create"])?;
    days.iter().try_for_each(|days| {
        create(&["tls", "cert", "create", "-server", &format!("-days={days}")])
    })?;
    let at = directory.display();
    Ok(std::array::from_fn(|nth| {
        format!(
            r#"-hcl=tls {{ internal_rpc {{ ca_file = "{at}/consul-agent-ca.pem" verify_incoming = true verify_outgoing = true
               cert_file = "{at}/dc1-server-consul-{nth}.pem" key_file = "{at}/dc1-server-consul-{nth}-key.pem" }} }}"#
        )
    }))
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_without_udp_stays_alive_and_is_named() -> Result<()> {
    on_hosts(2, |cluster| {
        cluster.cut_matching(0, 1, "meta l4proto udp")?;
        cluster.cut_matching(1, 0, "meta l4proto udp")?;
        cluster.nodes[0].start_with(&["-bootstrap", KEY])?;
        cluster.nodes[1].use_client_agent();
        cluster.nodes[1].start_with(&[JOIN, KEY])?;
        nobody_has_failed(cluster)?;
        logs(&cluster.nodes[0], &["over TCP but not over UDP"])?;
        let finding =
            Finding::wait_for(&cluster.nodes[0].cli(), "no-udp", &["n2 at 10.0.77.2:8301"])?;
        finding.ends_by("allow UDP", || cluster.heal())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_and_a_datacenter_work_with_round_trips_of_a_second() -> Result<()> {
    on_own_machine(WITH_PYTHON, || {
        Cluster::with_hosts(3, |cluster| {
            let directory = tempfile::tempdir()?;
            let [tls] = certificates(directory.path(), [1])?;
            let [server, agent, far] = &mut cluster.nodes[..] else { unreachable!() };
            let _delays = [slow_down(agent)?, slow_down(far)?];
            server.start_with(&["-bootstrap", KEY, &tls])?;
            agent.use_client_agent();
            agent.start_with(&[JOIN, KEY, &tls])?;
            far.start_with(&[
                "-bootstrap",
                "-datacenter=dc2",
                "-retry-join-wan=10.0.77.1",
                KEY,
                &tls,
            ])?;
            write(agent, "key", "1")?;
            write(far, "key?dc=dc1", "2")?;
            has(agent, "key", "2")?;
            nobody_has_failed(cluster)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn servers_work_with_round_trips_of_a_second_by_the_remedy() -> Result<()> {
    on_own_machine(WITH_PYTHON, || {
        Cluster::with_hosts(2, |cluster| {
            cluster.nodes[0].flags = vec!["-bootstrap".into()];
            cluster.nodes[1].flags = vec![JOIN.into()];
            cluster.start_all()?;
            let _delay = slow_down(&cluster.nodes[1])?;

            let finding = Finding::wait_for(
                &cluster.nodes[0].cli(),
                "link-slow",
                &["round trip from n1 to n2 takes"],
            )?;
            finding.ends_by(
                "raise performance.raft_multiplier on all servers, by 1 for each 100 ms",
                || {
                    for node in &mut cluster.nodes {
                        node.take().stop()?;
                        node.flags.push("-hcl=performance { raft_multiplier = 10 }".into());
                    }

                    let leader = cluster.start_all()?;
                    write(&cluster.nodes[leader], "key", "1")?;
                    has(&cluster.nodes[1 - leader], "key", "1")
                },
            )
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_loopback_address_does_not_reach_another_machine() -> Result<()> {
    on_hosts(2, |cluster| {
        let [server, agent] = &mut cluster.nodes[..] else { unreachable!() };
        server.start_with(&["-bootstrap"])?;
        agent.use_client_agent();
        agent.start_with(&[JOIN, "-advertise=127.0.0.1"])?;
        logs(agent, &["n2 advertises the loopback address"])?;
        let finding =
            Finding::wait_for(&server.cli(), "loopback-advertised", &["n2 at 127.0.0.1:8301"])?;
        ensure!(!server.cli().output(&["members"])?.contains("n2"), "it is a member");

        finding.ends_by("start it with -advertise", || {
            agent.take().stop()?;
            agent.start_with(&[JOIN, "-advertise=10.0.77.2"])?;
            write(agent, "key", "1")
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn checks_follow_their_node_to_a_new_address() -> Result<()> {
    on_hosts(2, |cluster| {
        let [server, agent] = &mut cluster.nodes[..] else { unreachable!() };
        server.start_with(&["-bootstrap"])?;
        agent.use_client_agent();
        agent.start_with(&[JOIN])?;

        // The agent's own HTTP API stands in for an application that listens on all addresses.
        let instance = ["services", "register", "-name=web", "-port=8500"];
        let checks = ["-check-tcp", "-check-http=/v1/status/leader"];
        agent.cli().output(&[&instance[..], &checks].concat())?;
        both_checks_pass_at(server, "10.0.77.2:8500")?;

        for address in ["10.0.77.12", "10.0.77.22"] {
            let network = format!("{address}/24");

            agent.take().stop()?;
            agent.host.run(&["ip", "-4", "address", "flush", "dev", "eth0"])?;
            agent.host.run(&["ip", "address", "add", &network, "dev", "eth0"])?;
            agent.start()?;

            both_checks_pass_at(server, &format!("{address}:8500"))?;
        }
        Ok(())
    })
}

fn both_checks_pass_at(server: &Node, endpoint: &str) -> Result<()> {
    eventually("the results of both checks", || {
        let checks = server.http().get_json("/v1/health/checks/web")?;

        for check in [&checks[0], &checks[1]] {
            ensure!(check["Status"] == "passing", "{check}");
            ensure!(check["Output"].to_string().contains(endpoint), "{check}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_expired_certificate_is_named_and_no_recovery_is_advised() -> Result<()> {
    on_hosts(3, |cluster| {
        let directory = tempfile::tempdir()?;
        let [ending, renewed] = certificates(directory.path(), [1, 30])?;
        let clocks: Vec<_> =
            cluster.nodes.iter_mut().map(Node::use_clock).collect::<Result<_>>()?;
        cluster.nodes.iter_mut().for_each(|node| node.flags.push(ending.clone()));
        cluster.start_all()?;
        // One clock alone ends no certificate, also on new connections.
        clocks[0].set(2 * DAY)?;
        (1..3).try_for_each(|nth| cluster.nodes[nth].take().stop())?;
        cluster.start_all()?;

        cluster.nodes.iter_mut().try_for_each(|node| node.take().stop())?;
        clocks.iter().try_for_each(|clock| clock.set(2 * DAY))?;
        (0..2).try_for_each(|nth| cluster.nodes[nth].start())?;
        let cli = cluster.nodes[0].cli();
        let finding =
            Finding::wait_for(&cli, "connection-rejected", &["its certificate has expired"])?;
        lacks(&cli.run(&["operator", "health"])?.out, "recover")?;

        finding.ends_by("correct the key, certificate or clock", || {
            (0..2).try_for_each(|nth| cluster.nodes[nth].take().stop())?;
            cluster.nodes.iter_mut().for_each(|node| node.flags.push(renewed.clone()));
            cluster.start_all().map(drop)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_connected_majority_replaces_a_leader_that_reaches_only_one_of_them() -> Result<()> {
    on_hosts(5, |cluster| {
        let leader = cluster.start_all()?;
        let [near, one, other, dead] = [1, 2, 3, 4].map(|step| (leader + step) % 5);
        cluster.nodes[dead].take().kill()?;
        cluster.cut(leader, one)?;
        cluster.cut(leader, other)?;
        eventually("a write", || cluster.nodes[one].http().put_ok("/v1/kv/key", "1"))?;
        let cause = format!("cannot connect to {}: Connection refused", cluster.nodes[dead].name);
        let cli = cluster.nodes[near].cli();
        let down = Finding::wait_for(&cli, "server-down", &[&cause])?;
        let link_down = Finding::wait_for(&cli, "link-down", &[])?;

        down.ends_by("start it", || cluster.nodes[dead].start())?;
        link_down.ends_by("allow TCP between the server ports", || cluster.heal())?;
        cluster.settled().map(drop)
    })
}
