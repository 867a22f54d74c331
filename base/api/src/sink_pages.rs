//! `/v1/rutter/sinks/KIND/NAME/status`. The other pages of sinks have the formats of the programs that they replace.

use serde::{Deserialize, Serialize};

/// The page `status` of a HAProxy sink.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HaproxyStatus {
    /// The path of the configuration file.
    pub configuration: String,
    /// The version of HAProxy; empty if it is unknown.
    pub version: String,
    /// The process ID; `null` if HAProxy does not run.
    pub pid: Option<i32>,
    /// `rutter`, `another program` or `not running`.
    pub started_by: String,
    /// What is wrong with the process.
    pub problem: Option<String>,
    /// Whether HAProxy matches the catalog.
    pub is_up_to_date: bool,
    /// Why a reload is needed.
    pub pending_reload: Option<String>,
    /// Whether a reload is under way.
    pub is_reloading: bool,
    /// The value of `maxconn`.
    pub most_connections: usize,
    /// How many times HAProxy was reloaded.
    pub reloads: u64,
    /// Why the last reload was necessary.
    pub last_reload: Option<String>,
    /// The time since the last reload ended.
    pub last_reload_seconds_ago: Option<u64>,
    /// How long the last reload took.
    pub last_reload_took_ms: Option<u64>,
    /// Why the last reload failed.
    pub last_reload_error: Option<String>,
    /// The number of servers that get new connections.
    pub servers_up: usize,
    /// The number of servers that are down.
    pub servers_down: usize,
    /// The number of servers that are draining.
    pub servers_draining: usize,
    /// The number of servers in maintenance.
    pub servers_in_maintenance: usize,
    /// The number of servers that are out of use but still have connections.
    pub servers_with_last_connections: usize,
    /// The apps that are not in the configuration.
    pub apps_left_out: Vec<HaproxyApp>,
    /// What is wrong with apps or with HAProxy.
    #[serde(rename = "complaints")]
    pub diagnostics: Vec<HaproxyDiagnostic>,
    /// The workers that end with their last connection.
    pub old_workers: Vec<HaproxyWorker>,
}

/// An app that a HAProxy sink has left out.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HaproxyApp {
    /// The ID of the app.
    pub app: String,
}

/// A problem of a HAProxy sink.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HaproxyDiagnostic {
    /// What similar problems have in common.
    pub cause: String,
    /// A description for people.
    pub detail: String,
}

/// A process of HAProxy from before a reload.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HaproxyWorker {
    /// Its process ID.
    pub pid: i32,
    /// How long it has been running.
    pub age_seconds: u64,
    /// The connections of its clients, if it responds.
    pub connections: Option<u64>,
}

/// The page `status` of a template sink.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct TemplateStatus {
    /// The path of the file that it writes.
    pub destination: String,
    /// The language of the template, once it is parsed.
    pub syntax: Option<String>,
    /// How often the template was rendered.
    pub renderings: u64,
    /// How often the file was replaced.
    pub replaced: u64,
    /// How often an update failed.
    pub failed: u64,
    /// The address of its own HTTP API, if it has one.
    pub listen: Option<String>,
}
