//! Access control in the real program: what tokens may do on every path, and what happens when they end.

mod agents;
mod endings;
mod faults;
mod files;
mod guests;
mod hidden;
mod leases;
mod mesh;
mod near_misses;
mod notices;
mod protocols;
mod quotas;
mod restores;
mod securing;
mod stricter_agent;
mod templates;
mod untrusted;
mod watches;
mod wrapped;
mod writes;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::http::{Http, Response};
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

/// The secret of the management token.
const ROOT: &str = "root-secret";

/// Adds ACLs that deny by default, with more keys of the block.
fn protected(launch: Launch, keys: &str) -> Launch {
    let tokens = format!("tokens {{ initial_management = {ROOT:?} }}");
    launch.hcl(&format!("acl {{ enabled = true default_policy = \"deny\" {tokens} {keys} }}"))
}

/// Starts an agent and waits until it has the management token and its own node.
fn start(launch: &Launch) -> Result<Server> {
    launch.start_until("the agent's own node", |server| {
        let root = Caller::new(server, ROOT);
        let name = root.ok("GET", "/v1/agent/self", &Value::Null)?["Config"]["NodeName"].take();
        let path = format!("/v1/health/node/{}", name.as_str().context("no name")?);
        ensure!(root.get(&path)?.text().contains("serfHealth"));
        Ok(())
    })
}

/// A client agent of a server, with this configuration.
fn agent_of(server: &Server, name: &str, blocks: &str) -> Launch {
    Launch::client_of(server, name).hcl(blocks)
}

/// The rows that a client agent has on its disk, as text: its journal and its last save.
fn held_on_disk(launch: &Launch) -> Result<String> {
    let data = launch.dir().join("data");

    // A save replaces `held` and then removes the journal, so reading the journal first misses no row.
    let mut bytes = match std::fs::read(data.join("held-changes")) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        journal => journal?,
    };
    bytes.extend(std::fs::read(data.join("held"))?);

    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// A client with a token.
#[derive(Clone)]
struct Caller {
    at: std::net::SocketAddr,
    secret: String,
    accessor: String,
    policy: String,
}

impl Caller {
    fn new(server: &Server, secret: &str) -> Caller {
        Caller {
            at: server.http,
            secret: secret.to_owned(),
            accessor: String::new(),
            policy: String::new(),
        }
    }

    /// The same token at another agent.
    fn at(&self, server: &Server) -> Caller {
        Caller { at: server.http, ..self.clone() }
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Result<Response> {
        let body = match body {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        Http::new(self.at).send_with(
            method,
            path,
            &[("X-Consul-Token", &self.secret)],
            body.as_bytes(),
        )
    }

    fn get(&self, path: &str) -> Result<Response> {
        self.send("GET", path, &Value::Null)
    }

    fn cli(&self) -> Cli {
        Cli::of(self.at).env("CONSUL_HTTP_TOKEN", &self.secret)
    }

    /// Waits until a response has these words.
    fn sees(&self, path: &str, words: &str) -> Result<()> {
        eventually(words, || {
            let text = self.get(path)?.text();
            ensure!(text.contains(words), "{path}: {text}");
            Ok(())
        })
    }

    /// Waits until a node has exactly these instances.
    fn finds_on(&self, node: &str, expected: &[&str]) -> Result<()> {
        eventually(&format!("{expected:?} on {node}"), || {
            let listed = self.get(&format!("/v1/catalog/node/{node}"))?.json()?;
            let found: Vec<_> =
                listed["Services"].as_object().into_iter().flat_map(|it| it.keys()).collect();
            ensure!(found == expected, "{found:?}");
            Ok(())
        })
    }

    /// Sends a request that must succeed; returns its JSON, if it has any.
    fn ok(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let response = self.send(method, path, body)?.expect_status(200);
        Ok(response.with_context(|| format!("{method} {path} {body}"))?.json().unwrap_or_default())
    }

    fn put(&self, path: &str, body: &Value) -> Result<Value> {
        self.ok("PUT", path, body)
    }

    /// Sends a request that must be refused with this status and a text with these words.
    fn refused(
        &self,
        method: &str,
        path: &str,
        body: &Value,
        status: u16,
        words: &str,
    ) -> Result<()> {
        let response = self.send(method, path, body)?;
        let found = response.status;
        let text = response.text();
        ensure!(found == status && text.contains(words), "{method} {path} {body}: {found} {text}");
        Ok(())
    }

    /// Creates a token with a policy of this name and these rules.
    fn issue(&self, name: &str, rules: &str) -> Result<Caller> {
        self.issue_with(name, rules, json!({}))
    }

    fn issue_with(&self, name: &str, rules: &str, mut token: Value) -> Result<Caller> {
        let policy = self.put("/v1/acl/policy", &json!({ "Name": name, "Rules": rules }))?;
        token["Policies"] = json!([{ "Name": name }]);
        let token = self.put("/v1/acl/token", &token)?;
        let text = |value: &Value| value.as_str().map(str::to_owned).context("no id");
        let secret = text(&token["SecretID"])?;
        let accessor = text(&token["AccessorID"])?;
        Ok(Caller { at: self.at, secret, accessor, policy: text(&policy["ID"])? })
    }

    /// Replaces the rules of the policy that a token was issued with.
    fn change(&self, token: &Caller, rules: &str) -> Result<()> {
        let path = format!("/v1/acl/policy/{}", token.policy);
        let name = self.ok("GET", &path, &Value::Null)?["Name"].take();
        self.put(&path, &json!({ "Name": name, "Rules": rules })).map(drop)
    }

    fn revoke(&self, token: &Caller) -> Result<()> {
        self.ok("DELETE", &format!("/v1/acl/token/{}", token.accessor), &Value::Null).map(drop)
    }

    /// Makes a token one of the agent's own.
    fn assign(&self, of: &str, token: &Caller) -> Result<()> {
        self.put(&format!("/v1/agent/token/{of}"), &json!({ "Token": token.secret })).map(drop)
    }

    /// Writes a node with one instance to the catalog.
    ///
    /// Do not name the node of a running agent, such as the server's `n1`: its real address may return at any time.
    fn register(&self, node: &str, service: &str, address: &str) -> Result<()> {
        let instance = json!({ "Service": service, "Port": 80 });
        let body = json!({ "Node": node, "Address": address, "Service": instance });
        self.put("/v1/catalog/register", &body).map(drop)
    }
}

/// Rules that find one service on all nodes.
fn finds(service: &str) -> String {
    format!(r#"service {service:?} {{ policy = "read" }} node_prefix "" {{ policy = "read" }}"#)
}

/// Waits until a line of the metrics begins like this.
fn has_metric(root: &Caller, line: &str) -> Result<()> {
    eventually(line, || {
        let text = root.get("/metrics")?.text();
        ensure!(text.lines().any(|one| one.starts_with(line)), "it is missing");
        Ok(())
    })
}
