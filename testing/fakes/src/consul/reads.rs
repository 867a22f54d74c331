//! The reads of a live Consul.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{Data, items, not_found, text};
use crate::http::{Reply, Request};

/// Responds to a `GET`.
pub(super) fn respond(data: &Data, request: &Request) -> Reply {
    if request.path == "/v1/namespaces" && !data.namespaces.is_empty() {
        let list = data.namespaces.iter().map(|name| json!({ "Name": name }));
        return Reply::json(200, &list.collect());
    }
    let nothing = Data::default();
    let visible = if data.is_filtering { &nothing } else { data };
    let (family, rest) =
        request.path.trim_start_matches("/v1/").split_once('/').unwrap_or(("query", ""));
    let reply = match (family, rest.split_once('/').unwrap_or((rest, ""))) {
        ("kv", _) => {
            let is_listed = |key: &str| key == rest || request.all("recurse").next().is_some();
            let keys =
                visible.keys.iter().filter(|(key, _)| key.starts_with(rest) && is_listed(key));
            match Vec::from_iter(keys.map(|(_, row)| row.clone())) {
                rows if rows.is_empty() => Reply::of(404, "text/plain", ""),
                rows => Reply::json(200, &rows.into()),
            }
        }
        (family, (endpoint, name)) => match visible.read(family, endpoint, name, request) {
            Some(body) => Reply::json(200, &body),
            None => return not_found(),
        },
    };
    let reply = reply.header("x-consul-index", data.index_of(&request.path).to_string());
    match (data.is_filtering, request.header("x-consul-token")) {
        (false, _) => reply,
        (true, None) => reply.header("x-consul-default-acl-policy", "deny"),
        (true, Some(_)) => reply.header("x-consul-results-filtered-by-acls", "true"),
    }
}

impl Data {
    fn read(&self, family: &str, endpoint: &str, name: &str, request: &Request) -> Option<Value> {
        let tags: Vec<String> = request.all("tag").map(str::to_owned).collect();
        Some(match (family, (endpoint, name)) {
            ("agent", ("self", "")) => {
                json!({ "Config": { "Datacenter": "dc1", "NodeName": "n1" } })
            }
            ("catalog", ("nodes", "")) => self.nodes.values().cloned().collect(),
            ("catalog", ("services", "")) => {
                let mut all = BTreeMap::<String, Vec<Value>>::new();
                for row in self.instances.values() {
                    all.entry(text(&row["Service"]))
                        .or_default()
                        .extend(items(&row["Tags"]).cloned());
                }
                json!(all)
            }
            ("catalog", ("service", name)) => {
                self.entries(name, &tags, &[]).iter().map(flattened).collect()
            }
            ("health", ("state", "any")) => self.checks.values().cloned().collect(),
            ("health", ("service", name)) => {
                let is_passing = request.all("passing").next().is_some();
                self.entries(name, &tags, if is_passing { &["warning", "critical"] } else { &[] })
                    .into()
            }
            ("query", ("", "")) => self.queries.values().cloned().collect(),
            ("query", (name, "execute")) => {
                self.execute(self.queries.values().find(|it| it["Name"] == name)?)
            }
            ("config", (kind, "")) => {
                let entries =
                    self.entries.values().filter(|it| kind.is_empty() || it["Kind"] == kind);
                entries.cloned().collect()
            }
            _ => return None,
        })
    }

    /// The instances of a service that have all tags, and no check with one of the statuses.
    fn entries(&self, name: &str, tags: &[String], excluded: &[&str]) -> Vec<Value> {
        let mut found = Vec::new();
        for ((node, id), row) in &self.instances {
            let has =
                |tag: &String| items(&row["Tags"]).any(|it| text(it).eq_ignore_ascii_case(tag));
            if !(text(&row["Service"]).eq_ignore_ascii_case(name) && tags.iter().all(has)) {
                continue;
            }
            let applies = |check: &&Value| {
                check["Node"] == *node && ["", id].contains(&&*text(&check["ServiceID"]))
            };
            let checks: Vec<&Value> = self.checks.values().filter(applies).collect();
            if !checks.iter().any(|check| excluded.contains(&&*text(&check["Status"]))) {
                found.push(
                    json!({ "Node": self.nodes.get(node), "Service": row, "Checks": checks }),
                );
            }
        }
        found
    }

    /// Only `Tags`, `OnlyPassing` and `Connect` of a query have an effect; no instance is in the mesh.
    fn execute(&self, query: &Value) -> Value {
        let of = &query["Service"];
        let tags: Vec<String> = items(&of["Tags"]).map(text).collect();
        let excluded: &[&str] =
            if of["OnlyPassing"] == true { &["warning", "critical"] } else { &["critical"] };
        let mut nodes = self.entries(&text(&of["Service"]), &tags, excluded);
        nodes.retain(|_| of["Connect"] != true);
        json!({ "Service": of["Service"], "Nodes": nodes, "DNS": query["DNS"], "Datacenter": "dc1", "Failovers": 0 })
    }
}

/// An entry of `health/service` as one of `catalog/service`.
fn flattened(entry: &Value) -> Value {
    let fields = |of: &str| entry[of].as_object().cloned().unwrap_or_default().into_iter();
    let node = fields("Node")
        .map(|(name, value)| (if name == "Meta" { "NodeMeta".to_owned() } else { name }, value));
    let service = fields("Service").map(|(name, value)| match name.as_str() {
        "Service" => ("ServiceName".to_owned(), value),
        "CreateIndex" | "ModifyIndex" | "PeerName" => (name, value),
        _ => (format!("Service{name}"), value),
    });
    Value::Object(node.chain(service).collect::<Map<_, _>>())
}
