//! The apps of Marathon for a load balancer that runs without a catalog, such as `rutter marathon-lb`.

use model::{Text, TextMap};
use std::net::SocketAddr;
use std::sync::Arc;

/// An app with the tasks that have started and are not being killed.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct BalancedApp {
    /// Its id, ports and health checks.
    pub app: Arc<model::App>,
    /// What configures the load balancer: its labels, or its environment variables.
    pub settings: TextMap,
    /// In a bridge network, the container's port behind each of its ports; empty in any other network.
    pub mapped_ports: Vec<u16>,
    /// Its tasks.
    pub tasks: Vec<BalancedTask>,
}

/// A task of such an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BalancedTask {
    /// Its id.
    pub id: Text,
    /// The name or address of its host.
    pub host: Text,
    /// Where it is reached, by the index of the service port; `None` for a port that it does not have.
    /// Empty if its host name does not resolve.
    pub endpoints: Vec<Option<SocketAddr>>,
    /// Its ports on the host, by the index of the service port; 0 for a port that it does not have there.
    pub host_ports: Vec<u16>,
    /// Whether one of its health checks succeeds, or its app has none.
    pub is_healthy: bool,
}
