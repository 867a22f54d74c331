//! What the renderer takes: backends, and the lookups that lead to them. Routes and labels both produce these. Pure.

use crate::configuration::Entries;
use crate::routes::{Guard, Lane, Stored};
use marathon_lb::route::{Auth, LabelRoute, Server, label_host};
use model::route::{Host, RouteName};
use model::{AppCheck, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The backend without servers, for the names of routes that lead nowhere on this load balancer.
pub const NOWHERE: &str = "routes.nowhere";

/// Stands in the map of routes for a host that the rules of labels serve. No backend has this name.
pub const LABELS: &str = "routes.labels";

/// Everything that a load balancer serves.
pub struct Plan<'a> {
    /// Those of labels come first, by app and port.
    pub backends: Vec<Backend<'a>>,
    pub lookups: Lookups<'a>,
}

/// A backend, with the port that leads to it.
#[derive(Clone, Copy)]
pub struct Backend<'a> {
    pub name: &'a str,
    /// The app or pool as a part of which it is left out, if HAProxy refuses it.
    pub unit: &'a Text,
    /// The id by which users know that app, or the service of that lane.
    pub app: &'a Text,
    pub is_http: bool,
    pub balance: &'a str,
    pub is_sticky: bool,
    /// The name of the cookie for sticky sessions, unless a template chooses it.
    pub cookie: Option<&'a str>,
    pub auth: Option<&'a Auth>,
    pub check: Option<&'a AppCheck>,
    /// Its further lines.
    pub rules: &'a str,
    /// The sections to which they refer, unless another backend brings them.
    pub logins: &'a str,
    /// Whether it is a lane that asks for a password or a network.
    pub is_protected: bool,
    pub is_grpc: bool,
    pub servers: &'a [Server],
    /// Whether it is a lane to which no route leads.
    pub is_idle: bool,
    /// See [`Lane::cookie_scope`].
    pub cookie_scope: Option<&'a str>,
    /// If set, the connections to all other addresses are closed.
    pub may_stay: Option<&'a BTreeSet<SocketAddr>>,
    /// 0 if it is reached only through the shared frontends.
    pub port: u16,
    pub bind_address: &'a str,
    /// Whether no group publishes the port here.
    pub is_unpublished: bool,
    /// The name of the port's frontend; `None` while the port leads to another backend.
    pub frontend: Option<&'a str>,
    /// The key under which that frontend looks its backend up; `None` if it names this backend.
    pub key: Option<&'a str>,
    /// The labels that add rules and templates of their own.
    pub labels: Option<&'a LabelRoute>,
}

/// The entries of HAProxy's maps.
pub struct Lookups<'a> {
    /// The value for each [`lookup_key`], which begins with the backend.
    pub backends: Entries,
    /// See [`HostLookups::paths`](crate::routes::HostLookups::paths); `None` if no host is looked up.
    pub paths: Option<&'a BTreeMap<String, Option<String>>>,
    /// Whether the health check fails.
    pub is_in_maintenance: bool,
}

/// The key of a route in HAProxy's map. It ends with a slash, so that it is a prefix only of whole segments.
pub fn lookup_key(name: &RouteName) -> String {
    format!("{name}/")
}

/// The inverse of [`lookup_key`].
pub fn name_of_key(key: &str) -> Option<RouteName> {
    key.strip_suffix('/')?.parse().ok()
}

impl<'a> Plan<'a> {
    pub fn new(labels: &'a [LabelRoute], stored: &'a Stored) -> Plan<'a> {
        let lanes = stored.backends.iter().map(|lane| Backend::from(&**lane));
        let backends = labels.iter().map(Backend::from).chain(lanes).collect();

        Plan { backends, lookups: Lookups::new(labels, stored) }
    }

    /// The plan of a load balancer that knows no routes.
    pub fn of_labels(labels: &'a [LabelRoute]) -> Plan<'a> {
        let lookups = Lookups { backends: Entries::new(), paths: None, is_in_maintenance: false };

        Plan { backends: labels.iter().map(Backend::from).collect(), lookups }
    }
}

impl<'a> Lookups<'a> {
    pub fn new(labels: &[LabelRoute], stored: &'a Stored) -> Lookups<'a> {
        let mut backends = stored.entries.clone();
        let is_in_maintenance = stored.is_in_maintenance;
        let Some(hosts) = &stored.hosts else {
            return Lookups { backends, paths: None, is_in_maintenance };
        };

        // An entry of its own keeps the host of a label from a wildcard, also while its service has no instance.
        backends.extend(hosts.labelled.iter().map(|key| (key.clone(), LABELS.to_owned())));
        let names = labels.iter().flat_map(LabelRoute::host_names);
        let labelled = names.filter_map(|name| label_host(name).parse::<Host>().ok());
        for host in labelled.filter(|host| !host.is_wildcard()) {
            backends.entry(lookup_key(&host.into())).or_insert_with(|| LABELS.to_owned());
        }

        Lookups { backends, paths: Some(&hosts.paths), is_in_maintenance }
    }
}

impl<'a> Backend<'a> {
    /// The entries of `HAPROXY_{n}_VHOST`.
    pub fn hosts(&self) -> &'a [String] {
        self.labels.map_or(&[], |labels| &labels.hosts)
    }

    /// See [`LabelRoute::is_vacant`].
    pub fn is_vacant(&self) -> bool {
        self.labels.is_some_and(|labels| labels.is_vacant)
    }

    /// Its port as a `bind` line has it.
    pub fn bind(&self) -> String {
        format!("{}:{}", self.bind_address, self.port)
    }
}

impl<'a> From<&'a LabelRoute> for Backend<'a> {
    fn from(route: &'a LabelRoute) -> Backend<'a> {
        Backend {
            name: &route.backend,
            unit: &route.app,
            app: route.app_name(),
            is_http: route.is_http,
            balance: &route.balance,
            is_sticky: route.is_sticky,
            cookie: None,
            auth: route.auth.as_ref(),
            check: route.check.as_ref(),
            rules: "",
            logins: "",
            is_protected: false,
            is_grpc: false,
            servers: &route.servers,
            is_idle: false,
            cookie_scope: None,
            may_stay: None,
            port: route.port,
            bind_address: &route.bind_address,
            is_unpublished: route.is_unpublished,
            frontend: (route.port > 0).then_some(&route.backend),
            key: None,
            labels: Some(route),
        }
    }
}

impl<'a> From<&'a Lane> for Backend<'a> {
    fn from(lane: &'a Lane) -> Backend<'a> {
        let Lane { name, pool, service, entries, cookie_scope, servers, may_stay, .. } = lane;
        let is_idle = entries.is_empty();

        Backend {
            name,
            unit: &pool.id,
            app: service,
            is_http: !pool.profile.is_tcp,
            balance: if pool.profile.is_hashed() { "source" } else { "roundrobin" },
            is_sticky: pool.profile.cookie.is_some(),
            cookie: pool.profile.cookie.as_deref(),
            auth: pool.profile.guard.auth.as_ref(),
            check: pool.check.as_ref(),
            rules: &pool.rules,
            logins: if lane.is_first { &pool.logins } else { "" },
            is_protected: pool.profile.guard != Guard::default(),
            is_grpc: pool.profile.is_grpc,
            servers,
            is_idle,
            cookie_scope: cookie_scope.as_deref(),
            may_stay: may_stay.as_ref(),
            port: pool.profile.port,
            bind_address: &pool.bind_address,
            is_unpublished: pool.is_unpublished,
            frontend: if is_idle { None } else { pool.frontend.as_deref() },
            key: entries.first().map(|(key, _)| key.as_str()),
            labels: None,
        }
    }
}
