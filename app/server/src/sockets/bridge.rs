//! The sockets for containers, at the address of a bridge that may not exist yet.
//!
//! A port that cannot be bound is a finding, and does not keep the node from starting.

use config::Config;
use integration::Bridge;
use net::Handover;
use net::udp::BindError;
use rutter_core::{FindingKind, Reporter};
use rutter_http::Listener;
use rutter_http::containers::Containers;
use rutter_http::dialect::Dialect;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use tracing::{info, warn};

static UNBOUND: Reporter = Reporter::immediate();

/// What the bridge adds to the agent's sockets.
#[derive(Default)]
pub struct BridgeSockets {
    pub api: Option<ContainerApi>,
    /// A further address for DNS, whose TCP socket waits in the handover.
    pub dns: Option<SocketAddr>,
}

/// The port of the API for containers.
pub struct ContainerApi {
    socket: TcpListener,
    containers: Arc<dyn Containers>,
}

impl ContainerApi {
    pub fn into_listener(self, consul: Arc<dyn Dialect>) -> Listener {
        Listener::new(self.socket, vec![consul]).for_containers(self.containers)
    }
}

/// Whether a port on these addresses also receives what is sent to `address`.
pub fn covers(ips: &[IpAddr], port: Option<u16>, address: SocketAddr) -> bool {
    port == Some(address.port()) && ips.iter().any(|ip| ip.is_unspecified() || *ip == address.ip())
}

/// Must follow the agent's own HTTP port, which wins if both overlap.
pub fn bind(bridge: Bridge, config: &Config, handover: &mut Handover) -> BridgeSockets {
    let mut sockets = BridgeSockets::default();
    let mut failures = Vec::new();

    if let Some(port) = bridge.http_port {
        let address = SocketAddr::new(bridge.address, port);
        match handover.bind_ahead(address).and_then(|()| handover.listen(address)) {
            Ok(socket) => {
                info!(%address, "the API listens for containers");
                sockets.api = Some(ContainerApi { socket, containers: bridge.containers });
            }
            Err(error) => failures.push(("http_port", error)),
        }
    }

    let dns = bridge.dns_port.map(|port| SocketAddr::new(bridge.address, port));
    if let Some(address) = dns.filter(|it| !covers(&config.dns_addresses, config.ports.dns, *it)) {
        match handover.bind_ahead(address) {
            Ok(()) => sockets.dns = Some(address),
            Err(error) => failures.push(("dns_port", error)),
        }
    }

    report(failures);
    sockets
}

fn report(failures: Vec<(&str, BindError)>) {
    let mut findings = Vec::new();

    for (key, error) in failures {
        let error = format!("{:#}", anyhow::Error::from(error));
        warn!(key, error, "a port for containers cannot be used");

        let detail = format!("containers cannot reach the agent: {error}");
        let remedy = format!("free that port or change containers.{key}, and restart that node");
        findings.push(FindingKind::PortUnavailable.finding(detail).with_remedy(remedy));
    }

    UNBOUND.set(findings);
}
