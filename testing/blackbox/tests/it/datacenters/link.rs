//! Two datacenters in namespaces, whose link loses packets, is cut and heals.

use super::{FAST, instance, knows, reports, resolves};
use anyhow::{Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::http::Http;
use blackbox::server::Launch;
use blackbox::tools::run;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

/// The hosts: three servers and an agent in dc1, and the server of dc2.
const AGENT: usize = 3;
const FAR: usize = 4;

/// Writes and reads in an agent's own datacenter until it is over; each request must succeed.
fn use_locally(mut http: Http, key: &str, is_over: &AtomicBool) -> Result<()> {
    for round in (0..).take_while(|_| !is_over.load(SeqCst)) {
        let path = format!("/v1/kv/{key}");
        http.put_ok(&path, round.to_string())?;
        ensure!(http.get(&format!("{path}?raw"))?.text() == round.to_string(), "an old value");
    }
    Ok(())
}

/// Drops this share of the packets that the server of dc2 exchanges with dc1.
fn lose(far: &Node, percent: u8) -> Result<()> {
    let chance =
        if percent == 100 { String::new() } else { format!("numgen random mod 100 < {percent}") };
    let chain = |hook, side| {
        format!(
            "chain {hook} {{ type filter hook {hook} priority 0; ip {side} 10.0.77.1-10.0.77.4 {chance} drop; }};"
        )
    };
    let chains = if percent == 0 {
        String::new()
    } else {
        chain("input", "saddr") + &chain("output", "daddr")
    };
    far.host.nft(&format!("add table ip link; delete table ip link; table ip link {{ {chains} }}"))
}

/// Waits until a node answers from the last known rows of dc2, with their age.
fn serves_last_known(node: &Node) -> Result<()> {
    eventually("the age", || {
        let read = node.http().get("/v1/health/service/redis?dc=dc2&stale")?.expect_status(200)?;
        ensure!(
            read.text().contains("10.2.0.1")
                && read.header("x-consul-knownleader") == Some("false")
        );
        ensure!(read.header("x-rutter-age").is_some(), "{:?}", read.headers);
        let dug =
            run(&["dig", &format!("@{}", node.address), "-p", "8600", "redis.service.dc2.consul"])?;
        ensure!(dug.contains("Stale Answer") && dug.contains("10.2.0.1"), "{dug}");
        Ok(())
    })
}

fn cut_and_heal(nodes: &[Node]) -> Result<()> {
    let far = &nodes[FAR];
    let askers = [&nodes[1], &nodes[AGENT]];
    lose(far, 100)?;
    far.http().register_in_catalog(instance("redis", "10.2.0.2"))?;
    askers.into_iter().try_for_each(serves_last_known)?;
    let refused =
        nodes[1].http().send_with("PUT", "/v1/kv/lost?dc=dc2", &[], b"x")?.expect_status(500)?;
    ensure!(
        refused.text().starts_with("No path to datacenter: no server of dc2 responds"),
        "{}",
        refused.text()
    );
    reports(nodes[1].server(), "No server of the datacenter dc2 responds")?;
    let lost = r#"rutter_datacenter_lost{datacenter="dc2"} 1"#;
    ensure!(nodes[1].http().get("/metrics")?.text().contains(lost));
    lose(far, 50)?;
    for node in askers {
        let dug = node.server().dig("redis.service.dc2.consul")?;
        ensure!(dug.data() == ["10.2.0.1"] || dug.data() == ["10.2.0.2"], "{dug:?}");
    }
    lose(far, 0)?;
    for node in askers {
        resolves(node.server(), "redis.service.dc2.consul", "10.2.0.2")?;
        eventually("a write there", || node.http().put_ok("/v1/kv/healed?dc=dc2", "x"))?;
    }
    ensure!(far.http().get("/v1/kv/lost")?.status == 404);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn two_datacenters_go_on_while_their_link_is_cut_and_heals() -> Result<()> {
    on_hosts(5, |cluster| {
        for node in &mut cluster.nodes[..AGENT] {
            node.flags.push(FAST.to_owned());
            node.start()?;
        }
        cluster.settled()?;
        // Only servers reach the other datacenter.
        cluster.cut(FAR, AGENT)?;
        let agent = &mut cluster.nodes[AGENT];
        let launch =
            Launch::bare(&["agent", "-client=0.0.0.0", "-retry-join=10.0.77.1", "-data-dir"]);
        agent.start_by(&launch.args(&[agent.data()]).under(&agent.host.enter()))?;
        cluster.nodes[FAR].start_with(&[
            "-bootstrap",
            "-datacenter=dc2",
            "-join-wan=10.0.77.1",
            FAST,
        ])?;
        let nodes = &cluster.nodes;
        nodes[FAR].http().register_in_catalog(instance("redis", "10.2.0.1"))?;
        for node in [&nodes[1], &nodes[AGENT]] {
            knows(node.server(), &["dc1", "dc2"])?;
            resolves(node.server(), "redis.service.dc2.consul", "10.2.0.1")?;
            node.http().get_json("/v1/health/service/redis?dc=dc2")?;
        }
        eventually("all servers in the pool", || {
            let listed = nodes[FAR].cli().output(&["members", "-wan"])?;
            let rows = [
                "n1.dc1  10.0.77.1",
                "n2.dc1  10.0.77.2",
                "n3.dc1  10.0.77.3",
                "n5.dc2  10.0.77.5",
            ];
            ensure!(
                rows.iter().all(|row| listed.contains(&format!("{row}:8302  alive   server"))),
                "{listed}"
            );
            Ok(())
        })?;
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let is_over = &is_over;
            let loads = [AGENT, FAR]
                .map(|nth| nodes[nth].http())
                .map(|http| scope.spawn(move || use_locally(http, "own", is_over)));
            let done = cut_and_heal(nodes);
            is_over.store(true, SeqCst);
            loads
                .into_iter()
                .try_for_each(|load| load.join().expect("a client does not panic"))
                .and(done)
        })
    })
}
