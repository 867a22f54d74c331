//! `/v1/rutter/routes`, `route-file` and `route-domains`: which service a host name or a port leads to, and who may claim a domain.

use crate::{CertificateOrder, RouteWatch, SiteCertificate};
use serde::{Deserialize, Serialize};

/// What a request writes to remove the tag, the named port or the group of a route.
pub const ANY: &str = "*";

/// What a route carries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum RouteProtocol {
    /// Anything, at a port. Each connection stays with one instance.
    #[default]
    Tcp,
    /// The instances speak unencrypted HTTP/1. Each request is balanced by itself.
    Http,
    /// The instances speak unencrypted HTTP/2. Each call is balanced by itself.
    Grpc,
}

impl RouteProtocol {
    /// The name in flags, files and JSON.
    pub fn name(self) -> &'static str {
        match self {
            RouteProtocol::Tcp => "tcp",
            RouteProtocol::Http => "http",
            RouteProtocol::Grpc => "grpc",
        }
    }
}

impl std::str::FromStr for RouteProtocol {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<RouteProtocol, Self::Err> {
        let all = [RouteProtocol::Tcp, RouteProtocol::Http, RouteProtocol::Grpc];

        let found = all.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(text));
        found.ok_or("use http for unencrypted HTTP/1, grpc for unencrypted HTTP/2, and tcp for anything else")
    }
}

/// A password file or a page in a request.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum RouteContent {
    /// The text of the file.
    Text(String),
    /// The reference by which a route shows the file that it has.
    Stored(String),
    /// Removes the file.
    None,
}

/// It leaves the text out, which can have the hashes of passwords.
impl std::fmt::Debug for RouteContent {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RouteContent::Text(text) => write!(out, "Text({} bytes)", text.len()),
            RouteContent::Stored(reference) => write!(out, "Stored({reference})"),
            RouteContent::None => out.write_str("None"),
        }
    }
}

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
    /// Further names of the host.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    /// Whether their visitors are redirected to the host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub redirect_aliases: bool,
    /// If you have asked for an alias: the host whose routes it shares.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub alias_of: String,
    /// Whether responses over HTTPS tell browsers to use nothing else.
    #[serde(rename = "HSTS", skip_serializing_if = "std::ops::Not::not")]
    pub hsts: bool,
    /// The route's own networks, from which a client must come.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_from: Vec<String>,
    /// The reference to the route's own password file.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub htpasswd: String,
    /// Whether the route or its site is paused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The reference to the route's own page for the status 503.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub page: String,
    /// Whether the route, its site or labels ask for a password or limit the clients' networks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub protected: bool,
    /// Whether the route has asked that only its own protection applies to it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_protection: bool,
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
    /// Whether an instance keeps its traffic although it fails the requests that its peers answer.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub never_ejects: bool,
    /// The watch of the last change, if that was a switch with `Watch`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch: Option<RouteWatch>,
    /// What the route carries. A host never carries `tcp`.
    pub protocol: RouteProtocol,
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
/// and its named port. A new route gets the group and the HTTPS of whatever has served its name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct RouteChange {
    /// Its name: `HOST`, `HOST/PATH`, `:PORT` or a URL. The host may begin with `*.`.
    pub route: String,
    /// The service that gets the traffic. With `Paused` you can omit it.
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
    /// Whether a load balancer avoids an instance that fails the requests which its peers answer. A new route has `true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eject: Option<bool>,
    /// For how long the servers go back if the new target fails clearly more often, such as `2m`; `0` ends a watch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch: Option<String>,
    /// What the route carries. A new port has `tcp`, and a new host `http`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<RouteProtocol>,
    /// All further names of the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aliases: Option<Vec<String>>,
    /// Whether their visitors are redirected to the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_aliases: Option<bool>,
    /// Whether responses over HTTPS tell browsers to use nothing else for a year.
    #[serde(rename = "HSTS", skip_serializing_if = "Option::is_none")]
    pub hsts: Option<bool>,
    /// All networks from which a client may come; empty for any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_from: Option<Vec<String>>,
    /// The users who may log in, as lines of `USER:HASH`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub htpasswd: Option<RouteContent>,
    /// Whether all requests get the status 503.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The HTML for that status, during a pause and while there is no instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<RouteContent>,
    /// Whether the passwords and networks of its site, and in the labels of the service, apply to the route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protected: Option<bool>,
    /// Whether to change the route even if that takes a name down, exposes it, or removes its protection.
    pub force: bool,
    /// Whether to return the outcome without changing anything.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// What a change does to the names that load balancers serve.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Effect {
    /// Up to 100 consequences. The harmful side effects come first.
    pub consequences: Vec<Consequence>,
    /// How many further consequences there are.
    pub omitted: usize,
    /// After a switch: up to 100 other routes that still lead to the former tag.
    pub left_behind: Vec<String>,
}

/// What happens if some instances stop getting traffic.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Withdrawal {
    /// The routes that lose their last healthy instance.
    #[serde(flatten)]
    pub effect: Effect,
    /// Up to 100 services that lose healthy instances. Those with the fewest remaining come first.
    pub services: Vec<ServiceLoss>,
    /// How many further services do.
    pub omitted_services: usize,
}

/// What a withdrawal does to one service. Instances on nodes that you may not read count too.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceLoss {
    /// The service, in lower case.
    pub service: String,
    /// The healthy instances that it loses.
    pub lost: usize,
    /// The healthy instances that it keeps.
    pub remaining: usize,
}

/// One thing that happens to one name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Consequence {
    /// `HOST`, `HOST/PATH` or `:PORT`.
    pub name: String,
    /// What happens.
    pub kind: ConsequenceKind,
    /// Whether it is a harm that the request has not asked for. Such a change needs `Force`.
    pub is_side_effect: bool,
    /// The same as a sentence.
    pub text: String,
}

/// What can happen to a name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ConsequenceKind {
    /// It loses its last healthy instance, or its route.
    Down,
    /// Further load balancers serve it.
    Exposed,
    /// Port 80 no longer redirects it to HTTPS.
    Plain,
    /// It loses a password or a list of networks.
    Unprotected,
    /// It gets another certificate, or loses its certificate.
    Certificate,
    /// It has led nowhere before.
    New,
    /// Other instances get its traffic.
    #[default]
    Switched,
    /// It gains a group, HTTPS or a protection.
    Restricted,
    /// It is paused.
    Paused,
    /// Its pause ends.
    Resumed,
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
    /// What the change does to this name and to others.
    pub effect: Effect,
    /// What you may not have expected, as sentences.
    pub notes: Vec<String>,
}

/// Routes as a file describes them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct RouteFile {
    /// The routes. An omitted field gets its default, but a pause stays, with its page.
    pub routes: Vec<RouteChange>,
    /// For each route, how an error names its place, such as `sites.hcl:12`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// Whether to remove the other routes of the hosts that these routes' services own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
    /// Whether to make the changes even if they take a name down, expose it, or remove its protection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Whether to return the outcome without changing anything.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The result of applying a file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RouteFileOutcome {
    /// The routes that have changed, by name. Each has an empty effect.
    pub changed: Vec<RouteOutcome>,
    /// The other routes of the file.
    pub unchanged: Vec<RouteOutcome>,
    /// With `Prune`: up to 100 further hosts of yours, which stay because the file has no route to their owners.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub spared: Vec<String>,
    /// What all changes together do.
    pub effect: Effect,
}

/// The services that may claim a domain, the hosts below it, and their wildcards.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DomainRule {
    /// The domain, or a `HOST/PATH` that the owner of the host has handed to the services.
    pub domain: String,
    /// The services or prefixes such as `pr-*`, in lower case. Without any, only operators may claim the domain.
    pub services: Vec<String>,
    /// In the response to a change: what it does to the names of the domain, if anything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<Effect>,
}
