//! `/v1/internal/ui/`: the reads of Consul's web interface and some dashboards.
//!
//! In contrast to the catalog's lists, missing tags are `null`. Source: Consul's web interface; story 23.

use super::catalog::datacenter;
use super::filter::{self, CheckRow, ChecksOf, InstanceRow, InstanceWithChecks, Search};
use super::types::{BareCheck, BareService, NodeShape, Pairs, id};
use catalog::{Authorizer, Interest, NodeKey, View, Watch};
use gocompat::filter::{Fields, Kind, List, Schema, Value as Field};
use model::{Check, Index, Instance, Node, NodeName, Row, Status};
use rutter_http::answer::{append, json};
use rutter_http::problem::Stop;
use rutter_http::read::{Body, ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows};
use serde::Serialize;
use serde_json::{Value, json as object};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A node with its instances and checks.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NodeDump<'v> {
    #[serde(skip)]
    row: &'v Row<Node>,
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Node")]
    name: &'v str,
    address: &'v str,
    tagged_addresses: Option<Pairs<'v>>,
    meta: Option<Pairs<'v>>,
    services: All<BareService<'v>>,
    checks: All<BareCheck<'v>>,
}

const PAIRS: Kind = Kind::Map(&Kind::Text);

/// The fields that filters of nodes can select.
static NODE: Schema = Schema(&[
    ("ID", Kind::Text),
    ("Node", Kind::Text),
    ("Partition", Kind::Text),
    ("PeerName", Kind::Text),
    ("Address", Kind::Text),
    ("TaggedAddresses", PAIRS),
    ("Meta", PAIRS),
    ("Services", Kind::List(&filter::INSTANCE)),
    ("Checks", Kind::List(&filter::CHECK)),
]);

impl Fields for NodeDump<'_> {
    fn field(&self, name: &str) -> Field<'_> {
        match name {
            "ID" => Field::Text(self.id.as_str().into()),
            "Node" => self.name.into(),
            "Address" => self.address.into(),
            "TaggedAddresses" => filter::pairs(self.row.tagged_addresses.as_ref()),
            "Meta" => filter::pairs(self.row.meta.as_ref()),
            "Services" => Field::List(&self.services),
            "Checks" => Field::List(&self.checks),
            _ => Field::Json(None),
        }
    }
}

/// The instances or checks of a node.
#[derive(Serialize)]
#[serde(transparent)]
struct All<T>(Vec<T>);

impl List for All<BareService<'_>> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn any(&self, holds: &mut dyn FnMut(&dyn Fields) -> bool) -> bool {
        self.0.iter().any(|service| holds(&InstanceRow::new(service.0)))
    }
}

impl List for All<BareCheck<'_>> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn any(&self, holds: &mut dyn FnMut(&dyn Fields) -> bool) -> bool {
        self.0.iter().any(|check| holds(&CheckRow(check.0)))
    }
}

/// A node with its instances and checks; `None` if the caller may not read it. Also whether anything was
/// omitted.
fn dump<'v>(
    view: &'v View,
    auth: &Authorizer,
    row: &'v Row<Node>,
) -> Result<(Option<NodeDump<'v>>, bool), Stop> {
    if !auth.node_read(row.name.as_str()) {
        return Ok((None, true));
    }
    let key = NodeKey::new(auth.tenant(), &row.name);
    let seen = |service: &str| service.is_empty() || auth.service_read(service);
    let mut instances = view.instances_on(&key)?;
    let mut checks = view.checks_on(&key)?.value;
    let count = instances.len() + checks.len();
    instances.retain(|row| seen(row.service.as_str()));
    checks.retain(|row| seen(row.service.as_str()));
    let filtered = instances.len() + checks.len() < count;
    let dump = NodeDump {
        row,
        id: id(row),
        name: row.name.as_str(),
        address: row.address.as_str(),
        tagged_addresses: row.tagged_addresses.as_ref().map(Pairs),
        meta: row.meta.as_ref().map(Pairs),
        services: All(instances.into_iter().map(|row| BareService(row)).collect()),
        checks: All(checks.into_iter().map(|row| BareCheck(row)).collect()),
    };
    Ok((Some(dump), filtered))
}

/// The index of the newest change in the result.
fn index(input: &ReadInput) -> Result<Index, Stop> {
    input.view.require(Interest::Registry(input.tenant()))?;
    let nodes = input.view.nodes(input.tenant())?.index;
    let instances = input.view.services(input.tenant())?.index;
    Ok(nodes.max(instances).max(input.view.tables().checks))
}

fn watches(input: &ReadInput) -> Vec<Watch> {
    let tenant = input.tenant();
    vec![Watch::Nodes(tenant), Watch::Services(tenant), Watch::Checks(tenant)]
}

/// `GET nodes`: all nodes with their instances and checks.
pub fn nodes(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let search = filter::of(input.call, &NODE)?;
    let mut rows = Vec::new();
    let mut filtered = false;
    input.view.require(Interest::Registry(input.tenant()))?;
    for row in input.view.nodes(input.tenant())?.value {
        let (shown, left_out) = dump(input.view, input.auth, row)?;
        filtered |= left_out;
        let Some(shown) = shown else { continue };
        if search.as_ref().map_or(Ok(true), |search| search.keeps(&shown))? {
            rows.push(Arc::clone(row));
        }
    }
    let view = Arc::clone(input.view);
    let auth = input.auth.clone();
    // The first pass over the same view succeeded, so this one does too.
    let render = move |row: &Arc<Row<Node>>, out: &mut Vec<u8>| {
        append(out, &dump(&view, &auth, row).ok().and_then(|(shown, _)| shown));
    };
    let body = streaming::body(input.call, Rows::list(rows, render));
    Ok(ReadOutput { body, index: index(input)?, watches: watches(input), filtered })
}

/// `GET node/:node`: one node.
pub fn node(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let key = NodeKey::new(input.tenant(), &NodeName::new(input.call.required_name("node name")?));
    let found = input.view.node(&key)?;
    let (row, filtered) = match found.value {
        Some(row) => dump(input.view, input.auth, row)?,
        None => (None, false),
    };
    let body = row.map_or(Body::Absent, |row| Body::Json(json(&row)));
    let index = found.index.max(input.view.tables().checks);
    Ok(ReadOutput { body, index, watches: vec![Watch::Node(key)], filtered })
}

/// A service with aggregated data of its instances.
#[derive(Default)]
struct Summary<'v> {
    kind: &'v str,
    tags: BTreeSet<&'v str>,
    nodes: BTreeSet<&'v str>,
    sources: BTreeSet<&'v str>,
    instances: usize,
    /// The status by node and check id, so that a check counts once, whatever the number of its instances.
    checks: BTreeMap<(&'v str, &'v str), &'v Status>,
}

/// The metadata key for the system that manages a service.
const EXTERNAL_SOURCE: &str = "external-source";

impl<'v> Summary<'v> {
    fn add(
        &mut self,
        instance: &'v Row<Instance>,
        checks: impl Iterator<Item = &'v Arc<Row<Check>>>,
    ) {
        self.kind = instance.kind.as_str();
        self.tags.extend(instance.tags.iter().map(|tag| tag.as_str()));
        self.nodes.insert(instance.node.as_str());
        let source = instance.meta.as_ref().and_then(|meta| meta.get(EXTERNAL_SOURCE));
        self.sources.extend(source.map(|source| source.as_str()));
        self.instances += 1;
        for check in checks {
            self.checks.insert((check.node.as_str(), check.id.as_str()), &check.status);
        }
    }

    fn count(&self, status: &Status) -> usize {
        self.checks.values().filter(|is| **is == status).count()
    }
}

/// A sorted list; `null` if it is empty.
fn listed(set: &BTreeSet<&str>) -> Value {
    object!((!set.is_empty()).then_some(set))
}

fn shown(name: &str, datacenter: &str, summary: &Summary<'_>) -> Value {
    let mut shape = object!({
        "Name": name,
        "Datacenter": datacenter,
        "Tags": listed(&summary.tags),
        "Nodes": listed(&summary.nodes),
        "ExternalSources": listed(&summary.sources),
        "InstanceCount": summary.instances,
        "ChecksPassing": summary.count(&Status::Passing),
        "ChecksWarning": summary.count(&Status::Warning),
        "ChecksCritical": summary.count(&Status::Critical),
        "GatewayConfig": {},
        "TransparentProxy": false,
        "ConnectNative": false,
        "ConnectedWithProxy": false,
        "ConnectedWithGateway": false,
    });
    if !summary.kind.is_empty() {
        shape["Kind"] = summary.kind.into();
    }
    shape
}

/// Whether an instance matches, together with its node and checks.
fn keeps(input: &ReadInput, search: &Search<'_>, row: &Row<Instance>) -> Result<bool, Stop> {
    let key = NodeKey::new(input.tenant(), &row.node);
    let Some(node) = input.view.node(&key)?.value else { return Ok(false) };
    let node = NodeShape(node, datacenter(input));
    let instance = InstanceRow::new(row);
    let checks = ChecksOf { view: input.view, tenant: input.tenant(), instance: row };
    Ok(search.keeps(&InstanceWithChecks { node, instance, checks })?)
}

/// `GET services`: all services with the number of instances and their health.
pub fn services(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let search = filter::of(input.call, &filter::INSTANCE_WITH_CHECKS)?;
    let mut services: BTreeMap<&str, Summary<'_>> = BTreeMap::new();
    let mut filtered = false;
    input.view.require(Interest::Registry(input.tenant()))?;
    for row in input.view.services(input.tenant())?.value {
        let name = row.service.as_str();
        if !input.auth.instance_read(row) {
            filtered = true;
            continue;
        }
        if let Some(search) = &search
            && !keeps(input, search, row)?
        {
            continue;
        }
        services.entry(name).or_default().add(row, input.view.checks_for(input.tenant(), row));
    }
    let rows = services.iter().map(|(name, summary)| shown(name, datacenter(input), summary));
    let body = Body::Json(json(&rows.collect::<Vec<_>>()));
    Ok(ReadOutput { body, index: index(input)?, watches: watches(input), filtered })
}
