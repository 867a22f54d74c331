//! What an integration serves inside an agent besides sources and sinks: ports, names in DNS, and tasks.

use rutter_core::{BoxFuture, CatalogAccess};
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
    fn check(&self, _setup: &Setup) -> Result<(), String> {
        Ok(())
    }

    /// Its own HTTP ports.
    fn ports(&self, _setup: &Setup) -> Vec<Port> {
        Vec::new()
    }

    /// The APIs that it serves on the agent's HTTP port, before Consul's.
    fn dialects(&self) -> Vec<Arc<dyn Dialect>> {
        Vec::new()
    }

    /// Adds its names to the settings of DNS, at the start and in each reload, which may still fail.
    fn add_names(&self, _setup: &Setup, _dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        Ok(())
    }

    /// Called before sinks start and clients are served. The returned task runs until the agent ends.
    fn start(&self, _setup: &Setup, _parts: Parts) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Applies a reload that has succeeded.
    fn reconfigure(&self, _setup: &Setup) {}
}

/// An HTTP port of an integration.
pub struct Port {
    /// Where it listens.
    pub addresses: Vec<SocketAddr>,
    /// The block that configures it, for errors.
    pub block: String,
    /// Its keys in that block, first that of the port.
    pub keys: &'static [&'static str],
    /// Its APIs.
    pub dialects: Vec<Arc<dyn Dialect>>,
    /// What the agent prints at its start, given the port's URL.
    pub banner: Option<fn(&str) -> String>,
}

/// The running parts of the agent.
pub struct Parts<'p> {
    /// The catalog.
    pub access: &'p CatalogAccess,
    /// The sources.
    pub sources: &'p Arc<dyn rutter_core::Sources>,
    /// The settings of this node's checks.
    pub agent: &'p agent::Config,
    /// The bound addresses of the integration's ports, in their order.
    pub addresses: Vec<SocketAddr>,
    /// What its sinks get as [`sinks::Tools::shared`].
    pub for_sinks: &'p mut http::Extensions,
}
