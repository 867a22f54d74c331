//! The messages of prepared queries, config entries and coordinates. Since format 8.

use super::rows::Texts;
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Query {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(bytes = "vec", optional, tag = "3")]
    pub session: Option<Vec<u8>>,
    #[prost(string, tag = "4")]
    pub token: String,
    #[prost(string, tag = "5")]
    pub template_kind: String,
    #[prost(string, tag = "6")]
    pub regexp: String,
    #[prost(bool, tag = "7")]
    pub removes_empty_tags: bool,
    #[prost(string, tag = "8")]
    pub service: String,
    #[prost(string, tag = "9")]
    pub sameness_group: String,
    #[prost(uint64, tag = "10")]
    pub nearest: u64,
    #[prost(message, optional, tag = "11")]
    pub datacenters: Option<List>,
    #[prost(message, optional, tag = "12")]
    pub targets: Option<Targets>,
    #[prost(bool, tag = "13")]
    pub only_passing: bool,
    #[prost(message, optional, tag = "14")]
    pub ignored_checks: Option<List>,
    #[prost(string, tag = "15")]
    pub near: String,
    #[prost(message, optional, tag = "16")]
    pub tags: Option<List>,
    #[prost(message, optional, tag = "17")]
    pub node_meta: Option<Texts>,
    #[prost(message, optional, tag = "18")]
    pub service_meta: Option<Texts>,
    #[prost(bool, tag = "19")]
    pub connect: bool,
    #[prost(string, tag = "20")]
    pub peer: String,
    #[prost(string, tag = "21")]
    pub dns_ttl: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct List {
    #[prost(string, repeated, tag = "1")]
    pub items: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Targets {
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Target>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Target {
    #[prost(string, tag = "1")]
    pub peer: String,
    #[prost(string, tag = "2")]
    pub datacenter: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct ConfigEntry {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Empty in a removal.
    #[prost(string, tag = "3")]
    pub body: String,
}

/// A write or a removal of a config entry.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct ConfigEntryChange {
    #[prost(message, optional, tag = "1")]
    pub entry: Option<ConfigEntry>,
    #[prost(uint64, optional, tag = "2")]
    pub unchanged: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Coordinates {
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Coordinate>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Coordinate {
    #[prost(string, tag = "1")]
    pub node: String,
    #[prost(string, tag = "2")]
    pub segment: String,
    /// The vector, then error, adjustment and height. In a list, a negative zero keeps its sign.
    #[prost(double, repeated, tag = "3")]
    pub values: Vec<f64>,
}
