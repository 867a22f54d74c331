//! A row is one object of either system, such as a node, a check or a key. It omits what each system assigns itself:
//! indexes, hashes and derived fields.
//!
//! Versions of Consul differ in whether they return an empty field or omit it. So an empty field equals a missing one,
//! except in maps whose keys users choose.

use super::inventory::LIVENESS;
use algorithms::hash::{FNV_START, fnv1a};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::fmt;

pub use client::output::text;

/// What both systems return in place of a secret that the token may not read.
pub const HIDDEN: &str = "<hidden>";

/// Fields whose members users choose.
const USER_MAPS: [&str; 7] =
    ["Meta", "NodeMeta", "ServiceMeta", "TaggedAddresses", "Header", "Config", "Arguments"];

/// Fields that each system assigns itself, and those of Consul Enterprise.
const ASSIGNED: [&str; 7] =
    ["CreateIndex", "ModifyIndex", "Datacenter", "Partition", "Namespace", "PeerName", "Hash"];

/// The fields that say where in Consul Enterprise an object is.
const TENANCY: [&str; 2] = ["Namespace", "Partition"];

/// Fields of an intention that Consul returns and does not accept.
const OF_OLD_INTENTIONS: [&str; 4] =
    ["LegacyID", "LegacyMeta", "LegacyCreateTime", "LegacyUpdateTime"];

/// Data that is copied, followed and switched together.
#[derive(ValueEnum, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum Part {
    /// Nodes, instances and checks
    Catalog,
    /// The key-value store
    Keys,
    /// Prepared queries
    Queries,
    /// Config entries
    Config,
    /// Policies, roles, auth methods, binding rules and tokens
    Acl,
}

impl Part {
    /// All parts.
    pub const ALL: [Part; 5] = [Part::Catalog, Part::Keys, Part::Queries, Part::Config, Part::Acl];

    /// Its name in `-only`.
    pub fn name(self) -> &'static str {
        match self {
            Part::Catalog => "catalog",
            Part::Keys => "keys",
            Part::Queries => "queries",
            Part::Config => "config",
            Part::Acl => "acl",
        }
    }
}

/// A kind of object of access control.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclKind {
    /// Its name in paths.
    pub name: &'static str,
    /// The name of its table.
    pub table: &'static str,
    /// The path of its list.
    pub list: &'static str,
    /// The field with its id.
    pub id: &'static str,
    /// Another field in which no two objects have the same value.
    pub unique: Option<&'static str>,
    /// The field that the list may lack, so that each object needs a request of its own.
    pub unlisted: Option<&'static str>,
}

/// What identifies a row in both systems. Names other than keys are in lower case. A row sorts after those that it needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Id {
    /// A node.
    Node(String),
    /// An instance, by the name of its node and its own id.
    Instance(String, String),
    /// A check, by the name of its node and its own id.
    Check(String, String),
    /// A key.
    Key(String),
    /// A prepared query, by its name.
    Query(String),
    /// A config entry, by kind and name.
    Entry(String, String),
    /// An object of access control, by its id.
    Acl(&'static AclKind, String),
}

impl Id {
    /// The id of a node.
    pub fn node(name: &str) -> Id {
        Id::Node(name.to_lowercase())
    }

    /// The id of an instance.
    pub fn instance(node: &str, id: &str) -> Id {
        Id::Instance(node.to_lowercase(), id.to_lowercase())
    }

    /// The id of a check.
    pub fn check(node: &str, id: &str) -> Id {
        Id::Check(node.to_lowercase(), id.to_lowercase())
    }

    /// The name of its table.
    pub fn table(&self) -> &'static str {
        let (table, ..) = self.names();
        table
    }

    /// The node that an instance or a check is on.
    pub fn host(&self) -> Option<Id> {
        match self {
            Id::Instance(node, _) | Id::Check(node, _) => Some(Id::Node(node.clone())),
            _ => None,
        }
    }

    /// The check that says whether an agent is alive on the node of this row.
    pub fn liveness(&self) -> Option<Id> {
        match self {
            Id::Node(node) | Id::Instance(node, _) | Id::Check(node, _) => {
                Some(Id::check(node, LIVENESS))
            }
            _ => None,
        }
    }

    /// The number under which the import's record stores this row.
    pub fn digest(&self) -> u64 {
        let (table, first, second) = self.names();
        Digest::new().text(table).text(first).text(second).finish()
    }

    /// The table, and the one or two names within it. They go into the stored [`Id::digest`], so they must not change.
    fn names(&self) -> (&'static str, &str, &str) {
        match self {
            Id::Node(name) => ("nodes", name, ""),
            Id::Instance(node, id) => ("instances", node, id),
            Id::Check(node, id) => ("checks", node, id),
            Id::Key(key) => ("keys", key, ""),
            Id::Query(name) => ("queries", name, ""),
            Id::Acl(kind, id) => (kind.table, id, ""),
            Id::Entry(kind, name) => ("config entries", kind, name),
        }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Id::Node(name) => write!(f, "node {name}"),
            Id::Instance(node, id) => write!(f, "instance {id} on {node}"),
            Id::Check(node, id) => write!(f, "check {id} on {node}"),
            Id::Key(key) => write!(f, "key {key}"),
            Id::Query(name) => write!(f, "query {name}"),
            Id::Acl(kind, id) => write!(f, "{} {id}", kind.name),
            Id::Entry(kind, name) => write!(f, "config entry {kind}/{name}"),
        }
    }
}

/// The content of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Its fields, as both systems accept them in a write.
    pub body: Value,
    /// What a write needs besides the body. It is not compared.
    ///
    /// | row | context |
    /// |---|---|
    /// | instance, check | the name of its node |
    /// | query | its id |
    /// | config entry | its intentions as JSON, if they have ids |
    /// | ACL object | the time of its creation |
    pub context: String,
    /// The index of its last change.
    pub index: u64,
    /// Equal for rows with equal fields; never 0.
    pub digest: u64,
}

impl Row {
    /// Creates a row, dropping the `derived` fields and the fields that each system assigns itself.
    pub fn new(mut body: Value, context: String, derived: &[&str]) -> Row {
        let index = body["ModifyIndex"].as_u64().unwrap_or(0);
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|name, _| {
                !ASSIGNED.contains(&name.as_str()) && !derived.contains(&name.as_str())
            });
        }

        Row { digest: Digest::new().value(&body, false).finish(), body, context, index }
    }

    /// A node, as in `/v1/catalog/nodes`.
    pub fn node(body: Value) -> (Id, Row) {
        (Id::node(text(&body["Node"])), Row::new(pruned(body), String::new(), &[]))
    }

    /// An instance, as in `/v1/health/service`.
    pub fn instance(node: &str, body: Value) -> (Id, Row) {
        let mut body = pruned(body);
        if let Some(fields) = body.as_object_mut() {
            fields.entry("Weights").or_insert_with(|| json!({ "Passing": 1, "Warning": 1 }));
        }
        (Id::instance(node, text(&body["ID"])), Row::new(body, node.to_owned(), &[]))
    }

    /// A check, as in `/v1/health/state`.
    pub fn check(mut body: Value) -> (Id, Row) {
        // Consul returns this duration as nanoseconds, and rutter as text.
        if let Some(nanos @ 1..) = body["Definition"]["TTL"].as_i64() {
            body["Definition"]["TTL"] = gocompat::duration::format(nanos).into();
        }

        let node = text(&body["Node"]).to_owned();
        let id = Id::check(&node, text(&body["CheckID"]));
        (id, Row::new(pruned(body), node, &["Node", "ServiceName", "ServiceTags"]))
    }

    /// A key, without its lock.
    pub fn key(body: Value) -> (Id, Row) {
        let id = Id::Key(text(&body["Key"]).to_owned());
        let row = Row::new(body, String::new(), &["Session", "LockIndex"]);

        // Rebuilding the map frees the capacity of the removed fields, which is half of the memory of a key.
        let Value::Object(fields) = row.body else { return (id, row) };
        (id, Row { body: Value::Object(fields.into_iter().collect()), ..row })
    }

    /// A prepared query; one without a name is identified by its id.
    pub fn query(mut body: Value) -> (Id, Row) {
        if let Some(service) = body.get_mut("Service") {
            remove_default_tenancy(service);
        }

        let name = text(&body["Name"]);
        let id = text(&body["ID"]).to_owned();
        // For a template, the empty name is a real name: it matches every query.
        let is_named = !name.is_empty() || !is_empty(&body["Template"]);
        let name = if is_named { name.to_lowercase() } else { id.clone() };
        (Id::Query(name), Row::new(pruned(body), id, &["ID"]))
    }

    /// A config entry.
    pub fn entry(mut body: Value) -> (Id, Row) {
        remove_default_tenancy(&mut body);

        // Only rutter accepts the ids of old intentions in a write, so they are kept apart from the body.
        let has_ids = body["Sources"][0]["LegacyID"].as_str().is_some_and(|id| !id.is_empty());
        let with_ids = if has_ids { body["Sources"].to_string() } else { String::new() };
        let sources = body.get_mut("Sources").and_then(Value::as_array_mut).into_iter().flatten();
        for source in sources.filter_map(Value::as_object_mut) {
            source.retain(|name, _| !OF_OLD_INTENTIONS.contains(&name.as_str()));
        }

        if let Some(fields) = body.as_object_mut() {
            // Empty objects at the top level are dropped, because an older Consul may not know them. Nested objects
            // stay, because there an empty object can mean something else than a missing object.
            fields.retain(|name, value| !(value.is_object() && is_empty_field(name, value)));
        }

        let id = Id::Entry(text(&body["Kind"]).to_owned(), text(&body["Name"]).to_lowercase());
        (id, Row::new(body, with_ids, &["Status"]))
    }

    /// A field that is text; empty if it is missing.
    pub fn text(&self, field: &str) -> &str {
        text(&self.body[field])
    }

    /// The name of the node of an instance or a check, in its original case.
    pub fn node_name(&self) -> &str {
        &self.context
    }

    /// The instance that this check belongs to; `None` for the check of a node.
    pub fn checked_instance(&self) -> Option<Id> {
        let id = self.text("ServiceID");
        (!id.is_empty()).then(|| Id::instance(self.node_name(), id))
    }

    /// Removes a field of the object at a JSON pointer.
    pub fn remove(&mut self, object: &str, field: &str) {
        let fields = self.body.pointer_mut(object).and_then(Value::as_object_mut);
        if fields.and_then(|fields| fields.remove(field)).is_some() {
            self.digest = Digest::new().value(&self.body, false).finish();
        }
    }
}

/// Removes the default namespace and partition from an object and from each reference within it.
///
/// Consul Enterprise adds them, but the community edition and rutter reject them. An object that lacks them at its top
/// level does not come from Consul Enterprise, and is left unchanged.
fn remove_default_tenancy(object: &mut Value) {
    fn remove(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(remove),
            Value::Object(fields) => {
                fields.retain(|name, it| !(TENANCY.contains(&name.as_str()) && it == "default"));
                let own = fields.iter_mut().filter(|(name, _)| !is_user_map(name));
                own.for_each(|(_, it)| remove(it));
            }
            _ => {}
        }
    }

    if TENANCY.iter().any(|name| object[name] == "default") {
        remove(object);
    }
}

/// Whether users choose the members of this field.
pub fn is_user_map(field: &str) -> bool {
    USER_MAPS.contains(&field)
}

/// Whether a value equals a missing one.
pub fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.iter().all(|(name, value)| is_empty_field(name, value)),
    }
}

/// Whether a field equals a missing field. A map whose keys users choose is empty only if it has no keys.
pub fn is_empty_field(name: &str, value: &Value) -> bool {
    match value {
        Value::Object(members) if is_user_map(name) => members.is_empty(),
        _ => is_empty(value),
    }
}

/// Removes empty fields, which an older Consul may not know. Empty lists and maps stay: clients see that they are not null.
pub fn pruned(value: Value) -> Value {
    let Value::Object(fields) = value else { return value };

    let mut kept = Map::new();
    for (name, value) in fields {
        if is_user_map(&name) || value.is_array() {
            if !value.is_null() {
                kept.insert(name, value);
            }
        } else if !is_empty(&value) {
            kept.insert(name, pruned(value));
        }
    }
    Value::Object(kept)
}

/// FNV-1a. Its results are stored in the record, so it must not change.
#[derive(Clone, Copy)]
pub struct Digest(u64);

impl Digest {
    /// The digest of nothing.
    pub fn new() -> Digest {
        Digest(FNV_START)
    }

    /// Adds bytes, and a separator that UTF-8 does not contain.
    pub fn bytes(self, bytes: &[u8]) -> Digest {
        Digest(fnv1a(fnv1a(self.0, bytes), &[0xff]))
    }

    /// The result, which is never 0.
    pub fn finish(self) -> u64 {
        self.0.max(1)
    }

    fn text(self, text: &str) -> Digest {
        self.bytes(text.as_bytes())
    }

    /// Adds JSON regardless of the order of its fields. Empty fields count only within a user's map.
    fn value(self, value: &Value, in_user_map: bool) -> Digest {
        match value {
            Value::Object(fields) => {
                let kept =
                    fields.iter().filter(|(name, it)| in_user_map || !is_empty_field(name, it));
                let mut kept: Vec<_> = kept.collect();
                kept.sort_unstable_by_key(|(name, _)| *name);
                let add = |digest: Digest, (name, value): (&String, &Value)| {
                    digest.text(name).value(value, in_user_map || is_user_map(name))
                };
                kept.into_iter().fold(self.text("{"), add).text("}")
            }
            Value::Array(items) => items
                .iter()
                .fold(self.text("["), |all, item| all.value(item, in_user_map))
                .text("]"),
            Value::String(text) => self.text("\"").text(text),
            other => self.text(&other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(one: Value, other: Value, are_equal: bool) {
        let [one, other] = [one, other].map(|body| Row::instance("a", body).1.digest);
        assert_eq!(one == other, are_equal);
    }

    #[test]
    fn rows_are_equal_if_clients_read_the_same() {
        check(json!({"ID": "w", "Port": 1}), json!({"Port": 1, "ID": "w", "ModifyIndex": 7}), true);
        check(json!({"Proxy": {"Mode": "", "Expose": {}}, "Tags": []}), json!({"Meta": {}}), true);
        check(json!({"Weights": {"Passing": 1, "Warning": 1}}), json!({}), true);
        check(json!({"Meta": {"canary": ""}}), json!({"Meta": {}}), false);
        check(json!({"Tags": ["a", "b"]}), json!({"Tags": ["b", "a"]}), false);
        check(json!({"Tags": ["ab"]}), json!({"Tags": ["a", "b"]}), false);
        check(json!({"Port": 1}), json!({"Port": "1"}), false);
    }

    #[test]
    fn the_ttl_of_a_check_is_the_same_as_a_number_and_as_text() {
        let digest = |ttl: Value| Row::check(json!({ "Definition": { "TTL": ttl } })).1.digest;
        assert_eq!(digest(json!(90_000_000_000_i64)), digest(json!("1m30s")));
    }

    #[test]
    fn references_lose_the_default_namespace_of_consul_enterprise() {
        let team = json!({ "Namespace": "team" });
        let meta = json!({ "Namespace": "default" });
        let web = json!({ "Name": "web", "Namespace": "default", "Partition": "default" });
        let entry = json!({ "Namespace": "default", "Sources": [web, team], "Meta": meta });
        assert_eq!(
            Row::entry(entry).1.body,
            json!({ "Sources": [{ "Name": "web" }, team], "Meta": meta })
        );
        assert_eq!(
            Row::query(json!({ "Service": web })).1.body,
            json!({ "Service": { "Name": "web" } })
        );
        let community = json!({ "Redirect": meta });
        assert_eq!(Row::entry(community.clone()).1.body, community);
    }

    #[test]
    fn stored_digests_keep_their_meaning() {
        let (id, row) = Row::key(json!({"Key": "a", "Flags": u64::MAX, "Value": "AP8="}));
        assert_eq!((id.digest(), row.digest), (0xe283_69ee_740c_c1b3, 0x59d6_47a5_bb21_f184));
    }
}
