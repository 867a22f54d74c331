//! `/v1/rutter/instances`, `labels` and `trend`: what the web UI shows of a service or a node.
//!
//! Registrations are embedded in Consul's JSON, which `consul-api` writes and the OpenAPI document describes.

use crate::Trace;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The instances of a service or a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
#[cfg_attr(test, schemars(bound = "Row: Default + Serialize + schemars::JsonSchema"))]
pub struct Instances<Row = InstanceRow> {
    /// For a node: its registration and its own checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<CheckedNode>,
    /// The number of instances that were left out.
    pub more: usize,
    /// The instances, the withheld ones first.
    pub rows: Vec<Row>,
}

/// A node with its own checks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("allOf" = [{"$ref": "#/components/schemas/Node"}])))]
#[serde(default, rename_all = "PascalCase")]
pub struct CheckedNode {
    /// The node in Consul's JSON.
    #[serde(flatten)]
    #[cfg_attr(test, schemars(skip))]
    pub node: Value,
    /// The checks, the worst first.
    pub checks: Vec<OwnedCheck>,
    /// The number of checks that were left out.
    pub more_checks: usize,
}

/// A check with its owner.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("allOf" = [{"$ref": "#/components/schemas/Check"}])))]
#[serde(default, rename_all = "PascalCase")]
pub struct OwnedCheck {
    /// The check in Consul's JSON.
    #[serde(flatten)]
    #[cfg_attr(test, schemars(skip))]
    pub check: Value,
    /// The agent, source or API that maintains it.
    pub owner: String,
    /// What the check stands for, such as `drain` or `maintenance`. Absent for an ordinary health check.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub role: String,
}

/// The summary of an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct InstanceRow {
    /// The ID of the instance, which is unique on its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node on which it runs.
    pub node: String,
    /// The name of its service.
    pub service: String,
    /// Its own address, or else the address of its node.
    pub address: String,
    /// Its default port.
    pub port: i64,
    /// The tags with which it is registered.
    pub tags: Vec<String>,
    /// The metadata with which it is registered.
    pub meta: BTreeMap<String, String>,
    /// The agent, source or API that maintains it.
    pub owner: String,
    /// The numbers of passing, warning and critical checks, including the checks of its node.
    pub checks: [usize; 3],
    /// The first cause for which all agents withhold it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withheld: Option<Withheld>,
    /// Present if the request names the instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<InstanceDetails>,
}

/// The summary of a cause for which an instance is withheld.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Withheld {
    /// A fixed word for programs.
    pub name: String,
    /// A description for people.
    pub text: String,
    /// The beginning of the check's output, or empty.
    pub output: String,
}

/// The registration and the checks of an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct InstanceDetails {
    /// The instance in Consul's JSON.
    #[cfg_attr(test, schemars(extend("$ref" = "#/components/schemas/Instance")))]
    pub service: Value,
    /// Who registered it.
    pub registered: Trace,
    /// Its own checks and the checks of its node, the worst first.
    pub checks: Vec<OwnedCheck>,
    /// The number of checks that were left out.
    pub more_checks: usize,
}

/// The labels of services or nodes, or the result of a search in them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct LabelList {
    /// The labels of each requested name or, for a search, the names that match.
    pub rows: Vec<LabelRow>,
}

/// An item of a list of labels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub enum LabelRow {
    /// A name that matches the search, in lower case.
    Match(String),
    /// The labels of a requested name.
    Labels(Labels),
}

/// The first distinct labels of a service or a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Labels {
    /// The name, in lower case.
    pub name: String,
    /// The tags of its instances.
    pub tags: Vec<String>,
    /// The number of tags that were left out.
    pub more_tags: usize,
    /// Its metadata, as `KEY=VALUE`.
    pub meta: Vec<String>,
    /// The sources and programs that have registered it.
    pub sources: Vec<String>,
}

/// The numbers of a service's instances by health, over time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Trend {
    /// The index of the newest state.
    pub index: u64,
    /// The time of that state, in milliseconds since 1970.
    pub time: u64,
    /// The oldest first. Each point is `[time, index, [passing, warning, critical]]`.
    #[cfg_attr(test, schemars(with = "Vec<Vec<Value>>"))]
    pub rows: Vec<TrendPoint>,
}

/// The time in milliseconds since 1970, the index, and the passing, warning and critical instances from then on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrendPoint(pub u64, pub u64, pub [i64; 3]);
