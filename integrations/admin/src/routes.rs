//! `/v1/rutter/routes`: which service a host name or a port leads to. This runs on servers.
//!
//! This file lists the routes. Decision 0096.
//!
//! | module | job |
//! |---|---|
//! | `change` | sets and removes one route |
//! | `file`, `export` | apply and describe many routes at once |
//! | `request`, `contents` | read what the caller wants |
//! | `rights` | decides whether the caller may do that |
//! | `guards`, `harms` | refuse likely mistakes, and the harm that nobody has asked for |
//! | `outcome` | reports what has changed |
//! | `watch` | goes back from a switch whose target fails |
//! | `domains` | the rules for domains, and handovers |
//! | `withdrawal` | tells which routes depend on some instances |

pub mod change;
pub(crate) mod contents;
pub mod domains;
pub mod export;
pub mod file;
mod guards;
mod harms;
mod outcome;
mod request;
pub(crate) mod rights;
pub(crate) mod watch;
pub mod withdrawal;

use api::RouteProtocol;
use catalog::names::{Entry, Site};
use catalog::routes::StoredRoute;
use catalog::{Authorizer, IfCached, ServiceKey, View, Watch};
use model::route::{Host, InvalidRoute, PortName, Route, RouteName, Tag};
use model::{Folded, Index, Timestamp};
use rutter_http::answer::json;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadInput, ReadOutput};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// `GET`: the routes whose services the token may read. `service` selects by target, and `route` by host or port.
pub fn list(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let ReadInput { call, view, auth } = input;
    let tenant = input.tenant();
    let mut routes = selected(input)?;

    let count = routes.len();
    routes.retain(|stored| auth.service_read(stored.route.service.as_str()));

    let mut describer = Describer::new(view, auth).with_certificates(call.here().reader.now());
    let rows =
        routes.iter().map(|stored| describer.describe(stored)).collect::<IfCached<Vec<_>>>()?;

    // The numbers of instances are part of the response. A plain service port has no index besides that of its row.
    let tables = view.tables();
    let of_tables = [tables.routes, tables.sites, tables.services, tables.checks, Index(1)];
    let index = routes.iter().map(|stored| stored.modified).chain(of_tables).max();

    Ok(ReadOutput {
        body: Body::Json(json(&rows)),
        index: index.unwrap_or_default(),
        watches: vec![Watch::Services(tenant), Watch::Checks(tenant), Watch::Sites(tenant)],
        filtered: rows.len() < count,
    })
}

/// The routes that the parameters `service` and `route` select. An alias comes only if it is asked for.
fn selected(input: &ReadInput) -> Result<Vec<StoredRoute>, Stop> {
    let ReadInput { call, view, .. } = input;
    let tenant = input.tenant();
    let only_name: Option<RouteName> = call.query.given("route").map(parse).transpose()?;

    let mut routes = match call.query.given("service") {
        Some(service) => view.routes_of_service(&ServiceKey::new(tenant, &service.into()))?,
        None => view.routes(tenant)?,
    };
    match only_name {
        Some(name) => routes.retain(|stored| name.includes(&stored.route.name)),
        None => routes.retain(|stored| stored.route.alias_of.is_none()),
    }
    Ok(routes)
}

/// What a route carries.
pub(crate) fn protocol(route: &Route) -> RouteProtocol {
    match (route.options.is_grpc, route.carries_http()) {
        (true, _) => RouteProtocol::Grpc,
        (false, true) => RouteProtocol::Http,
        (false, false) => RouteProtocol::Tcp,
    }
}

/// Each value as its text.
pub(crate) fn texts<T: ToString>(values: impl IntoIterator<Item = T>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

/// Parses a name, a host, a tag or a group.
pub(crate) fn parse<T: FromStr<Err = InvalidRoute>>(given: &str) -> Result<T, Problem> {
    given.parse().map_err(|mistake: InvalidRoute| Problem::Bad(mistake.to_string()))
}

/// The refusal of what servers of 0.3 cannot store.
fn needs_kept_names(what: &str) -> Problem {
    rutter_http::effect::conflict(format!(
        "{what} needs format 23; nothing changed. Upgrade all servers and remove their max_format, and then try again"
    ))
}

/// A timeout as Go prints it.
pub(crate) fn timeout_text(timeout: Duration) -> String {
    gocompat::duration::format(timeout.as_nanos().try_into().unwrap_or(i64::MAX))
}

/// What a route demands of an instance, as words to follow "instance"; empty if it selects all.
pub(crate) fn selection(route: &Route) -> String {
    match (&route.tag, &route.options.target_port) {
        (None, None) => String::new(),
        (Some(tag), None) => format!(" with the tag {tag}"),
        (None, Some(port)) => format!(" with a port named {port}"),
        (Some(tag), Some(port)) => format!(" with the tag {tag} and a port named {port}"),
    }
}

/// The instances that a route selects.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tally {
    all: usize,
    pub healthy: usize,
}

/// What decides which instances a route selects.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub service: Folded,
    tag: Option<Tag>,
    port: Option<PortName>,
}

impl Target {
    pub fn of(route: &Route) -> Target {
        let port = route.options.target_port.clone();

        Target { service: route.service.fold(), tag: route.tag.clone(), port }
    }
}

/// Describes routes for one caller. It counts each target once, because thousands of routes can share one.
pub(crate) struct Describer<'d> {
    view: &'d View,
    permissions: &'d Authorizer,
    tallies: BTreeMap<Target, Tally>,
    /// The host that was described last. The routes of a host follow each other.
    site: Option<(Host, Site)>,
    certificates: Option<https::Explainer<'d>>,
}

impl<'d> Describer<'d> {
    pub fn new(view: &'d View, permissions: &'d Authorizer) -> Self {
        Describer { view, permissions, tallies: BTreeMap::new(), site: None, certificates: None }
    }

    /// Also describes the certificates of hosts, as they are at the time `now`.
    pub fn with_certificates(self, now: Timestamp) -> Self {
        Describer { certificates: Some(https::Explainer::new(self.view, now)), ..self }
    }

    fn describe(&mut self, stored: &StoredRoute) -> IfCached<api::Route> {
        let route = &stored.route;
        let options = &route.options;
        let tally = self.tally(route)?;

        let mut certificate = None;
        let mut order = None;
        if let (Some(explainer), Some(host)) = (&self.certificates, route.name.host()) {
            certificate = explainer.certificate_for(host);
            if options.is_https {
                order = explainer.order_of(host);
            }
        }

        let site = &options.site;
        let entry = self.entry(route)?;
        let protected = entry.is_some_and(|entry| !entry.protection.is_empty());
        let paused = entry.is_some_and(|entry| entry.serving.is_paused);

        Ok(api::Route {
            certificate,
            order,
            route: route.name.to_string(),
            service: route.service.to_string(),
            tag: route.tag.as_ref().map(ToString::to_string).unwrap_or_default(),
            target_port: options.target_port.as_ref().map(ToString::to_string).unwrap_or_default(),
            https: options.is_https,
            aliases: texts(&site.aliases),
            redirect_aliases: site.redirects_aliases,
            alias_of: route.alias_of.as_ref().map(ToString::to_string).unwrap_or_default(),
            hsts: site.has_hsts,
            allow_from: texts(&site.networks),
            htpasswd: contents::password_reference(route).unwrap_or_default(),
            page: contents::page_reference(route).unwrap_or_default(),
            paused,
            protected,
            ignores_protection: options.exceptions.is_unprotected,
            strip_prefix: options.strips_prefix,
            timeout: options.timeout.map(timeout_text).unwrap_or_default(),
            sticky: options.is_sticky,
            group: options.group.as_ref().map(ToString::to_string).unwrap_or_default(),
            close_connections: options.closes_connections,
            never_ejects: options.never_ejects,
            watch: stored.watch.as_ref().map(|watch| watch::describe(watch, self.permissions)),
            protocol: protocol(route),
            owner: self.owner(route)?,
            instances: tally.all,
            healthy_instances: tally.healthy,
            modify_index: stored.modified.0,
        })
    }

    /// The entry of a host's route in the table of names.
    pub fn entry(&mut self, route: &Route) -> IfCached<Option<&Entry>> {
        let RouteName::Host(host, path) = &route.name else { return Ok(None) };

        self.site.take_if(|(known, _)| known != host);
        let (_, site) = match &mut self.site {
            Some(known) => known,
            unknown => {
                unknown.insert((host.clone(), self.view.site(self.permissions.tenant(), host)?))
            }
        };
        Ok(site.entry_at(path.as_str()))
    }

    fn owner(&self, route: &Route) -> IfCached<String> {
        let owner = match route.name.host() {
            Some(host) => self.view.host_owner(self.permissions.tenant(), host)?.map(|it| &it.0),
            None => Some(&route.service),
        };

        let readable = owner.filter(|owner| self.permissions.service_read(owner.as_str()));
        Ok(readable.map(ToString::to_string).unwrap_or_default())
    }

    /// Instances on nodes that the token may not read count too, or a narrow token could never switch a route.
    pub fn tally(&mut self, route: &Route) -> IfCached<Tally> {
        let target = Target::of(route);
        if let Some(known) = self.tallies.get(&target) {
            return Ok(*known);
        }

        let tenant = self.permissions.tenant();
        let offers = self.view.service(&ServiceKey::new(tenant, &route.service))?;
        let mut tally = Tally::default();
        for offer in offers.iter().filter(|offer| route.selects(offer.instance)) {
            tally.all += 1;

            if self.view.is_routable(tenant, offer.instance) {
                tally.healthy += 1;
            }
        }

        self.tallies.insert(target, tally);
        Ok(tally)
    }
}
