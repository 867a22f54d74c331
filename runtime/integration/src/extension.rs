//! What an integration serves inside an agent besides sources and sinks: ports, names in DNS, and tasks.

use crate::ConfigError;
use rutter_core::{BoxFuture, CatalogAccess, Datacenters, Subscribers};
use rutter_http::containers::Containers;
use rutter_http::dialect::Dialect;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The settings of the agent that integrations see.
#[derive(Clone)]
pub struct Setup {
    /// Whether `-dev` is set.
    pub dev: bool,
    /// Whether the agent is a server.
    pub server: bool,
    /// The node's datacenter.
    pub datacenter: String,
    /// The address that the node advertises.
    pub advertise: IpAddr,
    /// The addresses of the HTTP port.
    pub http: Vec<IpAddr>,
    /// The addresses of the DNS port.
    pub dns_addresses: Vec<IpAddr>,
    /// That port; `None` if it is off.
    pub dns_port: Option<u16>,
    /// The addresses of the DNS port for public zones; none if it is off.
    pub dns_public_addresses: Vec<IpAddr>,
    /// The settings of DNS, without the names of integrations.
    pub dns: dns::Config,
    /// The domains of the agent and of all blocks.
    pub domains: Vec<String>,
    /// The sources.
    pub sources: Vec<sources::Configured>,
    /// The sinks.
    pub sinks: Vec<sinks::Configured>,
    /// What each [`Block`](crate::Block) has read, by its type.
    pub blocks: http::Extensions,
}

impl Setup {
    /// The addresses of a port: its own, or those of the agent's HTTP port. None if the port is off.
    pub fn listeners(&self, ips: Option<&Vec<IpAddr>>, port: Option<u16>) -> Vec<SocketAddr> {
        let ips = ips.unwrap_or(&self.http);
        net::distinct(ips.iter().filter_map(|ip| Some(SocketAddr::new(*ip, port?))))
    }
}

/// An integration inside an agent. Making one has no effects, because validation makes one too.
pub trait Extension: Send + Sync {
    /// Why its block cannot be served beside the agent's own settings.
    fn check(&self, _setup: &Setup) -> Result<(), ConfigError> {
        Ok(())
    }

    /// Whether its block turns on the TLS of HTTPS for its ports.
    fn uses_tls(&self) -> bool {
        false
    }

    /// Its own ports.
    fn ports(&self, _setup: &Setup) -> Vec<Port> {
        Vec::new()
    }

    /// Where the agent serves the machine's containers.
    fn bridge(&self) -> Option<Bridge> {
        None
    }

    /// The APIs that it serves on the agent's HTTP port, before Consul's.
    fn dialects(&self) -> Vec<Arc<dyn Dialect>> {
        Vec::new()
    }

    /// Adds its names to the settings of DNS, at the start and in each reload, which may still fail.
    fn add_names(&self, _setup: &Setup, _dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        Ok(())
    }

    /// Describes the names that it serves, for [`Integration::adopt_names`](crate::Integration::adopt_names) on client
    /// agents; `None` if it serves none. Without a view, the description leaves out what comes from the catalog.
    ///
    /// Agents store the description, and may be of another version. So it holds no secret, and its fields never change.
    fn describe_names(
        &self,
        _setup: &Setup,
        _view: Option<&catalog::View>,
    ) -> Option<serde_json::Value> {
        None
    }

    /// Called before sinks start and clients are served. The returned task runs until the agent ends.
    fn start(&self, _setup: &Setup, _parts: Parts) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Called if it has ports without dialects, after DNS has started. Returns the task that serves them, and their clients.
    fn serve(&self, _own: OwnPorts) -> std::io::Result<Option<Served>> {
        Ok(None)
    }

    /// Applies a reload that has succeeded.
    fn reconfigure(&self, _setup: &Setup) {}
}

/// A port of an integration.
pub struct Port {
    /// Where it listens.
    pub addresses: Vec<SocketAddr>,
    /// The block that configures it, for errors.
    pub block: String,
    /// Its keys in that block, first that of the port.
    pub keys: &'static [&'static str],
    /// Its HTTP APIs. Without any, [`Extension::serve`] gets its sockets.
    pub dialects: Vec<Arc<dyn Dialect>>,
    /// What the agent prints at its start, given the port's URL.
    pub banner: Option<fn(&str) -> String>,
}

/// The address at which containers reach the agent's API and DNS. The machine may get it only later.
pub struct Bridge {
    /// The address.
    pub address: IpAddr,
    /// The port of the API; `None` if it is off.
    pub http_port: Option<u16>,
    /// The port of DNS; `None` if it is off.
    pub dns_port: Option<u16>,
    /// How the containers are reached from outside.
    pub containers: Arc<dyn Containers>,
}

impl Bridge {
    /// The file in the data directory that users mount into containers, with the token of the machine's services.
    pub const TOKEN_FILE: &str = "containers/token";
}

/// The running parts of the agent.
pub struct Parts<'p> {
    /// The catalog.
    pub access: &'p CatalogAccess,
    /// The sources.
    pub sources: &'p Arc<dyn rutter_core::Sources>,
    /// The settings of this node's checks.
    pub agent: &'p agent::Config,
    /// The agent's own tokens.
    pub tokens: &'p rutter_core::AgentTokens,
    /// Restarts the agent.
    pub lifecycle: &'p Arc<dyn rutter_core::Lifecycle>,
    /// The bound addresses of the integration's ports, in their order.
    pub addresses: Vec<SocketAddr>,
    /// What its sinks get as [`sinks::Tools::shared`].
    pub for_sinks: &'p mut http::Extensions,
}

/// What an integration needs to serve a protocol of its own.
pub struct OwnPorts<'p> {
    /// The sockets of its ports.
    pub sockets: Vec<std::net::TcpListener>,
    /// The TLS of HTTPS.
    pub tls: &'p net::tls::Tls,
    /// The connections that the agent's ports may have together.
    pub connections: net::connections::Connections,
    /// The catalogs.
    pub datacenters: &'p Datacenters,
    /// What DNS serves.
    pub dns: dns::Live,
    /// The agent's tokens, and what happens without a leader.
    pub access: &'p rutter_http::access::AccessSettings,
    /// The metrics.
    pub registry: &'p mut prometheus_client::registry::Registry,
}

/// The task that serves such ports until the agent ends, and their clients.
pub type Served = (BoxFuture<'static, ()>, Arc<dyn Subscribers>);
