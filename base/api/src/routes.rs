//! `/v1/rutter/routes` and `route-domains`: which service a host name or a port leads to, and who may claim a domain.

use crate::{CertificateOrder, PortProtocol, SiteCertificate};
use serde::{Deserialize, Serialize};

/// What a request writes to remove the tag, the named port or the group of a route.
pub const ANY: &str = "*";

/// The service to which a host name or a port leads.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Route {
    /// Its name: `HOST`, `HOST/PATH` or `:PORT`.
    pub route: String,
    /// The service that gets the traffic.
    pub service: String,
    /// Only instances with this tag get traffic; empty for all instances.
    pub tag: String,
    /// The name of the instances' port that gets the traffic; absent for their default port.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub target_port: String,
    /// Whether the host gets a certificate, and port 80 redirects to HTTPS.
    #[serde(rename = "HTTPS", skip_serializing_if = "std::ops::Not::not")]
    pub https: bool,
    /// Whether the path is removed from requests.
    pub strip_prefix: bool,
    /// How long an instance may stay silent, such as `30s`; empty for the default of the load balancer.
    pub timeout: String,
    /// Whether a client stays with one instance.
    pub sticky: bool,
    /// Only the load balancers of this group serve the route; empty for all.
    pub group: String,
    /// Whether the connections to an instance are closed when it loses the tag.
    pub close_connections: bool,
    /// What the route carries. A host always carries `http`.
    pub protocol: PortProtocol,
    /// The service that owns the host or port; empty if you may not read that service.
    pub owner: String,
    /// The number of instances with the service and the tag.
    pub instances: usize,
    /// How many of them can get traffic.
    pub healthy_instances: usize,
    /// The certificate that the servers have for the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<SiteCertificate>,
    /// With HTTPS: why the host waits for its first or its next certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<CertificateOrder>,
    /// The index of the last change.
    pub modify_index: u64,
}

/// Creates or changes a route. An omitted field keeps its value, but a route that gets another service loses its tag
/// and its named port.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct RouteChange {
    /// Its name: `HOST`, `HOST/PATH`, `:PORT` or a URL. The host may begin with `*.`.
    pub route: String,
    /// The service that gets the traffic.
    pub service: String,
    /// Only instances with this tag get traffic; `*` for all instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// The name of the instances' port that gets the traffic; `*` for their default port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_port: Option<String>,
    /// Whether the host gets a certificate, and port 80 redirects to HTTPS. `true` also retries a failed order.
    #[serde(rename = "HTTPS", skip_serializing_if = "Option::is_none")]
    pub https: Option<bool>,
    /// Whether the path is removed from requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strip_prefix: Option<bool>,
    /// How long an instance may stay silent, such as `30s`; `0` for the default of the load balancer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// Whether a client stays with one instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky: Option<bool>,
    /// Only the load balancers of this group serve the route; `*` for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Whether the connections to an instance are closed when it loses the tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub close_connections: Option<bool>,
    /// What a port carries. A new port has `tcp`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<PortProtocol>,
    /// Whether to change the route even if that takes it down, or bypasses the password in a label.
    pub force: bool,
}

/// The result of setting or removing a route.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteOutcome {
    /// The route before the request, if it existed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Route>,
    /// The route after the request, unless it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Route>,
    /// An index of the catalog that includes the change.
    pub index: u64,
    /// What you may not have expected, as sentences.
    pub notes: Vec<String>,
}

/// The services that may claim a domain, the hosts below it, and their wildcards.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DomainRule {
    /// The domain.
    pub domain: String,
    /// The services, in lower case. Without any, only operators may claim the domain.
    pub services: Vec<String>,
}
