//! `/v1/rutter/vips`: the virtual IPs, and what a node does with them.

use crate::Diagnostic;
use crate::words::words;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// All virtual IPs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct VipList {
    /// The virtual IPs that instances declare.
    #[serde(rename = "VIPs")]
    pub vips: Vec<VirtualIp>,
    /// The networks from which names get their addresses.
    pub ranges: Vec<String>,
    /// Names without instances that still have an address.
    #[serde(rename = "Held")]
    pub retained: Vec<RetainedVip>,
    /// The labels that are ignored, by cause.
    #[serde(rename = "Complaints")]
    pub diagnostics: Vec<Diagnostic>,
}

/// A name that keeps its address although no instance declares it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RetainedVip {
    /// The DNS name.
    pub name: String,
    /// The address that it would get back.
    pub address: String,
    /// In milliseconds since 1970.
    pub unused_since: u64,
}

/// A virtual IP with the instances behind it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "VirtualIP"))]
#[serde(default, rename_all = "PascalCase")]
pub struct VirtualIp {
    /// Its name or address, with its port.
    #[serde(rename = "VIP")]
    pub vip: String,
    /// `tcp` or `udp`.
    pub protocol: String,
    /// The port to which clients connect.
    pub port: u16,
    /// The addresses to which clients connect.
    pub addresses: Vec<IpAddr>,
    /// How this node serves it; `null` if it does not.
    pub datapath: Option<Datapath>,
    /// Why this node's sink does not serve it.
    pub error: Option<String>,
    /// The connections on this node since its start.
    pub connections: u64,
    /// The instances that you may read.
    pub endpoints: Vec<VipEndpoint>,
}

words! {
    /// What forwards the connections of a virtual IP.
    pub enum Datapath {
        Kernel = "kernel",
        User = "user",
        None = "none",
    }
}

/// An instance behind a virtual IP.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "PascalCase")]
pub struct VipEndpoint {
    /// Where its connections go, as `IP:PORT`.
    pub address: SocketAddr,
    /// Its share of new connections; 0 if it gets none.
    pub weight: u32,
    /// What the catalog says about it.
    pub state: EndpointState,
    /// The node on which it runs.
    pub node: String,
    /// The name of its service.
    pub service: String,
    /// The ID of the instance, which is unique on its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// Whether this node prefers it.
    pub is_near: bool,
    /// Whether this node avoids it because connections failed.
    pub is_left_out: bool,
    /// The open connections from this node.
    pub open: u64,
    /// All connections from this node, if the datapath counts them.
    pub total: Option<u64>,
    /// The failed connections from this node, if the datapath counts them.
    pub failures: Option<u64>,
    /// The time to connect, if the datapath measures it.
    pub latency_seconds: Option<f64>,
}

words! {
    /// Whether an instance behind a virtual IP can take connections.
    pub enum EndpointState {
        Ready = "ready",
        Draining = "draining",
        Unhealthy = "unhealthy",
        Killing = "killing",
    }
}
