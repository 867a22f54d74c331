//! Every node of a cluster with ACLs is restarted in turn, under the load of clients that never retry.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::http::Http;
use blackbox::packet;
use blackbox::server::{Launch, Process};
use blackbox::wait::{SOON, let_pass};
use serde_json::json;

use super::{REGISTER, restart};

const NODES: u8 = 4;

const SETTINGS: &str = r#"
acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "root" agent = "root" default = "root" }
}
dns_config { udp_answer_limit = 9 }"#;

/// One request of a client, which has a kept connection to its node.
type Request = fn(&Node, &mut Http) -> Result<()>;

const CLIENTS: [Request; 6] =
    [read, write, read_local_health, block, resolve_by_udp, resolve_by_tcp];

fn read(node: &Node, _: &mut Http) -> Result<()> {
    let passing = node.passing("web")?;
    ensure!(passing.len() == usize::from(NODES), "only {passing:?} are served");
    Ok(())
}

fn write(_: &Node, kept: &mut Http) -> Result<()> {
    kept.put_ok("/v1/kv/written", "x").map(drop)
}

fn read_local_health(_: &Node, kept: &mut Http) -> Result<()> {
    kept.get_json("/v1/agent/health/service/name/web").map(drop)
}

/// A client agent answers the first of these queries itself, and passes the second to a server.
fn block(_: &Node, kept: &mut Http) -> Result<()> {
    for path in ["/v1/kv/locks?recurse&consistent", "/v1/acl/policies?"] {
        let index = kept.get(path)?.expect_status(200)?.index()?;
        kept.get_json(&format!("{path}&index={index}&wait=2s"))?;
    }
    Ok(())
}

fn resolve_by_udp(node: &Node, _: &mut Http) -> Result<()> {
    let socket = packet::udp(node.server().dns, SOON)?;
    let answer = packet::query(&socket, &packet::question(1, "web.service.consul", 1))?;
    has_all_instances(&answer.context("a query over UDP was lost")?)
}

fn resolve_by_tcp(node: &Node, _: &mut Http) -> Result<()> {
    let mut stream = TcpStream::connect(node.server().dns)?;
    stream.set_read_timeout(Some(SOON))?;
    has_all_instances(&packet::query_tcp(
        &mut stream,
        &packet::question(1, "web.service.consul", 1),
    )?)
}

fn has_all_instances(answer: &[u8]) -> Result<()> {
    let count = packet::answers(answer);
    ensure!(count == u16::from(NODES), "{count} addresses, with code {}", packet::rcode(answer));
    Ok(())
}

/// Registers an instance with a probe and a TTL check, and holds a lock that ends with the first failed request.
fn occupy(node: &Node) -> Result<Process> {
    let checks = json!([
        { "HTTP": "http://127.0.0.1:8500/v1/status/leader", "Interval": "1h", "Status": "passing" },
        { "TTL": "1h", "Status": "passing" },
    ]);
    let web = json!({ "Name": "web", "Checks": checks }).to_string();
    eventually("a registration", || node.http().put_ok(REGISTER, &web))?;
    eventually("the node's liveness check", || node.http().create_session(&json!({})))?;

    let prefix = format!("locks/{}", node.name);
    let lock = Launch::bare(&["lock", "-monitor-retry=0", &prefix, "echo held; exec sleep 600"]);
    let holder = lock.under(&node.host.enter()).spawn()?;
    holder.wait_for_output(&["held"])?;
    Ok(holder)
}

/// Restarts a node while all kinds of clients use it and the client agent.
fn restart_under_load(restarted: &Node, agent: &Node) -> Result<()> {
    let is_done = &AtomicBool::new(false);

    std::thread::scope(|scope| {
        let mut clients = Vec::new();
        for node in [restarted, agent] {
            for request in CLIENTS {
                clients.push(scope.spawn(move || {
                    let mut kept = node.http();
                    while !is_done.load(Ordering::Relaxed) {
                        let_pass(Duration::from_millis(30));
                        request(node, &mut kept).with_context(|| format!("at {}", node.name))?;
                    }
                    Ok(())
                }));
            }
        }

        let result = restart(&restarted.server().process);
        is_done.store(true, Ordering::Relaxed);
        result.and(clients.into_iter().try_for_each(|it| it.join().expect("no client panics")))
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn every_node_restarts_under_load_with_a_lock_held_and_nothing_fails() -> Result<()> {
    on_hosts(NODES, |cluster| {
        cluster.nodes[3].use_client_agent();
        for node in &mut cluster.nodes {
            node.flags.push(format!("-hcl={SETTINGS}"));
        }
        let leader = cluster.start_all()?;

        let holders = cluster.nodes.iter().map(occupy).collect::<Result<Vec<_>>>()?;
        for node in &cluster.nodes {
            eventually("all instances", || resolve_by_udp(node, &mut node.http()))?;
        }
        let agent = &cluster.nodes[3];
        let locks = agent.http().get_json("/v1/kv/locks?recurse")?;

        for nth in [leader, 3].into_iter().chain(cluster.others(leader)) {
            let node = &cluster.nodes[nth];
            restart_under_load(node, agent).with_context(|| format!("restart of {}", node.name))?;
            cluster.whole()?;
        }

        ensure!(agent.http().get_json("/v1/kv/locks?recurse")? == locks);
        for mut holder in holders {
            ensure!(holder.ended()?.is_none(), "{}", holder.output());
        }
        Ok(())
    })
}
