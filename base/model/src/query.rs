//! Consul's prepared queries: stored lookups of a service.
//!
//! A list or map is `None` if the client did not set it, because clients get back what they sent.
//!
//! Source: Consul, "Prepared Query HTTP API".

use crate::{SessionId, Text, TextMap};
use uuid::Uuid;

/// The id of a prepared query.
pub type QueryId = Uuid;

/// A prepared query.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PreparedQuery {
    /// The id.
    pub id: QueryId,
    /// The name, which is unique without case; may be empty. That of a template is a prefix.
    pub name: Text,
    /// The session with which it ends.
    pub session: Option<SessionId>,
    /// The token with which it is executed; empty for that of the caller.
    pub token: Text,
    /// Whether and how it is a template.
    pub template: QueryTemplate,
    /// Which instances it returns.
    pub service: ServiceQuery,
    /// The TTL of its DNS records, as sent by the client; empty for that of the service.
    pub dns_ttl: Text,
}

/// The settings that make a query a template for all names with a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueryTemplate {
    /// `name_prefix_match`; empty if the query is not a template.
    pub kind: Text,
    /// A regular expression for the name, whose groups `${match(N)}` returns.
    pub regexp: Text,
    /// Whether tags that are empty after interpolation are removed.
    pub removes_empty_tags: bool,
}

/// The instances that a query returns. In a template, each text may contain `${…}`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceQuery {
    /// The name of the service.
    pub service: Text,
    /// Returned as it was sent; community Consul has no sameness groups.
    pub sameness_group: Text,
    /// Where to look if no instance is found.
    pub failover: Failover,
    /// Whether instances with a warning are withheld too.
    pub only_passing: bool,
    /// The ids of checks that do not count.
    pub ignored_checks: Option<Vec<Text>>,
    /// The node by whose distance the result is sorted, or `_agent` or `_ip`; empty for random order.
    pub near: Text,
    /// Tags that an instance must have, or with a leading `!` must not have.
    pub tags: Option<Vec<Text>>,
    /// Metadata that the node must have.
    pub node_meta: Option<TextMap>,
    /// Metadata that the instance must have.
    pub service_meta: Option<TextMap>,
    /// Whether it returns the service's instances in the mesh.
    pub connect: bool,
    /// The peer cluster whose service it is; empty for this cluster.
    pub peer: Text,
}

/// The other places in which a query looks if it finds no instance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Failover {
    /// How many of the nearest datacenters are tried.
    pub nearest: u64,
    /// The datacenters that are tried after these.
    pub datacenters: Option<Vec<Text>>,
    /// Datacenters and peers that are tried, instead of the other two.
    pub targets: Option<Vec<FailoverTarget>>,
}

/// A datacenter or a peer cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FailoverTarget {
    /// The peer; empty for a datacenter.
    pub peer: Text,
    /// The datacenter; empty for a peer.
    pub datacenter: Text,
}

impl PreparedQuery {
    /// Whether it is a template.
    pub fn is_template(&self) -> bool {
        !self.template.kind.is_empty()
    }

    /// Whether it is found by its name. A template without a name matches all names.
    pub fn is_named(&self) -> bool {
        !self.name.is_empty() || self.is_template()
    }

    /// The id in a text, if that is a UUID with hyphens and nothing else.
    pub fn parse_id(text: &str) -> Option<QueryId> {
        const HYPHENATED: usize = 36;
        if text.len() == HYPHENATED { Uuid::try_parse(text).ok() } else { None }
    }
}
