//! `/v1/rutter/stream`: the events that a stream sends besides the responses that it follows.

use serde::{Deserialize, Serialize};

/// The data of the event `status`, which reports that the leader is missing or back.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct StreamStatus {
    /// Whether the agent knows a leader.
    pub known_leader: bool,
    /// How old the agent's data is.
    pub age_seconds: u64,
}

/// The data of the event `end`, which reports the error that ends a stream.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct StreamEnd {
    /// The HTTP status that a request would get.
    pub status: u16,
    /// A description for people.
    pub error: String,
}
