//! Other programs with a cluster: Consul's Go client, and Marathon as a source. For Patroni, see `patroni`.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{CLIENT, Cluster, TOOLS, eventually, on_three_servers};
use blackbox::expect::{equals, has_field};
use blackbox::golang;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process};
use blackbox::tasks::{Apps, by_http, endpoints};
use fakes::Agent;
use serde_json::json;

#[test]
#[ignore = "full tier: other programs"]
fn a_lock_of_the_go_client_stays_with_a_new_leader_and_moves_with_a_dead_holder() -> Result<()> {
    let program = golang::program("api")?;
    on_three_servers(|cluster| {
        let contender = |cluster: &Cluster, nth: usize| {
            let address = cluster.nodes[nth].server().http.to_string();
            Launch::bare(&["lead", &address, "lock"]).program(&program).spawn()
        };
        let has_printed = |process: &Process, expected: &str| {
            ensure!(process.output() == expected, "{:?}", process.output());
            Ok(())
        };
        let leader = cluster.settled()?;
        let [one, other] = cluster.others(leader);
        let first = contender(cluster, one)?;
        eventually("the first to hold", || has_printed(&first, "held\n"))?;
        let second = contender(cluster, other)?;
        let mut http = cluster.nodes[other].http();
        let held = http.get_json("/v1/kv/lock")?;

        // A session with the same TTL that is not renewed shows when that of the holder would have ended.
        cluster.nodes[leader].lose_power(0)?;
        let made = eventually("a session", || http.put_ok("/v1/session/create", TTL))?.json()?;
        let path = format!("/v1/session/info/{}", made["ID"].as_str().context("no ID")?);
        cluster.start_all()?;
        eventually("that session to expire", || {
            ensure!(http.get_json(&path)?[0].is_null());
            Ok(())
        })?;
        ensure!(http.get_json("/v1/kv/lock")? == held, "the lock has changed");
        has_printed(&first, "held\n").and(has_printed(&second, ""))?;

        cluster.nodes[one].lose_power(0)?;
        eventually("the second to hold", || has_printed(&second, "held\n"))?;
        has_printed(&first, "held\nlost\n")?;
        has_field(&http.get_json("/v1/kv/lock")?, "/0/LockIndex", 2)
    })
}

/// A session with the TTL of the Go program's.
const TTL: &str = r#"{"TTL": "10s"}"#;

/// Waits until exactly one of these servers reads the source, and returns it.
fn reading(cluster: &Cluster, servers: &[usize]) -> Result<usize> {
    eventually("one server to read Marathon", || {
        let mut active = Vec::new();
        for nth in servers {
            let state =
                cluster.nodes[*nth].http().get_json("/v1/rutter/sources")?[0]["State"].take();
            active.extend((state != "standby").then_some((*nth, state)));
        }
        ensure!(active.len() == 1 && active[0].1 == "current", "{active:?}");
        Ok(active[0].0)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn another_server_takes_marathon_over_without_a_change_of_its_rows() -> Result<()> {
    on_own_machine(&[TOOLS, &["nginx"]].concat(), || {
        Cluster::with_hosts(3, |cluster| {
            let apps = Apps::start(SocketAddr::from((CLIENT, 8080)), vec![Agent::at(CLIENT)])?;
            let source =
                format!(r#"source "marathon" "main" {{ urls = [{:?}] }}"#, apps.marathon.url());
            cluster.nodes.iter_mut().for_each(|node| node.flags.push(format!("-hcl={source}")));
            cluster.start_all()?;
            let is_found = |cluster: &Cluster, nth: usize, count: usize| {
                let tasks = endpoints(&apps.new_tasks("/nginx1", count, &[])?);
                eventually("the tasks", || {
                    equals(&by_http(cluster.nodes[nth].server(), "nginx1")?, &tasks)
                })
            };
            apps.example("nginx1.json")?;
            let first = reading(cluster, &[0, 1, 2])?;
            let others = cluster.others(first);
            is_found(cluster, others[0], 1)?;
            let mut http = cluster.nodes[others[0]].http();
            let before = http.get_json("/v1/health/service/nginx1")?;

            cluster.nodes[first].lose_power(0)?;
            let second = reading(cluster, &others)?;
            cluster.start_all()?;
            ensure!(reading(cluster, &[0, 1, 2])? == second, "the source has moved again");
            let after = http.get_json("/v1/health/service/nginx1")?;
            ensure!(after == before, "{before}\nbecame\n{after}");
            apps.put("nginx1", &json!({ "instances": 2 }))?;
            is_found(cluster, first, 2)
        })
    })
}
