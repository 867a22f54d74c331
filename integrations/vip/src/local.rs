//! What the sink for virtual IPs does on this node, for operators.

use crate::user::Usage;
use catalog::vip::Range;
use model::vip::Key;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The virtual IPs on this node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LocalVips {
    /// The ranges in which their names have addresses.
    pub ranges: Vec<Range>,
    /// The addresses of each virtual IP.
    pub fronts: BTreeMap<Key, Vec<LocalFront>>,
    /// Why virtual IPs have no address here.
    pub refused: BTreeMap<Key, String>,
}

/// One address of a virtual IP.
#[derive(Debug, Clone, PartialEq)]
pub struct LocalFront {
    /// `kernel`, `user` or `none`.
    pub datapath: &'static str,
    /// Why it is not served.
    pub error: Option<String>,
    /// The connections since the start; in user space, the attempts to connect to endpoints.
    pub connections: u64,
    /// Its endpoints.
    pub endpoints: BTreeMap<SocketAddr, LocalEndpoint>,
}

/// How this node uses an endpoint.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct LocalEndpoint {
    /// Whether `prefer` selects it.
    pub is_near: bool,
    /// Its open connections and UDP flows.
    pub open: u64,
    /// The counters that only user space has.
    pub usage: Option<Usage>,
}
