//! Gives each request of a story the narrowest token that Consul's documentation allows for it.
//!
//! A write gets exact rules for the rows that it changes, and a read for the names in its recorded response. A request
//! about an id that does not exist gets no rule at all. Comments mark the two places where rutter needs more than Consul.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::{Value, json};

use super::placeholders::Bindings;
use super::{items, members, text};
use crate::http::Http;

/// The management token. Only the test itself uses it, to create tokens and to look up ids.
pub const MANAGEMENT: &str = "0b0c0d0e-0000-4000-8000-000000000001";

/// The node of every story.
const NODE: &str = "n1";

/// The settings of a node that denies by default.
pub fn settings() -> Value {
    let tokens = json!({ "initial_management": MANAGEMENT });
    json!({ "acl": { "enabled": true, "default_policy": "deny", "tokens": tokens } })
}

/// The tokens of one story.
pub struct Tokens {
    agent: Http,
    /// The secret of the token for each text of a policy.
    secrets: BTreeMap<String, String>,
}

/// A recorded request, with its placeholders filled in.
struct Request {
    is_read: bool,
    /// The decoded path, without `/v1/`.
    path: String,
    query: String,
    body: Value,
}

/// The rules of a policy.
#[derive(Default)]
struct Rules {
    readable: BTreeSet<String>,
    writable: BTreeSet<String>,
    /// The text of rules that have another form.
    further: String,
}

impl Rules {
    fn read(&mut self, resource: &str, name: &str) {
        self.readable.insert(format!("{resource} {}", json!(name)));
    }

    fn write(&mut self, resource: &str, name: &str) {
        self.writable.insert(format!("{resource} {}", json!(name)));
    }

    fn allow(&mut self, is_read: bool, resource: &str, name: &str) {
        if is_read { self.read(resource, name) } else { self.write(resource, name) }
    }

    fn allow_global(&mut self, is_read: bool, resource: &str) {
        self.further += &format!("{resource} = {:?}\n", if is_read { "read" } else { "write" });
    }

    /// A check belongs to its service if it has one, and otherwise to its node.
    fn write_check(&mut self, node: &str, service: &str) {
        if service.is_empty() { self.write("node", node) } else { self.write("service", service) }
    }

    /// Allows to read the names that these fields have anywhere in a value.
    fn read_all(&mut self, resource: &str, fields: &[&str], value: &Value) {
        for name in names_in(value, fields) {
            self.read(resource, name);
        }
    }

    fn write_all(&mut self, resource: &str, fields: &[&str], value: &Value) {
        for name in names_in(value, fields) {
            self.write(resource, name);
        }
    }

    fn text(&self) -> String {
        let mut policy = self.further.clone();
        for target in self.readable.union(&self.writable) {
            let level = if self.writable.contains(target) { "write" } else { "read" };
            policy += &format!("{target} {{ policy = {level:?} }}\n");
        }
        policy
    }
}

impl Tokens {
    /// Gives DNS a token that reads everything, because a query cannot have its own.
    pub fn new(agent: Http) -> Result<Tokens> {
        let mut rules = Rules::default();
        for resource in ["node_prefix", "service_prefix", "query_prefix"] {
            rules.read(resource, "");
        }

        let mut tokens = Tokens { agent, secrets: BTreeMap::new() };
        let secret = tokens.secret(&rules)?;
        tokens.put("agent/token/dns", &json!({ "Token": secret }))?;
        Ok(tokens)
    }

    /// Adds a token to a recorded request. `response` is the recorded response.
    pub fn add_to(
        &mut self,
        recorded: &mut Value,
        response: &Value,
        bindings: &Bindings,
    ) -> Result<()> {
        let target = bindings.fill(text(&recorded["path"]))?;
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));

        // Like Consul, this ignores what follows the first value.
        let body = bindings.fill(text(&recorded["body"]))?;
        let body = serde_json::Deserializer::from_str(&body).into_iter::<Value>().next();

        let request = Request {
            is_read: recorded["method"] == "GET",
            path: percent_decoded(path.trim_start_matches("/v1/")),
            query: query.to_owned(),
            body: body.and_then(Result::ok).unwrap_or_default(),
        };
        let mut rules = self.rules(&request, &response["body"])?;

        // A client that waits for the end of a row must be allowed to read that row.
        if request.is_read && (query.contains("index=") || query.contains("hash=")) {
            let present = self.agent.get(&format!("{path}?recurse&token={MANAGEMENT}"))?;
            rules
                .readable
                .extend(self.rules(&request, &present.json().unwrap_or_default())?.readable);
        }

        recorded["headers"]["X-Consul-Token"] = self.secret(&rules)?.into();
        Ok(())
    }

    fn secret(&mut self, rules: &Rules) -> Result<String> {
        let rules = rules.text();
        if let Some(secret) = self.secrets.get(&rules) {
            return Ok(secret.clone());
        }

        let name = format!("policy-{}", self.secrets.len());
        self.put("acl/policy", &json!({ "Name": name, "Rules": rules }))?;
        let token = self.put("acl/token", &json!({ "Policies": [{ "Name": name }] }))?;

        Ok(self.secrets.entry(rules).or_insert(text(&token["SecretID"]).to_owned()).clone())
    }

    fn put(&mut self, path: &str, body: &Value) -> Result<Value> {
        let response =
            self.agent.put_ok(&format!("/v1/{path}?token={MANAGEMENT}"), body.to_string())?;
        Ok(response.json().unwrap_or_default())
    }

    /// What the agent has at a path; `null` if it has nothing.
    fn look_up(&mut self, path: &str) -> Result<Value> {
        let path = format!("/v1/{}?token={MANAGEMENT}", path.replace(' ', "%20"));
        Ok(self.agent.get(&path)?.json().unwrap_or_default())
    }

    fn rules(&mut self, request: &Request, shown: &Value) -> Result<Rules> {
        let Request { is_read, body, .. } = request;
        let (family, rest) = split(&request.path);
        let (endpoint, name) = split(rest);

        let mut rules = Rules::default();
        if *is_read && family != "session" {
            rules.read_all("node", &["Node"], shown);
            rules.read_all("service", &["Service", "ServiceName"], shown);
        }

        match (family, endpoint) {
            ("kv", _) => allow_keys(request, rest, shown, &mut rules),
            ("txn", _) => allow_transaction(body, shown, &mut rules),
            ("agent", _) => self.allow_agent(request, rest, shown, &mut rules)?,
            ("catalog", "register" | "deregister") => {
                self.allow_catalog(endpoint, body, &mut rules)?
            }
            ("catalog", "services") => {
                members(shown).for_each(|(name, _)| rules.read("service", name))
            }
            ("catalog" | "health", "service" | "connect" | "ingress" | "gateway-services") => {
                rules.read("service", name)
            }
            ("session", "create") => {
                rules.write("session", field(body, "Node").as_str().unwrap_or(NODE))
            }
            ("session", "destroy" | "renew") => {
                rules.write_all(
                    "session",
                    &["Node"],
                    &self.look_up(&format!("session/info/{name}"))?,
                );
            }
            ("session", _) => rules.read_all("session", &["Node"], shown),
            ("event", "fire") => rules.write("event", name),
            ("event", _) => rules.read_all("event", &["Name"], shown),
            ("internal", _) => {
                rules.read_all("service", &["Name"], shown);
                rules.read_all("node", &["Nodes"], shown);
            }
            ("coordinate", "node") => rules.read("node", name),
            // The result is a random choice among all nodes.
            ("query", _) if name == "execute" => rules.read("node_prefix", ""),
            ("query", _) if *is_read => rules.read_all("query", &["Name"], shown),
            ("query", id) => {
                rules.write_all("query", &["Name"], body);
                rules.write_all("query", &["Name"], &self.look_up(&format!("query/{id}"))?);
            }
            ("config" | "connect", _) => allow_mesh(request, name, shown, &mut rules),
            ("operator", "keyring") => rules.allow_global(*is_read, "keyring"),
            ("operator", _) => rules.allow_global(*is_read, "operator"),
            _ => {}
        }
        Ok(rules)
    }

    fn allow_agent(
        &mut self,
        request: &Request,
        path: &str,
        shown: &Value,
        rules: &mut Rules,
    ) -> Result<()> {
        let body = &request.body;
        let (kind, rest) = split(path);
        let (verb, id) = split(rest);

        match (kind, verb) {
            ("members", _) => rules.read_all("node", &["Name"], shown),
            ("maintenance", _) => rules.write("node", NODE),
            ("host", _) => rules.allow_global(true, "operator"),
            ("health", _) => rules.read("service", split(id).1),
            ("service" | "services" | "checks", _) if request.is_read => {}
            ("service", "register") => {
                let name = text(field(body, "Name"));
                let id = field(body, "ID").as_str().unwrap_or(name);
                rules.write("service", name);
                rules.write_all("service", &["DestinationServiceName"], body);
                rules.write_all("service", &["Service"], &self.look_up("agent/services")?[id]);

                if field(field(body, "Connect"), "SidecarService").is_object() {
                    rules.write("service", &format!("{name}-sidecar-proxy"));
                }
            }
            ("service", _) => {
                rules.write_all("service", &["Service"], &self.look_up("agent/services")?[id])
            }
            ("check", "register") => {
                // Unlike Consul, rutter lets nobody copy the output of checks that they may not read.
                rules.read_all("service", &["AliasService"], body);
                rules.read_all("node", &["AliasNode"], body);

                let instance = names_in(body, &["ServiceID", "service_id"]).concat();
                rules
                    .write_check(NODE, text(&self.look_up("agent/services")?[instance]["Service"]));
            }
            ("check", _) => {
                if let Some(check) = self.look_up("agent/checks")?.get(id) {
                    rules.write_check(NODE, text(&check["ServiceName"]));
                }
            }
            ("force-leave", _) => rules.allow_global(false, "operator"),
            _ => rules.allow(request.is_read, "agent", NODE),
        }
        Ok(())
    }

    fn allow_catalog(&mut self, endpoint: &str, body: &Value, rules: &mut Rules) -> Result<()> {
        let node = text(field(body, "Node"));
        rules.write("node", node);

        // Who may write a node may remove all that is on it.
        if endpoint == "deregister" {
            return Ok(());
        }

        // Unlike Consul, rutter lets nobody rename a node that they may not write.
        let nodes = self.look_up("catalog/nodes")?;
        for renamed in items(&nodes).iter().filter(|it| it["ID"] == *field(body, "ID")) {
            rules.write("node", text(&renamed["Node"]));
        }

        let stored = self.look_up(&format!("catalog/node/{node}"))?;
        rules.write_all("service", &["Service", "DestinationServiceName"], body);
        for id in names_in(body, &["ID", "ServiceID"]) {
            rules.write_all("service", &["Service"], field(&stored["Services"], id));
        }
        Ok(())
    }
}

fn allow_keys(request: &Request, key: &str, shown: &Value, rules: &mut Rules) {
    let is_tree = request.query.contains("recurse") || request.query.contains("keys");
    if !(is_tree && request.is_read) {
        return rules.allow(request.is_read, if is_tree { "key_prefix" } else { "key" }, key);
    }

    rules.read_all("key", &["Key"], shown);

    // A listed name may be a folder, which is shown only for a readable key below it.
    for name in items(shown).iter().filter_map(Value::as_str) {
        rules.read("key_prefix", name);
    }
}

fn allow_transaction(body: &Value, shown: &Value, rules: &mut Rules) {
    rules.read_all("key", &["Key"], shown);

    for (kind, operation) in items(body).iter().flat_map(members) {
        if !kind.eq_ignore_ascii_case("KV") {
            let is_read = field(operation, "Verb") == "get";
            for node in names_in(operation, &["Node"]) {
                rules.allow(is_read, "node", node);
            }
            for service in names_in(shown, &["Service"]) {
                rules.allow(is_read, "service", service);
            }
            continue;
        }

        let key = text(field(operation, "Key"));
        match text(field(operation, "Verb")) {
            "get-tree" => {}
            "get" | "get-or-empty" | "check-index" | "check-session" => rules.read("key", key),
            "delete-tree" => rules.write("key_prefix", key),
            _ => rules.write("key", key),
        }
    }
}

/// Config entries and intentions belong to the service that they name, except those for the whole mesh.
fn allow_mesh(request: &Request, name: &str, shown: &Value, rules: &mut Rules) {
    if ["proxy-defaults", "mesh"].contains(&text(field(&request.body, "Kind"))) {
        return rules.allow_global(false, "mesh");
    }

    let parameters = request.query.split('&').filter_map(|it| it.split_once('='));
    let in_query =
        parameters.filter(|(key, _)| ["destination", "name"].contains(key)).map(|(_, value)| value);
    let in_body = ["Name", "DestinationName"].map(|it| text(field(&request.body, it)));
    let changes_intentions = !request.is_read
        && (request.path.contains("intentions") || field(&request.body, "Sources").is_array());

    rules.read_all("service", &["Name", "DestinationName"], shown);
    for service in in_query.chain(in_body).chain([name]).filter(|it| !it.is_empty()) {
        if changes_intentions {
            rules.further +=
                &format!("service {service:?} {{ policy = \"read\" intentions = \"write\" }}\n");
        } else {
            rules.allow(request.is_read, "service", service);
        }
    }
}

/// The first segment of a path, and the rest.
fn split(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

/// A member of an object, in any case.
fn field<'v>(object: &'v Value, name: &str) -> &'v Value {
    let matching = members(object).filter(|(key, _)| key.eq_ignore_ascii_case(name));
    matching.last().map_or(&Value::Null, |(_, value)| value)
}

/// The texts that these fields have, at any depth.
fn names_in<'v>(value: &'v Value, fields: &[&str]) -> Vec<&'v str> {
    let mut names = Vec::new();
    for found in fields.iter().map(|name| field(value, name)) {
        names.extend(items(found).iter().chain([found]).filter_map(Value::as_str));
    }
    for inner in items(value).iter().chain(members(value).map(|(_, inner)| inner)) {
        names.extend(names_in(inner, fields));
    }
    names
}

fn percent_decoded(path: &str) -> String {
    let mut parts = path.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());

    for part in parts {
        let (digits, rest) = part.split_at_checked(2).unwrap_or((part, ""));
        bytes.extend(u8::from_str_radix(digits, 16).ok());
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
