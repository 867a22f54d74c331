//! A secured cluster from `init`, `invite` and `join`, with a catalog of which each token may read another part.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use blackbox::aws::text;
use blackbox::cluster::eventually;
use blackbox::http::{Http, Response};
use blackbox::setup::{Machine, Site};
use fakes::marathon::Marathon;
use serde_json::{Value, json};
use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};

/// The folders that have keys.
const FOLDERS: [&str; 4] = ["app", "app/sub", "app/secret", "bamboo"];

/// What a token may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rights {
    /// Only keys that do not exist.
    Unrelated,
    /// The service `web` on all nodes, and the keys below `app/` except for one folder.
    OneService,
    /// All services, but only the nodes `app-…`, and one folder of keys.
    SomeNodes,
    /// Everything.
    Broad,
}

impl Rights {
    pub fn rules(self) -> &'static str {
        match self {
            Rights::Unrelated => r#"key_prefix "unrelated/" { policy = "read" }"#,
            Rights::OneService => {
                r#"service "web" { policy = "write" }
                   node_prefix "" { policy = "read" }
                   key_prefix "app/" { policy = "read" }
                   key_prefix "app/secret/" { policy = "deny" }
                   query "web-query" { policy = "read" }"#
            }
            Rights::SomeNodes => {
                r#"service_prefix "" { policy = "read" }
                   node_prefix "app-" { policy = "read" }
                   session_prefix "app-" { policy = "read" }
                   key_prefix "app/sub/" { policy = "read" }
                   agent_prefix "" { policy = "read" }"#
            }
            Rights::Broad => {
                r#"service_prefix "" { policy = "write" intentions = "read" }
                   node_prefix "" { policy = "read" }
                   session_prefix "" { policy = "read" }
                   key_prefix "" { policy = "read" }
                   query_prefix "" { policy = "read" }
                   event_prefix "" { policy = "read" }
                   agent_prefix "" { policy = "read" }
                   keyring = "read"
                   operator = "write"
                   acl = "write""#
            }
        }
    }
}

/// A token with a policy of its own.
pub struct Token {
    pub name: String,
    pub secret: String,
    pub accessor: String,
    pub policy: String,
}

/// A machine with its node.
pub struct Node {
    pub name: &'static str,
    pub machine: Machine,
}

impl Node {
    /// Sends a request to the node's API, which listens only on its own machine.
    pub fn send(&self, secret: &str, method: &str, path: &str, body: &str) -> Result<Response> {
        let api = SocketAddr::from((Ipv4Addr::LOCALHOST, 8500));
        let headers = [("X-Consul-Token", secret)];

        self.machine
            .host
            .in_its_network(|| Http::new(api).send_with(method, path, &headers, body.as_bytes()))
            .with_context(|| format!("{method} {path} at {}", self.name))
    }

    /// Replaces the blocks that the test adds to the node's configuration, for its next start or reload.
    pub fn configure(&self, blocks: &str) -> Result<()> {
        Ok(fs::write(self.machine.dir().join("config/test.hcl"), blocks)?)
    }

    /// Kills the agent, removes its saved rows, and starts it without waiting.
    fn spawn_cold(&mut self) -> Result<()> {
        self.machine.kill();

        for name in ["held", "held-changes"] {
            match fs::remove_file(self.machine.dir().join("data").join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
        }

        self.machine.spawn(&["join"])
    }
}

pub struct Stage {
    pub server: Node,
    /// A client agent as `join` leaves it. Its token for DNS lets it cache all nodes and services.
    pub joined: Node,
    /// A client agent whose own tokens read no other node, so that it gets only what its clients' tokens may read.
    pub narrow: Node,
    /// The address at which the machines reach the test.
    pub test_address: Ipv4Addr,
    /// The id of the session on the node `app-1`.
    pub session: String,
    operator: String,
    /// Reads the state of sinks. The operator's token would make the server send the agent all rows.
    observer: String,
    changes: u16,
    marathon: Marathon,
    _site: Site,
}

impl Stage {
    /// Needs a machine of the test's own.
    pub fn start() -> Result<Stage> {
        let site = Site::new()?;
        let test_address = site.connect_this_process(100)?;
        let node = |name, number| site.machine(name, number).map(|machine| Node { name, machine });

        let mut server = node("server", 11)?;
        server.machine.init(&[])?;
        let invitation = server.machine.rutter(&["invite", "-uses=2"])?;

        let mut joined = node("joined", 12)?;
        let mut narrow = node("narrow", 13)?;
        joined.machine.join(&invitation, &[])?;
        narrow.machine.join(&invitation, &[])?;

        let mut stage = Stage {
            operator: server.machine.rutter(&["credentials", "-token"])?,
            observer: String::new(),
            session: String::new(),
            marathon: Marathon::recorded_at((test_address, 8080).into(), 0)?,
            changes: 0,
            server,
            joined,
            narrow,
            test_address,
            _site: site,
        };
        stage.observer = stage.issue("observer", r#"agent_prefix "" { policy = "read" }"#)?.secret;
        stage.narrow_own_tokens()?;
        stage.fill_registry()?;
        stage.fill_other_tables()?;
        stage.read_marathon()?;
        Ok(stage)
    }

    pub fn agents(&self) -> [&Node; 2] {
        [&self.joined, &self.narrow]
    }

    /// Restarts both agents with an empty cache.
    pub fn restart_agents_cold(&mut self) -> Result<()> {
        self.joined.spawn_cold()?;
        self.narrow.spawn_cold()?;

        self.joined.machine.wait_until_ready()?;
        self.narrow.machine.wait_until_ready()
    }

    /// Has the server load its configuration again.
    pub fn reload_server(&self) -> Result<()> {
        self.put("/v1/agent/reload", "").map(drop)
    }

    /// A page about a node's sinks.
    pub fn observe(&self, node: &Node, path: &str) -> Result<Response> {
        node.send(&self.observer, "GET", path, "")?.expect_status(200)
    }

    /// The operator's request to the server, which must succeed. Returns its JSON, if it has any.
    pub fn request(&self, method: &str, path: &str, body: impl ToString) -> Result<Value> {
        let response = self.server.send(&self.operator, method, path, &body.to_string())?;
        let response = response.expect_status(200).with_context(|| format!("{method} {path}"))?;

        Ok(response.json().unwrap_or_default())
    }

    pub fn put(&self, path: &str, body: impl ToString) -> Result<Value> {
        self.request("PUT", path, body)
    }

    pub fn issue(&self, name: &str, rules: &str) -> Result<Token> {
        let policy = self.put("/v1/acl/policy", json!({ "Name": name, "Rules": rules }))?;
        let token = self.put("/v1/acl/token", json!({ "Policies": [{ "Name": name }] }))?;

        Ok(Token {
            name: name.to_owned(),
            secret: text(&token["SecretID"])?,
            accessor: text(&token["AccessorID"])?,
            policy: text(&policy["ID"])?,
        })
    }

    /// Issues a token that is named after its rights.
    pub fn issue_for(&self, rights: Rights) -> Result<Token> {
        self.issue(&format!("{rights:?}"), rights.rules())
    }

    pub fn set_rules(&self, token: &Token, rules: &str) -> Result<()> {
        let policy = json!({ "Name": token.name, "Rules": rules });
        self.put(&format!("/v1/acl/policy/{}", token.policy), policy).map(drop)
    }

    /// Adds, changes and removes rows of each kind, both readable and hidden ones. Each call leaves another catalog.
    pub fn change_catalog(&mut self) -> Result<()> {
        let last = self.changes;
        self.changes += 1;
        let round = self.changes;

        for node in ["app-1", "hidden-1"] {
            self.register(node, "web", &format!("web-{round}"), 9000 + round)?;
            self.register(node, &format!("new-{round}-on-{node}"), &format!("new-{round}"), 8000)?;

            for id in [format!("web-{last}"), format!("new-{last}")] {
                self.put("/v1/catalog/deregister", json!({ "Node": node, "ServiceID": id }))?;
            }
        }

        let mut operations = Vec::new();
        for folder in FOLDERS {
            let value = STANDARD.encode(round.to_string());
            for key in ["mode".to_owned(), format!("key-{round}")] {
                operations.push(json!({ "KV": { "Verb": "set", "Key": format!("{folder}/{key}"), "Value": value } }));
            }
            operations
                .push(json!({ "KV": { "Verb": "delete", "Key": format!("{folder}/key-{last}") } }));
        }
        self.put("/v1/txn", json!(operations))?;

        self.put(&format!("/v1/rutter/weights/web?weight={}", 1 + round), "")?;
        self.put(
            "/v1/rutter/routes",
            json!({ "Route": "routed.example", "Service": "web", "Tag": format!("round-{round}") }),
        )?;
        self.put("/v1/config", json!({ "Kind": "service-defaults", "Name": "web", "Meta": { "round": round.to_string() } }))?;
        Ok(())
    }

    /// Registers a passing instance, with the labels that the proxies need.
    pub fn register(&self, node: &str, service: &str, id: &str, port: u16) -> Result<()> {
        let labels = json!({
            "HAPROXY_GROUP": "parity",
            "HAPROXY_0_VHOST": format!("{service}.example"),
            // At port 80, the sink for virtual IPs and HAProxy would race for the port.
            "VIP": format!("{service}:7000"),
        });
        let tags = [format!("on-{node}"), format!("round-{}", self.changes)];

        let registration = json!({
            "Node": node,
            "Address": address_of(node),
            "NodeMeta": { "round": self.changes.to_string() },
            "Service": { "ID": id, "Service": service, "Port": port, "Tags": tags, "Meta": labels },
            "Check": { "CheckID": id, "Name": id, "ServiceID": id, "Status": "passing" },
        });
        self.put("/v1/catalog/register", registration).map(drop)
    }

    /// Takes `builtin/dns`, which reads all nodes, from the tokens that `join` has given to the narrow agent.
    fn narrow_own_tokens(&self) -> Result<()> {
        let tokens = self.request("GET", "/v1/acl/tokens", "")?;
        let mut narrowed = 0;

        for mut token in tokens.as_array().context("no list")?.clone() {
            let is_own = text(&token["Description"])?.contains(" on narrow,");
            if is_own && token["TemplatedPolicies"].take().is_array() {
                self.put(&format!("/v1/acl/token/{}", text(&token["AccessorID"])?), token)?;
                narrowed += 1;
            }
        }

        ensure!(narrowed > 0, "the agent's tokens were not found: {tokens}");
        Ok(())
    }

    fn fill_registry(&self) -> Result<()> {
        self.register("app-1", "web", "web", 8080)?;
        self.register("hidden-1", "web", "web", 8080)?;
        self.register("app-2", "cache", "cache", 6379)?;
        self.register("hidden-1", "db", "db", 5432)?;

        for (node, position) in [("app-1", 0.001), ("hidden-1", 0.009)] {
            let native = json!({ "ID": "web-native", "Service": "web", "Port": 8443, "Connect": { "Native": true } });
            let failing = json!({ "CheckID": "disk", "Name": "disk", "ServiceID": "web-native", "Status": "warning" });
            let registration = json!({ "Node": node, "Address": address_of(node), "Service": native, "Check": failing });
            self.put("/v1/catalog/register", registration)?;

            let coordinate = json!({ "Vec": vec![position; 8], "Error": 1.5, "Height": 0.001 });
            self.put("/v1/coordinate/update", json!({ "Node": node, "Coord": coordinate }))?;
        }

        for service in ["web", "db"] {
            self.put(&format!("/v1/rutter/service-ports/{service}"), "")?;
            self.put(&format!("/v1/rutter/min-healthy/{service}?count=1"), "")?;
        }

        for (route, service) in [("routed.example", "web"), ("routed.example/db", "db")] {
            self.put("/v1/rutter/routes", json!({ "Route": route, "Service": service }))?;
        }
        self.put("/v1/rutter/route-domains/routed.example?service=web", "")?;

        self.put("/v1/rutter/drain/web-native@hidden-1", "").map(drop)
    }

    fn fill_other_tables(&mut self) -> Result<()> {
        for folder in FOLDERS {
            self.put(&format!("/v1/kv/{folder}/mode"), "first")?;
        }

        let session_on = |node| json!({ "Node": node, "NodeChecks": [] });
        self.put("/v1/session/create", session_on("hidden-1"))?;
        self.session = text(&self.put("/v1/session/create", session_on("app-1"))?["ID"])?;
        self.put(&format!("/v1/kv/app/sub/lock?acquire={}", self.session), "held")?;

        // The tag leaves one instance on each node, so that the distance decides their order, and not chance.
        let service = json!({ "Service": "web", "Tags": ["round-0"], "Near": "app-1" });
        let query = json!({ "Name": "web-query", "Service": service });
        self.request("POST", "/v1/query", query)?;

        for service in ["web", "db"] {
            self.put("/v1/config", json!({ "Kind": "service-defaults", "Name": service }))?;

            let intention =
                format!("/v1/connect/intentions/exact?source=cache&destination={service}");
            self.put(&intention, json!({ "Action": "allow" }))?;
        }
        Ok(())
    }

    /// Has the server read the apps that the templates of nixy and bamboo need.
    fn read_marathon(&self) -> Result<()> {
        let keys = format!("urls = [{:?}] token = {:?}", self.marathon.url(), self.operator);
        let file = self.server.machine.dir().join("config/marathon.hcl");
        fs::write(file, format!(r#"source "marathon" "main" {{ {keys} }}"#))?;
        self.reload_server()?;

        eventually("the apps of Marathon", || {
            let sources = self.request("GET", "/v1/rutter/sources", "")?;
            ensure!(sources[0]["InCatalog"].as_u64() > Some(0), "{sources}");
            Ok(())
        })
    }
}

fn address_of(node: &str) -> &'static str {
    match node {
        "app-1" => "10.1.0.1",
        "app-2" => "10.1.0.2",
        _ => "10.2.0.1",
    }
}
