//! The messages of Cloud Map's resources, changes and rejections. Since format 7.
//!
//! The numbers of kinds are in `format/cloud_map.rs`.

use super::rows::{Instance, Texts};
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Pair {
    #[prost(string, tag = "1")]
    pub first: String,
    #[prost(string, tag = "2")]
    pub second: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Namespace {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub http_name: String,
    #[prost(string, tag = "4")]
    pub region: String,
    #[prost(uint32, tag = "5")]
    pub kind: u32,
    #[prost(string, optional, tag = "6")]
    pub description: Option<String>,
    #[prost(uint64, tag = "7")]
    pub created: u64,
    #[prost(string, tag = "8")]
    pub request: String,
    #[prost(message, repeated, tag = "9")]
    pub tags: Vec<Pair>,
    #[prost(message, optional, tag = "10")]
    pub zone: Option<HostedZone>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct HostedZone {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub caller_reference: String,
    #[prost(uint32, optional, tag = "3")]
    pub soa_ttl: Option<u32>,
    /// The id and the region of each.
    #[prost(message, repeated, tag = "4")]
    pub vpcs: Vec<Pair>,
    #[prost(message, repeated, tag = "5")]
    pub tags: Vec<Pair>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Service {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub namespace: String,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(string, tag = "4")]
    pub consul_name: String,
    #[prost(string, optional, tag = "5")]
    pub description: Option<String>,
    #[prost(uint64, tag = "6")]
    pub created: u64,
    #[prost(string, tag = "7")]
    pub request: String,
    #[prost(fixed64, tag = "8")]
    pub digest: u64,
    #[prost(message, optional, tag = "9")]
    pub dns: Option<DnsConfig>,
    #[prost(message, optional, tag = "10")]
    pub health: Option<HealthConfig>,
    #[prost(message, optional, tag = "11")]
    pub attributes: Option<Texts>,
    #[prost(message, repeated, tag = "12")]
    pub tags: Vec<Pair>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct DnsConfig {
    #[prost(uint32, tag = "1")]
    pub routing: u32,
    #[prost(message, repeated, tag = "2")]
    pub records: Vec<DnsRecord>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct DnsRecord {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(uint32, tag = "2")]
    pub ttl: u32,
}

/// Absent without a health check.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct HealthConfig {
    /// Absent for a custom check.
    #[prost(uint32, optional, tag = "1")]
    pub protocol: Option<u32>,
    #[prost(string, tag = "2")]
    pub path: String,
    #[prost(uint32, tag = "3")]
    pub failure_threshold: u32,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct Revision {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(uint64, tag = "2")]
    pub instances: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Operation {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    #[prost(string, tag = "3")]
    pub region: String,
    #[prost(string, tag = "4")]
    pub namespace: String,
    #[prost(string, tag = "5")]
    pub service: String,
    #[prost(string, tag = "6")]
    pub instance: String,
    #[prost(uint64, tag = "7")]
    pub created: u64,
    #[prost(uint64, tag = "8")]
    pub delay_ms: u64,
    /// The VPC and the domain.
    #[prost(message, optional, tag = "9")]
    pub conflict: Option<Pair>,
    #[prost(string, optional, tag = "10")]
    pub change: Option<String>,
    #[prost(string, tag = "11")]
    pub token: String,
    #[prost(fixed64, tag = "12")]
    pub digest: u64,
}

/// A request. `kind` decides which of the fields from 6 on its change has.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Request {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(string, tag = "2")]
    pub token: String,
    #[prost(fixed64, tag = "3")]
    pub digest: u64,
    #[prost(uint64, tag = "4")]
    pub delay_ms: u64,
    #[prost(message, optional, tag = "5")]
    pub quotas: Option<Quotas>,
    /// The id of the namespace or service.
    #[prost(string, tag = "6")]
    pub id: String,
    #[prost(string, tag = "7")]
    pub instance_id: String,
    #[prost(message, optional, tag = "8")]
    pub namespace: Option<Namespace>,
    #[prost(message, optional, tag = "9")]
    pub service: Option<Service>,
    #[prost(message, optional, tag = "10")]
    pub instance: Option<Instance>,
    /// Also the output of a probe.
    #[prost(string, optional, tag = "11")]
    pub description: Option<String>,
    #[prost(uint32, optional, tag = "12")]
    pub soa_ttl: Option<u32>,
    #[prost(message, optional, tag = "13")]
    pub vpc: Option<Pair>,
    #[prost(message, optional, tag = "14")]
    pub dns: Option<DnsConfig>,
    #[prost(message, optional, tag = "15")]
    pub health: Option<HealthConfig>,
    #[prost(message, repeated, tag = "16")]
    pub set: Vec<Pair>,
    #[prost(string, repeated, tag = "17")]
    pub remove: Vec<String>,
    #[prost(bool, tag = "18")]
    pub is_healthy: bool,
    #[prost(uint32, tag = "19")]
    pub tagged: u32,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct Quotas {
    #[prost(uint64, tag = "1")]
    pub namespaces: u64,
    #[prost(uint64, tag = "2")]
    pub services: u64,
    #[prost(uint64, tag = "3")]
    pub service_instances: u64,
    #[prost(uint64, tag = "4")]
    pub namespace_instances: u64,
}

/// A rejection. `kind` decides which of the other fields it has.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct CloudMapError {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(string, tag = "3")]
    pub request: String,
    /// The kind of operation or quota.
    #[prost(uint32, tag = "4")]
    pub of: u32,
    #[prost(uint64, tag = "5")]
    pub limit: u64,
}
