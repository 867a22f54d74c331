//! `/v1/rutter/sources` and `sinks`: the state of what feeds the catalog, and of what follows it.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// Problems that have the same cause.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Diagnostic {
    /// What they have in common.
    pub cause: String,
    /// The number of all these problems.
    pub count: usize,
    /// The first ten problems.
    pub details: Vec<String>,
}

/// A source, as this agent and the leader know it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Source {
    /// The first label of its block in the configuration.
    pub kind: String,
    /// The second label of its block in the configuration.
    pub name: String,
    /// The owner that its instances have in the catalog.
    pub owner: String,
    /// Whether it is up to date, or why this agent does not read it.
    pub state: SourceState,
    /// The node that runs it, if that is another node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runs_on: Option<String>,
    /// The node that holds its lease, or held it last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// What the leader knows about that node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder_state: Option<HolderState>,
    /// The time since its last successful read, on any node.
    pub age_seconds: Option<f64>,
    /// The number of instances that it lists.
    pub listed: usize,
    /// The number of its instances in the catalog.
    pub in_catalog: usize,
    /// The number of instances that the loss guard retains.
    #[serde(rename = "Held")]
    pub retained: usize,
    /// What is wrong with it, by cause.
    #[serde(rename = "Complaints")]
    pub diagnostics: Vec<Diagnostic>,
    /// The parts that it reads separately.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<SourcePart>,
}

words! {
    /// A source is `reading` before its first success, `stale` while a read is overdue, and on `standby` while another
    /// node runs it. A source that this agent does not configure is `elsewhere` or `vacant`.
    pub enum SourceState {
        Reading = "reading",
        Current = "current",
        Stale = "stale",
        Failing = "failing",
        Standby = "standby",
        Elsewhere = "elsewhere",
        Vacant = "vacant",
    }
}

words! {
    /// The state of the node that holds a lease. It is `unreported` for a lease that was stored without renewals.
    pub enum HolderState {
        Working = "working",
        Failing = "failing",
        Silent = "silent",
        Unreported = "unreported",
        Vacant = "vacant",
    }
}

/// A part of a source that is read separately.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct SourcePart {
    /// The source's name for the part.
    pub name: String,
    /// Whether it is up to date.
    pub state: SourceState,
    /// The time since its last successful read.
    pub age_seconds: Option<f64>,
    /// Whether that read listed all its instances.
    pub complete: bool,
    /// Why its last read failed.
    pub error: Option<String>,
}

/// The result of removing an abandoned source.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct SourceRemoval {
    /// The number of removed instances.
    pub instances: usize,
}

/// A sink, as this agent or the sink's one writer has reported it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Sink {
    /// The first label of its block in the configuration.
    pub kind: String,
    /// The second label of its block in the configuration.
    pub name: String,
    /// Whether it has applied the catalog.
    pub state: SinkState,
    /// The index that it has applied.
    pub index: Option<u64>,
    /// How long it has been behind the catalog.
    pub behind_seconds: Option<f64>,
    /// For a sink with one writer: the node that holds its lease, or held it last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// What the leader knows about that node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder_state: Option<HolderState>,
    /// For a sink with one writer: the time since its last successful write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<f64>,
    /// What is wrong with it, by cause.
    #[serde(rename = "Complaints")]
    pub diagnostics: Vec<Diagnostic>,
}

words! {
    /// A sink is `waiting` until it has applied the catalog completely for the first time.
    pub enum SinkState {
        Waiting = "waiting",
        Current = "current",
        Behind = "behind",
    }
}
