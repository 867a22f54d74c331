//! How the leader manages the servers of its cluster.
//!
//! Source: Consul, "Autopilot", whose defaults these are.

use crate::{Nanos, Text};
use std::time::Duration;

/// How old a contact may be before it is overdue. An idle leader sends a message only once in a heartbeat, which takes
/// up to 1.2 s.
const USUAL_SILENCE: Duration = Duration::from_secs(2);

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

impl Autopilot {
    /// By how much the silence of a server exceeds the usual one.
    pub fn overdue(last_contact: Duration) -> Duration {
        last_contact.saturating_sub(USUAL_SILENCE)
    }

    /// Whether a server keeps up with the leader: by the age of their last contact, and the entries that it lacks.
    pub fn keeps_up(&self, last_contact: Option<Duration>, behind: u64) -> bool {
        let limit = USUAL_SILENCE + self.last_contact_threshold.positive().unwrap_or_default();
        last_contact.is_some_and(|age| age <= limit) && behind <= self.max_trailing_logs
    }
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
