//! How the leader manages the servers of its cluster.
//!
//! Source: Consul, "Autopilot", whose defaults these are.

use crate::{Nanos, Text};

/// The configuration of autopilot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Autopilot {
    /// Whether the leader removes servers that have failed.
    pub cleanup_dead_servers: bool,
    /// A server is healthy if its last contact with the leader is overdue by no more than this.
    pub last_contact_threshold: Nanos,
    /// A server is healthy if it lacks at most so many of the leader's entries.
    pub max_trailing_logs: u64,
    /// The leader removes no failed voter if fewer than so many would remain.
    pub min_quorum: u64,
    /// How long a new server must be healthy before it gets a vote.
    pub server_stabilization_time: Nanos,
    /// Stored for clients that set it; it has an effect only in Consul Enterprise, like the next two.
    pub redundancy_zone_tag: Text,
    /// Stored only.
    pub disable_upgrade_migration: bool,
    /// Stored only.
    pub upgrade_version_tag: Text,
}

impl Default for Autopilot {
    fn default() -> Autopilot {
        Autopilot {
            cleanup_dead_servers: true,
            last_contact_threshold: Nanos(200_000_000),
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time: Nanos::seconds(10),
            redundancy_zone_tag: Text::default(),
            disable_upgrade_migration: false,
            upgrade_version_tag: Text::default(),
        }
    }
}
