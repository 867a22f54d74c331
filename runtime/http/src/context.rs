//! What the HTTP server needs to know about its process.

use crate::exposition::Exposition;
use crate::metrics::Metrics;
use http::header::{HeaderName, HeaderValue};
use model::{Nanos, NodeName, TextMap};
use rutter_core::{
    Datacenters, GossipPool, Lifecycle, LogMonitor, Membership, Names, Registrar, Sinks, Sources,
};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// The process that the server runs in.
#[derive(Clone)]
pub struct Context {
    /// The process's identity.
    pub identity: Identity,
    /// The settings of the HTTP API.
    pub settings: Settings,
    /// The limits of the HTTP server.
    pub limits: net::http::Limits,
    /// Access to the catalogs of the datacenters.
    pub datacenters: Datacenters,
    /// The members of this node's datacenter and the servers of its log; `None` if this node is always alone.
    pub membership: Option<Arc<dyn Membership>>,
    /// Saves and restores the catalog; `None` if this node cannot.
    pub backups: Option<Arc<dyn rutter_core::Backups>>,
    /// The certificate authority; `None` if the process has none.
    pub certificates: Option<Arc<dyn rutter_core::Certificates>>,
    /// Carries events to and from other nodes; `None` if this node has no gossip.
    pub pool: Option<Arc<dyn GossipPool>>,
    /// The log of the process; `None` if clients cannot follow it.
    pub log: Option<Arc<dyn LogMonitor>>,
    /// Explains DNS responses; `None` if the process does not serve DNS.
    pub names: Option<Arc<dyn Names>>,
    /// This node's own registrations.
    pub registrar: Arc<dyn Registrar>,
    /// The sources that write to the catalog; `None` if there are none.
    pub sources: Option<Arc<dyn Sources>>,
    /// The sinks that update other programs from the catalog; `None` if there are none.
    pub sinks: Option<Arc<dyn Sinks>>,
    /// The clients that changes are pushed to.
    pub subscribers: Vec<Arc<dyn rutter_core::Subscribers>>,
    /// The metrics of the HTTP API.
    pub metrics: Metrics,
    /// The metrics of the whole process.
    pub exposition: Exposition,
    /// Stops the process or reloads its configuration.
    pub lifecycle: Arc<dyn Lifecycle>,
}

/// The identity of the process, as `agent/self` and `agent/members` return it.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The node's name.
    pub node_name: NodeName,
    /// The node's id.
    pub node_id: Uuid,
    /// The node's metadata.
    pub node_meta: TextMap,
    /// The node's datacenter.
    pub datacenter: String,
    /// The primary datacenter.
    pub primary_datacenter: String,
    /// The version of Consul that clients see, such as `1.22.0`.
    pub version: String,
    /// The source revision; empty if unknown.
    pub revision: String,
    /// The build time in RFC 3339.
    pub build_date: String,
    /// The address that the node advertises.
    pub address: IpAddr,
    /// The address for communication between servers.
    pub server_address: SocketAddr,
    /// The port for gossip within the datacenter.
    pub serf_lan_port: u16,
    /// The port of addresses to join that have none.
    pub join_port: u16,
    /// The port for gossip between datacenters.
    pub serf_wan_port: u16,
    /// The port of another datacenter's server whose address has none.
    pub wan_join_port: u16,
    /// The HTTP port, which is only reported.
    pub http_port: u16,
    /// The DNS port, which is only reported.
    pub dns_port: u16,
    /// Whether it is a server.
    pub server: bool,
    /// Whether it may create a cluster by itself.
    pub bootstrap: bool,
    /// How many servers it waits for before they create a cluster together; 0 if it does not expect any number.
    pub bootstrap_expect: u32,
    /// Whether messages between members are encrypted.
    pub encrypted: bool,
    /// Whether all data is only in memory. JSON is always indented then.
    pub dev_mode: bool,
    /// The data directory; empty if all data is in memory.
    pub data_dir: String,
}

impl Context {
    /// The present metadata of this node.
    pub fn node_meta(&self) -> TextMap {
        self.lifecycle.node_meta().unwrap_or_else(|| self.identity.node_meta.clone())
    }
}

impl Identity {
    /// What this node publishes about itself to other members, with Consul's names.
    pub fn tags(&self) -> BTreeMap<String, String> {
        let revision: String = self.revision.chars().take(8).collect();
        let mut tags = BTreeMap::from([
            ("role", if self.server { "consul" } else { "node" }.to_owned()),
            ("dc", self.datacenter.clone()),
            ("id", self.node_id.to_string()),
            ("segment", String::new()),
            ("build", format!("{}:{revision}", self.version)),
        ]);
        let port = self.server_address.port();
        let wan = self.serf_wan_port;
        let of_server = [
            ("port", port),
            ("wan_join_port", wan),
            ("raft_vsn", 3),
            ("acls", 0),
            ("ft_fs", 1),
            ("ft_si", 1),
        ];
        for (name, value) in [("vsn", 2), ("vsn_min", 2), ("vsn_max", 3)] {
            tags.insert(name, value.to_string());
        }
        if self.server {
            for (name, value) in of_server {
                tags.insert(name, value.to_string());
            }
        }
        if self.bootstrap {
            tags.insert("bootstrap", "1".to_owned());
        } else if self.bootstrap_expect > 0 {
            tags.insert("expect", self.bootstrap_expect.to_string());
        }
        tags.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

/// The protective settings of the mesh.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MeshGuards {
    /// Whether a connection without an intention is allowed; `None` leaves that to the default policy of the ACLs.
    pub default_allows: Option<bool>,
    /// Whether configured intentions cannot be read. All connections are denied then.
    pub lacks_intentions: bool,
    /// Whether the configured certificate authority cannot be used. Services get no certificates or roots then.
    pub lacks_authority: bool,
}

/// The settings of the HTTP API.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The shortest TTL of a session; 10 s in Consul.
    pub session_ttl_min: Nanos,
    /// The largest value of a key, in bytes.
    pub kv_max_value_size: usize,
    /// The largest transaction, in bytes. If [`Settings::kv_max_value_size`] is larger, that applies.
    pub txn_max_req_len: usize,
    /// How long a blocking query without `wait` waits.
    pub default_query_time: Duration,
    /// The longest time that a blocking query may wait. A random sixteenth is added.
    pub max_query_time: Duration,
    /// The longest time to obtain data that this node does not have.
    pub hold_limit: Duration,
    /// The size of the cache of rendered responses, and that of the cache of rows, in bytes.
    pub cache_bytes: usize,
    /// The size from which on a list is rendered in chunks while it is sent, in bytes.
    pub whole_bytes: usize,
    /// The approximate size of such a chunk, in bytes.
    pub chunk_bytes: usize,
    /// Whether network coordinates are enabled.
    pub coordinates: bool,
    /// Whether `agent/self` has the member `xDS`, as in a Consul that serves proxies. No proxies are
    /// supported.
    pub xds: bool,
    /// Whether paths with unprintable characters are rejected.
    pub printable_paths: bool,
    /// Whether `?cached` is supported.
    pub use_cache: bool,
    /// Headers that are added to every response, unless it has them already.
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// Requests whose path begins with one of these are rejected.
    pub block_endpoints: Vec<String>,
    /// The networks from which clients may write; empty for all.
    pub allow_write_from: Vec<net::Network>,
    /// How far behind the leader reads of the catalog and of health may be by default. Zero means that the
    /// leader is contacted.
    pub discovery_max_stale: Duration,
    /// The path of the web UI, with a slash at each end; `None` if it is disabled.
    pub ui_path: Option<String>,
    /// Whether this is a server that creates a management token if the catalog lacks it.
    pub has_initial_management: bool,
    /// The protective settings of the mesh.
    pub mesh: MeshGuards,
    /// The agent's own tokens, and what else it decides about access.
    pub access: crate::AccessSettings,
    /// The limits of requests a second.
    pub rates: Arc<crate::rates::Rates>,
    /// The addresses on which DNS is served.
    pub dns_addresses: Vec<SocketAddr>,
}

impl Settings {
    /// Whether a request may write. One that an agent passes on was checked there.
    pub fn may_write_for(&self, request: &net::http::Request) -> bool {
        request.forwarded_for.is_some() || self.may_write(request.peer.ip())
    }

    /// Whether a client with this address may write.
    pub fn may_write(&self, client: IpAddr) -> bool {
        let networks = &self.allow_write_from;
        networks.is_empty() || networks.iter().any(|network| network.contains(client))
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            session_ttl_min: Nanos::seconds(10),
            kv_max_value_size: 512 << 10,
            txn_max_req_len: 512 << 10,
            default_query_time: Duration::from_secs(300),
            max_query_time: Duration::from_secs(600),
            hold_limit: Duration::from_secs(5),
            cache_bytes: 16 << 20,
            whole_bytes: 4 << 20,
            chunk_bytes: net::http::CHUNK,
            coordinates: true,
            xds: true,
            printable_paths: true,
            use_cache: true,
            response_headers: Vec::new(),
            block_endpoints: Vec::new(),
            allow_write_from: Vec::new(),
            discovery_max_stale: Duration::ZERO,
            ui_path: None,
            mesh: MeshGuards::default(),
            has_initial_management: false,
            access: crate::AccessSettings::default(),
            rates: Arc::default(),
            dns_addresses: Vec::new(),
        }
    }
}
