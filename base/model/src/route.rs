//! Routes: the service, and optionally the tag, to which a host name or a port leads.
//!
//! Hosts, paths, tags and groups are validated when they are parsed. They contain no white space, quotes, backslashes or
//! any of `#$%{}()[],;`, and none begins with `-`, so a proxy can write them into its configuration as they are. The name
//! of a service is not validated, as everywhere else. Decision 0096.

mod access;
mod name;
#[cfg(test)]
mod tests;
mod watch;

pub use access::{MAX_NETWORKS, MAX_USERS, Network, Users};
pub use name::{Group, Host, MAX_HOST, MAX_PATH, MAX_WORD, Path, PortName, RouteName, Tag};
pub use watch::{Sample, SwitchWatch, Target, Verdict, WATCH_TIMES};

use crate::site::Fingerprint;
use crate::{Folded, Instance, ServiceName, Text};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The timeouts that a route can have. HAProxy counts them in milliseconds, up to 24 days.
pub const TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_secs(24 * 24 * 3600);

/// The most aliases of one host.
pub const MAX_ALIASES: usize = 100;

/// The largest page, in bytes. With its headers it must fit one of HAProxy's buffers of 32 KiB.
pub const MAX_PAGE: usize = 28 << 10;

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
    /// Whether it is the service port of its service, to which the service's labels for HAProxy apply. Only the catalog sets
    /// this, and only in its rows.
    pub is_service_port: bool,
    /// If set, its host is an alias of this host, and the route is a copy that the catalog keeps up to date.
    pub alias_of: Option<Host>,
    /// The watch of the switch that has last changed the route, if it had one.
    pub watch: Option<Box<SwitchWatch>>,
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
    /// Where the route does not follow its site.
    pub exceptions: Exceptions,
    /// Whether the instances speak HTTP/2 without TLS, as those of gRPC do. A port with this also has `is_http`.
    pub is_grpc: bool,
    /// Whether an instance keeps its traffic although it fails the requests that its peers answer.
    pub never_ejects: bool,
    /// What applies to the paths below the route too.
    pub site: SiteOptions,
}

/// The options that a route passes on to the paths below it. A port has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SiteOptions {
    /// Further names of the host. Only the route without a path has them, like the next two.
    pub aliases: BTreeSet<Host>,
    /// Whether the visitors of an alias are sent to the host itself.
    pub redirects_aliases: bool,
    /// Whether responses over HTTPS tell browsers to use nothing else.
    pub has_hsts: bool,
    /// Unless it is empty, a client must be in one of these networks.
    pub networks: BTreeSet<Network>,
    /// The fingerprint of the [`Users`] who may log in. Only servers have the hashes.
    pub password: Option<Fingerprint>,
    /// Whether all requests get the status 503.
    pub is_paused: bool,
    /// The HTML of that response, during a pause and while there is no instance.
    pub page: Option<Text>,
    /// Whether the site around this path [turns visitors away](SiteOptions::is_guarded). Only the catalog sets this.
    pub is_below_guard: bool,
}

impl SiteOptions {
    /// Whether the route itself asks for a password or a network.
    pub fn is_private(&self) -> bool {
        self.password.is_some() || !self.networks.is_empty()
    }

    /// Whether some visitors are turned away, by the route or by its site.
    pub fn is_guarded(&self) -> bool {
        self.is_private() || self.is_paused || self.is_below_guard
    }
}

/// What a route has asked for itself. In everything else it follows its site: the route or the labels around it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Exceptions {
    /// Whether its group stays when that of the site changes.
    pub has_own_group: bool,
    /// The same for HTTPS.
    pub has_own_https: bool,
    /// Whether the passwords and networks in labels do not apply to it.
    pub is_unprotected: bool,
}

impl Exceptions {
    /// Whether the route follows its site in everything.
    pub fn is_empty(self) -> bool {
        self == Exceptions::default()
    }
}

/// Why a text or a combination of options is not a route. The message says what to write instead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRoute(String);

impl Route {
    /// A route to all instances of a service, without options.
    pub fn new(name: RouteName, service: ServiceName) -> Route {
        let options = Options::default();

        Route {
            name,
            service,
            tag: None,
            options,
            is_service_port: false,
            alias_of: None,
            watch: None,
        }
    }

    /// The copy of a host's route for one of the aliases of that host.
    pub fn for_alias(&self, alias: &Host) -> Route {
        let path = self.name.path().cloned().unwrap_or_default();
        let name = RouteName::Host(alias.clone(), path);

        // An alias is served from the entries of its host, so its rows need not repeat what can be large.
        let mut copy =
            Route { name, alias_of: self.name.host().cloned(), watch: None, ..self.clone() };
        let site = &mut copy.options.site;
        *site = SiteOptions {
            redirects_aliases: site.redirects_aliases,
            is_below_guard: site.is_guarded(),
            ..SiteOptions::default()
        };
        copy
    }

    /// The route as a reader sees it who may not read its service.
    ///
    /// A load balancer must still know that the name is taken, whether it is meant for its group, and what the paths
    /// below it inherit.
    pub fn hidden(&self) -> Route {
        let mut hidden = Route::new(self.name.clone(), ServiceName::default());
        hidden.options.group = self.options.group.clone();
        hidden.options.is_https = self.options.is_https;
        hidden.options.exceptions = self.options.exceptions;
        hidden.options.site = SiteOptions { page: None, ..self.options.site.clone() };
        hidden.alias_of = self.alias_of.clone();
        hidden
    }

    /// Whether the reader may not read the route's service. The name is taken, and leads to no instance that it knows.
    pub fn is_hidden(&self) -> bool {
        self.service.is_empty()
    }

    /// The instances to which it leads.
    pub fn target(&self) -> Target {
        Target {
            service: self.service.clone(),
            tag: self.tag.clone(),
            port: self.options.target_port.clone(),
        }
    }

    /// The same route with another target, and without a watch.
    pub fn switched_to(&self, target: &Target) -> Route {
        let Target { service, tag, port } = target.clone();
        let options = Options { target_port: port, ..self.options.clone() };

        Route { service, tag, options, watch: None, ..self.clone() }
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
        } else if !options.exceptions.is_empty() && name.host().is_none() {
            format!("{name} is a port, which belongs to no site and inherits no protection")
        } else if options.never_ejects && !self.carries_http() {
            format!("{name} carries TCP; only the instances of HTTP and gRPC are ejected")
        } else if options.timeout.is_some_and(|timeout| !is_valid_timeout(timeout)) {
            "a timeout must be whole milliseconds, from 1ms to 576h".to_owned()
        } else {
            return self.validate_site();
        };
        Err(InvalidRoute(mistake))
    }

    fn validate_site(&self) -> Result<(), InvalidRoute> {
        let name = &self.name;
        let site = &self.options.site;
        if *site == SiteOptions::default() {
            return Ok(());
        }

        let Some(host) = name.host() else {
            return Err(InvalidRoute(format!(
                "{name} is a port; only a host name can have aliases, HSTS, a protection, a pause or a page"
            )));
        };
        let concerns_host = !site.aliases.is_empty() || site.redirects_aliases || site.has_hsts;

        let mistake = if concerns_host && name.parent().is_some() {
            format!("aliases and HSTS apply to a whole host, so set them on {host}")
        } else if site.aliases.contains(host) {
            format!("{host} cannot be its own alias")
        } else if site.aliases.iter().any(|alias| alias.is_wildcard() || host.is_wildcard()) {
            "a wildcard can neither be an alias nor have one; give it a route of its own".to_owned()
        } else if site.aliases.len() > MAX_ALIASES {
            format!("a host can have {MAX_ALIASES} aliases")
        } else if site.networks.len() > MAX_NETWORKS {
            format!("a route can admit {MAX_NETWORKS} networks")
        } else if site.page.as_ref().is_some_and(|page| page.trim().is_empty()) {
            "the page is empty".to_owned()
        } else if site.page.as_ref().is_some_and(|page| page.contains('\0')) {
            "the page is no text".to_owned()
        } else if site.page.as_ref().is_some_and(|page| page.len() > MAX_PAGE) {
            format!("a page can have {MAX_PAGE} bytes; load its images from another host")
        } else {
            return Ok(());
        };
        Err(InvalidRoute(mistake))
    }
}

fn is_valid_timeout(timeout: Duration) -> bool {
    TIMEOUTS.contains(&timeout) && timeout.subsec_nanos().is_multiple_of(1_000_000)
}
