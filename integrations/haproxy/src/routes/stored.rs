//! The routes of the catalog as backends of the plan, and the keys that lead to them (decision 0097). Pure.
//!
//! A plain service port is planned with the labels of its service, which may set its mode, address and group.

use super::claims::Holders;
use super::lanes::{self, Demand, Lanes, Selector, Usage};
use super::{Domains, checks, servers, variants};
use crate::app::{App, Definition, Kind};
use crate::apps::MAX_UNREACHABLE;
use crate::apps::datacenters::Place;
use crate::apps::members::{Members, Selection, lacks_service_port};
use crate::diagnostic::EdgeDiagnostic;
use crate::route::{Lane, NOWHERE, Route, cleaned, lookup_key};
use crate::settings::{Options, has_group};
use catalog::routes::StoredRoute;
use catalog::{IfCached, InstanceKey, View};
use model::route::{Path, PortName, RouteName};
use model::{Folded, Index, ServiceName, Tenant, Text};
use sha1::{Digest, Sha1};
use sinks::ports::Owners;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

/// The longest part of a service's name in the name of a proxy.
const MAX_NAME: usize = 64;

/// The routes of the catalog, as this load balancer serves them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// By name.
    pub routes: Vec<Placed>,
    /// The lanes of all pools, and the backend for names that lead nowhere.
    pub backends: Vec<Route>,
    /// The service and addresses of each instance of a service that has lanes, with or without the tag of a route.
    pub instances: HashMap<InstanceKey, (Text, Vec<SocketAddr>)>,
    /// The reserved domains, which bind labels.
    pub domains: Domains,
    /// The tags of the lanes.
    pub lanes: Lanes,
    /// The services of which an instance is missing in the lanes, because one of its labels is not trusted.
    pub withheld: BTreeSet<Text>,
    /// The instances that cannot be reached.
    pub diagnostics: Vec<EdgeDiagnostic>,
}

/// A route of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    pub name: RouteName,
    pub modified: Index,
    /// Empty if the route is hidden.
    pub service: Folded,
    pub placement: Placement,
    /// Whether it asks for HTTPS, which no backend depends on.
    pub is_https: bool,
    pub group: Option<model::route::Group>,
}

/// What this load balancer does with a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placement {
    /// It leads to this backend. A port has a frontend of its own.
    Lane { backend: String, frontend: Option<String> },
    /// It is a service port, which the plan of the labels opens.
    ServicePort,
    /// The sink's token may not read its service.
    Hidden,
    /// This machine cannot open its port, for this reason.
    Refused(String),
    /// It is meant for other load balancers.
    Elsewhere,
}

/// What a reading of the routes depends on.
pub struct Context<'a> {
    /// The rows of the own datacenter, whose routes count.
    pub view: &'a View,
    /// The datacenters whose instances count.
    pub places: &'a [Place],
    pub options: &'a Options,
    pub owners: &'a Owners,
    /// The lanes of the last reading.
    pub lanes: &'a Lanes,
    /// See [`Demand::busy`].
    pub busy: &'a BTreeSet<String>,
    /// The groups of this agent's other HAProxy sinks.
    pub sibling_groups: &'a [String],
}

/// What the routes of a pool have in common: everything that is in the text of a backend.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Profile {
    stripped_segments: usize,
    timeout: Option<Duration>,
    is_sticky: bool,
    is_tcp: bool,
    closes_connections: bool,
    /// The only route of the pool. A port has its own frontend, and connections can be closed only by backend.
    only: Option<RouteName>,
    target_port: Option<PortName>,
}

/// The positions of the routes of each pool, by service.
type Pools = BTreeMap<Folded, BTreeMap<Profile, Vec<usize>>>;

impl Stored {
    pub fn read(context: &Context<'_>) -> IfCached<Stored> {
        let rows = context.view.routes(Tenant::DEFAULT)?;
        let holders = Holders::new(context.options, context.owners, 0);
        let mut stored = Stored { domains: Domains::read(context.view)?, ..Stored::default() };
        let mut pools = Pools::new();

        for (position, row) in rows.iter().enumerate() {
            let service = row.route.service.fold();
            let placement = placement_without_lane(row, &holders, context)?;
            if placement.is_none() {
                let of_service = pools.entry(service.clone()).or_default();
                of_service.entry(Profile::of(&row.route)).or_default().push(position);
            }

            // The routes of pools get their lanes below.
            let placement = placement.unwrap_or(Placement::Elsewhere);
            stored.routes.push(Placed {
                name: row.route.name.clone(),
                modified: row.modified,
                service,
                placement,
                is_https: row.route.options.is_https,
                group: row.route.options.group.clone(),
            });
        }

        for (service, pools) in &pools {
            let name = ServiceName::from(service.as_str());
            let members = Members::read(context.places, &name, context.options)?;
            for (instance, addresses) in members.all() {
                stored.instances.insert(instance.clone(), (service.text().clone(), addresses));
            }

            for (profile, positions) in pools {
                let mut pool = Pool::new(service, profile, &members, context.options);
                // A port has a pool of its own.
                pool.is_unpublished =
                    pool.port > 0 && !names_own_group(&rows[positions[0]].route, context.options);

                stored.add_pool(&pool, positions, &rows, context);
            }
            stored.diagnostics.extend(members.unreachable.into_iter().map(EdgeDiagnostic::from));
        }
        stored.diagnostics.truncate(MAX_UNREACHABLE);

        if context.options.bind_http_https {
            stored.add_nowhere();
        }
        Ok(stored)
    }

    fn add_pool(
        &mut self,
        pool: &Pool<'_>,
        positions: &[usize],
        rows: &[StoredRoute],
        context: &Context<'_>,
    ) {
        let mut by_selector: BTreeMap<Selector, Vec<usize>> = BTreeMap::new();
        for position in positions {
            let selector = rows[*position].route.tag.as_ref().map(ToString::to_string);
            by_selector.entry(selector).or_default().push(*position);
        }

        let demand = Demand {
            routes: positions.len(),
            selectors: by_selector.keys().cloned().collect(),
            busy: context.busy,
            index: context.view.index().0,
        };
        let usages = self.lanes.assign(context.lanes, &pool.name, &demand);

        // A pool that closes connections has only one route, so its first selector is the only one.
        let may_stay = match demand.selectors.first() {
            Some(selector) if pool.profile.closes_connections => {
                Some(pool.members.addresses(pool.selection(selector)))
            }
            _ => None,
        };

        for (number, usage) in usages.iter().enumerate() {
            let mut lane = Lane { may_stay: may_stay.clone(), ..pool.lane() };
            let backend = lanes::backend_name(&pool.name, number);

            if let Usage::Active(selector) = usage {
                lane.frontend = pool.frontend();
                for position in &by_selector[selector] {
                    let placed = &mut self.routes[*position];
                    lane.keys.push(lookup_key(&placed.name));
                    placed.placement =
                        Placement::Lane { backend: backend.clone(), frontend: pool.frontend() };
                }
            }
            self.backends.push(pool.route(backend, lane, usage.selector()));
        }
    }

    /// Adds the backend without servers. It gets every request for an owned host that no lane gets, so that the request
    /// reaches neither a wildcard, nor a label, nor a shorter path.
    fn add_nowhere(&mut self) {
        let mut keys = Vec::new();
        let mut last_host = None;

        for Placed { name, placement, .. } in &self.routes {
            let RouteName::Host(host, path) = name else { continue };

            // The root is the first route of its host.
            if last_host.replace(host) != Some(host) && !path.is_root() {
                keys.push(lookup_key(&name.root()));
            }
            if !matches!(placement, Placement::Lane { .. }) {
                keys.push(lookup_key(name));
            }
        }

        if last_host.is_some() {
            self.backends.push(Route {
                app: app_id(NOWHERE),
                backend: NOWHERE.to_owned(),
                is_http: true,
                balance: "roundrobin".to_owned(),
                lane: Some(Box::new(Lane { keys, ..Lane::default() })),
                ..Route::default()
            });
        }
    }

    /// Takes the instances out of the lanes that are withheld for a label. A route must be no way around that label.
    pub fn withhold(&mut self, apps: &[App], options: &Options) {
        if self.backends.is_empty() {
            return;
        }

        let withheld: HashSet<&InstanceKey> =
            apps.iter().flat_map(|app| variants::withheld_instances(app, options)).collect();
        for lane in &mut self.backends {
            let before = lane.servers.len();
            lane.servers.retain(|server| !withheld.contains(&server.instance));

            if lane.servers.len() < before {
                self.withheld.insert(lane.app_name().clone());
            }
        }
    }

    /// The backends that have changed since `before`; `None` if more has changed than servers and the lanes of hosts.
    pub fn changed_backends(&self, before: &Stored) -> Option<Vec<Route>> {
        let has_same_names = self.routes.len() == before.routes.len()
            && self
                .routes
                .iter()
                .zip(&before.routes)
                .all(|(new, old)| new.is_at_most_switched(old));
        if !has_same_names
            || self.domains != before.domains
            || self.backends.len() != before.backends.len()
        {
            return None;
        }

        let mut changed = Vec::new();
        for (old, new) in before.backends.iter().zip(&self.backends).filter(|(old, new)| old != new)
        {
            // A port is closed with its last instance.
            let opens_alike = new.port == 0 || servers::is_served(old) == servers::is_served(new);
            let has_same_address =
                old.bind_address == new.bind_address && old.is_unpublished == new.is_unpublished;
            if old.backend != new.backend || !opens_alike || !has_same_address {
                return None;
            }
            changed.push(new.clone());
        }
        Some(changed)
    }
}

impl Placed {
    /// Whether it differs from an earlier reading at most in its version and, if it is a host, in its lane.
    fn is_at_most_switched(&self, before: &Placed) -> bool {
        let is_host_in_lane =
            |it: &Placed| matches!(it.placement, Placement::Lane { frontend: None, .. });
        let has_same_place = self.placement == before.placement && self.service == before.service;

        self.name == before.name
            && (has_same_place || is_host_in_lane(self) && is_host_in_lane(before))
    }
}

/// What happens to a route that gets no lane; `None` if it gets one.
fn placement_without_lane(
    StoredRoute { route, is_service_port, .. }: &StoredRoute,
    holders: &Holders<'_>,
    Context { view, options, sibling_groups, .. }: &Context<'_>,
) -> IfCached<Option<Placement>> {
    let port = route.name.port().map(u16::from);

    if let Some(group) = &route.options.group
        && !options.is_in_group(group.as_str())
    {
        // A group publishes a port, and must not take it from this machine's own programs. But only the load balancers of
        // that group must serve it, so an obstacle is no failure here.
        let stays_open = port.is_some_and(|port| holders.obstacle(port).is_none())
            && !route.is_hidden()
            && !has_group(sibling_groups, group.as_str());
        return Ok((!stays_open).then_some(Placement::Elsewhere));
    }

    if port.is_none() && !options.bind_http_https {
        return Ok(Some(Placement::Elsewhere));
    }
    if route.is_hidden() {
        return Ok(Some(Placement::Hidden));
    }

    let Some(port) = port else { return Ok(None) };
    if *is_service_port && !lacks_service_port(view, &route.service, port)? {
        return Ok(Some(Placement::ServicePort));
    }
    Ok(holders.obstacle(port).map(Placement::Refused))
}

/// Whether a route's `-group` names a group of this load balancer.
fn names_own_group(route: &model::route::Route, options: &Options) -> bool {
    route.options.group.as_ref().is_some_and(|group| options.is_in_group(group.as_str()))
}

/// The id under which the backends of a pool are planned. No app has it: services are in lower case, and the ids of
/// Marathon begin with a slash.
fn app_id(pool: &str) -> Text {
    format!("Routes/{pool}").into()
}

impl Profile {
    fn of(route: &model::route::Route) -> Profile {
        let options = &route.options;
        let stripped = route.name.path().filter(|_| options.strips_prefix).map(Path::as_str);
        let is_alone = options.closes_connections || route.name.port().is_some();

        Profile {
            stripped_segments: stripped.map_or(0, |path| path.matches('/').count()),
            timeout: options.timeout,
            is_sticky: options.is_sticky,
            is_tcp: !route.carries_http(),
            closes_connections: options.closes_connections,
            only: is_alone.then(|| route.name.clone()),
            target_port: options.target_port.clone(),
        }
    }

    /// A hash that is the same in every version and on every load balancer, because it names a cookie.
    fn digest(&self, service: &Folded) -> String {
        let Profile {
            stripped_segments,
            timeout,
            is_sticky,
            is_tcp,
            closes_connections,
            only,
            target_port,
        } = self;
        let millis = timeout.unwrap_or_default().as_millis();
        let only = only.as_ref().map(ToString::to_string).unwrap_or_default();

        let mut text = format!(
            "{stripped_segments} {millis} {is_sticky} {is_tcp} {closes_connections} {only} {}",
            service.as_str()
        );
        if let Some(name) = target_port {
            text = format!("{name}:{text}");
        }
        hex::encode(&Sha1::digest(text)[..6])
    }
}

/// The backends that the routes to one service with one profile share.
struct Pool<'a> {
    /// It differs whenever the text of the backends does. So HAProxy has a route's options if it has its backend.
    name: String,
    digest: String,
    /// The name of the service, with only those characters that mean nothing to HAProxy.
    plain_name: String,
    port: u16,
    /// See [`Route::is_unpublished`].
    is_unpublished: bool,
    service: &'a Folded,
    profile: &'a Profile,
    members: &'a Members,
    options: &'a Options,
}

impl<'a> Pool<'a> {
    fn new(
        service: &'a Folded,
        profile: &'a Profile,
        members: &'a Members,
        options: &'a Options,
    ) -> Pool<'a> {
        let mut plain_name = cleaned(service.as_str());
        plain_name.truncate(MAX_NAME);
        if plain_name.starts_with('-') {
            plain_name.replace_range(..1, "_");
        }

        let digest = profile.digest(service);
        let is_unique = plain_name == service.as_str() && *profile == Profile::default();
        let name = if is_unique { plain_name.clone() } else { format!("{plain_name}.{digest}") };

        let port = profile.only.as_ref().and_then(RouteName::port).map_or(0, u16::from);
        Pool {
            name,
            digest,
            plain_name,
            port,
            is_unpublished: false,
            service,
            profile,
            members,
            options,
        }
    }

    /// The name of the port's frontend, which is that of a service port.
    fn frontend(&self) -> Option<String> {
        (self.port > 0).then(|| format!("{}_{}", self.plain_name, self.port))
    }

    fn selection<'s>(&'s self, tag: &'s Selector) -> Selection<'s> {
        Selection { tag: tag.as_deref(), port: self.profile.target_port.as_ref() }
    }

    /// What all lanes have in common.
    fn lane(&self) -> Lane {
        Lane {
            stripped_segments: self.profile.stripped_segments,
            timeout: self.profile.timeout,
            // Two services on one host would overwrite each other's cookie if it had one name.
            cookie: format!("rutter_{}", self.digest),
            ..Lane::default()
        }
    }

    fn route(&self, backend: String, lane: Lane, selector: Option<&Selector>) -> Route {
        let Profile { is_sticky, is_tcp, .. } = *self.profile;
        let definition =
            Definition { kind: Kind::Service, service_ports: vec![0], ..Definition::default() };

        // A connection has no cookie, so its client is known only by its address.
        let balance = if is_sticky && is_tcp { "source" } else { "roundrobin" };
        let mut route = Route {
            app: app_id(&self.name),
            variant_of: Some(self.service.text().clone()),
            port: self.port,
            backend,
            is_http: !is_tcp,
            balance: balance.to_owned(),
            is_sticky,
            bind_address: "*".to_owned(),
            check: checks::defined(&definition, 0).filter(|_| self.options.checks),
            lane: Some(Box::new(lane)),
            ..Route::default()
        };

        if self.is_unpublished
            && let Some(address) = self.options.service_port_address
        {
            route.unpublish(address);
        }

        let tasks = selector.map(|tag| self.members.tasks(self.selection(tag))).unwrap_or_default();
        let app = App { tasks, ..App::default() };
        Route { servers: servers::servers(&app, &definition, &route, self.options), ..route }
    }
}
