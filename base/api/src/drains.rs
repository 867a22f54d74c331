//! `/v1/rutter/drains`, `served` and `proxy-findings`: the drains that are in effect, and whether an instance gets traffic.

use serde::{Deserialize, Serialize};

/// What an operator has drained. It is listed until it is ended, even while it covers no instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DrainRule {
    /// The name of the service, in lower case.
    pub service: String,
    /// The node that the operator has named; empty for all nodes.
    pub node: String,
    /// The address of an agentless instance, which the drain follows to any server; otherwise empty.
    pub address: String,
    /// The selected ID; empty for all IDs. A `*` at its end stands for a port or a UUID.
    #[serde(rename = "ID")]
    pub id: String,
    /// The selected tag, or empty.
    pub tag: String,
    /// The operator's note.
    pub reason: String,
    /// When the drain began, in RFC 3339; empty if that is not known.
    pub since: String,
    /// The number of registered instances that it withholds.
    pub instances: usize,
}

/// Proxies whose state is not known.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct UnknownProxy {
    /// Whether a retry may succeed. It is false if the agent is down.
    pub is_temporary: bool,
    /// A description for people.
    pub text: String,
}

/// Whether one instance gets traffic.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Serving {
    /// The instance, with its drain.
    pub instance: crate::DrainedInstance,
    /// Whether none of its checks is critical. Otherwise no proxy is asked.
    pub is_healthy: bool,
    /// A description of each proxy that does not serve it yet.
    pub pending: Vec<String>,
    /// The proxies whose state is not known.
    pub unknown: Vec<UnknownProxy>,
    /// Whether it is certain that no running agent has a proxy that opens service ports.
    pub lacks_port_proxy: bool,
    /// What delays no wait, but may keep clients away: the proxies' findings about the service, or that none publishes it.
    pub warnings: Vec<String>,
}

/// What the proxies of the datacenter report about one service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyFindings {
    /// At most 20 findings.
    pub findings: Vec<ProxyFinding>,
    /// The nodes with proxies that have not responded in time.
    pub unanswered: Vec<String>,
}

/// A finding of one proxy about a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyFinding {
    /// The sink, as `KIND/NAME`.
    pub sink: String,
    /// The cause in a few words.
    pub cause: String,
    /// What the proxy has seen. It is empty unless the token has `service:write`, or `agent:read` for the proxy's node.
    pub detail: String,
    /// A description for people, with the proxy's node and the remedy.
    pub text: String,
}
