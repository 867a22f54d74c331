//! The writes of a live Consul. Only the conditions on keys are checked, and only the limits of transactions.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{Data, items, not_found, text};
use crate::http::{Reply, Request};

/// Responds to a request that is no `GET`.
pub(super) fn respond(data: &mut Data, request: &Request) -> Reply {
    data.index += 1;
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    let path = request.path.trim_start_matches("/v1/");
    let number = |name| request.all(name).next().and_then(|text| text.parse::<u64>().ok());
    match (request.method.as_str(), path.split_once('/').unwrap_or((path, ""))) {
        _ if data.is_old && items(&body["Checks"]).any(|it| it.get("Interval").is_some()) => {
            return Reply::of(
                400,
                "text/plain",
                "Request decode failed: json: unknown field \"Interval\"",
            );
        }
        ("PUT", ("catalog", "register")) => data.register(&body),
        ("PUT", ("catalog", "deregister")) => data.deregister(&body),
        (method, ("kv", key)) => {
            let verb = if method == "PUT" { "cas" } else { "delete-cas" };
            let value = STANDARD.encode(&request.body);
            let change = json!({ "Verb": verb, "Key": key, "Value": value, "Flags": number("flags"), "Index": number("cas") });
            return Reply::json(200, &data.change_keys(&[&change]).into());
        }
        ("PUT", ("txn", "")) if items(&body).count() > 128 || request.body.len() > 512 << 10 => {
            return Reply::of(413, "text/plain", "Request body too large");
        }
        ("PUT", ("txn", "")) => {
            let is_applied = data.change_keys(&Vec::from_iter(items(&body).map(|it| &it["KV"])));
            return Reply::json(if is_applied { 200 } else { 409 }, &json!({}));
        }
        ("DELETE", ("query", id)) => drop(data.queries.remove(id)),
        ("PUT" | "POST", ("query", id)) => {
            let id = if id.is_empty() { uuid::Uuid::new_v4().to_string() } else { id.to_owned() };
            let mut row = data.stamped(&body);
            row["ID"] = id.as_str().into();
            data.queries.insert(id, row);
        }
        ("PUT", ("config", "")) => {
            data.entries.insert((text(&body["Kind"]), text(&body["Name"])), data.stamped(&body));
        }
        ("DELETE", ("config", rest)) => {
            data.entries.retain(|(kind, name), _| rest != format!("{kind}/{name}"))
        }
        _ => return not_found(),
    }
    Reply::json(200, &true.into())
}

impl Data {
    fn stamped(&self, row: &Value) -> Value {
        let mut row = row.clone();
        row["ModifyIndex"] = self.index.into();
        row
    }

    /// Applies the body of `catalog/register`.
    pub fn register(&mut self, body: &Value) {
        let node = text(&body["Node"]);
        let service = &body["Service"];
        if body["SkipNodeUpdate"] != true {
            let row = json!({
                "ID": text(&body["ID"]),
                "Node": node,
                "Address": body["Address"],
                "Datacenter": "dc1",
                "TaggedAddresses": body["TaggedAddresses"],
                "Meta": body["NodeMeta"],
            });
            self.nodes.insert(node.clone(), self.stamped(&row));
        }
        if service.is_object() {
            self.instances.insert((node.clone(), text(&service["ID"])), self.stamped(service));
            self.services_index = self.index;
        }
        for check in items(&body["Checks"]) {
            let mut row = self.stamped(check);
            row["Node"] = node.as_str().into();
            self.checks.insert((node.clone(), text(&check["CheckID"])), row);
        }
    }

    fn deregister(&mut self, body: &Value) {
        let [node, instance, check] =
            ["Node", "ServiceID", "CheckID"].map(|name| text(&body[name]));
        if instance.is_empty() && !check.is_empty() {
            self.checks.remove(&(node, check));
            return;
        }
        let is_removed =
            |on: &String, id: &String| *on == node && (instance.is_empty() || *id == instance);
        self.checks.retain(|(on, _), row| !is_removed(on, &text(&row["ServiceID"])));
        self.instances.retain(|(on, id), _| !is_removed(on, id));
        self.nodes.retain(|name, _| !is_removed(name, &String::new()));
        self.services_index = self.index;
    }

    /// Applies operations of a transaction, unless one has a stale index.
    pub fn change_keys(&mut self, changes: &[&Value]) -> bool {
        let holds = |change: &&Value| {
            let now = self
                .keys
                .get(&text(&change["Key"]))
                .map_or(json!(0), |row| row["ModifyIndex"].clone());
            change["Index"].is_null() || change["Index"] == now
        };
        if !changes.iter().all(holds) {
            return false;
        }
        for change in changes {
            let key = text(&change["Key"]);
            let flags = change["Flags"].as_u64().unwrap_or(0);
            let value = Some(text(&change["Value"])).filter(|value| !value.is_empty());
            let row = self
                .stamped(&json!({ "LockIndex": 0, "Key": key, "Flags": flags, "Value": value }));
            match change["Verb"] == "delete-cas" {
                true => self.keys.remove(&key),
                false => self.keys.insert(key, row),
            };
        }
        true
    }
}
