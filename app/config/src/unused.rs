//! The keys that are accepted without effect, and what an operator loses by that.

/// Keys and blocks, with the consequence of turning one on.
const CONSEQUENCES: &[(&[&str], &str)] = &[
    (
        &["acl_disabled_ttl", "acl_policy_ttl", "acl_role_ttl", "acl_token_ttl"],
        "changes of ACLs apply at once",
    ),
    (&["acl_enforce_version_8"], "rules for nodes, sessions and agents always apply"),
    (&["enable_acl_replication"], "ACLs are always replicated from primary_datacenter"),
    (
        &["build_date", "revision", "version", "version_metadata", "version_prerelease"],
        "the agent reports its own version",
    ),
    (
        &["cache", "rpc", "use_streaming_backend"],
        "agents always hold the rows that they use, and receive their changes",
    ),
    (
        &[
            "cloud",
            "disable_anonymous_signature",
            "license_path",
            "license_poll_base_time",
            "license_poll_max_time",
            "license_update_base_time",
            "license_update_max_time",
            "reporting",
        ],
        "nothing is sent to a vendor, and no license is needed",
    ),
    (&["disable_host_node_id"], "the ID of a node is random unless node_id is set"),
    (&["disable_kv_key_validation"], "keys may contain `..`, and begin or end with a space"),
    (&["disable_remote_exec"], "the agent never runs the commands of `consul exec`"),
    (
        &["enable_central_service_config"],
        "config entries are not merged into the registrations of proxies",
    ),
    (&["enable_debug"], "/debug/pprof is not served; `rutter debug` collects a report"),
    (&["experiments"], "no experiment is enabled"),
    (&["locality"], "the node has no locality; use node_meta and dns_config.prefer"),
    (&["non_voting_server", "read_replica"], "this server votes and counts for the majority"),
    (
        &["partition", "dns_config.prefer_namespace"],
        "all data is in the default partition and namespace",
    ),
    (&["peering"], "the services of peers are not found; join the datacenters with retry_join_wan"),
    (
        &["primary_gateways", "primary_gateways_interval", "connect.enable_mesh_gateway_"],
        "servers of different datacenters must reach each other directly",
    ),
    (
        &["protocol", "raft_protocol", "raft_prevote_disabled"],
        "nodes choose their protocol themselves",
    ),
    (
        &[
            "raft_boltdb",
            "raft_logstore",
            "raft_snapshot_interval",
            "raft_snapshot_threshold",
            "raft_trailing_logs",
        ],
        "the log is stored and compacted by rutter's own rules",
    ),
    (
        &["segment", "segment_limit", "segment_name_limit", "segments"],
        "all nodes of a datacenter must reach each other",
    ),
    (&["server_rejoin_age_max"], "a server rejoins however long it was away"),
    (&["snapshot_agent"], "it saves no backups; add a `snapshot` block"),
    (&["tls_prefer_server_cipher_suites"], "the client's order of cipher suites counts"),
    (&["ui_dir", "ui_config."], "the built-in web page is served as it is"),
    (
        &[
            "addresses.grpc",
            "connect.enable_serverless_plugin",
            "performance.enable_xds_",
            "performance.grpc_",
            "ports.grpc",
        ],
        "nothing listens for the gRPC of a mesh, so sidecars get no configuration",
    ),
    (&["xds."], "changes are sent to all clients of xDS at once"),
    (&["ports.expose_", "ports.proxy_", "ports.rpc"], "no such port is opened"),
    (&["ports.sidecar_"], "sidecars get their ports from the default range"),
    (
        &["limits.rpc_rate", "limits.rpc_max_burst"],
        "this agent's requests are not limited; set limits.request_limits on the servers",
    ),
    (
        &[
            "http_config.idle_timeout",
            "http_config.read_header_timeout",
            "http_config.read_timeout",
            "http_config.write_timeout",
        ],
        "the times for a request and a response are fixed, and never end a blocking query",
    ),
    (
        &["limits.rpc_max_conns_per_client"],
        "only the total of the connections of agents is limited",
    ),
    (
        &[
            "ae_interval",
            "check_deregister_interval_min",
            "check_reap_interval",
            "sync_coordinate_interval_min",
            "sync_coordinate_rate_target",
            "connect.test_",
            "limits.",
            "performance.",
        ],
        "a fixed time applies",
    ),
    (
        &["telemetry.circonus_", "telemetry.statsite_address"],
        "no metrics arrive there; use statsd_address, dogstatsd_addr or Prometheus",
    ),
    (&["telemetry.enable_host_metrics"], "consul.host.* is not reported"),
];

/// The keys outside of blocks.
pub(super) fn keys() -> impl Iterator<Item = &'static &'static str> + Clone {
    CONSEQUENCES.iter().flat_map(|(keys, _)| *keys).filter(|key| !key.contains('.'))
}

/// The warning about a key, if it has no effect. In the table, a name within a block is a prefix.
pub(super) fn warning(key: &str) -> Option<String> {
    let fits = |name: &&str| key == *name || name.contains('.') && key.starts_with(name);
    let (_, consequence) = CONSEQUENCES.iter().find(|(keys, _)| keys.iter().any(fits))?;
    Some(format!("{key} is accepted but has no effect in this version: {consequence}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_of_a_block_has_a_consequence() {
        for (block, _, unused) in crate::keys::BLOCKS {
            for key in *unused {
                assert!(warning(&format!("{block}.{key}")).is_some(), "{block}.{key}");
            }
        }
    }
}
