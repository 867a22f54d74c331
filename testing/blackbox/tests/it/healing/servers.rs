//! The remedies of the findings about servers and their majority.

use anyhow::Result;
use blackbox::cluster::{on_hosts, on_three_servers};
use blackbox::findings::Finding;
use blackbox::server::Launch;

use super::{QUICK_GOSSIP, run};

#[test]
#[ignore = "full tier: other programs"]
fn failed_servers_are_started_or_removed_as_the_findings_say() -> Result<()> {
    on_hosts(3, |cluster| {
        cluster.nodes.iter_mut().for_each(|node| node.flags.push(QUICK_GOSSIP.into()));
        cluster.start_all()?;
        let cli = cluster.nodes[0].cli();

        cluster.nodes[1].take().kill()?;
        cluster.nodes[2].take().kill()?;
        let no_leader = Finding::wait_for(&cli, "no-leader", &["1 of 3 voters"])?;
        no_leader.ends_by("start the others", || cluster.start_all())?;

        cluster.nodes[1].take().kill()?;
        let down = Finding::wait_for(&cli, "server-down", &["n2"])?;
        let no_tolerance = Finding::wait_for(&cli, "no-tolerance", &[])?;
        no_tolerance.ends_by("stop no server until all are healthy", || {
            down.ends_by("start it", || cluster.start_all())
        })?;

        cluster.nodes[1].wipe()?;
        Finding::wait_for(&cli, "server-down", &["n2", "force-leave"])?.ends_by_its_command()?;

        let two_voters = Finding::wait_for(&cli, "no-tolerance", &["add a third server"])?;
        two_voters.ends_by("add a third server", || cluster.nodes[1].start())?;
        cluster.settled().map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_that_only_gossips_catches_up_when_its_port_is_reachable() -> Result<()> {
    on_three_servers(|cluster| {
        let leader = cluster.settled()?;
        let [cut_off, other] = cluster.others(leader);
        let cli = cluster.nodes[leader].cli();
        let name = &cluster.nodes[cut_off].name;

        for server in [leader, other] {
            cluster.cut_matching(server, cut_off, "tcp dport 8300")?;
            cluster.cut_matching(cut_off, server, "tcp dport 8300")?;
        }

        let silent = Finding::wait_for(&cli, "server-silent", &[name])?;
        silent.ends_by("is reachable", || cluster.heal())?;
        cluster.settled().map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_with_a_slow_disk_is_behind_until_it_gets_a_fast_one() -> Result<()> {
    on_three_servers(|cluster| {
        let leader = cluster.settled()?;
        let [slow, _] = cluster.others(leader);
        let cli = cluster.nodes[leader].cli();
        run(&cli, "operator autopilot set-config -max-trailing-logs=2")?;

        cluster.nodes[slow].take().stop()?;
        cluster.nodes[slow].env.push(("SHIM_SYNC_US", "400000".to_owned()));
        cluster.nodes[slow].start()?;

        let name = cluster.nodes[slow].name.clone();
        let mut http = cluster.nodes[leader].http();
        let behind = std::thread::scope(|scope| {
            let waiting = scope.spawn(|| Finding::wait_for(&cli, "server-behind", &[&name]));
            while !waiting.is_finished() {
                http.put("/v1/kv/key", "1")?;
            }
            waiting.join().expect("it does not panic")
        })?;

        behind.ends_by("disk", || {
            cluster.nodes[slow].take().kill()?;
            cluster.nodes[slow].env.clear();
            cluster.start_all().map(drop)
        })
    })
}

#[test]
#[ignore = "full tier: slow"]
fn a_new_server_gets_its_vote_when_the_operator_waits() -> Result<()> {
    let first = Launch::durable().start()?;
    let _second = Launch::client()
        .args(&["-server", "-node=n2", "-retry-join", &first.gossip.to_string()])
        .listen()?;

    Finding::wait_for(&first.cli(), "no-vote", &["n2"])?.ends_by("wait", || Ok(()))
}
