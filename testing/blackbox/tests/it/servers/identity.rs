//! Addresses change their owners, and nodes find their own cluster again, or move to a new one.

use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::expect::equals;
use blackbox::files::copy_directory;
use blackbox::findings::Finding;

use super::{has, logs, write};

const MOVES: &str = "this agent moves to another cluster";

/// Requires that a server knows no other node, and has no key.
fn is_untouched(stranger: &Node) -> Result<()> {
    for path in ["/v1/agent/members", "/v1/agent/members?wan=1", "/v1/catalog/nodes"] {
        let listed = stranger.http().get_json(path)?;
        ensure!(listed.as_array().map(Vec::len) == Some(1), "{path}: {listed}");
    }
    stranger.http().get("/v1/kv/?recurse")?.expect_status(404).map(drop)
}

fn restart(node: &mut Node) -> Result<()> {
    node.take().kill()?;
    node.start()
}

/// Starts an agent without configured addresses, and joins it to the first host.
fn join_by_hand(agent: &mut Node) -> Result<()> {
    agent.use_client_agent();
    agent.start_with(&[])?;
    agent.cli().output(&["join", "10.0.77.1"])?;
    write(agent, "key", "first")
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_adopts_another_cluster_at_a_known_address_only_when_it_is_joined() -> Result<()> {
    on_hosts(2, |cluster| {
        let [server, agent] = &mut cluster.nodes[..] else { unreachable!() };
        server.start_with(&["-bootstrap"])?;
        join_by_hand(agent)?;
        server.wipe()?;
        server.start()?;
        let stays_out = |agent: &Node| {
            let finding = Finding::wait_for(
                &agent.cli(),
                "not-joined",
                &["n2 has no server", "another cluster"],
            )?;
            agent.http().put("/v1/kv/lost", "1")?.expect_status(500)?;
            is_untouched(server).map(|()| finding)
        };
        drop(stays_out(agent)?);
        restart(agent)?;

        let remedy = "run `rutter join` on that node with the address of a server";
        stays_out(agent)?.ends_by(remedy, || agent.cli().output(&["join", "10.0.77.1"]))?;
        logs(agent, &[MOVES])?;
        write(agent, "key", "second")?;
        has(server, "key", "second")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_follows_a_recovery_and_leaves_a_living_cluster_only_in_order() -> Result<()> {
    on_hosts(3, |cluster| {
        let [server, agent, other] = &mut cluster.nodes[..] else { unreachable!() };
        server.start_with(&["-bootstrap"])?;
        join_by_hand(agent)?;
        server.take().stop()?;
        let data = format!("-data-dir={}", server.data().display());
        agent.cli().output(&["operator", "raft", "recover", &data])?;
        server.start()?;
        write(agent, "key", "recovered")?;
        logs(agent, &[MOVES, "recovered"])?;

        other.start_with(&["-bootstrap"])?;
        agent.cli().run(&["join", "10.0.77.3"])?.has_error(1, &["run `rutter leave` on it"])?;
        is_untouched(other)?;
        agent.cli().output(&["leave"])?;
        agent.take().process.wait_end(blackbox::wait::SOON)?;
        agent.start()?;
        agent.cli().output(&["join", "10.0.77.3"])?;
        write(agent, "key", "moved")?;
        has(other, "key", "moved")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_stranger_at_one_of_the_configured_addresses_is_left_alone() -> Result<()> {
    on_hosts(5, |cluster| {
        (0..3).try_for_each(|nth| cluster.nodes[nth].start())?;
        cluster.settled()?;
        cluster.nodes[0].take().kill()?;
        let data = cluster.nodes[0].move_data_away()?;
        cluster.nodes[0].start_with(&["-bootstrap", "-node=stranger"])?;
        cluster.nodes[3].use_client_agent();
        cluster.nodes[3].start()?;
        write(&cluster.nodes[3], "key", "of a new agent")?;
        let words = ["now belongs to a server of another cluster"];
        let finding = Finding::wait_for(&cluster.nodes[3].cli(), "address-reused", &words)?;
        // Without a leader, the remaining server tries all configured addresses.
        restart(&mut cluster.nodes[1])?;
        restart(&mut cluster.nodes[3])?;
        write(&cluster.nodes[3], "key", "after a restart")?;
        is_untouched(&cluster.nodes[0])?;

        // Here it also gets another name.
        finding.ends_by("start the server with its data at another address", || {
            copy_directory(&data, &cluster.nodes[4].data())?;
            cluster.nodes[4].start()
        })?;
        eventually("the server to vote again", || {
            equals(cluster.nodes[4].voters()?, ["n2", "n3", "n5"])
        })?;
        is_untouched(&cluster.nodes[0])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_moves_to_three_rebuilt_servers_with_its_services() -> Result<()> {
    on_hosts(4, |cluster| {
        cluster.nodes[3].use_client_agent();
        cluster.start_all()?;
        write(&cluster.nodes[3], "key", "first")?;
        cluster.nodes[3].http().register_service(r#"{"Name": "web"}"#)?;
        (0..3).try_for_each(|nth| cluster.nodes[nth].wipe())?;
        cluster.start_all()?;
        logs(&cluster.nodes[3], &[MOVES, "-retry-join"])?;
        eventually("its service", || {
            ensure!(cluster.nodes[0].passing("web")? == ["n4"], "not registered");
            Ok(())
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_datacenter_stays_known_and_is_not_mistaken_for_the_next_at_its_address() -> Result<()> {
    on_hosts(3, |cluster| {
        let [home, agent, far] = &mut cluster.nodes[..] else { unreachable!() };
        far.start_with(&["-bootstrap", "-datacenter=dc2"])?;
        home.start_with(&["-bootstrap", "-retry-join-wan=10.0.77.3", "-retry-interval-wan=1s"])?;
        join_by_hand(agent)?;
        write(agent, "key?dc=dc2", "first")?;
        far.wipe()?;
        far.start_with(&["-bootstrap", "-datacenter=dc3"])?;
        agent.http().put("/v1/kv/lost?dc=dc2", "1")?.expect_status(500)?;
        let is_unknown = |at: &Node| {
            at.server().dig("+time=9 consul.service.dc2.consul")?.has_status("SERVFAIL")
        };
        home.take().stop()?;
        restart(agent)?;
        is_unknown(agent)?;
        home.start()?;
        is_unknown(home)?;
        let finding =
            Finding::wait_for(&home.cli(), "datacenter", &["datacenter dc2 responds", "dc3"])?;
        is_untouched(far)?;

        finding.ends_by("check the link to its ports", || {
            far.wipe()?;
            far.start_with(&["-bootstrap", "-datacenter=dc2"])
        })?;
        write(agent, "key?dc=dc2", "rebuilt")?;
        logs(home, &["the datacenter is another cluster now"])?;
        has(far, "key", "rebuilt")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_without_a_leader_goes_on_joining_after_its_first_success() -> Result<()> {
    on_hosts(3, |cluster| {
        cluster.nodes[1].start_with(&["-bootstrap-expect=3"])?;
        cluster.nodes[0].start()?;
        logs(&cluster.nodes[0], &["joined the configured nodes"])?;
        cluster.nodes[2].start_with(&["-bootstrap-expect=3"])?;
        cluster.settled().map(drop)
    })
}
