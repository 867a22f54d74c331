//! What reads return at a server that does not lead, that is cut off, or that has no catalog yet.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts, on_three_servers};

use super::{has, has_no_leader, register_web, write};

fn dns_status(node: &Node, expected: &str) -> Result<()> {
    for words in ["web.service.consul", "web.service.consul +tcp"] {
        let dug = node.server().dig(words)?;
        ensure!(dug.status == expected, "{words} at {}: {dug:?}", node.name);
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn each_server_reads_what_any_server_has_acknowledged() -> Result<()> {
    on_three_servers(|cluster| {
        (0..90).try_for_each(|round| {
            let value = round.to_string();
            cluster.nodes[round % 3].http().put_ok("/v1/kv/key", &value)?;
            has(&cluster.nodes[round / 3 % 3], "key", &value)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_blocking_query_outlasts_the_leader() -> Result<()> {
    on_three_servers(|cluster| {
        write(&cluster.nodes[0], "key", "before")?;
        let leader = cluster.settled()?;
        let [one, other] = cluster.others(leader);
        let mut http = cluster.nodes[one].http();
        let path = format!("/v1/kv/key?raw&index={}", http.get("/v1/kv/key")?.index()?);
        let waiting = std::thread::spawn(move || http.get(&path));
        write(&cluster.nodes[other], "unrelated", "1")?;
        cluster.nodes[leader].lose_power(0)?;
        write(&cluster.nodes[other], "key", "after")?;
        let woken = waiting.join().expect("a client does not panic")?;
        let knows = woken.header("x-consul-knownleader");
        ensure!(woken.text() == "after" && knows == Some("true"), "{woken:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn servers_without_a_leader_state_their_age_and_obey_its_limits() -> Result<()> {
    on_hosts(3, |cluster| {
        cluster.nodes[1].flags.push("-hcl=dns_config { max_stale = \"2s\" }".into());
        cluster.nodes[2].flags.push("-hcl=dns_config { allow_stale = false }".into());
        cluster.start_all()?;
        register_web(&cluster.nodes[0])?;
        dns_status(&cluster.nodes[2], "NOERROR")?;
        cluster.settled()?;
        dns_status(&cluster.nodes[1], "NOERROR")?;

        cluster.isolate(0).and(cluster.isolate(1))?;
        for node in &cluster.nodes {
            eventually("data that is three seconds old", || {
                let read = node.http().get("/v1/catalog/service/web?stale")?;
                let age = read.header("x-consul-lastcontact").context("no age")?;
                let knows = read.header("x-consul-knownleader");
                ensure!(age.parse::<u64>()? > 3000 && knows == Some("false"), "{read:?}");
                Ok(())
            })?;
        }
        let mut http = cluster.nodes[0].http();
        ensure!(http.get_json("/v1/catalog/service/web?max_stale=1h")?[0].is_object());
        let cached = http.get("/v1/health/service/web?cached")?.expect_status(200)?;
        ensure!(cached.header("age").context("no age")?.parse::<u64>()? >= 3, "{cached:?}");
        has_no_leader(&http.get("/v1/catalog/service/web?max_stale=2s")?)?;
        dns_status(&cluster.nodes[0], "NOERROR")?;
        cluster.nodes[1..].iter().try_for_each(|node| dns_status(node, "SERVFAIL"))?;

        cluster.heal()?;
        let all = || cluster.nodes.iter().try_for_each(|node| dns_status(node, "NOERROR"));
        eventually("DNS at all servers", all)
    })
}

/// An empty list with status 200 would make a load balancer remove all its servers.
#[test]
#[ignore = "full tier: other programs"]
fn a_server_without_the_catalog_does_not_report_that_it_is_empty() -> Result<()> {
    on_hosts(2, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap"])?;
        eventually("a registration", || register_web(&cluster.nodes[0]))?;
        cluster.nodes[1].start_with(&[])?;
        let new = &cluster.nodes[1];
        for path in ["/v1/health/service/web?stale", "/v1/health/service/web?cached"] {
            has_no_leader(&new.http().get(path)?).context(path)?;
        }
        dns_status(new, "SERVFAIL")?;
        new.cli().output(&["join", "10.0.77.1"])?;
        let first = eventually("a read", || new.http().get_json("/v1/health/service/web?stale"));
        ensure!(first?[0].is_object(), "the first response has no instance");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_that_restarts_without_the_others_serves_its_last_data() -> Result<()> {
    on_three_servers(|cluster| {
        register_web(&cluster.nodes[0])?;
        cluster.settled()?;
        cluster.nodes.iter_mut().try_for_each(|node| node.take().stop())?;
        let alone = &mut cluster.nodes[1];
        let stopped = std::time::Instant::now();
        alone.start()?;
        let away = stopped.elapsed();
        let read = alone.http().get("/v1/health/service/web?stale")?.expect_status(200)?;
        let knows = read.header("x-consul-knownleader");
        ensure!(read.json()?[0].is_object() && knows == Some("false"), "{read:?}");
        let age: u128 = read.header("x-consul-lastcontact").context("no age")?.parse()?;
        ensure!(age >= away.as_millis(), "{age} ms old, although it was stopped {away:?} ago");
        dns_status(alone, "NOERROR")
    })
}
