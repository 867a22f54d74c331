//! Configuration as written: all fields are optional, and texts are not parsed yet.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The settings of a file, of the flags, or all of them merged.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Raw {
    pub addresses: RawAddresses,
    pub advertise_addr: Option<String>,
    pub advertise_addr_ipv4: Option<String>,
    pub advertise_addr_ipv6: Option<String>,
    pub advertise_addr_wan: Option<String>,
    pub advertise_addr_wan_ipv4: Option<String>,
    pub advertise_addr_wan_ipv6: Option<String>,
    pub alt_domain: Option<String>,
    pub auto_reload_config: Option<bool>,
    pub autopilot: BTreeMap<String, serde_json::Value>,
    pub bind_addr: Option<String>,
    pub bootstrap: Option<bool>,
    pub bootstrap_expect: Option<i64>,
    pub check_output_max_size: Option<i64>,
    pub check_update_interval: Option<String>,
    pub client_addr: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub datacenter: Option<String>,
    pub default_query_time: Option<String>,
    pub disable_coordinates: Option<bool>,
    pub disable_http_unprintable_char_filter: Option<bool>,
    pub disable_keyring_file: Option<bool>,
    pub disable_update_check: Option<bool>,
    pub discard_check_output: Option<bool>,
    pub discovery_max_stale: Option<String>,
    pub dns_config: RawDns,
    pub domain: Option<String>,
    pub enable_local_script_checks: Option<bool>,
    pub enable_script_checks: Option<bool>,
    pub encrypt: Option<String>,
    pub encrypt_verify_incoming: Option<bool>,
    pub encrypt_verify_outgoing: Option<bool>,
    pub gossip_lan: RawGossip,
    pub gossip_wan: RawGossip,
    pub http_config: RawHttp,
    pub leave_on_terminate: Option<bool>,
    pub limits: RawLimits,
    pub log_file: Option<PathBuf>,
    pub log_json: Option<bool>,
    pub log_level: Option<String>,
    pub log_rotate_bytes: Option<i64>,
    pub log_rotate_duration: Option<String>,
    pub log_rotate_max_files: Option<i64>,
    pub max_query_time: Option<String>,
    pub node_id: Option<String>,
    pub node_meta: Option<BTreeMap<String, String>>,
    pub node_name: Option<String>,
    pub performance: RawPerformance,
    pub pid_file: Option<PathBuf>,
    pub ports: RawPorts,
    pub primary_datacenter: Option<String>,
    pub reconnect_timeout: Option<String>,
    pub reconnect_timeout_wan: Option<String>,
    pub recursors: Option<Vec<String>>,
    pub rejoin_after_leave: Option<bool>,
    pub retry_interval: Option<String>,
    pub retry_join: Option<Vec<String>>,
    pub retry_max: Option<i64>,
    pub retry_interval_wan: Option<String>,
    pub retry_join_wan: Option<Vec<String>>,
    pub retry_max_wan: Option<i64>,
    pub serf_lan: Option<String>,
    pub serf_wan: Option<String>,
    pub server: Option<bool>,
    pub session_ttl_min: Option<String>,
    pub skip_leave_on_interrupt: Option<bool>,
    pub tagged_addresses: Option<BTreeMap<String, String>>,
    pub ui_config: RawUi,
}

/// The block `ui_config`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawUi {
    pub content_path: Option<String>,
    pub enabled: Option<bool>,
}

/// The block `addresses`: addresses for HTTP and DNS that replace `client_addr`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawAddresses {
    pub dns: Option<String>,
    pub http: Option<String>,
    pub https: Option<String>,
}

/// The block `dns_config`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawDns {
    pub a_record_limit: Option<i64>,
    pub allow_stale: Option<bool>,
    pub cache_max_age: Option<String>,
    pub disable_compression: Option<bool>,
    pub enable_additional_node_meta_txt: Option<bool>,
    pub enable_truncate: Option<bool>,
    pub max_stale: Option<String>,
    pub node_ttl: Option<String>,
    pub only_passing: Option<bool>,
    pub prefer: Option<String>,
    pub prefer_min_instances: Option<i64>,
    pub recursor_strategy: Option<String>,
    pub recursor_timeout: Option<String>,
    pub service_ttl: Option<BTreeMap<String, String>>,
    pub soa: Option<RawSoa>,
    pub udp_answer_limit: Option<i64>,
    pub use_cache: Option<bool>,
}

/// The block `dns_config.soa`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawSoa {
    pub refresh: Option<u32>,
    pub retry: Option<u32>,
    pub expire: Option<u32>,
    pub min_ttl: Option<u32>,
}

/// The block `http_config`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawHttp {
    pub allow_write_http_from: Option<Vec<String>>,
    pub block_endpoints: Option<Vec<String>>,
    pub max_header_bytes: Option<i64>,
    pub response_headers: Option<BTreeMap<String, String>>,
    pub use_cache: Option<bool>,
}

/// The block `ports`; -1 disables a port, 0 selects any free one.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawPorts {
    pub dns: Option<i64>,
    pub grpc: Option<i64>,
    pub grpc_tls: Option<i64>,
    pub http: Option<i64>,
    pub https: Option<i64>,
    pub dns_tls: Option<i64>,
    pub serf_lan: Option<i64>,
    pub serf_wan: Option<i64>,
    pub server: Option<i64>,
}

/// The block `limits`.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawLimits {
    pub http_max_conns_per_client: Option<i64>,
    pub kv_max_value_size: Option<i64>,
    pub txn_max_req_len: Option<i64>,
}

/// The blocks `gossip_lan` and `gossip_wan`: the timing of messages between members.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawGossip {
    pub gossip_interval: Option<String>,
    pub gossip_nodes: Option<i64>,
    pub probe_interval: Option<String>,
    pub probe_timeout: Option<String>,
    pub retransmit_mult: Option<i64>,
    pub suspicion_mult: Option<i64>,
}

/// The block `performance`: the timing of elections.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawPerformance {
    pub raft_multiplier: Option<i64>,
}

impl Raw {
    /// The settings that `-dev` implies.
    pub fn dev() -> Raw {
        Raw {
            server: Some(true),
            bootstrap: Some(true),
            bind_addr: Some("127.0.0.1".to_owned()),
            disable_keyring_file: Some(true),
            performance: RawPerformance { raft_multiplier: Some(1) },
            ports: RawPorts { grpc: Some(8502), ..RawPorts::default() },
            ..Raw::default()
        }
    }

    /// Applies the settings of `over`: its values replace existing ones, and maps and lists are merged.
    pub fn merge(&mut self, mut over: Raw) {
        self.merge_gossip(&mut over);
        take(&mut self.addresses.dns, over.addresses.dns);
        take(&mut self.addresses.http, over.addresses.http);
        take(&mut self.addresses.https, over.addresses.https);
        take(&mut self.advertise_addr, over.advertise_addr);
        take(&mut self.advertise_addr_ipv4, over.advertise_addr_ipv4);
        take(&mut self.advertise_addr_ipv6, over.advertise_addr_ipv6);
        take(&mut self.advertise_addr_wan, over.advertise_addr_wan);
        take(&mut self.advertise_addr_wan_ipv4, over.advertise_addr_wan_ipv4);
        take(&mut self.advertise_addr_wan_ipv6, over.advertise_addr_wan_ipv6);
        take(&mut self.alt_domain, over.alt_domain);
        take(&mut self.auto_reload_config, over.auto_reload_config);
        take(&mut self.bind_addr, over.bind_addr);
        take(&mut self.bootstrap, over.bootstrap);
        take(&mut self.bootstrap_expect, over.bootstrap_expect);
        take(&mut self.check_output_max_size, over.check_output_max_size);
        take(&mut self.check_update_interval, over.check_update_interval);
        take(&mut self.client_addr, over.client_addr);
        take(&mut self.data_dir, over.data_dir);
        take(&mut self.datacenter, over.datacenter);
        take(&mut self.default_query_time, over.default_query_time);
        take(&mut self.disable_coordinates, over.disable_coordinates);
        take(&mut self.disable_keyring_file, over.disable_keyring_file);
        take(
            &mut self.disable_http_unprintable_char_filter,
            over.disable_http_unprintable_char_filter,
        );
        take(&mut self.disable_update_check, over.disable_update_check);
        take(&mut self.discard_check_output, over.discard_check_output);
        take(&mut self.discovery_max_stale, over.discovery_max_stale);
        take(&mut self.domain, over.domain);
        take(&mut self.enable_local_script_checks, over.enable_local_script_checks);
        take(&mut self.enable_script_checks, over.enable_script_checks);
        take(&mut self.encrypt, over.encrypt);
        take(&mut self.encrypt_verify_incoming, over.encrypt_verify_incoming);
        take(&mut self.encrypt_verify_outgoing, over.encrypt_verify_outgoing);
        take(&mut self.leave_on_terminate, over.leave_on_terminate);
        take(&mut self.log_file, over.log_file);
        take(&mut self.log_json, over.log_json);
        take(&mut self.log_level, over.log_level);
        take(&mut self.log_rotate_bytes, over.log_rotate_bytes);
        take(&mut self.log_rotate_duration, over.log_rotate_duration);
        take(&mut self.log_rotate_max_files, over.log_rotate_max_files);
        take(&mut self.max_query_time, over.max_query_time);
        take(&mut self.node_id, over.node_id);
        take_all(&mut self.node_meta, over.node_meta);
        take(&mut self.node_name, over.node_name);
        take(&mut self.pid_file, over.pid_file);
        take(&mut self.primary_datacenter, over.primary_datacenter);
        take(&mut self.reconnect_timeout, over.reconnect_timeout);
        join(&mut self.recursors, over.recursors);
        take(&mut self.rejoin_after_leave, over.rejoin_after_leave);
        take(&mut self.retry_interval, over.retry_interval);
        join(&mut self.retry_join, over.retry_join);
        take(&mut self.retry_max, over.retry_max);
        take(&mut self.server, over.server);
        take(&mut self.session_ttl_min, over.session_ttl_min);
        take(&mut self.skip_leave_on_interrupt, over.skip_leave_on_interrupt);
        take_all(&mut self.tagged_addresses, over.tagged_addresses);
        self.autopilot.extend(over.autopilot);
        self.dns_config.merge(over.dns_config);
        self.http_config.merge(over.http_config);
        self.ui_config.merge(over.ui_config);
        take(&mut self.limits.http_max_conns_per_client, over.limits.http_max_conns_per_client);
        take(&mut self.limits.kv_max_value_size, over.limits.kv_max_value_size);
        take(&mut self.limits.txn_max_req_len, over.limits.txn_max_req_len);
        take(&mut self.performance.raft_multiplier, over.performance.raft_multiplier);
        self.ports.merge(over.ports);
    }

    fn merge_gossip(&mut self, over: &mut Raw) {
        self.gossip_lan.merge(std::mem::take(&mut over.gossip_lan));
        take(&mut self.serf_lan, over.serf_lan.take());
        self.gossip_wan.merge(std::mem::take(&mut over.gossip_wan));
        take(&mut self.reconnect_timeout_wan, over.reconnect_timeout_wan.take());
        take(&mut self.retry_interval_wan, over.retry_interval_wan.take());
        join(&mut self.retry_join_wan, over.retry_join_wan.take());
        take(&mut self.retry_max_wan, over.retry_max_wan.take());
        take(&mut self.serf_wan, over.serf_wan.take());
    }
}

impl RawDns {
    fn merge(&mut self, over: RawDns) {
        take(&mut self.a_record_limit, over.a_record_limit);
        take(&mut self.allow_stale, over.allow_stale);
        take(&mut self.cache_max_age, over.cache_max_age);
        take(&mut self.disable_compression, over.disable_compression);
        take(&mut self.enable_additional_node_meta_txt, over.enable_additional_node_meta_txt);
        take(&mut self.enable_truncate, over.enable_truncate);
        take(&mut self.max_stale, over.max_stale);
        take(&mut self.node_ttl, over.node_ttl);
        take(&mut self.only_passing, over.only_passing);
        take(&mut self.prefer, over.prefer);
        take(&mut self.prefer_min_instances, over.prefer_min_instances);
        take(&mut self.recursor_strategy, over.recursor_strategy);
        take(&mut self.recursor_timeout, over.recursor_timeout);
        take_all(&mut self.service_ttl, over.service_ttl);
        take(&mut self.soa, over.soa);
        take(&mut self.udp_answer_limit, over.udp_answer_limit);
        take(&mut self.use_cache, over.use_cache);
    }
}

impl RawGossip {
    fn merge(&mut self, over: RawGossip) {
        take(&mut self.gossip_interval, over.gossip_interval);
        take(&mut self.gossip_nodes, over.gossip_nodes);
        take(&mut self.probe_interval, over.probe_interval);
        take(&mut self.probe_timeout, over.probe_timeout);
        take(&mut self.retransmit_mult, over.retransmit_mult);
        take(&mut self.suspicion_mult, over.suspicion_mult);
    }
}

impl RawHttp {
    fn merge(&mut self, over: RawHttp) {
        join(&mut self.allow_write_http_from, over.allow_write_http_from);
        join(&mut self.block_endpoints, over.block_endpoints);
        take(&mut self.max_header_bytes, over.max_header_bytes);
        take_all(&mut self.response_headers, over.response_headers);
        take(&mut self.use_cache, over.use_cache);
    }
}

impl RawUi {
    fn merge(&mut self, over: RawUi) {
        take(&mut self.content_path, over.content_path);
        take(&mut self.enabled, over.enabled);
    }
}

impl RawPorts {
    fn merge(&mut self, over: RawPorts) {
        take(&mut self.dns, over.dns);
        take(&mut self.grpc, over.grpc);
        take(&mut self.grpc_tls, over.grpc_tls);
        take(&mut self.http, over.http);
        take(&mut self.https, over.https);
        take(&mut self.dns_tls, over.dns_tls);
        take(&mut self.serf_lan, over.serf_lan);
        take(&mut self.serf_wan, over.serf_wan);
        take(&mut self.server, over.server);
    }
}

fn take<T>(under: &mut Option<T>, over: Option<T>) {
    if over.is_some() {
        *under = over;
    }
}

fn take_all(under: &mut Option<BTreeMap<String, String>>, over: Option<BTreeMap<String, String>>) {
    if let Some(over) = over {
        under.get_or_insert_default().extend(over);
    }
}

fn join(under: &mut Option<Vec<String>>, over: Option<Vec<String>>) {
    if let Some(over) = over {
        under.get_or_insert_default().extend(over);
    }
}
