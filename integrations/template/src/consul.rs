//! consul-template's queries of the catalog, with its fields and its order of rows.
//!
//! Source: consul-template 0.41, `dependency`.

use super::reading::Reading;
use algorithms::sync::lock;
use catalog::{Interest, KvRowKey, NodeKey, Offer, ServiceKey, View};
use gocompat::template::{Arguments, Shape, Value};
use model::{Check, Instance, KvEntry, Node, NodeName, Row, Status, Tenant, Text, TextMap};
use std::sync::Arc;

const TENANT: Tenant = Tenant::DEFAULT;

static SERVICE: Shape = Shape::new(
    "HealthService",
    &[
        "Node",
        "NodeID",
        "NodeAddress",
        "NodeTaggedAddresses",
        "NodeMeta",
        "ServiceMeta",
        "Address",
        "ServiceTaggedAddresses",
        "ID",
        "Name",
        "Tags",
        "Checks",
        "Status",
        "Port",
        "Weights",
    ],
)
.extended_by(&["OperatorWeight"]);
static CHECK: Shape = Shape::new(
    "HealthCheck",
    &[
        "Node",
        "CheckID",
        "Name",
        "Status",
        "Notes",
        "Output",
        "ServiceID",
        "ServiceName",
        "ServiceTags",
        "Type",
        "ExposedPort",
        "CreateIndex",
        "ModifyIndex",
    ],
);
static NODE: Shape =
    Shape::new("Node", &["ID", "Node", "Address", "Datacenter", "TaggedAddresses", "Meta"]);
static ON_NODE: Shape = Shape::new(
    "CatalogNodeService",
    &["ID", "Service", "Tags", "Meta", "Port", "Address", "EnableTagOverride"],
);
static CATALOG_NODE: Shape = Shape::new("CatalogNode", &["Node", "Services"]);
static SNIPPET: Shape = Shape::new("CatalogSnippet", &["Name", "Tags"]);
static ADDRESS: Shape = Shape::new("ServiceAddress", &["Address", "Port"]);
static WEIGHTS: Shape = Shape::new("Weights", &["Passing", "Warning"]);
static PAIR: Shape = Shape::new(
    "KeyPair",
    &["Path", "Key", "Value", "CreateIndex", "ModifyIndex", "LockIndex", "Flags", "Session"],
);

/// `NAME?ns=…@DATACENTER~NEAR|FILTER`.
#[derive(Default)]
struct Query<'q> {
    name: &'q str,
    datacenter: &'q str,
    near: &'q str,
    filter: &'q str,
}

/// Executes a function that reads the catalog.
pub fn call(reading: &Reading, name: &str, given: Arguments<'_>) -> Result<Value, String> {
    let text = match name {
        "keyOrDefault" => given.text(0)?.to_owned(),
        "service" | "connect" => given.joined("|")?,
        _ => given.joined("")?,
    };
    let is_path = !matches!(name, "service" | "connect" | "services" | "node" | "nodes");
    let query = query(&text, is_path)?;
    let reading = &reading.in_datacenter(query.datacenter);
    match name {
        "service" | "connect" => service(reading, &query, name == "connect"),
        "services" => Ok(services(reading)),
        "nodes" => Ok(nodes(reading, &query)),
        "node" => Ok(node(reading, query.name)),
        "key" | "keyExists" | "keyOrDefault" => {
            let key = KvRowKey::new(TENANT, query.name.as_bytes());
            let is_held = !text.is_empty() && reading.holds(Interest::Key(key.clone()));
            let row = if is_held {
                reading.view.kv(&key).ok().and_then(|found| found.value)
            } else {
                None
            };
            let value = Value::bytes(row.map_or(&[], |row| &row.value));
            if name == "key" && is_held && row.is_none() {
                lock(&reading.reads)
                    .awaited
                    .get_or_insert_with(|| format!("the key {:?} does not exist", query.name));
            }
            Ok(match name {
                "keyExists" => row.is_some().into(),
                "keyOrDefault" if !value.is_true() => given.0[1].clone(),
                _ => value,
            })
        }
        _ if text.is_empty() => Ok(Value::list([""; 0])),
        _ => Ok(pairs(reading, name, query.name)),
    }
}

fn query<'q>(text: &'q str, is_path: bool) -> Result<Query<'q>, String> {
    let cut = |text: &'q str, sign, applies: bool| match text.split_once::<char>(sign) {
        Some(parts) if applies => parts,
        _ => (text, ""),
    };
    let (rest, filter) = cut(text, '|', !is_path);
    let (rest, near) = cut(rest, '~', !is_path);
    let (rest, datacenter) = cut(rest, '@', true);
    let (name, parameters) = cut(rest, '?', true);

    if !parameters.split('&').all(|one| matches!(one, "" | "ns=default" | "partition=default")) {
        return Err(format!(
            "{text:?}: there are no namespaces, partitions or peers; remove `?{parameters}`"
        ));
    }
    Ok(Query {
        name: if is_path { name.strip_prefix('/').unwrap_or(name) } else { name },
        datacenter,
        near,
        filter,
    })
}

/// Sorts by the distance from a node. As in Consul, a new coordinate alone changes no result.
fn sort_near<T>(reading: &Reading, near: &str, rows: &mut [T], node: impl Fn(&T) -> &NodeName) {
    let from = NodeName::new(if near == "_agent" { &reading.identity.node } else { near });
    if !near.is_empty() && reading.holds(Interest::Coordinates(TENANT)) {
        // It only fails for rows that are not held.
        let _ = reading.view.sort_by_distance(TENANT, &from, rows, node);
    }
}

fn service(reading: &Reading, query: &Query<'_>, is_mesh: bool) -> Result<Value, String> {
    let requested: Vec<&str> =
        query.filter.split([',', '|']).map(str::trim).filter(|one| !one.is_empty()).collect();
    let known = ["any", "passing", "warning", "critical", "maintenance"];
    if let Some(other) = requested.iter().find(|one| !known.contains(one)) {
        return Err(format!("invalid filter {other:?}; use {}", known.join(", ")));
    }
    let requested = if requested.is_empty() { vec!["passing"] } else { requested };
    let (tag, name) = query.name.rsplit_once('.').unwrap_or(("", query.name));
    let view = &reading.view;
    let key = ServiceKey::new(TENANT, &name.into());
    if is_mesh && !name.is_empty() {
        // All instances are searched for proxies, so the rows that are read do not name the service.
        reading.must_read(&Interest::Service(key.clone()));
    }

    let interest =
        if is_mesh { Interest::Registry(TENANT) } else { Interest::Service(key.clone()) };
    let mut offers = match !name.is_empty() && reading.holds(interest) {
        true if is_mesh => view.mesh_service(&key).map(|found| found.0).unwrap_or_default(),
        true => view.service(&key).unwrap_or_default(),
        false => Vec::new(),
    };
    offers.retain(|Offer { instance, .. }| {
        let has_tag =
            tag.is_empty() || instance.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
        let has_status =
            || requested.contains(&"any") || requested.contains(&status(view, instance));
        has_tag && has_status()
    });
    offers.sort_by_key(|offer| (offer.node.name.as_str(), offer.instance.id.as_str()));
    sort_near(reading, query.near, &mut offers, |offer| &offer.node.name);
    Ok(Value::list(offers.into_iter().map(|offer| instance(view, offer))))
}

/// Source: Consul's Go client, `HealthChecks.AggregatedStatus`.
fn status(view: &View, instance: &Instance) -> &'static str {
    let ranks = view.checks_for(TENANT, instance).map(|check| match check.status {
        _ if catalog::assessment::is_maintenance_for_consul(check) => 3,
        Status::Passing => 0,
        Status::Warning => 1,
        Status::Critical => 2,
        Status::Other(_) => 4,
    });
    ["passing", "warning", "critical", "maintenance", ""][ranks.max().unwrap_or(0)]
}

/// A `map[string]string`.
pub fn texts(map: Option<&TextMap>) -> Value {
    let entries = map.map(|map| map.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    entries.map_or_else(|| Value::nil_map("".into()), |entries| Value::map("".into(), entries))
}

fn sorted(tags: &[Text]) -> Value {
    let mut tags: Vec<&str> = tags.iter().map(Text::as_str).collect();
    tags.sort_unstable();
    Value::list(tags)
}

fn node_id(node: &Node) -> Value {
    node.id.map(|id| id.to_string()).unwrap_or_default().into()
}

fn address(address: Text, port: i64) -> Value {
    Value::record(
        &ADDRESS,
        move |field| if field == "Port" { port.into() } else { address.as_str().into() },
    )
}

fn instance(view: &Arc<View>, offer: Offer<'_>) -> Value {
    let view = Arc::clone(view);
    let node = Arc::clone(offer.node);
    let row = Arc::clone(offer.instance);
    Value::record(&SERVICE, move |field| match field {
        "Node" => node.name.as_str().into(),
        "NodeID" => node_id(&node),
        "NodeTaggedAddresses" => texts(node.tagged_addresses.as_ref()),
        "NodeMeta" => texts(node.meta.as_ref()),
        "ServiceMeta" => texts(row.meta.as_ref()),
        "Address" if !row.address.is_empty() => row.address.as_str().into(),
        "Address" | "NodeAddress" => node.address.as_str().into(),
        "ServiceTaggedAddresses" => match (&row.tagged_addresses, address(Text::EMPTY, 0)) {
            (None, zero) => Value::nil_map(zero),
            (Some(all), zero) => Value::map(
                zero,
                all.iter().map(|(tag, one)| (tag.as_str(), address(one.address.clone(), one.port))),
            ),
        },
        "ID" => row.id.as_str().into(),
        "Name" => row.service.as_str().into(),
        "Tags" => sorted(&row.tags),
        "Checks" => Value::list(view.checks_for(TENANT, &row).cloned().map(check)),
        "Status" => status(&view, &row).into(),
        "Port" => row.port.into(),
        "OperatorWeight" => operator_weight(&row),
        _ => {
            let model::Weights { passing, warning } = row.served_weights();
            Value::record(&WEIGHTS, move |field| {
                if field == "Passing" { passing } else { warning }.into()
            })
        }
    })
}

/// The weight that an operator has set for an instance, or 0.
pub(crate) fn operator_weight(row: &Instance) -> Value {
    row.steered.weight.map_or(0, u16::from).into()
}

fn check(row: Arc<Row<Check>>) -> Value {
    Value::record(&CHECK, move |field| match field {
        "Node" => row.node.as_str().into(),
        "CheckID" => row.id.as_str().into(),
        "Name" => row.name.as_str().into(),
        "Status" => row.status.as_str().into(),
        "Notes" => row.notes.as_str().into(),
        "Output" => row.output.as_str().into(),
        "ServiceID" => row.instance.as_str().into(),
        "ServiceName" => row.service.as_str().into(),
        "ServiceTags" => Value::list(row.service_tags.iter().map(Text::as_str)),
        "Type" => row.kind.as_str().into(),
        "ExposedPort" => row.exposed_port.into(),
        "CreateIndex" => row.created.0.into(),
        _ => row.modified.0.into(),
    })
}

fn services(reading: &Reading) -> Value {
    reading.holds(Interest::ServiceNames(TENANT));
    let all = reading.view.service_names(TENANT).map(|found| found.value).unwrap_or_default();
    Value::appended(all.into_iter().map(|catalog::ServiceTags { name, tags }| {
        Value::record(
            &SNIPPET,
            move |field| if field == "Name" { name.as_str().into() } else { sorted(&tags) },
        )
    }))
}

fn node_record(row: Arc<Row<Node>>, datacenter: Text) -> Value {
    Value::record(&NODE, move |field| match field {
        "ID" => node_id(&row),
        "Node" => row.name.as_str().into(),
        "Address" => row.address.as_str().into(),
        "Datacenter" => datacenter.as_str().into(),
        "TaggedAddresses" => texts(row.tagged_addresses.as_ref()),
        _ => texts(row.meta.as_ref()),
    })
}

fn nodes(reading: &Reading, query: &Query<'_>) -> Value {
    reading.holds(Interest::Nodes(TENANT));
    let mut rows = reading.view.nodes(TENANT).map(|found| found.value).unwrap_or_default();
    rows.sort_by_key(|row| row.name.as_str());
    sort_near(reading, query.near, &mut rows, |row| &row.name);
    let datacenter = Text::new(&reading.identity.datacenter);
    Value::list(rows.into_iter().map(|row| node_record(Arc::clone(row), datacenter.clone())))
}

fn node(reading: &Reading, name: &str) -> Value {
    let name = NodeName::new(if name.is_empty() { &reading.identity.node } else { name });
    let key = NodeKey::new(TENANT, &name);
    reading.holds(Interest::Node(key.clone()));
    let node = reading.view.node(&key).ok().and_then(|found| found.value).cloned();
    let rows = reading.view.instances_on(&key).into_iter().flatten();
    let mut rows: Vec<_> = rows.cloned().collect();
    rows.sort_by_cached_key(|row| (row.service.to_string(), row.id.to_string()));
    let datacenter = Text::new(&reading.identity.datacenter);
    let on_node = |row: Arc<Row<Instance>>| {
        Value::record(&ON_NODE, move |field| match field {
            "ID" => row.id.as_str().into(),
            "Service" => row.service.as_str().into(),
            "Tags" => sorted(&row.tags),
            "Meta" => texts(row.meta.as_ref()),
            "Port" => row.port.into(),
            "Address" => row.address.as_str().into(),
            _ => row.enable_tag_override.into(),
        })
    };

    let reading = reading.clone();
    Value::record(&CATALOG_NODE, move |field| match field {
        "Node" => node.clone().map(|row| node_record(row, datacenter.clone())).unwrap_or_default(),
        _ => {
            // Checked only now, because a template that reads just the node's address needs no `service:read`.
            reading.must_read(&Interest::ServiceNames(TENANT));
            Value::list(rows.iter().cloned().map(on_node))
        }
    })
}

/// `ls`, `tree`, and their forms that wait for a key.
fn pairs(reading: &Reading, function: &str, prefix: &str) -> Value {
    let below = KvRowKey::new(TENANT, prefix.as_bytes());
    let is_held = reading.holds(Interest::Kv(below.clone()));
    let rows = reading.view.kv_below(&below, None).filter_map(|(path, row)| {
        let path = path.to_string();
        let key = path.strip_prefix(prefix).unwrap_or(&path).trim_start_matches('/').to_owned();
        let is_nested = key.contains('/') && matches!(function, "ls" | "safeLs");
        (!key.is_empty() && !key.ends_with('/') && !is_nested)
            .then(|| pair(path, key, Arc::clone(row)))
    });
    let all = if is_held { Value::list(rows) } else { Value::list(std::iter::empty::<Value>()) };
    if function.starts_with("safe") && is_held && !all.is_true() {
        lock(&reading.reads)
            .awaited
            .get_or_insert_with(|| format!("there is no key below {prefix:?}"));
    }
    all
}

fn pair(path: String, key: String, row: Arc<Row<KvEntry>>) -> Value {
    Value::record(&PAIR, move |field| match field {
        "Path" => path.as_str().into(),
        "Key" => key.as_str().into(),
        "Value" => Value::bytes(&row.value),
        "CreateIndex" => row.created.0.into(),
        "ModifyIndex" => row.modified.0.into(),
        "LockIndex" => row.lock_index.into(),
        "Flags" => row.flags.into(),
        _ => row.session.map(|id| id.to_string()).unwrap_or_default().into(),
    })
}
