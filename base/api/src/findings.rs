//! `/v1/rutter/doctor` and `health`: what needs an operator's attention.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// The mistakes that a search has found.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Doctor {
    /// The number of findings with the severity `problem`.
    pub problems: usize,
    /// The number of findings with the severity `note`.
    pub notes: usize,
    /// What could not be examined.
    pub skipped: Vec<Skipped>,
    /// At most 1,000 findings of each kind.
    pub findings: Vec<Finding>,
    /// The number of silenced findings, which are neither listed nor counted above. It is omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silenced: Option<usize>,
}

words! {
    /// A part that was not examined. `hidden` stands for the entries that the token may not read.
    pub enum Skipped {
        Catalog = "catalog",
        Dns = "dns",
        Clocks = "clocks",
        Hidden = "hidden",
        Findings = "findings",
    }
}

/// Something that needs attention.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Finding {
    /// Only a problem makes `rutter doctor` fail.
    pub severity: Severity,
    /// A fixed word for programs, such as `dns-name`.
    pub kind: String,
    /// The service that the finding is about, or empty.
    pub service: String,
    /// The node that the finding is about, or empty.
    pub node: String,
    /// The instance that the finding is about, or empty.
    pub instance: String,
    /// A description for people.
    pub text: String,
    /// What you can do about it.
    pub advice: String,
}

words! {
    /// How serious a finding is.
    pub enum Severity {
        Problem = "problem",
        Note = "note",
    }
}

/// The state of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Health {
    /// The name of the leader.
    pub leader: Option<String>,
    /// How many more servers can fail without an outage.
    pub failure_tolerance: usize,
    /// The servers that replicate the log.
    pub servers: Vec<HealthServer>,
    /// The number of members in each state.
    pub members: MemberCounts,
    /// What needs attention, the worst first.
    pub findings: Vec<HealthFinding>,
    /// What operators have declared as intended. It is omitted if there are no silences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silences: Vec<Silence>,
}

/// Keeps intended findings out of alerts and exit codes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Silence {
    /// The kind of the findings that it covers.
    pub kind: String,
    /// The node that they must be about, or empty for any.
    pub node: String,
    /// The service that they must be about, or empty for any.
    pub service: String,
    /// The source or sink that they must be about, as `KIND/NAME`, or empty for any.
    pub component: String,
    /// Why they are intended, in the operator's words.
    pub reason: String,
    /// When it expires, in RFC 3339; `null` if it stays until it is removed.
    pub expires: Option<String>,
    /// The findings that it covers now.
    pub findings: Vec<HealthFinding>,
}

/// The state of a server.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthServer {
    /// The name of its node.
    pub name: String,
    /// The address at which other servers reach it.
    pub address: String,
    /// `leader`, `voter` or `non-voter`.
    pub status: String,
    /// Its status in gossip, such as `alive` or `failed`.
    pub node_status: String,
    /// Whether autopilot counts it as healthy.
    pub healthy: bool,
    /// The time since its last contact with the leader.
    pub last_contact_seconds: Option<f64>,
    /// How many of the leader's log entries it lacks.
    pub entries_behind: Option<u64>,
    /// The free space for its data directory.
    pub disk_free_bytes: Option<u64>,
}

/// The number of members in each state.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct MemberCounts {
    /// Members that respond.
    pub alive: usize,
    /// Members that have stopped responding.
    pub failed: usize,
    /// Members that have left gracefully.
    pub left: usize,
}

/// Findings with the same kind and remedy.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthFinding {
    /// A fixed word for programs.
    pub kind: String,
    /// The causes and the remedy, for people.
    pub text: String,
    /// How soon you should act.
    pub urgency: String,
    /// At most five of the affected nodes.
    pub nodes: Vec<String>,
    /// At most five of the affected services.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// At most five of the affected routes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<String>,
    /// What you can do about it.
    pub remedy: String,
    /// The causes without the remedy.
    pub cause: String,
}
