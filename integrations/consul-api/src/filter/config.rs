//! The fields that filters can select in config entries and intentions, which are stored as JSON.

use super::{EXPOSE, EXTENSION, INT, MESH_GATEWAY, PAIRS, TEXT, TEXTS, TRANSPARENT_PROXY};
use gocompat::filter::{Fields, Kind, Schema, Value};
use gocompat::json::{self, Json};

/// `config/service-defaults`.
pub static SERVICE_DEFAULTS: Schema = Schema(&[
    ("Kind", TEXT),
    ("Name", TEXT),
    ("Protocol", TEXT),
    ("Mode", TEXT),
    ("TransparentProxy", Kind::One(&TRANSPARENT_PROXY)),
    ("MutualTLSMode", TEXT),
    ("MeshGateway", Kind::One(&MESH_GATEWAY)),
    ("Expose", Kind::One(&EXPOSE)),
    ("ExternalSNI", TEXT),
    ("UpstreamConfig", Kind::One(&UPSTREAMS)),
    ("Destination", Kind::One(&DESTINATION)),
    ("MaxInboundConnections", INT),
    ("LocalConnectTimeoutMs", INT),
    ("LocalRequestTimeoutMs", INT),
    ("BalanceInboundConnections", TEXT),
    ("EnvoyExtensions", Kind::List(&EXTENSION)),
    ("Meta", PAIRS),
]);

static UPSTREAMS: Schema =
    Schema(&[("Overrides", Kind::List(&UPSTREAM)), ("Defaults", Kind::One(&UPSTREAM))]);

static UPSTREAM: Schema = Schema(&[
    ("Name", TEXT),
    ("Peer", TEXT),
    ("Protocol", TEXT),
    ("ConnectTimeoutMs", INT),
    ("MeshGateway", Kind::One(&MESH_GATEWAY)),
    ("BalanceOutboundConnections", TEXT),
]);

static DESTINATION: Schema = Schema(&[("Addresses", TEXTS), ("Port", INT)]);

/// `connect/intentions`.
pub static INTENTION: Schema = Schema(&[
    ("ID", TEXT),
    ("Description", TEXT),
    ("SourceNS", TEXT),
    ("SourceName", TEXT),
    ("SourcePeer", TEXT),
    ("SourceType", TEXT),
    ("DestinationNS", TEXT),
    ("DestinationName", TEXT),
    ("Action", TEXT),
    ("Meta", PAIRS),
    ("Precedence", INT),
]);

/// A row that is an object in JSON.
pub struct JsonRow(Json);

impl JsonRow {
    /// The row of a text.
    pub fn new(text: &str) -> JsonRow {
        JsonRow(json::parse(text.as_bytes()).unwrap_or(Json::Null))
    }
}

impl Fields for JsonRow {
    fn field(&self, name: &str) -> Value<'_> {
        let Json::Object(members) = &self.0 else { return Value::Json(None) };
        Value::Json(members.iter().find(|(key, _)| key == name).map(|(_, value)| value))
    }
}
