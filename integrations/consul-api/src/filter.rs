//! `?filter=`: the fields that expressions can select in each list, and their values.
//!
//! Field names are those of Consul's structures, which mostly equal those in its JSON. Fields that Consul
//! does not support in filters are in no table: indexes, localities, the definitions of checks, and those of
//! Consul Enterprise. A field is read from the row only if the expression uses it.
//!
//! Source: Consul, "API: filtering" and the selectors of each endpoint; stories 16, 23, 24 and 26.

mod config;
mod search;

pub use config::{INTENTION, JsonRow, SERVICE_DEFAULTS};
pub use search::{Search, retain, search_error};

use super::types::{NodeShape, id};
use catalog::{Offer, View};
use gocompat::filter::{Fields, Filter, FilterError, Kind, List, Map, Schema, Unsupervised, Value};
use gocompat::json::{self, Json};
use model::{
    Check, Instance, NamedPort, Node, Opaque, Row, ServiceAddress, Tenant, Text, TextMap, Weights,
};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The search for a request's filter; `None` without one. A blocking query compiles the filter only once.
pub fn of<'c>(call: &'c Call, rows: &'static Schema) -> Result<Option<Search<'c>>, Problem> {
    if let Some(filter) = call.filter.get() {
        return Ok(filter.as_ref().map(|filter| Search::new(filter, call)));
    }
    let text = call.query.given("filter");
    let filter =
        text.map(|text| Filter::compile(text, rows)).transpose().map_err(invalid_filter)?;
    Ok(call.filter.get_or_init(|| filter).as_ref().map(|filter| Search::new(filter, call)))
}

/// The same for `agent/checks`, which validates the selected fields only if there is a row. Without rows,
/// every syntactically valid expression is accepted. The error has no prefix.
pub fn of_first_row<'c>(
    call: &'c Call,
    rows: &'static Schema,
    any: bool,
) -> Result<Option<Search<'c>>, Problem> {
    let Some(text) = call.query.given("filter") else { return Ok(None) };
    gocompat::filter::parse(text).map_err(invalid_filter)?;
    if !any {
        return Ok(None);
    }
    match Filter::compile(text, rows) {
        Ok(filter) => {
            let filter = call.filter.get_or_init(|| Some(filter));
            Ok(filter.as_ref().map(|filter| Search::new(filter, call)))
        }
        Err(error) => Err(Problem::Invalid(error.to_string())),
    }
}

/// An expression for the rows of `/v1/health/service`, outside of a request.
pub struct HealthFilter(Filter);

impl HealthFilter {
    /// The error says what is wrong with the expression.
    pub fn compile(text: &str) -> Result<HealthFilter, FilterError> {
        Filter::compile(text, &INSTANCE_WITH_CHECKS).map(HealthFilter)
    }

    /// Whether an instance in this datacenter matches. One that takes too much work does not.
    pub fn matches(&self, view: &View, offer: Offer<'_>, datacenter: &str) -> bool {
        let checks = ChecksOf { view, tenant: Tenant::DEFAULT, instance: offer.instance };
        let node = NodeShape(offer.node, datacenter);
        let instance = InstanceRow::new(offer.instance);
        self.0
            .search(&Unsupervised)
            .matches(&InstanceWithChecks { node, instance, checks })
            .unwrap_or(false)
    }
}

/// The error for an invalid expression.
fn invalid_filter(error: FilterError) -> Problem {
    Problem::Invalid(format!("Failed to create boolean expression evaluator: {error}"))
}

const TEXT: Kind = Kind::Text;
const INT: Kind = Kind::Int;
const BOOL: Kind = Kind::Bool;
const TEXTS: Kind = Kind::Texts;
const PAIRS: Kind = Kind::Map(&Kind::Text);
const PORTS: Kind = Kind::List(&PORT);
const ADDRESSES: Kind = Kind::Map(&Kind::One(&ADDRESS));

/// `catalog/nodes`.
pub static NODE: Schema = Schema(&[
    ("ID", TEXT),
    ("Node", TEXT),
    ("Address", TEXT),
    ("Datacenter", TEXT),
    ("Partition", TEXT),
    ("PeerName", TEXT),
    ("TaggedAddresses", PAIRS),
    ("Meta", PAIRS),
]);

/// `catalog/node`, `catalog/node-services`, `agent/services`.
pub static INSTANCE: Schema = Schema(&[
    ("Kind", TEXT),
    ("ID", TEXT),
    ("Service", TEXT),
    ("Tags", TEXTS),
    ("Address", TEXT),
    ("TaggedAddresses", ADDRESSES),
    ("Meta", PAIRS),
    ("Port", INT),
    ("Ports", PORTS),
    ("SocketPath", TEXT),
    ("Weights", Kind::One(&WEIGHTS)),
    ("EnableTagOverride", BOOL),
    ("Proxy", Kind::One(&PROXY)),
    ("Connect", Kind::One(&CONNECT)),
    ("PeerName", TEXT),
]);

/// `catalog/service`, `catalog/services`, `catalog/connect`.
pub static INSTANCE_ON_NODE: Schema = Schema(&[
    ("ID", TEXT),
    ("Node", TEXT),
    ("Address", TEXT),
    ("Datacenter", TEXT),
    ("TaggedAddresses", PAIRS),
    ("NodeMeta", PAIRS),
    ("ServiceKind", TEXT),
    ("ServiceID", TEXT),
    ("ServiceName", TEXT),
    ("ServiceTags", TEXTS),
    ("ServiceAddress", TEXT),
    ("ServiceTaggedAddresses", ADDRESSES),
    ("ServiceWeights", Kind::One(&WEIGHTS)),
    ("ServiceMeta", PAIRS),
    ("ServicePort", INT),
    ("ServicePorts", PORTS),
    ("ServiceSocketPath", TEXT),
    ("ServiceEnableTagOverride", BOOL),
    ("ServiceProxy", Kind::One(&PROXY)),
    ("ServiceConnect", Kind::One(&CONNECT)),
    ("PeerName", TEXT),
]);

/// `health/node`, `health/checks`, `health/state`, `agent/checks`.
pub static CHECK: Schema = Schema(&[
    ("Node", TEXT),
    ("CheckID", TEXT),
    ("Name", TEXT),
    ("Status", TEXT),
    ("Notes", TEXT),
    ("Output", TEXT),
    ("ServiceID", TEXT),
    ("ServiceName", TEXT),
    ("ServiceTags", TEXTS),
    ("Type", TEXT),
    ("Interval", TEXT),
    ("Timeout", TEXT),
    ("ExposedPort", INT),
    ("PeerName", TEXT),
]);

/// `health/service`, `health/connect`, `health/ingress`.
pub static INSTANCE_WITH_CHECKS: Schema = Schema(&[
    ("Node", Kind::One(&NODE)),
    ("Service", Kind::One(&INSTANCE)),
    ("Checks", Kind::List(&CHECK)),
]);

/// `agent/members`.
pub static MEMBER: Schema = Schema(&[
    ("Name", TEXT),
    ("Addr", Kind::Bytes),
    ("Port", Kind::Uint(16)),
    ("Tags", PAIRS),
    ("Status", INT),
    ("ProtocolMin", Kind::Uint(8)),
    ("ProtocolMax", Kind::Uint(8)),
    ("ProtocolCur", Kind::Uint(8)),
    ("DelegateMin", Kind::Uint(8)),
    ("DelegateMax", Kind::Uint(8)),
    ("DelegateCur", Kind::Uint(8)),
]);

static ADDRESS: Schema = Schema(&[("Address", TEXT), ("Port", INT)]);

/// A named port. Consul supports none of its fields in filters.
static PORT: Schema = Schema(&[("Name", TEXT), ("Port", INT), ("Default", BOOL)]);

static WEIGHTS: Schema = Schema(&[("Passing", INT), ("Warning", INT)]);

static CONNECT: Schema = Schema(&[("Native", BOOL)]);

static PROXY: Schema = Schema(&[
    ("EnvoyExtensions", Kind::List(&EXTENSION)),
    ("DestinationServiceName", TEXT),
    ("DestinationServiceID", TEXT),
    ("LocalServiceAddress", TEXT),
    ("LocalServicePort", INT),
    ("LocalServiceSocketPath", TEXT),
    ("Mode", TEXT),
    ("Upstreams", Kind::List(&UPSTREAM)),
    ("MeshGateway", Kind::One(&MESH_GATEWAY)),
    ("Expose", Kind::One(&EXPOSE)),
    ("TransparentProxy", Kind::One(&TRANSPARENT_PROXY)),
    ("AccessLogs", Kind::One(&ACCESS_LOGS)),
]);

static EXTENSION: Schema =
    Schema(&[("Name", TEXT), ("Required", BOOL), ("ConsulVersion", TEXT), ("EnvoyVersion", TEXT)]);

static UPSTREAM: Schema = Schema(&[
    ("DestinationType", TEXT),
    ("DestinationNamespace", TEXT),
    ("DestinationPartition", TEXT),
    ("DestinationPeer", TEXT),
    ("DestinationName", TEXT),
    ("Datacenter", TEXT),
    ("LocalBindAddress", TEXT),
    ("LocalBindPort", INT),
    ("LocalBindSocketPath", TEXT),
    ("LocalBindSocketMode", TEXT),
    ("MeshGateway", Kind::One(&MESH_GATEWAY)),
]);

static MESH_GATEWAY: Schema = Schema(&[("Mode", TEXT)]);

static EXPOSE: Schema = Schema(&[("Checks", BOOL), ("Paths", Kind::List(&EXPOSED_PATH))]);

static EXPOSED_PATH: Schema = Schema(&[
    ("ListenerPort", INT),
    ("Path", TEXT),
    ("LocalPathPort", INT),
    ("Protocol", TEXT),
    ("ParsedFromCheck", BOOL),
]);

static TRANSPARENT_PROXY: Schema =
    Schema(&[("OutboundListenerPort", INT), ("DialedDirectly", BOOL)]);

static ACCESS_LOGS: Schema = Schema(&[
    ("Enabled", BOOL),
    ("DisableListenerLogs", BOOL),
    ("Type", TEXT),
    ("Path", TEXT),
    ("JSONPath", TEXT),
    ("TextPath", TEXT),
]);

/// The value of an unknown field. Compiled filters do not contain any.
const NOTHING: Value<'static> = Value::Json(None);

/// The value of fields that only Consul Enterprise or peered clusters have.
const UNAVAILABLE: Value<'static> = NOTHING;

impl Fields for NodeShape<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let NodeShape(row, datacenter) = *self;
        let node: &Node = row;
        match name {
            "ID" => Value::Text(id(node).into()),
            "Node" => node.name.as_str().into(),
            "Address" => node.address.as_str().into(),
            "Datacenter" => datacenter.into(),
            "TaggedAddresses" => pairs(node.tagged_addresses.as_ref()),
            "Meta" => pairs(node.meta.as_ref()),
            "Partition" | "PeerName" => UNAVAILABLE,
            _ => NOTHING,
        }
    }
}

/// The value of a map of texts; empty without a map.
pub fn pairs(map: Option<&TextMap>) -> Value<'_> {
    const NONE: &Option<Arc<[(Text, Text)]>> = &None;
    map.map_or(Value::Map(NONE), |map| Value::Map(map.pairs()))
}

/// An instance.
pub struct InstanceRow<'v> {
    is: &'v Instance,
    addresses: Addresses<'v>,
    ports: Ports<'v>,
    proxy: OnceCell<Option<Json>>,
    connect: OnceCell<Option<Json>>,
}

impl<'v> InstanceRow<'v> {
    /// The row of an instance.
    pub fn new(is: &'v Instance) -> InstanceRow<'v> {
        let addresses = Addresses(is.tagged_addresses.as_ref());
        let ports = Ports(&is.ports);
        InstanceRow { is, addresses, ports, proxy: OnceCell::new(), connect: OnceCell::new() }
    }
}

fn parsed<'c>(cell: &'c OnceCell<Option<Json>>, opaque: Option<&Opaque>) -> Value<'c> {
    let read = || opaque.and_then(|opaque| json::parse(opaque.0.as_bytes()).ok());
    Value::Json(cell.get_or_init(read).as_ref())
}

impl Fields for InstanceRow<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let is = self.is;
        match name {
            "Kind" => is.kind.as_str().into(),
            "ID" => is.id.as_str().into(),
            "Service" => is.service.as_str().into(),
            "Tags" => Value::Texts(&is.tags),
            "Address" => is.address.as_str().into(),
            "TaggedAddresses" => Value::Map(&self.addresses),
            "Meta" => pairs(is.meta.as_ref()),
            "Port" => Value::Int(is.port),
            "Ports" => Value::List(&self.ports),
            "SocketPath" => is.socket_path.as_str().into(),
            "Weights" => Value::Made(Box::new(WeightsRow(is.served_weights()))),
            "EnableTagOverride" => Value::Bool(is.enable_tag_override),
            "Proxy" => parsed(&self.proxy, is.proxy.as_ref()),
            "Connect" => parsed(&self.connect, is.connect.as_ref()),
            "PeerName" => UNAVAILABLE,
            _ => NOTHING,
        }
    }

    fn unparsed(&self, name: &str) -> usize {
        let (cell, opaque) = match name {
            "Proxy" => (&self.proxy, &self.is.proxy),
            "Connect" => (&self.connect, &self.is.connect),
            _ => return 0,
        };
        let is_parsed = cell.get().is_some();
        if is_parsed { 0 } else { opaque.as_ref().map_or(0, |opaque| opaque.0.len()) }
    }
}

struct WeightsRow(Weights);

impl Fields for WeightsRow {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Passing" => Value::Int(self.0.passing),
            "Warning" => Value::Int(self.0.warning),
            _ => NOTHING,
        }
    }
}

struct Ports<'v>(&'v [NamedPort]);

impl List for Ports<'_> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn any(&self, holds: &mut dyn FnMut(&dyn Fields) -> bool) -> bool {
        self.0.iter().any(|port| holds(&PortRow(port)))
    }
}

struct PortRow<'v>(&'v NamedPort);

impl Fields for PortRow<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Name" => self.0.name.as_str().into(),
            "Port" => Value::Int(self.0.number),
            "Default" => Value::Bool(self.0.is_default),
            _ => NOTHING,
        }
    }
}

struct Addresses<'v>(Option<&'v BTreeMap<Text, ServiceAddress>>);

impl Map for Addresses<'_> {
    fn count(&self) -> usize {
        self.0.map_or(0, BTreeMap::len)
    }

    fn value(&self, key: &str) -> Option<Value<'_>> {
        Some(Value::Made(Box::new(AddressRow(self.0?.get(key)?))))
    }
}

struct AddressRow<'v>(&'v ServiceAddress);

impl Fields for AddressRow<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Address" => self.0.address.as_str().into(),
            "Port" => Value::Int(self.0.port),
            _ => NOTHING,
        }
    }
}

/// An instance and its node in one row.
pub struct InstanceOnNode<'v> {
    /// The node.
    pub node: NodeShape<'v>,
    /// The instance.
    pub instance: InstanceRow<'v>,
}

impl Fields for InstanceOnNode<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "NodeMeta" => self.node.field("Meta"),
            "ServiceName" => self.instance.field("Service"),
            _ => match name.strip_prefix("Service") {
                Some(name) => self.instance.field(name),
                None => self.node.field(name),
            },
        }
    }

    fn unparsed(&self, name: &str) -> usize {
        name.strip_prefix("Service").map_or(0, |name| self.instance.unparsed(name))
    }
}

/// An instance with its node and the checks that apply to it.
pub struct InstanceWithChecks<'v> {
    /// The node.
    pub node: NodeShape<'v>,
    /// The instance.
    pub instance: InstanceRow<'v>,
    /// The checks.
    pub checks: ChecksOf<'v>,
}

impl Fields for InstanceWithChecks<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Node" => Value::One(&self.node),
            "Service" => Value::One(&self.instance),
            "Checks" => Value::List(&self.checks),
            _ => NOTHING,
        }
    }
}

/// The checks that apply to an instance.
pub struct ChecksOf<'v> {
    /// The view that contains them.
    pub view: &'v View,
    /// The tenant.
    pub tenant: Tenant,
    /// The instance.
    pub instance: &'v Row<Instance>,
}

impl List for ChecksOf<'_> {
    fn is_empty(&self) -> bool {
        self.view.checks_for(self.tenant, self.instance).next().is_none()
    }

    fn any(&self, holds: &mut dyn FnMut(&dyn Fields) -> bool) -> bool {
        self.view.checks_for(self.tenant, self.instance).any(|row| holds(&CheckRow(row)))
    }
}

/// A check.
pub struct CheckRow<'v>(pub &'v Check);

impl Fields for CheckRow<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        let is = self.0;
        match name {
            "Node" => is.node.as_str().into(),
            "CheckID" => is.id.as_str().into(),
            "Name" => is.name.as_str().into(),
            "Status" => is.status.as_str().into(),
            "Notes" => is.notes.as_str().into(),
            "Output" => is.output.as_str().into(),
            "ServiceID" => is.instance.as_str().into(),
            "ServiceName" => is.service.as_str().into(),
            "ServiceTags" => Value::Texts(&is.service_tags),
            "Type" => is.kind.as_str().into(),
            "Interval" => is.interval.as_str().into(),
            "Timeout" => is.timeout.as_str().into(),
            "ExposedPort" => Value::Int(is.exposed_port),
            "PeerName" => UNAVAILABLE,
            _ => NOTHING,
        }
    }
}

/// A member, as in its JSON.
pub struct MemberRow<'v> {
    shown: &'v serde_json::Value,
    address: Vec<u8>,
    tags: BTreeMap<&'v str, &'v str>,
}

impl<'v> MemberRow<'v> {
    /// The row of a member.
    pub fn new(shown: &'v serde_json::Value, address: std::net::IpAddr) -> MemberRow<'v> {
        let address = match address {
            std::net::IpAddr::V4(v4) => v4.to_ipv6_mapped().octets().to_vec(),
            std::net::IpAddr::V6(v6) => v6.octets().to_vec(),
        };
        let tags = shown["Tags"].as_object().into_iter().flatten();
        let tags = tags.map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default()));
        MemberRow { shown, address, tags: tags.collect() }
    }
}

impl Fields for MemberRow<'_> {
    fn field(&self, name: &str) -> Value<'_> {
        match name {
            "Name" => self.shown[name].as_str().unwrap_or_default().into(),
            "Addr" => Value::Bytes(self.address.as_slice().into()),
            "Tags" => Value::Map(&self.tags),
            _ => Value::Int(self.shown[name].as_i64().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests;
