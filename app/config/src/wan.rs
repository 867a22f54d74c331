//! The pool of the servers of all datacenters.
//!
//! Source: Consul, "-retry-join-wan", "-serf-wan-bind", `gossip_wan` and the related keys.

use crate::addresses;
use crate::members::{join, timing};
use crate::raw::Raw;
use rutter_core::Join;
use std::net::IpAddr;
use std::time::Duration;

/// Consul's port.
pub const WAN_PORT: u16 = 8302;

/// How a server finds those of other datacenters.
#[derive(Debug, Clone)]
pub struct Wan {
    /// The address to bind; `None` for that of the other ports.
    pub bind: Option<IpAddr>,
    /// The servers to join after the start.
    pub join: Join,
    /// The timing of gossip.
    pub timing: gossip::Timing,
}

/// Consul's timing between datacenters.
fn usual_timing() -> gossip::Timing {
    gossip::Timing {
        probe_period: Duration::from_secs(5),
        probe_timeout: Duration::from_secs(3),
        gossip_period: Duration::from_millis(500),
        gossip_members: 4,
        suspicion_multiplier: 6,
        exchange_period: Duration::from_secs(60),
        ..gossip::Timing::default()
    }
}

/// Reads the keys.
pub(super) fn wan(raw: &Raw, port: Option<u16>) -> anyhow::Result<Wan> {
    let port = port.filter(|port| *port != 0).unwrap_or(WAN_PORT);
    let bind = raw.serf_wan.as_deref().filter(|text| !text.is_empty());

    Ok(Wan {
        bind: bind.map(|text| addresses::ip("serf_wan", text)).transpose()?,
        join: join(
            &raw.retry_join_wan,
            "retry_interval_wan",
            &raw.retry_interval_wan,
            raw.retry_max_wan,
            port,
        )?,
        timing: timing(
            "gossip_wan",
            &raw.gossip_wan,
            "reconnect_timeout_wan",
            &raw.reconnect_timeout_wan,
            usual_timing(),
        )?,
    })
}
