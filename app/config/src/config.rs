//! The resolved settings of an agent: defaults are filled in, and all texts are parsed.

use crate::addresses::InvalidHttpsAddresses;
use crate::http_api::HttpConfig;
use crate::log::LogTo;
use crate::members::Members;
use crate::ports::Ports;
use crate::tls::Port;
use model::{Nanos, Node};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use uuid::Uuid;

/// The settings of a server or a client agent.
#[derive(Debug, Clone)]
pub struct Config {
    /// Access control.
    pub access: crate::acl::AccessControl,
    /// The certificate authority.
    pub connect: crate::connect::Connect,
    /// TLS.
    pub tls: crate::tls::TlsConfig,
    /// The steps of `operator secure` that this node has taken.
    pub secured: crate::steps::Steps,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
    /// Why the agent cannot do its work, although it starts.
    pub errors: Vec<String>,
    /// The metrics under Consul's names.
    pub telemetry: rutter_http::exposition::Telemetry,
    /// The file for the process id.
    pub pid_file: Option<PathBuf>,
    /// Whether the configuration is reloaded when a file changes.
    pub auto_reload: bool,
    /// This node's row in the catalog: name, address, tagged addresses, metadata.
    pub node: Node,
    /// This node's id: configured, or random and then kept in the data directory.
    pub node_id: Uuid,
    /// Whether the id was configured; then it replaces the one in the data directory.
    pub node_id_given: bool,
    /// The datacenter, in lower case.
    pub datacenter: String,
    /// The datacenter that has the ACLs of all.
    pub primary_datacenter: String,
    /// The address to bind for connections from other servers.
    pub bind: IpAddr,
    /// The address that is advertised to others.
    pub advertise: IpAddr,
    /// The addresses for HTTP.
    pub http: Vec<IpAddr>,
    /// The addresses for HTTPS, or what is wrong with them.
    pub https: Result<Vec<IpAddr>, InvalidHttpsAddresses>,
    /// The addresses for DNS.
    pub dns_addresses: Vec<IpAddr>,
    /// The addresses of the DNS port for public zones; none if it is off.
    pub dns_public_addresses: Vec<IpAddr>,
    /// The data directory; `None` keeps all data in memory.
    pub data: Option<PathBuf>,
    /// Whether `-dev` is set: JSON responses are indented.
    pub dev: bool,
    /// The log level.
    pub log_level: tracing::Level,
    /// The destination and format of log lines.
    pub log: LogTo,
    /// Whether `bootstrap` is set, about which Consul warns.
    pub bootstrap: bool,
    /// Whether this is a server; otherwise it is a client agent.
    pub server: bool,
    /// How the server finds others and communicates with them.
    pub members: Members,
    /// How it finds the servers of other datacenters.
    pub wan: crate::wan::Wan,
    /// The minimal TTL of a session.
    pub session_ttl_min: Nanos,
    /// How long blocking queries wait, and how old stale reads may be.
    pub queries: Queries,
    /// The largest value of a key, in bytes.
    pub kv_max_value_size: usize,
    /// The largest transaction, in bytes; at least the largest value.
    pub txn_max_req_len: usize,
    /// The most HTTP connections of each client address; `None` for the defaults, which allow loopback more.
    pub http_max_conns_per_client: Option<usize>,
    /// Settings for all HTTP requests and responses.
    pub http_api: HttpConfig,
    /// Whether network coordinates are served.
    pub coordinates: bool,
    /// Settings for checks.
    pub checks: Checks,
    /// Ports.
    pub ports: Ports,
    /// Settings for DNS.
    pub dns: dns::Config,
}

impl Config {
    /// Whether a port has a certificate, from files or from the cluster.
    pub(super) fn has_certificate(&self, port: &Port) -> bool {
        port.identity.is_some()
            || self.tls.auto.requests
            || self.secured.has(crate::steps::Step::Certificates)
    }

    /// The address that is advertised to other datacenters.
    pub fn advertise_wan(&self) -> IpAddr {
        let tagged =
            self.node.tagged_addresses.as_ref().and_then(|all| all.get("wan")?.parse().ok());
        tagged.unwrap_or(self.advertise)
    }
}

/// Settings for checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checks {
    /// The most bytes of a check's output that are kept.
    pub output_max_size: usize,
    /// After how long a change of the output alone is written to the catalog.
    pub update_interval: Duration,
    /// Whether output is discarded.
    pub discard_output: bool,
    /// Which script checks are enabled.
    pub scripts: agent::Scripts,
}

/// How long blocking queries wait, and how old stale reads may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Queries {
    /// The default wait time of a blocking query.
    pub default_time: Duration,
    /// The maximal wait time of a blocking query.
    pub max_time: Duration,
    /// How old the data for discovery may be; zero reads from the leader.
    pub discovery_max_stale: Duration,
}
