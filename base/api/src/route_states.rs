//! `/v1/rutter/route-states`: what each proxy does for a route.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// The states of some routes at the proxies of the datacenter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteStates {
    /// The routes that were asked for, or the route that the request takes. Routes that you may not read are left out.
    pub routes: Vec<RouteAtProxies>,
    /// If the request takes no route: the services whose labels ask for its host or port.
    pub labelled_services: Vec<String>,
    /// If the request takes no route: the routes of its host, none of whose paths match.
    pub other_routes: Vec<String>,
    /// The number of nodes with a proxy that were not asked, because there are too many.
    pub unasked_nodes: usize,
}

/// One route at all proxies that are meant to serve it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteAtProxies {
    /// Its name: `HOST`, `HOST/PATH` or `:PORT`.
    pub route: String,
    /// The service that gets the traffic; empty if the route does not exist.
    pub service: String,
    /// Only instances with this tag get traffic; empty for all instances.
    pub tag: String,
    /// The group of load balancers that offers the route to the network; empty if it names none.
    pub group: String,
    /// Whether no load balancer belongs to that group. Local proxies may serve a port nevertheless, on loopback.
    pub is_group_empty: bool,
    /// Whether the route or its site is paused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Whether its clients need a password.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_password: bool,
    /// Whether its clients must come from certain networks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub limits_networks: bool,
    /// Whether the client in the parameter `from` is in those networks; missing if labels decide that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admits_client: Option<bool>,
    /// The name of the instances' port that gets the traffic; empty for their default port.
    pub target_port: String,
    /// Whether the route needs a certificate.
    #[serde(rename = "HTTPS")]
    pub https: bool,
    /// The proxies. For a route that does not exist, they are those that may still serve it.
    pub proxies: Vec<RouteAtProxy>,
}

/// The state of a route at one proxy.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteAtProxy {
    /// The node; `another node` if you may not read its name.
    pub node: String,
    /// The sink as `KIND/NAME`; empty if the node has not responded.
    pub sink: String,
    /// Where the traffic ends.
    pub state: RouteCondition,
    /// The number of instances that get new connections.
    pub instances: usize,
    /// The SHA-256 of the certificate that it presents for the host; empty if it has none.
    pub certificate: String,
    /// When that certificate expires, in RFC 3339; empty if it has none.
    pub certificate_expires: String,
    /// The state as a sentence that names the proxy.
    pub text: String,
}

words! {
    /// Where the traffic of a route ends at one proxy. `empty` means that the route is in effect without an instance,
    /// `pending` that the proxy has not applied its last change, `no-certificate` that it cannot serve a route's HTTPS,
    /// and `left` that its agent is down and its HAProxy does not answer either.
    pub enum RouteCondition {
        Serving = "serving",
        Empty = "empty",
        Pending = "pending",
        NoCertificate = "no-certificate",
        Unreadable = "unreadable",
        Refused = "refused",
        Unknown = "unknown",
        Left = "left",
    }
}
