//! The configuration of a client agent.

use crate::options::DatacenterOptions;
use catalog::{Acl, Interests};
use model::Node;
use rutter_core::{Join, Projection};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The configuration of a client agent.
pub struct ClientOptions {
    /// The data directory; `None` keeps everything in memory.
    pub data: Option<PathBuf>,
    /// Its row in the catalog.
    pub node: Node,
    /// The access control.
    pub acl: Acl,
    /// Projections, which are updated with each view before waiting requests are woken.
    pub projections: Vec<Arc<dyn Projection>>,
    /// Its own tokens.
    pub tokens: rutter_core::AgentTokens,
    /// Its gossip settings. The gossip keys also secure its connections to the servers.
    pub gossip: gossip::Options,
    /// The port for gossip.
    pub sockets: gossip::Sockets,
    /// The nodes to join.
    pub join: Join,
    /// Whether it joins the members of its last run also after it has left them.
    pub rejoins: bool,
    /// The rows that it holds although nobody requests them.
    pub pinned: Interests,
    /// Other rows are released when nobody has requested them for this time, or for up to twice as long.
    pub idle_time: Duration,
    /// The most bytes of catalog rows that it caches, not counting the pinned rows.
    pub max_bytes: u64,
    /// How it follows other datacenters.
    pub remotes: DatacenterOptions,
}
