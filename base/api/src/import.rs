//! `/v1/rutter/import`: what `rutter import consul` needs besides Consul's API.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What `rutter import consul` has noted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImportRecord {
    /// Changes with each write; empty if there is no record.
    pub revision: String,
    /// The texts by their names. Absent after a write, and if you already know the revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pages: Option<BTreeMap<String, String>>,
}

/// The pages to replace, by name. `null` removes a page.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ImportUpdate(pub BTreeMap<String, Option<String>>);

/// The entries that agents, sources, the leader or another API maintain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ManagedEntries {
    /// The names of nodes.
    pub nodes: Vec<String>,
    /// Pairs of a node and an instance's ID.
    pub instances: Vec<[String; 2]>,
    /// Pairs of a node and a check's ID.
    pub checks: Vec<[String; 2]>,
}
