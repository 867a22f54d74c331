//! A prepared query as Consul's JSON.

use catalog::Authorizer;
use model::{FailoverTarget, PreparedQuery, Row, ServiceQuery, TextMap};
use serde_json::{Map, Value, json};

/// Replaces the token of a query for callers that may not manage tokens.
pub const HIDDEN: &str = "<hidden>";

/// A query that selects the instances of `service`, which differs from its own if a template was filled in.
pub fn shape(row: &Row<PreparedQuery>, service: &ServiceQuery, auth: &Authorizer) -> Value {
    let pairs = |map: &TextMap| -> Map<String, Value> {
        map.iter().map(|(key, value)| (key.to_string(), value.as_str().into())).collect()
    };
    let targets = |targets: &[FailoverTarget]| -> Value {
        targets.iter().map(|to| json!({ "Peer": to.peer, "Datacenter": to.datacenter })).collect()
    };
    json!({
        "ID": row.id.to_string(),
        "Name": row.name,
        "Session": row.session.map(|id| id.to_string()).unwrap_or_default(),
        "Token": if row.token.is_empty() || auth.acl_write() { row.token.as_str() } else { HIDDEN },
        "Template": {
            "Type": row.template.kind,
            "Regexp": row.template.regexp,
            "RemoveEmptyTags": row.template.removes_empty_tags,
        },
        "Service": {
            "Service": service.service,
            "SamenessGroup": service.sameness_group,
            "Failover": {
                "NearestN": service.failover.nearest,
                "Datacenters": service.failover.datacenters,
                "Targets": service.failover.targets.as_deref().map(targets),
            },
            "OnlyPassing": service.only_passing,
            "IgnoreCheckIDs": service.ignored_checks,
            "Near": service.near,
            "Tags": service.tags,
            "NodeMeta": service.node_meta.as_ref().map(pairs),
            "ServiceMeta": service.service_meta.as_ref().map(pairs),
            "Connect": service.connect,
            "Peer": service.peer,
        },
        "DNS": { "TTL": row.dns_ttl },
        "CreateIndex": row.created.0,
        "ModifyIndex": row.modified.0,
    })
}
