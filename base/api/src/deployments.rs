//! `/v1/rutter/drain`, `flapping`, `converge`, `weights` and `service-ports`: moving traffic between instances.

use crate::Diagnostic;
use crate::words::words;
use serde::{Deserialize, Serialize};

/// The state of a drain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Drain {
    /// The instances that the request means.
    pub instances: Vec<DrainedInstance>,
    /// What still uses the instances. Only `GET` fills it in.
    pub uses: Vec<DrainUse>,
    /// The proxies on other hosts that may still use the instances. Only `GET` fills it in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<crate::UnknownProxy>,
    /// Whether these are the only instances of their service that are served.
    pub are_last: bool,
}

/// An instance that may be draining.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DrainedInstance {
    /// The node on which it runs.
    pub node: String,
    /// The ID of the instance, which is unique on its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// The name of its service.
    pub service: String,
    /// Whether it is taken out of use.
    pub is_draining: bool,
    /// The operator's note, or empty.
    pub reason: String,
    /// Whether a critical check or maintenance withholds it, although it is not draining. It is omitted if false.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub is_unhealthy: bool,
}

/// Something that still uses an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DrainUse {
    /// `dns`, a sink as `KIND/NAME`, another host's sink as `KIND/NAME@NODE`, or a protocol such as `xds`.
    pub by: String,
    /// How it uses the instance.
    pub state: UseState,
    /// The number of open connections, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// How long clients may still use an earlier DNS response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
    /// A description for people.
    pub text: String,
}

impl DrainUse {
    /// The value of the parameter `uses`, with which a request waits until these uses change.
    pub fn parameter(uses: &[DrainUse]) -> String {
        let pairs = uses.iter().map(|one| format!("{}:{}", one.by, one.state));
        Vec::from_iter(pairs).join(",")
    }
}

words! {
    /// How an instance is still in use. Only DNS has `served` and `cached`.
    pub enum UseState {
        Served = "served",
        Cached = "cached",
        Unapplied = "unapplied",
        Connections = "connections",
        Unknown = "unknown",
    }
}

/// The result of releasing instances from flap damping.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct FlappingRelease {
    /// The instances that the request means.
    pub instances: Vec<ReleasedInstance>,
}

/// An instance that flap damping does not withhold now.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ReleasedInstance {
    /// The node on which it runs.
    pub node: String,
    /// The ID of the instance, which is unique on its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// The name of its service.
    pub service: String,
    /// Whether flap damping withheld it before the request.
    pub was_withheld: bool,
}

/// How far a change has taken effect.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Convergence {
    /// The index that was waited for.
    pub index: u64,
    /// `dns`, sinks as `KIND/NAME`, and protocols such as `xds`.
    pub consumers: Vec<String>,
    /// The consumers that have not applied the index.
    pub missing: Vec<LaggingConsumer>,
}

/// A consumer that has not applied an index.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct LaggingConsumer {
    /// `dns`, a sink as `KIND/NAME`, or a protocol such as `xds`.
    pub name: String,
    /// The index that it has applied.
    pub index: Option<u64>,
    /// How long it has been behind the catalog.
    pub behind_seconds: Option<f64>,
    /// What is wrong with it, by cause.
    #[serde(rename = "Complaints")]
    pub diagnostics: Vec<Diagnostic>,
}

/// A weight for the instances that match. An empty `ID`, `Node` or `Tag` matches all instances.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct WeightRule {
    /// The name of the service, in lower case.
    pub service: String,
    /// Selects the instances with this ID.
    #[serde(rename = "ID")]
    pub id: String,
    /// Selects the instances on this node.
    pub node: String,
    /// Selects the instances with this tag.
    pub tag: String,
    /// The weight of each selected instance.
    pub weight: u16,
}

/// The result of setting a weight.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct WeightEffect {
    /// The number of instances that it applies to now.
    pub instances: usize,
}

/// What a service port carries, which decides how HAProxy balances it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum PortProtocol {
    /// Anything. Each connection stays with one instance.
    #[default]
    Tcp,
    /// Unencrypted HTTP/1. Each request is balanced by itself.
    Http,
}

impl PortProtocol {
    /// The name in flags, parameters and JSON.
    pub fn name(self) -> &'static str {
        match self {
            PortProtocol::Tcp => "tcp",
            PortProtocol::Http => "http",
        }
    }
}

impl std::str::FromStr for PortProtocol {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PortProtocol, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "tcp" => Ok(PortProtocol::Tcp),
            "http" => Ok(PortProtocol::Http),
            _ => Err("use http for unencrypted HTTP/1, and tcp for anything else"),
        }
    }
}

/// The fixed port at which proxies offer a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ServicePort {
    /// The name of the service, in lower case.
    pub service: String,
    /// The port that is reserved for it.
    pub port: u16,
    /// What the port carries. It is omitted for `tcp`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub protocol: PortProtocol,
}

/// The result of reserving a service port.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct PortReservation {
    /// The name of the service, as the request spells it.
    pub service: String,
    /// The port that is reserved for it.
    pub port: u16,
    /// What the port carries.
    pub protocol: PortProtocol,
    /// Whether this request has reserved the port.
    pub is_new: bool,
}
