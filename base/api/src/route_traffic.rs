//! `/v1/rutter/route-traffic`: how the requests of routes have ended, and the watch of a switch.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The traffic of the last five minutes, summed over the load balancers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Traffic {
    /// One entry for each route and service that you may read. After a switch to another service, a route has two.
    pub routes: Vec<RouteTraffic>,
    /// The nodes of the load balancers that have not responded, and whose requests are missing.
    pub unanswered: Vec<String>,
}

/// The requests that one route has led to one service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteTraffic {
    /// The route. Its aliases count for it.
    pub route: String,
    /// The service, in lower case.
    pub service: String,
    /// The requests of the last five minutes.
    pub recent: RequestCounts,
    /// If you have named the route: the same for each ten seconds, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<RequestCounts>,
    /// If you have named the route: its instances. Otherwise only those that are ejected or silent.
    pub instances: Vec<InstanceTraffic>,
}

/// The requests of one route at one instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct InstanceTraffic {
    /// The id of the instance; empty if you may not read its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its node; empty in the same case.
    pub node: String,
    /// The requests of the last five minutes.
    pub recent: RequestCounts,
    /// How the last of its failed requests has ended, such as `status 500`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_failure: String,
    /// Whether the route still leads to it.
    pub is_present: bool,
    /// If it has been silent for three seconds: the requests that it has got since its last response.
    pub unanswered: u64,
    /// Why a load balancer avoids it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ejection: Option<Ejection>,
}

/// Why an instance is ejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Ejection {
    /// It fails requests that its peers answer.
    Failing,
    /// It does not respond, although its peers do.
    Hanging,
}

/// Some requests.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RequestCounts {
    /// Those that have got a response, or have failed.
    pub requests: u64,
    /// The failed ones.
    pub failed: u64,
    /// The same by kind: `5xx`, `connect`, `timeout`, `broken` and `no-instance`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<String, u64>,
    /// The mean time until the headers of the response.
    pub response_millis: u64,
}

/// The watch of a route's last switch.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteWatch {
    /// Tells it from the route's other watches.
    #[serde(rename = "ID")]
    pub id: u64,
    /// Whether it runs, or how it has ended.
    pub state: WatchState,
    /// When it ends at the latest, in RFC 3339.
    pub until: String,
    /// The same as a sentence, with the figures.
    pub text: String,
}

/// The states of a [`RouteWatch`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum WatchState {
    /// The servers compare the new target with the former.
    #[default]
    Running,
    /// The new target has not failed clearly more often, and stays.
    Passed,
    /// There were too few requests. The new target stays.
    Unjudged,
    /// The new target has failed, and the route has gone back.
    Undone,
    /// The new target has failed, but the former had no healthy instance.
    Stranded,
    /// Someone has ended the watch early. The new target stays.
    Cancelled,
}
