//! `/v1/rutter/secure`, `agents`, `quotas`, `digest` and `reset-time`: securing and maintaining a cluster.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The progress of `rutter operator secure`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct SecuringProgress {
    /// The next step; `null` when all steps are done.
    pub next: Option<String>,
    /// How far each member is.
    pub members: Vec<SecuringMember>,
}

/// The progress of one member.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct SecuringMember {
    /// The name of its node.
    pub name: String,
    /// The steps that it has taken.
    pub done: Vec<String>,
}

/// The content of each file that a new node needs, by its path in the data directory. The files contain secrets.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeFiles(
    // This map keeps the agent's order, in which the files are written.
    #[cfg_attr(test, schemars(with = "std::collections::BTreeMap<String, String>"))]
    pub  Map<String, Value>,
);

/// What servers allow client agents to do.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct AgentRules {
    /// Whether ACLs are enabled.
    #[serde(rename = "ACLs")]
    pub acls: bool,
    /// Only a server of version 0.3 can report `true`: it lets agents do more than their tokens allow.
    pub trust: bool,
    /// Whether a client agent needs a token even for its own node.
    pub require_tokens: bool,
    /// The nodes that are shut out.
    pub shut_out: Vec<String>,
    /// The agents that would lose something, or whose needs are not known.
    pub affected: Vec<AffectedAgent>,
    /// In the response to a change: whether the change was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<bool>,
}

/// An agent that stricter rules would affect.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct AffectedAgent {
    /// The name of its node.
    pub node: String,
    /// A fixed word for programs.
    pub kind: String,
    /// A description for people.
    pub text: String,
}

/// A change of the rules for client agents. A field that is absent or `null` keeps its value.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct AgentRulesChange {
    /// Only `false` is accepted. It makes servers of version 0.3 check the tokens of agents, as later versions always do.
    pub trust: Option<bool>,
    /// Whether a client agent needs a token even for its own node.
    pub require_tokens: Option<bool>,
}

/// What a quota allows and uses. A limit that is not set is `null`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Quota {
    /// Its name in errors and metrics.
    pub name: String,
    /// The most writes of one token in a second, at each agent.
    pub writes_per_second: Option<u64>,
    /// The keys that `Keys` and `Bytes` count.
    pub key_prefix: String,
    /// The number of keys.
    pub keys: Option<QuotaUsage>,
    /// The size of the keys and their values.
    pub bytes: Option<QuotaUsage>,
    /// The services whose instances are counted.
    pub service_prefix: String,
    /// The number of instances.
    pub instances: Option<QuotaUsage>,
}

/// One limit of a quota.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct QuotaUsage {
    /// The most that is allowed.
    pub limit: u64,
    /// How much is in use.
    pub used: u64,
}

/// A digest of a server's data.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Digest {
    /// The index of the last entry that the server has applied.
    pub index: u64,
    /// Servers with the same index must have the same digest.
    pub digest: String,
}

/// A new recovery secret.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct RecoverySecretChange {
    /// One line of text, of at most 1,024 bytes.
    pub secret: String,
}

/// A server, after a replacement of the recovery secret.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RecoverySecretHolder {
    /// The address of its server port.
    pub address: String,
    /// Whether it has stored the secret. Otherwise it fetches the secret later.
    pub current: bool,
    /// Its `snapshot.secret_file`, if its scheduled backups use that file in place of the recovery secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<String>,
}

/// The time of the replicated log.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ClusterTime {
    /// The time of the latest entry.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub time: String,
}
