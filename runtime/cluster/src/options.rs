//! How a node reaches other servers and other datacenters.

use net::connections::Connections;
use rutter_core::Projection;
pub use rutter_core::{Expect, Join};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

/// How a server finds the servers of other datacenters.
pub struct WanOptions {
    /// The port for their gossip.
    pub sockets: gossip::Sockets,
    /// The address that the other datacenters use to reach this port.
    pub address: SocketAddr,
    /// Periods and time limits of that gossip.
    pub timing: gossip::Timing,
    /// The servers to join.
    pub join: Join,
}

/// How a server finds other servers and is reached by them.
pub struct Network {
    /// The port for other servers. The advertised one is in [`ServerRow`](crate::ServerRow).
    pub listener: TcpListener,
    /// Limits the connections of client agents beyond the first few hundred.
    pub connections: Connections,
    /// The port for gossip; `None` if it could not be bound. The server is then alone.
    pub gossip: Option<gossip::Sockets>,
    /// The address for gossip that others use, which may differ from the bound one.
    pub gossip_address: SocketAddr,
    /// The name of the datacenter; servers of others are not joined.
    pub datacenter: String,
    /// The keys for gossip and for the connections between servers; without any, both are open.
    pub keys: gossip::Keys,
    /// The TLS of gossip and of the connections between servers.
    pub tls: net::tls::Tls,
    /// What this node publishes about itself, with the names and values of Consul.
    pub tags: gossip::Tags,
    /// Its settings for gossip with the servers of all datacenters; `None` without a port for that.
    pub wan: Option<WanOptions>,
    /// How this server follows the other datacenters.
    pub remotes: DatacenterOptions,
    /// Periods and time limits of gossip.
    pub timing: gossip::Timing,
    /// What a server with an empty data directory does.
    pub expect: Expect,
    /// The nodes to join.
    pub join: Join,
    /// By how much the times for heartbeats and elections are multiplied; `None` for the default.
    pub multiplier: Option<u32>,
    /// How this server manages the others as the leader, until an operator stores a configuration.
    pub autopilot: model::Autopilot,
}

/// How a node follows other datacenters.
#[derive(Clone, Default)]
pub struct DatacenterOptions {
    /// The name of the datacenter that has the ACLs, if that is another one.
    pub primary: Option<String>,
    /// This node's tokens. With the replication token, an operator accepts the ACLs of a rebuilt primary.
    pub tokens: rutter_core::AgentTokens,
    /// How long WAN gossip remembers a failed server.
    pub reconnect_timeout: Duration,
    /// The DNS domain, for the names in the certificates of their servers.
    pub domain: String,
    /// Rows are released when nobody has requested them for this time, or for up to twice as long.
    pub idle_time: Duration,
    /// The most bytes of rows that are held for each datacenter.
    pub max_bytes: u64,
    /// What is derived from their rows.
    pub projection: Option<DatacenterProjection>,
    /// Whether their nodes and instances are shown with the addresses that are tagged `wan`.
    pub translates: bool,
}

/// Makes the projection for the rows of the datacenter with this name.
pub type DatacenterProjection = Arc<dyn Fn(&str) -> Arc<dyn Projection> + Send + Sync>;
