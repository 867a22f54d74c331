//! The routes of the catalog as backends of the plan, and the keys that lead to them (decision 0097). Pure.
//!
//! `table` reads the table of names, `members` the instances of a service, `guard` their protection, `pool` and `lanes`
//! give them backends, and `destination` writes their entries. A plain service port is planned with the labels of its service, which may set its
//! mode, address and group.

pub mod destination;
mod guard;
pub mod lanes;
mod members;
mod pool;
mod table;

pub use guard::Guard;
pub use table::HostLookups;

use crate::plan::{NOWHERE, lookup_key};
use crate::settings::Options;
use crate::sink::datacenters::Place;
use crate::sites::Passwords;
use catalog::names::Serving;
use catalog::routes::StoredRoute;
use catalog::{IfCached, InstanceKey, View};
use destination::{Handling, Selector};
use lanes::{Demand, Lanes};
use marathon_lb::app::App;
use marathon_lb::apps::MAX_UNREACHABLE;
use marathon_lb::route::Server;
use marathon_lb::routes::{Holders, Names, is_served, variants};
use marathon_lb::{EdgeDiagnostic, has_group};
use members::{Members, lacks_service_port};
use model::route::{Host, RouteName};
use model::site::Fingerprint;
use model::{Folded, Index, ServiceName, Text};
use pool::{Pool, Profile, RESERVE};
use rutter_core::Finding;
use sinks::ports::Owners;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use table::Table;

/// How long HAProxy pauses before it tries another server, with some time to spare.
const TURNAROUND: Duration = Duration::from_millis(1500);

/// The routes of the catalog, as this load balancer serves them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// By name.
    pub routes: Vec<Placed>,
    /// The lanes of all pools, and the backend for names that lead nowhere.
    pub backends: Vec<Lane>,
    /// The addresses of each instance of a service that has lanes, with or without the tag of a route.
    pub instances: HashMap<InstanceKey, Vec<SocketAddr>>,
    /// What labels may not have.
    pub names: Names,
    /// `None` if no host is looked up.
    pub hosts: Option<HostLookups>,
    /// The selectors of the lanes.
    pub lanes: Lanes,
    /// The services of which a healthy instance is missing in the lanes, each with the reason.
    pub withheld: BTreeMap<Text, &'static str>,
    /// The instances that cannot be reached.
    pub diagnostics: Vec<EdgeDiagnostic>,
    /// The password files that routes need, and that have not arrived.
    pub missing_passwords: BTreeSet<Fingerprint>,
    /// Whether this machine is in maintenance.
    pub is_in_maintenance: bool,
}

/// A backend for routes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lane {
    pub name: String,
    pub pool: Arc<Pool>,
    /// Whether it is the first of that pool.
    pub is_first: bool,
    /// Empty while it is idle.
    pub service: Text,
    /// The [`lookup_key`] of each route that leads to it, with the value in the map; none while it is idle.
    pub entries: Vec<(String, String)>,
    /// The id of its selector, if one of its routes finds servers in the map of cookies.
    pub cookie_scope: Option<String>,
    /// Whether an instance gets the host and the path of one of its routes.
    pub keeps_name: bool,
    pub servers: Vec<Server>,
    /// If set, the connections to all other addresses are closed.
    pub may_stay: Option<BTreeSet<SocketAddr>>,
    /// The id of its selector; empty while it is idle.
    pub selector: String,
    /// The routes whose requests it gets. A route that has several keys is there for each.
    pub sources: Vec<Source>,
    /// Whether a server that fails its requests is ejected.
    pub ejects: bool,
    /// The servers that drain only for that reason.
    pub ejected: BTreeSet<SocketAddr>,
}

/// A route as a source of traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// See [`destination::route_id`].
    pub id: String,
    /// The requests of an alias count for the route of its host.
    pub route: RouteName,
    /// The id of the watch of its last switch.
    pub watch: Option<Index>,
    /// Whether that watch still runs.
    pub is_watched: bool,
}

/// A route of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    pub name: RouteName,
    /// Whether the route has another name: a shorter path, or a wildcard.
    pub is_derived: bool,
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
    /// It has this value in the map. A port has a frontend of its own.
    Lane { value: String, frontend: Option<String> },
    /// It is a service port, which the plan of the labels opens.
    ServicePort,
    /// The sink's token may not read its service.
    Hidden,
    /// This machine cannot open its port or enforce its protection, for this reason.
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
    pub now: Instant,
    /// The groups of this agent's other HAProxy sinks.
    pub sibling_groups: &'a [String],
    pub passwords: &'a Passwords,
}

/// The routes of one pool by their selectors.
type PoolRoutes<'r> = BTreeMap<Selector, Vec<Pooled<'r>>>;

/// A route that needs a lane.
struct Pooled<'r> {
    /// Its position in [`Stored::routes`].
    position: usize,
    row: &'r StoredRoute,
    serving: &'r Serving,
}

impl Stored {
    pub fn read(context: &Context<'_>) -> IfCached<Stored> {
        let router = &context.options.router;
        let Table { routed, unserved, lookups, names } = Table::read(context.view, router)?;
        let holders = Holders::new(router, context.owners, 0);
        let mut stored = Stored { names, ..Stored::default() };
        let mut pools: BTreeMap<Profile, PoolRoutes<'_>> = BTreeMap::new();

        let entries = routed.iter().filter_map(|entry| Some((entry, entry.route()?)));
        for (position, (entry, row)) in entries.enumerate() {
            let service = row.route.service.fold();
            let without_lane = placement_without_lane(row, &holders, context)?;

            let placement = match (without_lane, Guard::of(&entry.protection, context.passwords)) {
                (Some(placement), _) => placement,
                (None, Err(reason)) => {
                    let users = entry.protection.users;
                    stored
                        .missing_passwords
                        .extend(users.filter(|it| !context.passwords.contains_key(it)));
                    stored.diagnostics.push(unprotected(&entry.name, &service, &reason));
                    Placement::Refused(reason)
                }
                (None, Ok(guard)) => {
                    let route = &row.route;
                    let pool = pools
                        .entry(Profile::of(route, guard, &entry.serving, context.options))
                        .or_default();
                    let pooled = Pooled { position, row, serving: &entry.serving };
                    pool.entry(Selector::of(route)).or_default().push(pooled);
                    // The routes of pools get their lanes below.
                    Placement::Elsewhere
                }
            };
            if placement != Placement::ServicePort && entry.name == row.route.name {
                stored.names.add_route(&entry.name, &service);
            }

            stored.routes.push(Placed {
                name: entry.name.clone(),
                is_derived: entry.name != row.route.name,
                modified: row.modified,
                service,
                placement,
                is_https: entry.exposure.is_https,
                group: entry.exposure.group.clone(),
            });
        }

        if router.bind_http_https && stored.looks_up_hosts(&lookups, context.lanes) {
            pools.entry(Profile::default()).or_default();
            stored.hosts = Some(lookups);
        }

        let members = stored.read_members(pools.values(), context)?;
        for (profile, routes) in pools {
            stored.add_pool(profile, &routes, &members, context);
        }

        if stored.hosts.is_some() {
            stored.add_nowhere(&unserved);
        }
        Ok(stored)
    }

    /// Whether the file needs the rules for hosts, and the reserve. Both stay after the last route, or the next would reload.
    fn looks_up_hosts(&self, lookups: &HostLookups, lanes: &Lanes) -> bool {
        self.routes.iter().any(|placed| placed.name.host().is_some())
            || !lookups.paths.is_empty()
            || lanes.has_pool(RESERVE)
    }

    /// Reads the instances of each service once, and notes their addresses.
    fn read_members<'p>(
        &mut self,
        pools: impl Iterator<Item = &'p PoolRoutes<'p>>,
        Context { places, options, .. }: &Context<'_>,
    ) -> IfCached<BTreeMap<Folded, Members>> {
        let services = BTreeSet::from_iter(pools.flat_map(BTreeMap::keys).map(|it| &it.service));
        let mut found = BTreeMap::new();

        for service in services {
            let name = ServiceName::from(service.as_str());
            let mut members = Members::read(places, &name, &options.router)?;

            self.instances.extend(members.all().map(|(key, addresses)| (key.clone(), addresses)));
            self.diagnostics.extend(members.unreachable.drain(..).map(EdgeDiagnostic::from));
            found.insert(service.clone(), members);
        }

        self.diagnostics.truncate(MAX_UNREACHABLE);
        Ok(found)
    }

    fn add_pool(
        &mut self,
        profile: Profile,
        routes: &PoolRoutes<'_>,
        members: &BTreeMap<Folded, Members>,
        Context { options, lanes, now, passwords, .. }: &Context<'_>,
    ) {
        let any_route = routes.values().flatten().next();
        let group = any_route.and_then(|pooled| pooled.row.route.options.group.as_ref());
        let pool = Arc::new(Pool::new(profile, group, passwords, options));

        let by_id = BTreeMap::from_iter(routes.keys().map(|selector| (selector.id(), selector)));
        let services = by_id.iter().map(|(id, selector)| (id.clone(), selector.service.clone()));
        let connect = options.traffic.timeouts.get("connect").copied().unwrap_or_default();
        let demand = Demand {
            selectors: &services.collect(),
            least: pool.least_lanes(),
            rest: connect + TURNAROUND,
            now: *now,
        };

        for (number, id) in self.lanes.assign(lanes, &pool.name, &demand).into_iter().enumerate() {
            let name = lanes::backend_name(&pool.name, number);
            let mut lane =
                Lane { name, pool: Arc::clone(&pool), is_first: number == 0, ..Lane::default() };

            if let Some(id) = id {
                let selector = by_id[id];
                lane.selector.clone_from(id);
                lane.select(selector, &members[&selector.service]);
                for pooled in &routes[selector] {
                    lane.add_route(&mut self.routes[pooled.position], pooled);
                }
            }
            self.backends.push(lane);
        }
    }

    /// Adds the backend without servers. It gets every request for an owned host that no lane gets, so that the request
    /// reaches neither a wildcard, nor a label, nor a shorter path.
    fn add_nowhere(&mut self, unserved: &[Host]) {
        let hosts = self.routes.iter().filter(|placed| placed.name.host().is_some());
        let without_lane = hosts.filter(|it| !matches!(it.placement, Placement::Lane { .. }));

        let mut keys = Vec::from_iter(without_lane.map(|placed| lookup_key(&placed.name)));
        keys.extend(unserved.iter().map(|host| lookup_key(&host.clone().into())));

        self.backends.push(Lane {
            name: NOWHERE.to_owned(),
            pool: Arc::new(Pool::named(NOWHERE.to_owned())),
            entries: keys.into_iter().map(|key| (key, NOWHERE.to_owned())).collect(),
            ..Lane::default()
        });
    }

    /// Takes the instances out of the lanes that are withheld for a label. A route must be no way around that label.
    pub fn withhold(&mut self, apps: &[App], options: &marathon_lb::Options) {
        if self.backends.is_empty() {
            return;
        }

        let withheld: HashSet<&InstanceKey> =
            apps.iter().flat_map(|app| variants::withheld_instances(app, options)).collect();
        for lane in &mut self.backends {
            let before = lane.servers.len();
            lane.servers.retain(|server| !withheld.contains(&server.instance));

            if lane.servers.len() < before {
                let reason = "a label of the service is not trusted; `rutter sinks` has the remedy";
                self.withheld.insert(lane.service.clone(), reason);
            }
        }
    }

    /// Whether a server of a backend drains because it has failed its requests.
    pub fn is_ejected(&self, backend: &str, address: SocketAddr) -> bool {
        self.backends.iter().any(|lane| lane.ejected.contains(&address) && lane.name == backend)
    }

    /// The lanes that have changed since `before`, each as it was and is; `None` if the backends or the ports have changed.
    pub fn changed_lanes<'s>(&'s self, before: &'s Stored) -> Option<Vec<(&'s Lane, &'s Lane)>> {
        if self.hosts.is_some() != before.hosts.is_some()
            || self.backends.len() != before.backends.len()
        {
            return None;
        }

        let pairs = before.backends.iter().zip(&self.backends);
        let changed = Vec::from_iter(pairs.filter(|(old, new)| old != new));

        let has_same_structure = changed.iter().all(|(old, new)| {
            // A port is closed with its last instance, and its frontend belongs to the lane to which it leads.
            let opens_alike = new.pool.profile.port == 0
                || (is_served(&old.servers) == is_served(&new.servers)
                    && old.entries.len() == new.entries.len());
            old.name == new.name && old.pool == new.pool && opens_alike
        });
        has_same_structure.then_some(changed)
    }
}

impl Lane {
    fn select(&mut self, selector: &Selector, members: &Members) {
        self.service = selector.service.text().clone();
        self.servers = members.servers(selector);
        self.ejects = !selector.never_ejects && !self.pool.profile.is_tcp;
        self.may_stay = selector.only.is_some().then(|| members.that_may_stay(selector));
    }

    /// `placed` can have a longer path than its route, or a host below its wildcard.
    fn add_route(&mut self, placed: &mut Placed, pooled: &Pooled<'_>) {
        let Pooled { row: StoredRoute { route, watch, .. }, serving, .. } = *pooled;
        let profile = &self.pool.profile;
        let is_sticky_by_map = route.options.is_sticky && profile.cookie.is_none();
        let handling = Handling {
            stripped_segments: destination::stripped_segments(route),
            timeout: route.options.timeout,
            cookie: is_sticky_by_map.then(|| destination::cookie_name(route)),
            serving: Serving { page: None, ..serving.clone() },
        };

        if is_sticky_by_map {
            self.cookie_scope = Some(self.selector.clone());
        }
        self.keeps_name |= profile.port == 0 && handling.stripped_segments == 0;

        let counted_for = match (&route.alias_of, route.name.path()) {
            (Some(main), Some(path)) => RouteName::Host(main.clone(), path.clone()),
            _ => route.name.clone(),
        };
        let source = Source {
            id: destination::route_id(&counted_for),
            route: counted_for,
            watch: watch.as_ref().map(|watch| watch.id),
            is_watched: watch.as_ref().is_some_and(|watch| watch.verdict.is_none()),
        };
        let value = handling.value(&self.name, &self.selector, &source.id);
        self.sources.push(source);
        self.entries.push((lookup_key(&placed.name), value.clone()));
        placed.placement = Placement::Lane { value, frontend: self.pool.frontend.clone() };
    }
}

/// The finding about a route whose requests are refused, because its protection cannot be enforced.
fn unprotected(name: &RouteName, service: &Folded, reason: &str) -> EdgeDiagnostic {
    let detail = format!("this load balancer answers 503 for {name}, because {reason}");

    Finding::failure("a protection cannot be enforced", detail)
        .about_service(service.as_str())
        .into()
}

/// What happens to a route that gets no lane; `None` if it gets one.
fn placement_without_lane(
    StoredRoute { route, is_service_port, .. }: &StoredRoute,
    holders: &Holders<'_>,
    Context { view, options, sibling_groups, .. }: &Context<'_>,
) -> IfCached<Option<Placement>> {
    let options = &options.router;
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
