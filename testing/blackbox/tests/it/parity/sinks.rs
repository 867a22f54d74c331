//! The sinks other than templates, on the server and on both agents, while the catalog and their token's rights change.

use super::stage::{Node, Rights, Stage, Token};
use crate::sink_contract::sink_kinds;
use anyhow::{Context, Result, ensure};
use blackbox::aws::text;
use blackbox::edge::Haproxy;
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::stand_in::{Background, Exchange, response};
use blackbox::wait::{SOON, until};
use fakes::kubernetes::{ControlPlane, path_of};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

/// What a sink has written, as lines that do not depend on its node.
type Lines = BTreeSet<String>;

/// What a kind of sink updates.
trait Target {
    /// The block for a node. The sink has the node's name, so that each node's sink has a lease of its own.
    fn block(&self, node: &Node, token: &str) -> Result<String>;

    fn lines(&self, node: &Node) -> Result<Lines>;
}

#[test]
fn every_kind_of_sink_is_compared() -> Result<()> {
    let kinds = sink_kinds()?;

    ensure!(
        kinds == ["haproxy", "kubernetes", "template", "vip", "webhook"],
        "add a `Target` for the new one of {kinds:?}"
    );
    Ok(())
}

/// All services on some nodes. A sink with one writer needs `service:write` for its lease.
const WRITES_ON_SOME_NODES: &str =
    r#"service_prefix "" { policy = "write" } node_prefix "app-" { policy = "read" }"#;

#[test]
#[ignore = "full tier: other programs"]
fn proxies_route_the_same_instances_everywhere() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let mut stage = Stage::start()?;
        let _programs = listen_as_instances(&stage)?;

        // The sink for virtual IPs adds its range as an operator. The test reads the agent with the same token.
        let extra = r#"operator = "write" agent_prefix "" { policy = "read" }"#;
        let token = stage.issue("sink", &format!("{} {extra}", Rights::OneService.rules()))?;
        let targets: [&dyn Target; 2] = [&Proxy, &VirtualIps(&token)];

        start_cold(&mut stage, &targets, &token)?;
        agree(&stage, &targets, &["10.1.0.1:8080", "10.2.0.1:8080"], &["6379", "5432"])?;

        stage.change_catalog()?;
        agree(&stage, &targets, &["10.1.0.1:9001", "10.2.0.1:9001"], &["8000"])?;
        agree(&stage, &targets[..1], &["routed.example/ 10.1.0.1:9001"], &[])?;

        stage.set_rules(&token, Rights::SomeNodes.rules())?;
        stage.change_catalog()?;
        agree(&stage, &targets, &["10.1.0.1:9002", "10.1.0.2:6379"], &["10.2.0.1", "9001"])?;

        stage.set_rules(&token, Rights::Broad.rules())?;
        agree(&stage, &targets, &["10.2.0.1:9002", "10.2.0.1:5432"], &[])?;

        // A token that may read nothing is reported, and withdraws nothing.
        stage.set_rules(&token, Rights::Unrelated.rules())?;
        for node in [&stage.server, &stage.joined, &stage.narrow] {
            reports(&stage, node, &["service:read"])?;
        }
        agree(&stage, &targets[..1], &["10.2.0.1:9002", "10.2.0.1:5432"], &[])?;

        // Meanwhile the sink still looks after HAProxy.
        Haproxy { directory: "/run/server".into() }.end()?;
        agree(&stage, &targets[..1], &["10.2.0.1:9002", "10.2.0.1:5432"], &[])
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_webhook_sends_the_same_alerts_everywhere_and_none_for_a_hidden_service() -> Result<()> {
    on_own_machine(&[], || {
        let mut stage = Stage::start()?;
        let token = stage.issue("sink", Rights::Broad.rules())?;
        let receiver = Receiver::start((stage.test_address, 9093).into())?;
        let targets: [&dyn Target; 1] = [&receiver];

        start_cold(&mut stage, &targets, &token)?;
        agree(&stage, &targets, &["absent down"], &["cache", "db"])?;

        remove(&stage, "app-2", "cache")?;
        agree(&stage, &targets, &["absent down", "cache down"], &["db"])?;

        // Only a server's sink goes on with such a token: an agent needs more for the lease.
        let without_db = format!(r#"{} service "db" {{ policy = "deny" }}"#, Rights::Broad.rules());
        stage.set_rules(&token, &without_db)?;
        for node in [&stage.server, &stage.joined, &stage.narrow] {
            reports(&stage, node, &["service:read on", "db"])?;
        }

        stage.register("app-2", "cache", "cache", 6379)?;
        comes_to(&stage, &receiver, &["cache up"], &["db"]).map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn kubernetes_gets_the_same_endpoints_from_everywhere_and_keeps_those_of_a_hidden_service()
-> Result<()> {
    fakes::kubernetes::programs();

    on_own_machine(&[], || {
        let mut stage = Stage::start()?;
        let token = stage.issue("sink", WRITES_ON_SOME_NODES)?;
        let kubernetes = Kubernetes(ControlPlane::start_at(stage.test_address.into())?);
        let targets: [&dyn Target; 1] = [&kubernetes];

        start_cold(&mut stage, &targets, &token)?;
        agree(&stage, &targets, &["10.1.0.1:8080", "10.1.0.2:6379"], &["10.2.0.1"])?;

        stage.change_catalog()?;
        stage.set_rules(&token, Rights::Broad.rules())?;
        agree(&stage, &targets, &["10.1.0.1:9001", "10.2.0.1:9001", "10.1.0.2:6379"], &[])?;

        // Only a server's sink goes on with such a token: an agent needs more for the lease.
        stage.set_rules(&token, Rights::OneService.rules())?;
        reports(&stage, &stage.server, &["service:read on", "cache"])?;
        stage.change_catalog()?;
        comes_to(&stage, &kubernetes, &["10.1.0.1:9002", "10.1.0.2:6379"], &["9001"]).map(drop)
    })
}

/// Accepts connections at the addresses of the instances, on each machine.
///
/// HAProxy's sink enables a server that it adds at run time only when it accepts a connection, whereas a reload enables
/// all. Without listeners, the sinks would differ by the moments of their reloads.
fn listen_as_instances(stage: &Stage) -> Result<Vec<Background>> {
    let mut listeners = Vec::new();

    for node in [&stage.server, &stage.joined, &stage.narrow] {
        let host = &node.machine.host;

        for address in ["10.1.0.1", "10.1.0.2", "10.2.0.1"] {
            host.run(&["ip", "address", "add", address, "dev", "lo"])?;

            for port in [5432, 6379, 8000, 8080, 8443, 9001, 9002] {
                let address = SocketAddr::new(address.parse()?, port);
                let listen = || Background::answering(address, |_| response("200 OK", ""));
                listeners.push(host.in_its_network(listen)?);
            }
        }
    }

    Ok(listeners)
}

fn start_cold(stage: &mut Stage, targets: &[&dyn Target], token: &Token) -> Result<()> {
    for node in [&stage.server, &stage.joined, &stage.narrow] {
        let blocks = targets.iter().map(|target| target.block(node, &token.secret));
        node.configure(&blocks.collect::<Result<Vec<_>>>()?.join("\n"))?;
    }

    stage.reload_server()?;
    stage.restart_agents_cold()
}

/// Waits until the server's sink has written all of `present` and none of `absent`, and returns its lines.
fn comes_to(
    stage: &Stage,
    target: &dyn Target,
    present: &[&str],
    absent: &[&str],
) -> Result<Lines> {
    until("the server's sink", SOON, || {
        let lines = target.lines(&stage.server)?;
        let all = format!("{lines:#?}");

        let state = stage.observe(&stage.server, "/v1/rutter/sinks")?.text();
        contains(&all, present).with_context(|| format!("the sinks report {state}"))?;
        ensure!(!absent.iter().any(|part| all.contains(part)), "{all} has one of {absent:?}");
        Ok(lines)
    })
}

/// Waits until the server's sinks are in this state, and the sinks of the agents have written the same.
fn agree(stage: &Stage, targets: &[&dyn Target], present: &[&str], absent: &[&str]) -> Result<()> {
    for target in targets {
        comes_to(stage, *target, present, absent)?;

        for agent in stage.agents() {
            until(&format!("the sink of the agent `{}`", agent.name), SOON, || {
                let expected = target.lines(&stage.server)?;
                let found = target.lines(agent)?;
                let state = stage.observe(agent, "/v1/rutter/sinks")?.text();
                ensure!(found == expected, "{found:#?} instead of {expected:#?}: {state}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Waits until a node's own sink has a finding with these words.
fn reports(stage: &Stage, node: &Node, words: &[&str]) -> Result<()> {
    until(&format!("a finding at `{}`", node.name), SOON, || {
        let all = stage.observe(node, "/v1/rutter/sinks")?.json()?;
        let mut own = all
            .as_array()
            .into_iter()
            .flatten()
            .filter(|sink| sink["Name"] == node.name)
            .peekable();

        ensure!(own.peek().is_some(), "{all}");
        own.try_for_each(|sink| contains(&sink["Complaints"].to_string(), words))
    })
}

fn remove(stage: &Stage, node: &str, id: &str) -> Result<()> {
    stage.put("/v1/catalog/deregister", json!({ "Node": node, "ServiceID": id })).map(drop)
}

struct Proxy;

impl Target for Proxy {
    fn block(&self, node: &Node, token: &str) -> Result<String> {
        let name = node.name;
        let files = format!(r#"config = "/run/{name}.cfg" run_dir = "/run/{name}""#);

        Ok(format!(
            r#"sink "haproxy" {name:?} {{ groups = ["parity"] {files} token = {token:?} }}"#
        ))
    }

    fn lines(&self, node: &Node) -> Result<Lines> {
        let haproxy = Haproxy { directory: format!("/run/{}", node.name).into() };
        let states = haproxy.command("show servers state")?;
        let map = haproxy.command(&format!("show map /run/routes-{}.map", node.name))?;

        // A line with the version precedes the names of the columns.
        let mut rows = states.lines().skip(1).map(|row| row.trim_start_matches("# ").split(' '));
        let columns = Vec::from_iter(rows.next().context("no columns")?);

        let mut lines = Lines::new();
        for row in rows {
            let server = BTreeMap::from_iter(columns.iter().copied().zip(row));

            // HAProxy keeps a removed server for a while, in maintenance.
            if server.get("srv_admin_state") == Some(&"0") {
                let [backend, address, port, weight] =
                    ["be_name", "srv_addr", "srv_port", "srv_uweight"].map(|name| server[name]);
                for name in names_of_backend(backend, &map) {
                    lines.insert(format!("{name} {address}:{port} weight {weight}"));
                }
            }
        }
        Ok(lines)
    }
}

/// A lane stands for the routes that lead to it, because its number and the idle lanes depend on a sink's past.
fn names_of_backend<'t>(backend: &'t str, map: &'t str) -> Vec<&'t str> {
    let is_lane = backend.rsplit_once(".r").is_some_and(|(_, number)| number.parse::<u8>().is_ok());
    if !is_lane {
        return vec![backend];
    }

    // Each entry has an id, a key, and a value that begins with the backend.
    let entries = map.lines().filter_map(|entry| entry.split_once(' ')?.1.split_once(' '));
    let own = entries.filter(|(_, value)| value.split(':').next() == Some(backend));
    own.map(|(key, _)| key).collect()
}

/// Has the sinks' token, with which it reads their state. A broader one would let the narrow agent cache more.
struct VirtualIps<'t>(&'t Token);

impl Target for VirtualIps<'_> {
    fn block(&self, node: &Node, token: &str) -> Result<String> {
        let keys = format!(r#"datapath = "user" range = "127.9.0.0/16" token = {token:?}"#);

        Ok(format!(r#"sink "vip" {:?} {{ {keys} }}"#, node.name))
    }

    fn lines(&self, node: &Node) -> Result<Lines> {
        let list = node.send(&self.0.secret, "GET", "/v1/rutter/vips", "")?.json()?;

        let mut lines = Lines::new();
        for vip in list["VIPs"].as_array().context("no list")? {
            // The list is made from the catalog. Only the endpoints that the sink serves have a count of connections.
            let endpoints = vip["Endpoints"].as_array().into_iter().flatten();
            for endpoint in endpoints.filter(|endpoint| endpoint["Total"].is_number()) {
                lines
                    .insert(format!("{} {} {}", vip["VIP"], vip["Addresses"], endpoint["Address"]));
            }
        }
        Ok(lines)
    }
}

/// The receiver of all webhooks. It keeps the alerts by the path of their URL, which is the name of the node.
struct Receiver {
    address: SocketAddr,
    alerts: Arc<Mutex<BTreeMap<String, Lines>>>,
}

impl Receiver {
    fn start(address: SocketAddr) -> Result<Receiver> {
        let alerts = Arc::<Mutex<BTreeMap<String, Lines>>>::default();

        let received = Arc::clone(&alerts);
        let server = Background::answering(address, move |request| {
            let node = request.path.trim_start_matches('/').to_owned();
            let Ok(alert) = Receiver::alert_in(request) else {
                return response("400 Bad Request", "");
            };

            received.lock().expect("no holder panics").entry(node).or_default().insert(alert);
            response("200 OK", "")
        })?;
        Ok(Receiver { address: server.detach(), alerts })
    }

    fn alert_in(request: &Exchange) -> Result<String> {
        let body: Value = serde_json::from_slice(&request.body)?;
        Ok(format!("{} {}: {}", text(&body["Service"])?, text(&body["Status"])?, body["Cause"]))
    }
}

impl Target for Receiver {
    fn block(&self, node: &Node, token: &str) -> Result<String> {
        let url = format!("http://{}/{}", self.address, node.name);
        let keys = format!(
            r#"url = {url:?} services = ["absent", "cache", "db"] delay = "0s" token = {token:?}"#
        );

        Ok(format!(r#"sink "webhook" {:?} {{ {keys} }}"#, node.name))
    }

    fn lines(&self, node: &Node) -> Result<Lines> {
        let alerts = self.alerts.lock().expect("no holder panics");
        Ok(alerts.get(node.name).cloned().unwrap_or_default())
    }
}

/// The real API server, with a namespace for each node.
struct Kubernetes(ControlPlane);

impl Target for Kubernetes {
    fn block(&self, node: &Node, token: &str) -> Result<String> {
        let name = node.name;
        self.0.allow(name, name, &["list", "watch", "create", "update", "delete"])?;

        let account = self.0.account(name)?;
        let keys = format!(r#"namespace = {name:?} services = ["web", "cache"] token = {token:?}"#);
        Ok(format!(r#"sink "kubernetes" {name:?} {{ {account} {keys} }}"#))
    }

    fn lines(&self, node: &Node) -> Result<Lines> {
        let slices = self.0.get(&path_of("endpointslices", node.name))?;

        let mut lines = Lines::new();
        for slice in slices["items"].as_array().into_iter().flatten() {
            for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
                let address = text(&endpoint["addresses"][0])?;
                lines.insert(format!(
                    "{address}:{} {}",
                    slice["ports"][0]["port"], endpoint["conditions"]
                ));
            }
        }
        Ok(lines)
    }
}
