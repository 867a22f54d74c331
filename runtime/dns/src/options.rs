//! The configuration in the form that the hot path needs: names parsed, numbers in wire form.

use crate::config::{Config, seconds};
use crate::naming::consul;
use crate::recurse::Routes;
use crate::zone::{Apex, BadDomain};
use std::net::SocketAddr;
use std::time::Duration;

/// The settings that a response depends on.
#[derive(Debug)]
pub(crate) struct Options {
    /// The configured domain, which the names of nodes and services are in.
    pub domain: Apex,
    /// This datacenter's name, lower-cased.
    pub datacenter: Box<[u8]>,
    /// Other datacenters that can be queried, the nearest first.
    pub others: Vec<crate::other::Other>,
    /// Whether the node has yet to learn the other datacenters, and so cannot deny any.
    pub awaits_others: bool,
    pub node_ttl: u32,
    pub a_record_limit: usize,
    pub udp_answer_limit: usize,
    pub sets_tc: bool,
    pub compresses: bool,
    pub adds_node_meta: bool,
    /// Whether there are recursors.
    pub recurses: bool,
    pub routes: Routes,
    pub max_stale: Option<Duration>,
}

impl Options {
    /// Prepares a configuration. `others` are the other datacenters, and `own` the addresses that we listen on.
    pub(crate) fn new(
        config: &Config,
        others: Vec<crate::other::Other>,
        own: &[SocketAddr],
    ) -> Result<Options, BadDomain> {
        let routes = Routes::new(&config.recursors, own)?;
        let lower = |name: &str| name.to_ascii_lowercase().into_bytes().into_boxed_slice();
        Ok(Options {
            domain: consul::apexes(config)?.swap_remove(0),
            datacenter: lower(&config.datacenter),
            others,
            awaits_others: false,
            node_ttl: seconds(config.node_ttl),
            a_record_limit: config.a_record_limit,
            udp_answer_limit: config.udp_answer_limit.clamp(1, 8),
            sets_tc: config.enable_truncate,
            compresses: !config.disable_compression,
            adds_node_meta: config.enable_additional_node_meta_txt,
            recurses: !routes.is_empty(),
            routes,
            max_stale: config.max_stale,
        })
    }
}
