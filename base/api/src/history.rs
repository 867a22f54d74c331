//! `/v1/rutter/history`, `diff`, `blame` and `audit`: what changed, when and by whom.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// Who made a change, and when. A change that is older than the history has only `Index` and `Beyond`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Trace {
    /// The index of the change.
    pub index: u64,
    /// When the leader accepted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub time: Option<String>,
    /// The author, for example the accessor ID of a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The description of that token, if you may read tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor_description: Option<String>,
    /// How the change arrived.
    #[serde(rename = "Door", skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The address of the client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote: Option<String>,
    /// The `X-Rutter-Request-Id` of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// If the change is older than the history: how far the history reaches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beyond: Option<String>,
}

words! {
    /// How a change has reached the log.
    pub enum Origin {
        Http = "http",
        Agent = "agent",
        Leader = "leader",
    }
}

/// What a part of the history says about a subject.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "{Row}List"))]
#[serde(default, rename_all = "PascalCase")]
#[cfg_attr(test, schemars(bound = "Row: Default + Serialize + schemars::JsonSchema"))]
pub struct History<Row> {
    /// What the request was taken to be about.
    pub subject: HistorySubject,
    /// Changes after this index are included.
    pub since: u64,
    /// Changes up to this index are included.
    pub index: u64,
    /// The oldest state that the history reaches.
    pub oldest_index: u64,
    /// The time of the oldest change in the history.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub oldest_time: String,
    /// Whether rows were left out because of their number.
    pub more: bool,
    /// The results that you may read.
    pub rows: Vec<Row>,
    /// Whether the name has neither entries nor changes that you may read.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub is_unknown: bool,
    /// The most similar name, if the name is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nearest: Option<String>,
}

words! {
    /// What a request for history is about.
    pub enum HistorySubject {
        Service = "service",
        Node = "node",
        Key = "key",
        Prefix = "prefix",
        Sessions = "sessions",
        Route = "route",
        Everything = "everything",
    }
}

/// Identifies a version of an entry.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct HistoryRow {
    /// What the entry is.
    pub kind: RowKind,
    /// Its ID or name.
    pub name: String,
    /// The node to which it belongs.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The service to which it belongs.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// The index of the change that wrote this version.
    pub modify_index: u64,
}

words! {
    /// The table of an entry.
    pub enum RowKind {
        Node = "node",
        Instance = "instance",
        Check = "check",
        Key = "key",
        Session = "session",
        Query = "query",
        Config = "config",
        Invitation = "invitation",
        Token = "token",
        Policy = "policy",
        Role = "role",
        Route = "route",
        Domain = "domain",
    }
}

/// A change of one entry.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Change {
    /// Who made it.
    #[serde(flatten)]
    pub trace: Trace,
    /// What happened to the entry.
    pub action: Action,
    /// The entry that changed.
    #[serde(flatten)]
    pub row: HistoryRow,
    /// What has happened, as a clause such as `web-1 was drained`.
    pub text: String,
    /// The fields whose values differ.
    pub fields: Vec<ChangedField>,
}

words! {
    /// What a change has done to an entry.
    pub enum Action {
        Created = "created",
        Changed = "changed",
        Removed = "removed",
    }
}

/// A field with different values before and after a change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ChangedField {
    /// The name in Consul's JSON, with a dot between the levels.
    pub name: String,
    /// `null` if the field was not set.
    pub before: Option<String>,
    /// `null` if the field is no longer set.
    pub after: Option<String>,
}

/// An entry with the author of each field.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct BlamedRow {
    /// The present version of the entry.
    #[serde(flatten)]
    pub row: HistoryRow,
    /// The fields that do not have their default value.
    pub fields: Vec<BlamedField>,
}

/// A field with its author.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct BlamedField {
    /// The name in Consul's JSON, with a dot between the levels.
    pub name: String,
    /// Its present value.
    pub value: String,
    /// Who gave it this value; `null` if the value is older than the history.
    pub set: Option<Trace>,
}

/// The history drops its oldest entries when it exceeds one of these limits.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct HistoryLimits {
    /// The most entries of the log.
    pub entries: u64,
    /// The most memory, as an estimate.
    pub bytes: u64,
    /// The greatest age, as a duration such as `24h0m0s`.
    pub age: String,
}

/// A write with its author.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct AuditEntry {
    /// The index of the write.
    pub index: u64,
    /// When the leader accepted it.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub time: String,
    /// The accessor ID of its token.
    pub accessor: String,
    /// The `X-Rutter-Request-Id` of the request.
    pub request: String,
    /// The address of the client.
    pub address: String,
    /// At most 100 of the entries that it changed.
    pub changed: Vec<String>,
    /// The number of entries that were left out.
    pub more_changed: usize,
}
