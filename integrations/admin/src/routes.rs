//! `/v1/rutter/routes`: which service a host name or a port leads to. This runs on servers.
//!
//! This file lists the routes. `change` sets and removes one, `request` reads what the caller wants, `rights` decides whether
//! the caller may do that, `guards` refuses likely mistakes, and `domains` has the operator's rules. Decision 0096.

pub mod change;
pub mod domains;
mod guards;
mod request;
pub(crate) mod rights;

use api::PortProtocol;
use catalog::assessment::policy::{HAPROXY, Treatment};
use catalog::routes::StoredRoute;
use catalog::{Authorizer, IfCached, ServiceKey, View, Watch};
use model::route::{InvalidRoute, PortName, Route, RouteName, Tag};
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
    let only_name: Option<RouteName> = call.query.given("route").map(parse).transpose()?;

    let mut routes = match call.query.given("service") {
        Some(service) => view.routes_of_service(&ServiceKey::new(tenant, &service.into()))?,
        None => view.routes(tenant)?,
    };
    if let Some(name) = only_name {
        routes.retain(|stored| name.includes(&stored.route.name));
    }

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

/// Parses a name, a host, a tag or a group.
pub(crate) fn parse<T: FromStr<Err = InvalidRoute>>(given: &str) -> Result<T, Problem> {
    given.parse().map_err(|mistake: InvalidRoute| Problem::Bad(mistake.to_string()))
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
    service: Folded,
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
    certificates: Option<https::Explainer<'d>>,
}

impl<'d> Describer<'d> {
    pub fn new(view: &'d View, permissions: &'d Authorizer) -> Self {
        Describer { view, permissions, tallies: BTreeMap::new(), certificates: None }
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

        Ok(api::Route {
            certificate,
            order,
            route: route.name.to_string(),
            service: route.service.to_string(),
            tag: route.tag.as_ref().map(ToString::to_string).unwrap_or_default(),
            target_port: options.target_port.as_ref().map(ToString::to_string).unwrap_or_default(),
            https: options.is_https,
            strip_prefix: options.strips_prefix,
            timeout: options.timeout.map(timeout_text).unwrap_or_default(),
            sticky: options.is_sticky,
            group: options.group.as_ref().map(ToString::to_string).unwrap_or_default(),
            close_connections: options.closes_connections,
            protocol: if route.carries_http() { PortProtocol::Http } else { PortProtocol::Tcp },
            owner: self.owner(route)?,
            instances: tally.all,
            healthy_instances: tally.healthy,
            modify_index: stored.modified.0,
        })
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

            let treatment = HAPROXY.treat(self.view.assess(tenant, offer.instance));
            if matches!(treatment, Treatment::Serve | Treatment::LastResort) {
                tally.healthy += 1;
            }
        }

        self.tallies.insert(target, tally);
        Ok(tally)
    }
}
