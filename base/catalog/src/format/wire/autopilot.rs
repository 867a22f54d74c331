//! The messages of autopilot's configuration. Since format 10.

use crate::Command;
use model::{Autopilot, Index, Nanos};
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Configuration {
    #[prost(bool, tag = "1")]
    pub cleanup_dead_servers: bool,
    #[prost(int64, tag = "2")]
    pub last_contact_threshold_ns: i64,
    #[prost(uint64, tag = "3")]
    pub max_trailing_logs: u64,
    #[prost(uint64, tag = "4")]
    pub min_quorum: u64,
    #[prost(int64, tag = "5")]
    pub server_stabilization_time_ns: i64,
    #[prost(string, tag = "6")]
    pub redundancy_zone_tag: String,
    #[prost(bool, tag = "7")]
    pub disable_upgrade_migration: bool,
    #[prost(string, tag = "8")]
    pub upgrade_version_tag: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Change {
    #[prost(message, required, tag = "1")]
    pub configuration: Configuration,
    #[prost(uint64, optional, tag = "2")]
    pub unchanged: Option<u64>,
}

impl Change {
    pub fn new(configuration: &Autopilot, unchanged: Option<Index>) -> Change {
        Change { configuration: configuration.into(), unchanged: unchanged.map(|index| index.0) }
    }
}

impl From<Change> for Command {
    fn from(change: Change) -> Command {
        Command::PutAutopilot(Box::new(change.configuration.into()), change.unchanged.map(Index))
    }
}

impl From<&Autopilot> for Configuration {
    fn from(it: &Autopilot) -> Self {
        Configuration {
            cleanup_dead_servers: it.cleanup_dead_servers,
            last_contact_threshold_ns: it.last_contact_threshold.0,
            max_trailing_logs: it.max_trailing_logs,
            min_quorum: it.min_quorum,
            server_stabilization_time_ns: it.server_stabilization_time.0,
            redundancy_zone_tag: it.redundancy_zone_tag.to_string(),
            disable_upgrade_migration: it.disable_upgrade_migration,
            upgrade_version_tag: it.upgrade_version_tag.to_string(),
        }
    }
}

impl From<Configuration> for Autopilot {
    fn from(it: Configuration) -> Self {
        Autopilot {
            cleanup_dead_servers: it.cleanup_dead_servers,
            last_contact_threshold: Nanos(it.last_contact_threshold_ns),
            max_trailing_logs: it.max_trailing_logs,
            min_quorum: it.min_quorum,
            server_stabilization_time: Nanos(it.server_stabilization_time_ns),
            redundancy_zone_tag: it.redundancy_zone_tag.into(),
            disable_upgrade_migration: it.disable_upgrade_migration,
            upgrade_version_tag: it.upgrade_version_tag.into(),
        }
    }
}

/// Encodes a configuration for a client agent.
pub fn encode_autopilot(configuration: &Autopilot) -> Vec<u8> {
    Configuration::from(configuration).encode_to_vec()
}

/// Decodes what [`encode_autopilot`] has written; `None` for other bytes.
pub fn decode_autopilot(bytes: &[u8]) -> Option<Autopilot> {
    Configuration::decode(bytes).ok().map(Into::into)
}
