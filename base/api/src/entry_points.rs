//! `/v1/rutter/entry-points`: the names and ports under which clients reach a service.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// The names and ports under which clients reach a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct EntryPointList {
    /// At most 200 entry points of each kind, the shortest first.
    pub rows: Vec<EntryPoint>,
    /// Whether entry points or ports were left out because there are too many.
    pub is_truncated: bool,
}

/// One way to reach a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct EntryPoint {
    /// How a client uses it.
    pub kind: EntryKind,
    /// What a client is configured with, such as `web.service.consul`, `11.0.0.1:80` or the number of a service port.
    pub address: String,
    /// For a DNS name, at most 20 of the ports in its SRV records.
    pub ports: Vec<u16>,
    /// Further details for people, such as the protocol or the group of load balancers. It may be empty.
    pub note: String,
}

words! {
    /// How a client uses an entry point.
    pub enum EntryKind {
        Dns = "dns",
        ServicePort = "service-port",
        VirtualIp = "virtual-ip",
        VirtualHost = "virtual-host",
        Xds = "xds",
    }
}
