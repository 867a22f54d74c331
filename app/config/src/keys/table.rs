//! The table of configuration keys: first the top level of a file, then each block.
//!
//! A key is strict and needs a restart unless its row says otherwise. The order matters in two cases: the first of
//! several equally similar keys is suggested for a misspelt key, and the first of two older names of a key wins.
//!
//! Source: Consul, "Agents configuration file reference".

use super::key::Type::{
    Block, Blocks, Boolean, Custom, Duration, DurationMap, Integer, Number, Record, Text, TextMap,
    Texts,
};
use super::key::{
    Key, definitions, field, ignored, own_block, own_key, protection, setting, unused,
};
use super::own;

/// The keys at the top level of a file, besides the blocks of the integrations.
#[rustfmt::skip]
pub const TOP_LEVEL: &[Key] = &[
    // The agent's basic settings.
    field("advertise_addr", Text, "the address at which other nodes reach this node"),
    field("advertise_addr_ipv4", Text, "the advertised IPv4 address"),
    field("advertise_addr_ipv6", Text, "the advertised IPv6 address"),
    field("advertise_addr_wan", Text, "the address at which other datacenters reach this node"),
    field("advertise_addr_wan_ipv4", Text, "the IPv4 address for other datacenters"),
    field("advertise_addr_wan_ipv6", Text, "the IPv6 address for other datacenters"),
    field("alt_domain", Text, "a second domain with the same DNS names"),
    field("auto_reload_config", Boolean, "whether the agent reloads when a configuration file changes"),
    field("bind_addr", Text, "the address on which the agent listens for other nodes"),
    field("bootstrap", Boolean, "whether this server creates a cluster by itself"),
    field("bootstrap_expect", Integer, "how many servers must meet before they create a cluster"),
    field("check_output_max_size", Integer, "how many bytes of a check's output are kept"),
    field("check_update_interval", Duration, "how long a change of only a check's output may stay unwritten"),
    field("client_addr", Text, "the addresses for HTTP and DNS, separated by spaces"),
    field("data_dir", Text, "the directory in which the agent stores its state"),
    field("datacenter", Text, "the name of this node's datacenter"),
    field("default_query_time", Duration, "how long a blocking query without `wait` waits"),
    field("disable_coordinates", Boolean, "turns [network coordinates](dns.md#coordinates) off"),
    field("disable_http_unprintable_char_filter", Boolean, "allows unprintable characters in paths"),
    field("disable_keyring_file", Boolean, "keeps the gossip keys out of the data directory"),
    field("disable_update_check", Boolean, "changes nothing, because rutter never checks for updates"),
    field("discard_check_output", Boolean, "whether the output of checks is discarded"),
    field("discovery_max_stale", Duration, "how old the data for discovery over HTTP may be"),
    field("domain", Text, "the domain of the [DNS names](dns.md)"),
    field("enable_local_script_checks", Boolean, "allows script checks in configuration files"),
    field("enable_script_checks", Boolean, "allows script checks, also through the HTTP API"),
    field("encrypt", Text, "the [gossip key](tls.md#gossip-keys), in base64"),
    field("encrypt_verify_incoming", Boolean, "`false` has no effect; use [`operator secure`](tls.md#secure-a-running-cluster)"),
    field("encrypt_verify_outgoing", Boolean, "`false` has no effect; use [`operator secure`](tls.md#secure-a-running-cluster)"),
    field("leave_on_terminate", Boolean, "whether the node leaves its cluster on SIGTERM"),
    field("log_file", Text, "a file or directory that also receives the [log](troubleshooting.md#logs)"),
    field("log_json", Boolean, "whether each line of the log is a JSON object"),
    field("log_level", Text, "`trace`, `debug`, `info`, `warn` or `err`").reloadable(),
    field("log_rotate_bytes", Integer, "the size at which the log file is rotated; 0 for no limit"),
    field("log_rotate_duration", Duration, "the age at which the log file is rotated"),
    field("log_rotate_max_files", Integer, "how many old log files are kept; 0 for all, -1 for none"),
    field("max_query_time", Duration, "the longest time that a blocking query waits"),
    field("node_id", Text, "the UUID of this node"),
    field("node_meta", TextMap, "the metadata of this node").reloadable(),
    field("node_name", Text, "the name of this node, in place of the host name"),
    field("pid_file", Text, "a file to which the agent writes its process ID"),
    field("primary_datacenter", Text, "the datacenter from which ACLs are replicated"),
    field("reconnect_timeout", Duration, "how long a failed member is remembered"),
    field("reconnect_timeout_wan", Duration, "how long a failed server of another datacenter is remembered"),
    field("recursors", Texts, "the [resolvers](dns.md#recursors) for names outside the agent's domains").reloadable(),
    field("rejoin_after_leave", Boolean, "whether a client agent rejoins a cluster that it has left"),
    field("retry_interval", Duration, "the time between two attempts to join"),
    field("retry_interval_wan", Duration, "the time between two attempts to join other datacenters"),
    field("retry_join", Texts, "the nodes to join after the start"),
    field("retry_join_wan", Texts, "the servers of [other datacenters](datacenters.md) to join"),
    field("retry_max", Integer, "how often the agent tries to join; 0 for no limit"),
    field("retry_max_wan", Integer, "how often a server tries to join other datacenters; 0 for no limit"),
    field("serf_lan", Text, "the address for gossip, in place of `bind_addr`"),
    field("serf_wan", Text, "the address for gossip between datacenters, in place of `bind_addr`"),
    field("server", Boolean, "whether this agent is a server"),
    field("session_ttl_min", Duration, "the shortest TTL of a session"),
    field("skip_leave_on_interrupt", Boolean, "whether the node stays a member of its cluster on SIGINT"),
    field("tagged_addresses", TextMap, "further addresses of this node, by tag"),

    // Features that rutter does not have.
    unused("acl_disabled_ttl", NO_ACL_CACHE).of(Duration),
    unused("acl_policy_ttl", NO_ACL_CACHE).of(Duration),
    unused("acl_role_ttl", NO_ACL_CACHE).of(Duration),
    unused("acl_token_ttl", NO_ACL_CACHE).of(Duration),
    unused("acl_enforce_version_8", "rules for nodes, sessions and agents always apply"),
    unused("enable_acl_replication", "ACLs are always replicated from primary_datacenter")
        .deprecated_for("acl.enable_token_replication"),
    unused("build_date", OWN_VERSION),
    unused("revision", OWN_VERSION),
    unused("version", OWN_VERSION),
    unused("version_metadata", OWN_VERSION),
    unused("version_prerelease", OWN_VERSION),
    unused("cache", ALWAYS_STREAMS).of(Block(CACHE)),
    unused("rpc", ALWAYS_STREAMS).of(Block(RPC)),
    unused("use_streaming_backend", ALWAYS_STREAMS),
    unused("cloud", NO_VENDOR),
    unused("disable_anonymous_signature", NO_VENDOR),
    unused("license_path", NO_VENDOR),
    unused("license_poll_base_time", NO_VENDOR),
    unused("license_poll_max_time", NO_VENDOR),
    unused("license_update_base_time", NO_VENDOR),
    unused("license_update_max_time", NO_VENDOR),
    unused("reporting", NO_VENDOR),
    unused("disable_host_node_id", "the ID of a node is random unless node_id is set"),
    unused("disable_kv_key_validation", "keys may contain `..`, and begin or end with a space"),
    unused("disable_remote_exec", "the agent never runs the commands of `consul exec`"),
    unused("enable_central_service_config", "config entries are not merged into the registrations of proxies"),
    unused("enable_debug", "/debug/pprof is not served; `rutter debug` collects a report"),
    unused("experiments", "no experiment is enabled"),
    unused("locality", "the node has no locality; use node_meta and dns_config.prefer").of(Block(LOCALITY)),
    unused("non_voting_server", ALWAYS_VOTES),
    unused("read_replica", ALWAYS_VOTES),
    unused("partition", NO_PARTITIONS),
    unused("peering", "the services of peers are not found; join the datacenters with retry_join_wan")
        .of(Block(PEERING)),
    unused("primary_gateways", NO_GATEWAYS),
    unused("primary_gateways_interval", NO_GATEWAYS).of(Duration),
    unused("protocol", OWN_PROTOCOL),
    unused("raft_protocol", OWN_PROTOCOL),
    unused("raft_prevote_disabled", OWN_PROTOCOL),
    unused("raft_boltdb", OWN_LOG).of(Block(RAFT_BOLTDB)),
    unused("raft_logstore", OWN_LOG).of(Block(RAFT_LOGSTORE)),
    unused("raft_snapshot_interval", OWN_LOG).of(Duration),
    unused("raft_snapshot_threshold", OWN_LOG),
    unused("raft_trailing_logs", OWN_LOG),
    unused("segment", NO_SEGMENTS),
    unused("segment_limit", NO_SEGMENTS),
    unused("segment_name_limit", NO_SEGMENTS),
    unused("segments", NO_SEGMENTS).of(Blocks),
    unused("server_rejoin_age_max", "a server rejoins however long it was away").of(Duration),
    unused("snapshot_agent", "it saves no backups; add a `snapshot` block"),
    unused("tls_prefer_server_cipher_suites", "the client's order of cipher suites counts"),
    unused("ui_dir", BUILT_IN_PAGE).deprecated_for("ui_config.dir"),
    unused("ae_interval", FIXED_TIME),
    unused("check_deregister_interval_min", FIXED_TIME),
    unused("check_reap_interval", FIXED_TIME),
    unused("sync_coordinate_interval_min", FIXED_TIME),
    unused("sync_coordinate_rate_target", FIXED_TIME),

    // The keys of the module `extras`.
    setting("advertise_reconnect_timeout", Duration, "how long this client agent is remembered after it fails"),
    setting("enable_agent_tls_for_checks", Boolean, "whether checks use the files of `tls.internal_rpc`").reloadable(),
    setting("enable_syslog", Boolean, "whether syslog also receives the log"),
    setting("syslog_facility", Text, "the facility for syslog, for example `LOCAL0`"),
    setting("telemetry", Block(TELEMETRY), "[metrics under Consul's names](metrics.md#settings)"),
    setting("translate_wan_addrs", Boolean, "whether nodes of other datacenters appear with their WAN addresses"),
    setting("unix_sockets", Block(UNIX_SOCKETS), "who may use the unix sockets of `addresses.http`"),

    // The web UI.
    field("enable_ui", Boolean, OLDER_NAME).replaced_by("ui_config.enabled"),
    field("ui", Boolean, OLDER_NAME).replaced_by("ui_config.enabled"),
    field("ui_config", Block(UI_CONFIG), "the [web UI](troubleshooting.md#the-web-ui)"),
    field("ui_content_path", Text, OLDER_NAME).replaced_by("ui_config.content_path"),

    // Protection that rutter does not have (invariant 11).
    protection("auto_config").of(Block(AUTO_CONFIG)),
    protection("serf_lan_allowed_cidrs"),
    protection("serf_wan_allowed_cidrs"),

    // Access control, TLS and the mesh.
    setting("acl", Block(ACL), "[access control](configuration.md#acls)"),
    setting("acl_agent_master_token", Text, OLDER_NAME)
        .strict_if_used().reloadable().replaced_by("acl.tokens.agent_recovery"),
    setting("acl_agent_token", Text, OLDER_NAME).strict_if_used().reloadable().replaced_by("acl.tokens.agent"),
    setting("acl_datacenter", Text, "turns ACLs on unless `acl.enabled` is set").deprecated_for("primary_datacenter"),
    setting("acl_default_policy", Text, OLDER_NAME).strict_if_used().replaced_by("acl.default_policy"),
    setting("acl_down_policy", Text, OLDER_NAME).strict_if_used().replaced_by("acl.down_policy"),
    setting("acl_enable_key_list_policy", Boolean, OLDER_NAME).strict_if_used().alias_of("acl.enable_key_list_policy"),
    setting("acl_master_token", Text, OLDER_NAME).strict_if_used().replaced_by("acl.tokens.initial_management"),
    setting("acl_replication_token", Text, OLDER_NAME)
        .strict_if_used().reloadable().replaced_by("acl.tokens.replication"),
    setting("acl_token", Text, OLDER_NAME).strict_if_used().reloadable().replaced_by("acl.tokens.default"),
    setting("acl_ttl", Duration, OLDER_NAME).strict_if_used().alias_of("acl.token_ttl"),
    setting("audit", Custom, "the files of the [audit log](acl.md#audit)"),
    setting("auto_encrypt", Block(AUTO_ENCRYPT), "certificates for client agents from the [cluster's CA](tls.md)"),
    setting("ca_file", Text, OLDER_NAME).reloadable().replaced_by("tls.defaults.ca_file"),
    setting("ca_path", Text, OLDER_NAME).reloadable().replaced_by("tls.defaults.ca_path"),
    setting("cert_file", Text, OLDER_NAME).reloadable().replaced_by("tls.defaults.cert_file"),
    setting("config_entries", Block(CONFIG_ENTRIES), "[config entries](http-api.md#config-entries-and-intentions)")
        .lenient(),
    setting("connect", Block(CONNECT), "the [certificate authority](tls.md#certificates-for-services)").lenient(),
    setting("default_intention_policy", Text, "`allow` or `deny`, where no intention matches").lenient(),
    setting("key_file", Text, OLDER_NAME).reloadable().replaced_by("tls.defaults.key_file"),
    setting("server_name", Text, "the name that checks expect with `enable_agent_tls_for_checks`").reloadable(),
    setting("tls", Block(TLS), "[TLS](tls.md)"),
    setting("tls_cipher_suites", Texts, OLDER_NAME)
        .strict_if_used().reloadable().replaced_by("tls.defaults.tls_cipher_suites"),
    setting("tls_min_version", Text, OLDER_NAME)
        .reloadable().replaced_by("tls.defaults.tls_min_version"),
    setting("verify_incoming", Boolean, OLDER_NAME).reloadable().replaced_by("tls.defaults.verify_incoming"),
    setting("verify_incoming_https", Boolean, OLDER_NAME).reloadable().replaced_by("tls.https.verify_incoming"),
    setting("verify_incoming_rpc", Boolean, OLDER_NAME).reloadable().replaced_by("tls.internal_rpc.verify_incoming"),
    setting("verify_outgoing", Boolean, OLDER_NAME).reloadable().replaced_by("tls.defaults.verify_outgoing"),
    setting("verify_server_hostname", Boolean, OLDER_NAME)
        .reloadable().alias_of("tls.defaults.verify_server_hostname").deprecated_for("tls.internal_rpc.verify_server_hostname"),

    // Services and checks. Their keys are those of a request; see `definitions::keys`.
    definitions("check", "[defines](register.md) a check"),
    definitions("checks", "[defines](register.md) several checks"),
    definitions("service", "[defines](register.md) a service"),
    definitions("services", "[defines](register.md) several services"),

    // The blocks of the agent's basic settings.
    field("addresses", Block(ADDRESSES), "addresses that replace `client_addr`"),
    field("autopilot", Block(AUTOPILOT), "how the leader [manages the servers](cluster.md#autopilot), until you store other settings"),
    field("dns_config", Block(DNS_CONFIG), "[DNS](dns.md)").reloadable(),
    field("gossip_lan", Block(GOSSIP), "the timing of gossip within the datacenter"),
    field("gossip_wan", Block(GOSSIP), "the timing of gossip between datacenters"),
    field("ports", Block(PORTS), "the ports; -1 turns an optional port off, and 0 selects a free port"),
    field("limits", Block(LIMITS), "[limits](limits.md) for clients"),
    field("performance", Block(PERFORMANCE), "the timing of the servers"),
    field("http_config", Block(HTTP_CONFIG), "settings for all HTTP requests"),

    // rutter's own keys and blocks, and the watches.
    own_key(&own::DISK_RESERVE_BYTES),
    own_key(&own::DRAIN_SCOPE).reloadable(),
    setting("insecure", Boolean, "whether the agent may run [open to its network](cluster.md#set-up-a-cluster-by-hand)").reloadable(),
    own_key(&own::MAX_FORMAT),
    own_key(&own::REPLICA),
    own_key(&own::REPLICA_IDLE_TIME),
    own_key(&own::REPLICA_MAX_BYTES),
    own_key(&own::SERVER_ZONES).reloadable(),
    own_block(own::SOURCE, "a [source](register.md#follow-an-orchestrator) of services").reloadable(),
    own_block(own::SINK, "a [sink](deployments.md#if-a-deployment-hangs) that follows the catalog").reloadable(),
    own_block(own::ZONE_RECURSORS, "the [resolvers](dns.md#recursors) for single zones").reloadable(),
    own_block(own::SNAPSHOT, "[scheduled snapshots](backups.md#save-snapshots)"),
    own_block(own::FLAP_DAMPING, "[withholds instances](register.md#flap-damping) that keep failing").reloadable(),
    own_block(own::WATCHES, "[watches](kv.md#watch-for-changes); the start only logs an invalid watch").of(Blocks).reloadable(),

    // Older names of lists. Their items are added to the present list.
    field("recursor", Texts, OLDER_NAME).reloadable().replaced_by("recursors"),
    field("start_join", Texts, OLDER_NAME).replaced_by("retry_join"),
    field("start_join_wan", Texts, OLDER_NAME).replaced_by("retry_join_wan"),
];

/// Consul's blocks that have the same name as the block of an integration.
pub const SHARED_WITH_INTEGRATIONS: &[Key] = &[ignored("xds").of(Block(XDS))];

const XDS: &[Key] =
    &[unused("update_max_per_second", "changes are sent to all clients of xDS at once")];

#[rustfmt::skip]
const ACL: &[Key] = &[
    setting("default_policy", Text, "`allow` or `deny`, where no rule matches").strict_if_used(),
    ignored("disabled_ttl").of(Duration),
    setting("down_policy", Text, "what tokens may do while no leader is reached").strict_if_used(),
    setting("enable_key_list_policy", Boolean, "whether listing keys needs the access `list`").strict_if_used(),
    setting("enable_token_persistence", Boolean, "whether tokens set through the API survive a restart")
        .strict_if_used(),
    ignored("enable_token_replication"),
    setting("enabled", Boolean, "whether tokens are checked"),
    setting("initial_token", Custom, "a named token that the servers create, with `secret` and `rules`")
        .strict_if_used(),
    unused("msp_disable_bootstrap", "`acl bootstrap` works until a management token was created"),
    ignored("policy_ttl").of(Duration),
    ignored("role_ttl").of(Duration),
    setting("token_ttl", Duration, "how long known tokens work before `down_policy` applies").strict_if_used(),
    setting("tokens", Block(ACL_TOKENS), "the secrets of the [agent's tokens](acl.md#what-agents-may-do)").strict_if_used(),
];

#[rustfmt::skip]
const ACL_TOKENS: &[Key] = &[
    setting("agent", Text, "the token for the agent's own requests").strict_if_used().reloadable(),
    setting("agent_master", Text, OLDER_NAME).strict_if_used().reloadable().alias_of("acl.tokens.agent_recovery"),
    setting("agent_recovery", Text, "a secret that controls this agent, even without a server")
        .strict_if_used().reloadable(),
    setting("config_file_service_registration", Text, "the token for definitions in files")
        .strict_if_used().reloadable(),
    setting("default", Text, "the token for requests that carry none").strict_if_used().reloadable(),
    setting("dns", Text, "the token for DNS queries").strict_if_used().reloadable(),
    setting("initial_management", Text, "a management token that the leader creates").strict_if_used(),
    ignored("managed_service_provider"),
    setting("master", Text, OLDER_NAME).strict_if_used().alias_of("acl.tokens.initial_management"),
    setting("replication", Text, "needed only to accept the ACLs of a primary that was rebuilt without a snapshot").strict_if_used().reloadable(),
];

#[rustfmt::skip]
const ADDRESSES: &[Key] = &[
    field("dns", Text, "the addresses for DNS"),
    field("dns_public", Text, "the addresses for `ports.dns_public`; the advertised address by default"),
    field("http", Text, "the addresses and unix sockets for HTTP"),
    field("https", Text, "the addresses for HTTPS"),
    unused("grpc", NO_MESH),
    unused("grpc_tls", NO_MESH),
];

#[rustfmt::skip]
const AUTOPILOT: &[Key] = &[
    field("cleanup_dead_servers", Boolean, "whether failed servers are removed").lenient(),
    field("disable_upgrade_migration", Boolean, "only reported; a setting of Consul Enterprise").lenient(),
    field("last_contact_threshold", Duration, "how long a healthy server may be out of contact").lenient(),
    field("max_trailing_logs", Integer, "by how many log entries a healthy server may lag").lenient(),
    field("min_quorum", Integer, "the number of servers below which none is removed").lenient(),
    field("redundancy_zone_tag", Text, "only reported; a setting of Consul Enterprise").lenient(),
    field("server_stabilization_time", Duration, "how long a server must be healthy before it votes").lenient(),
    field("upgrade_version_tag", Text, "only reported; a setting of Consul Enterprise").lenient(),
];

#[rustfmt::skip]
const AUTO_CONFIG: &[Key] = &[
    ignored("authorization").of(Block(AUTO_CONFIG_AUTHORIZATION)),
    ignored("dns_sans"),
    protection("enabled"),
    ignored("intro_token"),
    ignored("intro_token_file"),
    ignored("ip_sans"),
    ignored("server_addresses"),
];

#[rustfmt::skip]
const AUTO_CONFIG_AUTHORIZATION: &[Key] = &[
    protection("enabled"),
    ignored("static"),
];

#[rustfmt::skip]
const AUTO_ENCRYPT: &[Key] = &[
    setting("allow_tls", Boolean, "whether this server signs the certificates of client agents"),
    setting("dns_san", Texts, "further names for this node's certificate").strict_if_used(),
    setting("ip_san", Texts, "further addresses for this node's certificate").strict_if_used(),
    setting("tls", Boolean, "whether this client agent requests a certificate"),
];

#[rustfmt::skip]
const CACHE: &[Key] = &[
    ignored("entry_fetch_max_burst"),
    ignored("entry_fetch_rate"),
];

#[rustfmt::skip]
const CONFIG_ENTRIES: &[Key] = &[
    setting("bootstrap", Custom, "entries that each new leader creates if they do not exist").lenient(),
];

#[rustfmt::skip]
const CONNECT: &[Key] = &[
    setting("ca_config", Custom, "the settings with which the CA is created").lenient(),
    setting("ca_provider", Text, "`consul`; with another provider, services get no certificates").lenient(),
    unused("enable_mesh_gateway_wan_federation", NO_GATEWAYS),
    unused("enable_serverless_plugin", NO_MESH),
    setting("enabled", Boolean, "whether the CA is enabled").lenient(),
    unused("test_ca_leaf_root_change_spread", FIXED_TIME),
];

#[rustfmt::skip]
const DNS_CONFIG: &[Key] = &[
    field("a_record_limit", Integer, "the most addresses in a response; 0 for no limit"),
    field("allow_stale", Boolean, "whether responses may use stale data"),
    field("cache_max_age", Duration, "changes nothing, because no response comes from a cache"),
    field("disable_compression", Boolean, "turns the compression of names off"),
    field("enable_additional_node_meta_txt", Boolean, "whether node metadata is added as TXT records"),
    field("enable_truncate", Boolean, "whether an incomplete UDP response is marked as truncated"),
    field("max_stale", Duration, "how old the data of a response may be"),
    field("node_ttl", Duration, "the TTL for the names of nodes"),
    field("only_passing", Boolean, "whether instances with a warning are left out"),
    field("prefer", Text, "`availability_zone` prefers the instances in this node's zone"),
    field("prefer_min_instances", Integer, "how many instances a zone needs to be preferred"),
    field("recursor_strategy", Text, "the order of the recursors: `sequential` or `random`"),
    field("recursor_timeout", Duration, "how long the agent waits for a recursor"),
    field("service_ttl", DurationMap, "the TTL for each service name or `prefix*`"),
    field("soa", Record(DNS_CONFIG_SOA), "the SOA record; a later file replaces the whole block"),
    field("udp_answer_limit", Integer, "the most records in a UDP response"),
    field("use_cache", Boolean, "changes nothing, because no response comes from a cache"),
    unused("prefer_namespace", NO_PARTITIONS),
];

#[rustfmt::skip]
const DNS_CONFIG_SOA: &[Key] = &[
    field("expire", Integer, "its expiry time, in seconds"),
    field("min_ttl", Integer, "the TTL of negative responses, in seconds"),
    field("refresh", Integer, "its refresh interval, in seconds"),
    field("retry", Integer, "its retry interval, in seconds"),
];

#[rustfmt::skip]
const GOSSIP: &[Key] = &[
    field("gossip_interval", Duration, "the time between two rounds of gossip"),
    field("gossip_nodes", Integer, "how many members receive each round"),
    field("probe_interval", Duration, "the time between two probes"),
    field("probe_timeout", Duration, "how long a member may take to answer a probe"),
    field("retransmit_mult", Integer, "scales how often a change is sent"),
    field("suspicion_mult", Integer, "scales how long a member is suspected before it counts as failed"),
];

#[rustfmt::skip]
const HTTP_CONFIG: &[Key] = &[
    field("allow_write_http_from", Texts, "the networks that may write; all if empty"),
    field("block_endpoints", Texts, "the prefixes of paths that are refused"),
    field("max_header_bytes", Integer, "the largest head of a request, in bytes"),
    field("response_headers", TextMap, "headers that are added to all responses"),
    field("use_cache", Boolean, "whether `?cached` has an effect"),
    unused("idle_timeout", FIXED_HTTP_TIMES),
    unused("read_header_timeout", FIXED_HTTP_TIMES),
    unused("read_timeout", FIXED_HTTP_TIMES),
    unused("write_timeout", FIXED_HTTP_TIMES),
];

#[rustfmt::skip]
const LIMITS: &[Key] = &[
    field("http_max_conns_per_client", Integer, "the most HTTP connections from one address"),
    field("kv_max_value_size", Integer, "the largest value of a key, in bytes"),
    field("txn_max_req_len", Integer, "the largest transaction, in bytes"),
    unused("https_handshake_timeout", FIXED_TIME).of(Duration),
    setting("request_limits", Block(LIMITS_REQUEST_LIMITS), "the [rate limits](limits.md#requests-a-second) of a server")
        .reloadable(),
    unused("rpc_client_timeout", FIXED_TIME).of(Duration),
    unused("rpc_handshake_timeout", FIXED_TIME).of(Duration),
    unused("rpc_max_burst", NO_RATE_LIMIT),
    unused("rpc_max_conns_per_client", "only the total of the connections of agents is limited"),
    unused("rpc_rate", NO_RATE_LIMIT),
];

#[rustfmt::skip]
const LIMITS_REQUEST_LIMITS: &[Key] = &[
    setting("mode", Text, "`disabled`, `permissive` or `enforcing`"),
    setting("read_rate", Number, "the most reads a second"),
    setting("write_rate", Number, "the most writes a second"),
];

#[rustfmt::skip]
const LOCALITY: &[Key] = &[
    ignored("region"),
    ignored("zone"),
];

#[rustfmt::skip]
const PEERING: &[Key] = &[
    ignored("enabled"),
    ignored("test_allow_peer_registrations"),
];

#[rustfmt::skip]
const PERFORMANCE: &[Key] = &[
    field("raft_multiplier", Integer, "scales the times for heartbeats and elections; 1 to 10"),
    unused("enable_xds_load_balancing", NO_MESH),
    unused("grpc_keepalive_interval", NO_MESH).of(Duration),
    unused("grpc_keepalive_timeout", NO_MESH).of(Duration),
    unused("leave_drain_time", FIXED_TIME).of(Duration),
    unused("rpc_hold_timeout", FIXED_TIME).of(Duration),
];

#[rustfmt::skip]
const PORTS: &[Key] = &[
    field("dns", Integer, "the port for DNS"),
    field("dns_public", Integer, "the port for DNS that serves only [public zones](dns.md#publish-a-public-zone); off by default"),
    field("dns_tls", Integer, "the port for DNS over TLS"),
    field("grpc", Integer, "only affects `/v1/agent/self`; nothing listens there").warns(NO_MESH),
    field("grpc_tls", Integer, "only affects `/v1/agent/self`; nothing listens there").warns(NO_MESH),
    field("http", Integer, "the port for HTTP"),
    field("https", Integer, "the port for HTTPS"),
    field("serf_lan", Integer, "the port for gossip"),
    field("serf_wan", Integer, "the port for gossip between datacenters"),
    field("server", Integer, "the port at which other nodes reach this server"),
    unused("expose_max_port", NO_PORT),
    unused("expose_min_port", NO_PORT),
    unused("proxy_max_port", NO_PORT),
    unused("proxy_min_port", NO_PORT),
    unused("rpc", NO_PORT),
    unused("sidecar_max_port", DEFAULT_RANGE),
    unused("sidecar_min_port", DEFAULT_RANGE),
];

#[rustfmt::skip]
const RAFT_BOLTDB: &[Key] = &[
    ignored("NoFreelistSync"),
    ignored("no_freelist_sync"),
];

#[rustfmt::skip]
const RAFT_LOGSTORE: &[Key] = &[
    ignored("backend"),
    ignored("boltdb"),
    ignored("disable_log_cache"),
    ignored("verification"),
    ignored("wal"),
];

#[rustfmt::skip]
const RPC: &[Key] = &[
    ignored("enable_streaming"),
];

#[rustfmt::skip]
const TELEMETRY: &[Key] = &[
    unused("circonus_api_app", NO_METRICS),
    unused("circonus_api_token", NO_METRICS),
    unused("circonus_api_url", NO_METRICS),
    unused("circonus_broker_id", NO_METRICS),
    unused("circonus_broker_select_tag", NO_METRICS),
    unused("circonus_check_display_name", NO_METRICS),
    unused("circonus_check_force_metric_activation", NO_METRICS),
    unused("circonus_check_id", NO_METRICS),
    unused("circonus_check_instance_id", NO_METRICS),
    unused("circonus_check_search_tag", NO_METRICS),
    unused("circonus_check_tags", NO_METRICS),
    unused("circonus_submission_interval", NO_METRICS),
    unused("circonus_submission_url", NO_METRICS),
    ignored("disable_compat_1.9"),
    setting("disable_hostname", Boolean, "leaves the host name out of the names of gauges"),
    ignored("disable_per_tenancy_usage_metrics"),
    setting("dogstatsd_addr", Text, "the address of a DogStatsD server"),
    setting("dogstatsd_tags", Texts, "tags for all metrics sent to DogStatsD"),
    unused("enable_host_metrics", "consul.host.* is not reported"),
    setting("filter_default", Boolean, "whether metrics that match no prefix are reported"),
    setting("metrics_prefix", Text, "replaces `consul` in the names"),
    setting("prefix_filter", Texts, "`+PREFIX` reports metrics, and `-PREFIX` leaves them out"),
    ignored("prometheus_retention_time").of(Duration),
    ignored("retry_failed_connection"),
    setting("statsd_address", Text, "the address of a statsd server"),
    unused("statsite_address", NO_METRICS),
    setting("statsite_prefix", Text, OLDER_NAME).alias_of("telemetry.metrics_prefix"),
];

#[rustfmt::skip]
const TLS: &[Key] = &[
    setting("defaults", Block(TLS_DEFAULTS), "the settings for all ports").reloadable(),
    setting("dialects", Texts, "the further HTTP APIs whose own ports use TLS"),
    setting("dns", Block(TLS_FOR_CLIENTS), "overrides the defaults for `ports.dns_tls`").reloadable(),
    ignored("grpc").of(Block(TLS_GRPC)),
    setting("https", Block(TLS_FOR_CLIENTS), "overrides the defaults for HTTPS and xDS").reloadable(),
    setting("internal_rpc", Block(TLS_INTERNAL_RPC), "overrides the defaults for connections between nodes")
        .reloadable(),
];

#[rustfmt::skip]
const TLS_DEFAULTS: &[Key] = &[
    setting("ca_file", Text, "a file with the trusted CA certificates"),
    setting("ca_path", Text, "a directory of trusted CA certificates, unless `ca_file` is set"),
    setting("cert_file", Text, "the file with the certificate"),
    setting("key_file", Text, "the file with the certificate's key"),
    setting("server_name", Text, "applies if the top-level `server_name` is not set"),
    setting("tls_cipher_suites", Texts, "the cipher suites for TLS 1.2").strict_if_used(),
    setting("tls_min_version", Text, "`TLSv1_2`, `TLSv1_3` or `TLS_AUTO`"),
    ignored("use_auto_cert"),
    setting("verify_incoming", Boolean, "whether clients must present a certificate"),
    setting("verify_outgoing", Boolean, "whether connections to other nodes use TLS"),
    setting("verify_server_hostname", Boolean, "whether a server's certificate must name it a server"),
];

#[rustfmt::skip]
const TLS_FOR_CLIENTS: &[Key] = &[
    setting("ca_file", Text, "a file with the trusted CA certificates"),
    setting("ca_path", Text, "a directory of trusted CA certificates, unless `ca_file` is set"),
    setting("cert_file", Text, "the file with the certificate"),
    setting("key_file", Text, "the file with the certificate's key"),
    unused("server_name", NO_OWN_SERVER_NAME),
    setting("tls_cipher_suites", Texts, "the cipher suites for TLS 1.2").strict_if_used(),
    setting("tls_min_version", Text, "`TLSv1_2`, `TLSv1_3` or `TLS_AUTO`"),
    ignored("use_auto_cert"),
    setting("verify_incoming", Boolean, "whether clients must present a certificate"),
    unused("verify_outgoing", ONLY_BETWEEN_NODES),
    unused("verify_server_hostname", ONLY_BETWEEN_NODES),
];

#[rustfmt::skip]
const TLS_GRPC: &[Key] = &[
    ignored("ca_file"),
    ignored("ca_path"),
    ignored("cert_file"),
    ignored("key_file"),
    ignored("server_name"),
    ignored("tls_cipher_suites"),
    ignored("tls_min_version"),
    ignored("use_auto_cert"),
    ignored("verify_incoming"),
    ignored("verify_outgoing"),
    ignored("verify_server_hostname"),
];

#[rustfmt::skip]
const TLS_INTERNAL_RPC: &[Key] = &[
    setting("ca_file", Text, "a file with the trusted CA certificates"),
    setting("ca_path", Text, "a directory of trusted CA certificates, unless `ca_file` is set"),
    setting("cert_file", Text, "the file with the certificate"),
    setting("key_file", Text, "the file with the certificate's key"),
    unused("server_name", NO_OWN_SERVER_NAME),
    setting("tls_cipher_suites", Texts, "the cipher suites for TLS 1.2").strict_if_used(),
    setting("tls_min_version", Text, "`TLSv1_2`, `TLSv1_3` or `TLS_AUTO`"),
    ignored("use_auto_cert"),
    setting("verify_incoming", Boolean, "whether clients must present a certificate"),
    setting("verify_outgoing", Boolean, "whether connections to other nodes use TLS"),
    setting("verify_server_hostname", Boolean, "whether a server's certificate must name it a server"),
];

#[rustfmt::skip]
const UI_CONFIG: &[Key] = &[
    field("content_path", Text, "the path of the web UI"),
    unused("dashboard_url_templates", BUILT_IN_PAGE),
    unused("dir", BUILT_IN_PAGE),
    field("enabled", Boolean, "whether the web UI is served"),
    unused("hcp_enabled", BUILT_IN_PAGE),
    unused("metrics_provider", BUILT_IN_PAGE),
    unused("metrics_provider_files", BUILT_IN_PAGE),
    unused("metrics_provider_options_json", BUILT_IN_PAGE),
    unused("metrics_proxy", BUILT_IN_PAGE).of(Block(UI_CONFIG_METRICS_PROXY)),
];

#[rustfmt::skip]
const UI_CONFIG_METRICS_PROXY: &[Key] = &[
    ignored("add_headers"),
    ignored("base_url"),
    ignored("path_allowlist"),
];

#[rustfmt::skip]
const UNIX_SOCKETS: &[Key] = &[
    setting("group", Text, "the name or number of the group"),
    setting("mode", Text, "the permissions, as an octal number"),
    setting("user", Text, "the name or number of the owner"),
];

/// The manual continues this text with the present name.
const OLDER_NAME: &str = "an older name";

// The consequences that several keys without effect share.
const ALWAYS_STREAMS: &str = "agents always cache the data that they use, and receive its changes";
const ALWAYS_VOTES: &str = "this server votes and counts for the majority";
const BUILT_IN_PAGE: &str = "the built-in web UI is served as it is";
const DEFAULT_RANGE: &str = "sidecars get their ports from the default range";
const FIXED_HTTP_TIMES: &str =
    "the times for a request and a response are fixed, and never end a blocking query";
const FIXED_TIME: &str = "a fixed time applies";
const NO_ACL_CACHE: &str = "changes of ACLs apply at once";
const NO_GATEWAYS: &str = "servers of different datacenters must reach each other directly";
const NO_MESH: &str = "nothing listens for the gRPC of a mesh, so sidecars get no configuration";
const NO_METRICS: &str =
    "no metrics arrive there; use statsd_address, dogstatsd_addr or Prometheus";
const NO_OWN_SERVER_NAME: &str = "only the top-level server_name and that of tls.defaults are read";
const NO_PARTITIONS: &str = "all data is in the default partition and namespace";
const NO_PORT: &str = "no such port is opened";
const NO_RATE_LIMIT: &str =
    "this agent's requests are not limited; set limits.request_limits on the servers";
const NO_SEGMENTS: &str = "all nodes of a datacenter must reach each other";
const NO_VENDOR: &str = "nothing is sent to a vendor, and no license is needed";
const ONLY_BETWEEN_NODES: &str = "it applies only in tls.defaults and tls.internal_rpc";
const OWN_LOG: &str = "the log is stored and compacted by rutter's own rules";
const OWN_PROTOCOL: &str = "nodes choose their protocol themselves";
const OWN_VERSION: &str = "the agent reports its own version";
