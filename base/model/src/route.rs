//! Routes: the service, and optionally the tag, to which a host name or a port leads.
//!
//! Hosts, paths, tags and groups are validated when they are parsed. They contain no white space, quotes, backslashes or
//! any of `#$%{}()[],;`, and none begins with `-`, so a proxy can write them into its configuration as they are. The name
//! of a service is not validated, as everywhere else. Decision 0096.

mod name;
#[cfg(test)]
mod tests;

pub use name::{Group, Host, MAX_HOST, MAX_PATH, MAX_WORD, Path, PortName, RouteName, Tag};

use crate::{Folded, Instance, ServiceName};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The timeouts that a route can have. HAProxy counts them in milliseconds, up to 24 days.
pub const TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_secs(24 * 24 * 3600);

/// Where the traffic for a name goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The host with its path, or the port.
    pub name: RouteName,
    /// The service that gets the traffic. It is empty in a route that [is hidden](Route::is_hidden).
    pub service: ServiceName,
    /// If set, only the instances with this tag get traffic.
    pub tag: Option<Tag>,
    /// How proxies treat the traffic.
    pub options: Options,
}

/// How proxies treat the traffic of a route. The default sets nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Options {
    /// Whether the route's path is removed from requests.
    pub strips_prefix: bool,
    /// How long an instance may stay silent; whole milliseconds within [`TIMEOUTS`].
    pub timeout: Option<Duration>,
    /// Whether a client stays with one instance.
    pub is_sticky: bool,
    /// If set, only the load balancers of this group serve the route.
    pub group: Option<Group>,
    /// Whether the connections to an instance are closed when it stops matching the route.
    pub closes_connections: bool,
    /// Whether a port carries HTTP. It is never set for a host; see [`Route::carries_http`].
    pub is_http: bool,
    /// Whether the host gets a certificate, and requests at port 80 are redirected to HTTPS. It is never set for a port.
    pub is_https: bool,
    /// If set, traffic goes to the port of each instance that has this name, in place of its default port.
    pub target_port: Option<PortName>,
}

/// Why a text or a combination of options is not a route. The message says what to write instead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRoute(String);

impl Route {
    /// A route to all instances of a service, without options.
    pub fn new(name: RouteName, service: ServiceName) -> Route {
        Route { name, service, tag: None, options: Options::default() }
    }

    /// The route as a reader sees it who may not read its service.
    ///
    /// A load balancer must still know that the name is taken, and whether it is meant for its group.
    pub fn hidden(&self) -> Route {
        let mut hidden = Route::new(self.name.clone(), ServiceName::default());
        hidden.options.group = self.options.group.clone();
        hidden
    }

    /// Whether the reader may not read the route's service. The name is taken, and leads to no instance that it knows.
    pub fn is_hidden(&self) -> bool {
        self.service.is_empty()
    }

    /// Whether proxies read the traffic as HTTP.
    pub fn carries_http(&self) -> bool {
        self.name.host().is_some() || self.options.is_http
    }

    /// Whether an instance has the route's service, tag and named port. Its health is not considered.
    pub fn selects(&self, instance: &Instance) -> bool {
        let has_tag = |tag: &Tag| instance.tags.iter().any(|own| Folded::same(own, tag.as_str()));

        !self.is_hidden()
            && Folded::same(instance.service.as_str(), self.service.as_str())
            && self.tag.as_ref().is_none_or(has_tag)
            && self.port_of(instance).is_some()
    }

    /// The port of an instance to which the route leads; `None` if the instance lacks the named port.
    pub fn port_of(&self, instance: &Instance) -> Option<i64> {
        let Some(name) = &self.options.target_port else { return Some(instance.port) };

        Some(instance.named_port(name.as_str())?.number)
    }

    /// Checks that the route has a service, and that its options fit its name.
    pub fn validate(&self) -> Result<(), InvalidRoute> {
        let Route { name, options, .. } = self;
        let has_path = name.path().is_some_and(|path| !path.is_root());

        let mistake = if self.service.is_empty() {
            format!("the route {name} needs a service")
        } else if options.strips_prefix && !has_path {
            format!("{name} has no path, so there is no prefix to strip")
        } else if options.is_http && name.host().is_some() {
            format!("{name} is a host, which always carries HTTP; only a port has a protocol")
        } else if options.is_https && name.host().is_none() {
            format!("{name} is a port; only a host name can have HTTPS")
        } else if options.timeout.is_some_and(|timeout| !is_valid_timeout(timeout)) {
            "a timeout must be whole milliseconds, from 1ms to 576h".to_owned()
        } else {
            return Ok(());
        };
        Err(InvalidRoute(mistake))
    }
}

fn is_valid_timeout(timeout: Duration) -> bool {
    TIMEOUTS.contains(&timeout) && timeout.subsec_nanos().is_multiple_of(1_000_000)
}
