//! The pools of backends. Routes share a pool if their backends would have the same text. Pure.
//!
//! Nearly all routes of hosts are in the reserve, because their options are in the map. A port, a protection, a page, gRPC
//! and a cookie that HAProxy itself must set cannot be looked up, and so need a pool of their own.

use super::destination::{cookie_name, digest};
use super::guard::Guard;
use crate::render::{protection, serving};
use crate::settings::{Options, Runtime};
use crate::sites::Passwords;
use catalog::names::Serving;
use marathon_lb::route::{bind_address, cleaned};
use marathon_lb::routes::checks;
use model::route::{Group, Route};
use model::{AppCheck, Folded, Text};
use std::time::Duration;

/// The name of the pool that the routes of all services share.
pub const RESERVE: &str = "routes";

/// The name of the pool that the routes for gRPC share.
const GRPC: &str = "routes.grpc";

/// The longest part of a service's name in the name of a proxy.
const MAX_NAME: usize = 64;

/// The lanes with which a pool begins. A port has one route, which needs a second lane for a switch.
const RESERVE_LANES: usize = 64;
const SERVICE_LANES: usize = 8;
const PORT_LANES: usize = 2;

/// What the lanes of a pool have in common.
#[derive(Debug, PartialEq, Eq, Default)]
pub struct Pool {
    /// It differs whenever the text of the backends does. So HAProxy has a route's options if it has its backend.
    pub name: String,
    /// No app has this id: services are in lower case, and the ids of Marathon begin with a slash.
    pub id: Text,
    pub profile: Profile,
    /// The lines of a backend for the profile.
    pub rules: String,
    /// The sections to which those lines refer. They contain the hashes of passwords.
    pub logins: String,
    pub check: Option<AppCheck>,
    /// The name of the port's frontend, which is that of a service port.
    pub frontend: Option<String>,
    pub bind_address: String,
    pub is_unpublished: bool,
}

/// Everything of a route that is in the text of a backend. The default is that of the reserve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Profile {
    service: Option<Folded>,
    /// 0 for the routes of hosts.
    pub port: u16,
    pub is_tcp: bool,
    pub is_grpc: bool,
    /// Only an HTTP request can get a timeout from a map.
    tcp_timeout: Option<Duration>,
    /// The name of the cookie, if the routes are sticky and the map cannot make them so.
    pub cookie: Option<String>,
    pub guard: Guard,
    page: Option<Text>,
}

impl Pool {
    /// `group` is that of one of its routes.
    pub fn new(
        profile: Profile,
        group: Option<&Group>,
        passwords: &Passwords,
        options: &Options,
    ) -> Pool {
        let router = &options.router;
        let service = profile.service.as_ref().map(plain_name);
        let name = match &service {
            Some(service) => format!("{service}.{}", profile.digest()),
            None if profile.is_grpc => GRPC.to_owned(),
            None => RESERVE.to_owned(),
        };

        let port = profile.port;
        let is_published = group.is_some_and(|group| router.is_in_group(group.as_str()));
        let private_address =
            if port == 0 || is_published { None } else { router.service_port_address };
        let frontend = match service {
            Some(service) if port > 0 => Some(format!("{service}_{port}")),
            _ => None,
        };

        let users = profile.guard.users.and_then(|it| passwords.get(&it)?.as_ref().ok());
        Pool {
            rules: profile.rules(&name, options),
            logins: users.map(|users| protection::logins(&name, users)).unwrap_or_default(),
            profile,
            check: router.checks.then(checks::of_service),
            frontend,
            bind_address: private_address.map_or("*".to_owned(), bind_address),
            is_unpublished: private_address.is_some(),
            ..Pool::named(name)
        }
    }

    /// A pool without a service.
    pub fn named(name: String) -> Pool {
        Pool { id: format!("Routes/{name}").into(), name, ..Pool::default() }
    }

    pub fn least_lanes(&self) -> usize {
        match self.profile {
            Profile { service: None, is_grpc: false, .. } => RESERVE_LANES,
            Profile { port: 0, .. } => SERVICE_LANES,
            _ => PORT_LANES,
        }
    }
}

/// A service's name with only the characters that mean nothing to HAProxy.
fn plain_name(service: &Folded) -> String {
    let mut name = cleaned(service.as_str());

    name.truncate(MAX_NAME);
    if name.starts_with('-') {
        name.replace_range(..1, "_");
    }
    name
}

impl Profile {
    pub fn of(route: &Route, guard: Guard, serving: &Serving, options: &Options) -> Profile {
        let is_tcp = !route.carries_http();

        // The map names a server, but a slot has another name on each load balancer.
        let needs_own_cookie = is_tcp
            || options.runtime == Runtime::Slots
            || options.router.templates.contains_key("BACKEND_STICKY_OPTIONS");

        let profile = Profile {
            service: None,
            port: route.name.port().map_or(0, u16::from),
            is_tcp,
            is_grpc: route.options.is_grpc,
            tcp_timeout: if is_tcp { route.options.timeout } else { None },
            cookie: (route.options.is_sticky && needs_own_cookie).then(|| cookie_name(route)),
            guard,
            page: serving.page.clone(),
        };
        let shared = Profile { is_grpc: profile.is_grpc, ..Profile::default() };
        let service = (profile != shared).then(|| route.service.fold());

        Profile { service, ..profile }
    }

    /// Whether clients are kept by their addresses. A connection has no cookie.
    pub fn is_hashed(&self) -> bool {
        self.is_tcp && self.cookie.is_some()
    }

    /// A hash that a later agent finds again.
    fn digest(&self) -> String {
        let Profile { service, port, is_tcp, is_grpc, tcp_timeout, cookie, guard, page } = self;

        let mut text = format!(
            "{} {port} {is_tcp} {} {}",
            service.as_ref().map_or("", Folded::as_str),
            tcp_timeout.unwrap_or_default().as_millis(),
            cookie.as_deref().unwrap_or_default(),
        );
        if *is_grpc {
            text += " grpc";
        }
        text += &guard.identity();
        if let Some(page) = page {
            text += &format!("\0page {page}");
        }
        digest(&text)
    }

    fn rules(&self, pool: &str, options: &Options) -> String {
        let mut text = protection::rules(pool, &self.guard, &options.traffic);
        text.extend(self.page.as_ref().and_then(|page| serving::page_rule(page, options)));

        // In mode tcp the second timeout replaces the first as soon as the connection is established.
        if let Some(millis) = self.tcp_timeout.map(|timeout| timeout.as_millis()) {
            text += &format!("  timeout server {millis}ms\n  timeout tunnel {millis}ms\n");
        }
        // HAProxy adds no server at run time to a backend with the default type.
        if self.is_hashed() {
            text += "  hash-type consistent\n";
        }

        // A stream of gRPC is as long-lived as a WebSocket, but HAProxy does not count it as a tunnel.
        if self.is_grpc {
            let millis = options.traffic.stream_timeout("server").as_millis();
            text += &format!("  timeout server {millis}ms\n  default-server proto h2\n");
        }
        text
    }
}
