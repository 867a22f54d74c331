//! Configuration as written: all fields are optional, and texts are not parsed yet.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Applies the settings of a later file.
pub trait Merge {
    /// The values of `over` replace existing ones; maps and lists are extended.
    fn merge(&mut self, over: Self);
}

/// Defines blocks, each of which is merged key by key.
macro_rules! blocks {
    ($($(#[$doc:meta])* pub struct $block:ident { $(pub $key:ident: $kind:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Default, Deserialize, Serialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct $block { $(#[doc = "The key of this name."] pub $key: $kind,)* }

        impl Merge for $block {
            fn merge(&mut self, over: $block) {
                $(Merge::merge(&mut self.$key, over.$key);)*
            }
        }
    )*};
}

blocks! {
    /// The settings of a file, of the flags, or all of them merged.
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
    pub struct RawUi {
        pub content_path: Option<String>,
        pub enabled: Option<bool>,
    }

    /// The block `addresses`: addresses for HTTP and DNS that replace `client_addr`.
    pub struct RawAddresses {
        pub dns: Option<String>,
        pub dns_public: Option<String>,
        pub http: Option<String>,
        pub https: Option<String>,
    }

    /// The block `dns_config`.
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

    /// The block `http_config`.
    pub struct RawHttp {
        pub allow_write_http_from: Option<Vec<String>>,
        pub block_endpoints: Option<Vec<String>>,
        pub max_header_bytes: Option<i64>,
        pub response_headers: Option<BTreeMap<String, String>>,
        pub use_cache: Option<bool>,
    }

    /// The block `ports`; -1 disables a port, 0 selects any free one.
    pub struct RawPorts {
        pub dns: Option<i64>,
        pub grpc: Option<i64>,
        pub grpc_tls: Option<i64>,
        pub http: Option<i64>,
        pub https: Option<i64>,
        pub dns_public: Option<i64>,
        pub dns_tls: Option<i64>,
        pub serf_lan: Option<i64>,
        pub serf_wan: Option<i64>,
        pub server: Option<i64>,
    }

    /// The block `limits`.
    pub struct RawLimits {
        pub http_max_conns_per_client: Option<i64>,
        pub kv_max_value_size: Option<i64>,
        pub txn_max_req_len: Option<i64>,
    }

    /// The blocks `gossip_lan` and `gossip_wan`: the timing of messages between members.
    pub struct RawGossip {
        pub gossip_interval: Option<String>,
        pub gossip_nodes: Option<i64>,
        pub probe_interval: Option<String>,
        pub probe_timeout: Option<String>,
        pub retransmit_mult: Option<i64>,
        pub suspicion_mult: Option<i64>,
    }

    /// The block `performance`: the timing of elections.
    pub struct RawPerformance {
        pub raft_multiplier: Option<i64>,
    }
}

/// The block `dns_config.soa`. As in Consul, a later one replaces it as a whole.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RawSoa {
    pub refresh: Option<u32>,
    pub retry: Option<u32>,
    pub expire: Option<u32>,
    pub min_ttl: Option<u32>,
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
}

impl<T: Merge> Merge for Option<T> {
    fn merge(&mut self, over: Option<T>) {
        match (self, over) {
            (Some(under), Some(over)) => under.merge(over),
            (Some(_), None) => {}
            (under, over) => *under = over,
        }
    }
}

impl<T> Merge for Vec<T> {
    fn merge(&mut self, over: Vec<T>) {
        self.extend(over);
    }
}

impl<T> Merge for BTreeMap<String, T> {
    fn merge(&mut self, over: BTreeMap<String, T>) {
        self.extend(over);
    }
}

macro_rules! replaced {
    ($($kind:ty),*) => {$(
        impl Merge for $kind {
            fn merge(&mut self, over: $kind) {
                *self = over;
            }
        }
    )*};
}

replaced!(bool, i64, String, PathBuf, RawSoa);
