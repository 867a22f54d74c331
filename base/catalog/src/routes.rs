//! Routes: which service a host name or a port leads to, and who may change that.
//!
//! Readers see one list. A plain service port is stored with its service's settings (`steering`); every other route is a
//! row of `tables/routes`. `ownership` has the rules for changes. Decision 0096.

mod ownership;

pub use ownership::Requirement;

use crate::state::State;
use crate::steering::{self, Steer, Steering};
use crate::{Command, IfCached, Interest, ServiceKey, View};
use model::route::{Host, Options, Route, RouteName};
use model::{Folded, Index, Nanos, Row, ServiceName, Tenant};
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;

/// The most routes in all, without plain service ports.
pub const MAX_ROUTES: usize = 50_000;

/// The most routes that lead to one service.
pub const MAX_ROUTES_OF_SERVICE: usize = 20_000;

/// The most domains with a rule.
pub const MAX_DOMAIN_RULES: usize = 10_000;

/// The most services in the rule for one domain.
pub const MAX_SERVICES_OF_DOMAIN: usize = 1_000;

/// The most labels that the rule for one domain exempts.
pub const MAX_EXEMPT_LABELS: usize = 10_000;

/// How long a service keeps a host or port against new routes after its last label for that name has gone.
pub const LABEL_MEMORY: Nanos = Nanos(600 * 1_000_000_000);

/// The most ends of labels that are remembered. Further ones protect their names only as long as the history has them.
pub const MAX_LABEL_ENDS: usize = 100_000;

/// A route as readers see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRoute {
    /// The route.
    pub route: Route,
    /// The entry that wrote it last. For a service port, a change of the service's weights or drains counts too.
    pub modified: Index,
    /// Whether it is the service's plain service port, which its instances also carry in `steered`.
    pub is_service_port: bool,
}

/// The service that owns a host. It is empty if the reader may not read that service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostOwner(pub ServiceName);

/// The services that may become the owner of a domain, of the hosts below it, and of their wildcards.
///
/// A reader gets only the services that it may read. That suffices to judge every label that it can see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainRule {
    /// The domain.
    pub domain: Host,
    /// The services. Without any, the domain is left to operators.
    pub services: BTreeSet<Folded>,
    /// The hosts that the labels of other services had before the rule applied to them, by service.
    pub exempt: BTreeSet<(Folded, Host)>,
}

impl DomainRule {
    /// Whether a label of a service may have a host for which this rule decides.
    pub fn admits_label(&self, service: &Folded, host: &Host) -> bool {
        self.services.contains(service) || self.exempt.contains(&(service.clone(), host.clone()))
    }

    /// Removes every mention of the other services.
    pub(crate) fn retain_services(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.services.retain(|service| is_kept(service.as_str()));
        self.exempt.retain(|(service, _)| is_kept(service.as_str()));
    }
}

/// A change of the routes, with the rights of its author.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The change.
    pub change: Change,
    /// The condition fails unless these rights suffice when the entry is applied.
    pub rights: Rights,
}

/// What changes. The condition of the command also fails if the change would exceed a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Writes a route. With an index, the condition fails unless it was last changed at that index (0: never).
    Set(Route, Option<Index>),
    /// Removes a route, if it exists.
    Remove(RouteName),
    /// Adds services to the rule for a domain, which it creates if necessary.
    Allow(Host, BTreeSet<Folded>),
    /// Removes services from the rule for a domain. The rule stays, or removing its last service would open the domain.
    Disallow(Host, BTreeSet<Folded>),
    /// Removes the rule for a domain.
    RemoveRule(Host),
}

/// The permissions that the author of a change claims to have. `acl/permit` checks the claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rights {
    /// Whether the author has `operator:write`.
    pub is_operator: bool,
    /// The services on which the author has `service:write`.
    pub services: Vec<Folded>,
}

impl Change {
    /// The command by which an operator makes this change.
    pub fn by_operator(self) -> Command {
        Command::Route(Box::new(Request { change: self, rights: Rights::OPERATOR }))
    }
}

impl StoredRoute {
    fn of_row(row: &Arc<Row<Route>>) -> StoredRoute {
        StoredRoute { route: row.claim.clone(), modified: row.modified, is_service_port: false }
    }

    pub(crate) fn of_steering(key: &ServiceKey, row: &Row<Steering>) -> Option<StoredRoute> {
        let mut route = Route::new(RouteName::Port(row.port?), key.service.as_str().into());
        route.options.is_http = row.is_http;

        Some(StoredRoute { route, modified: row.modified, is_service_port: true })
    }
}

/// All lookups need [`Interest::Services`], and their results change with [`Watch::Services`](crate::Watch::Services).
impl View {
    /// All routes, by name.
    pub fn routes(&self, tenant: Tenant) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let rows = state.routes.by_name.iter().filter(|((of, _), _)| *of == tenant);
        let mut routes: Vec<_> = rows.map(|(_, row)| StoredRoute::of_row(row)).collect();
        routes.extend(state.service_ports(tenant));
        routes.sort_by(|one, other| one.route.name.cmp(&other.route.name));
        Ok(routes)
    }

    /// The route with exactly this name.
    pub fn route(&self, tenant: Tenant, name: &RouteName) -> IfCached<Option<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().route(tenant, name))
    }

    /// The routes of exactly this host or wildcard, by path.
    pub fn routes_of_host(&self, tenant: Tenant, host: &Host) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().routes.of_host(tenant, host).map(StoredRoute::of_row).collect())
    }

    /// The routes that lead to a service, by name.
    pub fn routes_of_service(&self, key: &ServiceKey) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(key.tenant))?;

        let state = self.state();
        let mut routes: Vec<_> = state.routes.of_service(key).map(StoredRoute::of_row).collect();
        routes.extend(state.steering.get(key).and_then(|row| StoredRoute::of_steering(key, row)));
        routes.sort_by(|one, other| one.route.name.cmp(&other.route.name));
        Ok(routes)
    }

    /// The owner of exactly this host or wildcard. A host has one as long as it has a route.
    pub fn host_owner(&self, tenant: Tenant, host: &Host) -> IfCached<Option<&HostOwner>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().routes.owners.get(&(tenant, host.clone())).map(|row| &row.claim))
    }

    /// The route that a request takes. `path` is that of the request, without its query.
    ///
    /// The longest path wins. A wildcard never captures a host that has an owner, even if none of its paths match.
    pub fn lookup(&self, tenant: Tenant, host: &Host, path: &str) -> IfCached<Option<StoredRoute>> {
        let is_owned = self.host_owner(tenant, host)?.is_some();
        let Some(host) = (if is_owned { Some(host.clone()) } else { host.wildcard() }) else {
            return Ok(None);
        };

        // A path sorts after each of its prefixes, so the last match is the longest.
        let routes = self.state().routes.of_host(tenant, &host);
        let matching = routes.filter(|row| row.name.path().is_some_and(|own| own.matches(path)));
        Ok(matching.last().map(StoredRoute::of_row))
    }

    /// Whether the host or port of a name has no route at all.
    pub fn is_name_free(&self, tenant: Tenant, name: &RouteName) -> IfCached<bool> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().is_free(tenant, name))
    }

    /// Whether writing a route would stay within [`MAX_ROUTES`] and [`MAX_ROUTES_OF_SERVICE`].
    pub fn has_room_for_route(&self, tenant: Tenant, route: &Route) -> IfCached<bool> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().routes.has_room_for(tenant, route))
    }

    /// The rules for domains, by domain.
    pub fn domain_rules(&self, tenant: Tenant) -> IfCached<impl Iterator<Item = &DomainRule>> {
        self.holds(|| Interest::Services(tenant))?;

        let own = self.state().routes.rules.iter().filter(move |((of, _), _)| *of == tenant);
        Ok(own.map(|(_, row)| &row.claim))
    }

    /// The command for a request. For a plain service port it changes the settings of the service.
    pub fn route_command(&self, tenant: Tenant, request: Request) -> IfCached<Command> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(match self.state().as_service_port(tenant, &request) {
            Some(steer) => Command::Steer(Box::new(steer)),
            None => Command::Route(Box::new(request)),
        })
    }

    /// Whether the routes are certainly the same as in another view.
    pub fn has_routes_of(&self, other: &View) -> bool {
        let own = self.state();
        let other = other.state();

        own.routes.by_name.ptr_eq(&other.routes.by_name) && own.steering.ptr_eq(&other.steering)
    }
}

impl State {
    pub(crate) fn route(&self, tenant: Tenant, name: &RouteName) -> Option<StoredRoute> {
        match self.routes.by_name.get(&(tenant, name.clone())) {
            Some(row) => Some(StoredRoute::of_row(row)),
            None => self.service_port(tenant, name.port()?),
        }
    }

    fn as_service_port(&self, tenant: Tenant, request: &Request) -> Option<Steer> {
        match &request.change {
            Change::Set(route, _) => {
                let port = route.name.port()?;
                let plain = Options { is_http: route.options.is_http, ..Options::default() };
                if route.tag.is_some() || route.options != plain {
                    return None;
                }

                // A service has one such port, and its settings cannot take a port from another route.
                let key = ServiceKey::new(tenant, &route.service);
                let fits = match self.steering.get(&key).and_then(|row| row.port) {
                    Some(own) => own == port,
                    None => self.is_free(tenant, &route.name),
                };
                let change = if plain.is_http {
                    steering::Change::SetHttpPort(port)
                } else {
                    steering::Change::SetPort(Some(port))
                };
                fits.then(|| Steer { service: route.service.clone(), change })
            }
            // A change of the settings needs the right to the service, which an operator may lack.
            Change::Remove(name) if !request.rights.is_operator => {
                let service = self.service_port(tenant, name.port()?)?.route.service;
                Some(Steer { service, change: steering::Change::SetPort(None) })
            }
            _ => None,
        }
    }

    fn service_port(&self, tenant: Tenant, port: NonZeroU16) -> Option<StoredRoute> {
        let mut rows = self.steering.iter();
        let (key, row) = rows.find(|(key, row)| key.tenant == tenant && row.port == Some(port))?;

        StoredRoute::of_steering(key, row)
    }

    fn service_ports(&self, tenant: Tenant) -> impl Iterator<Item = StoredRoute> {
        let own = self.steering.iter().filter(move |(key, _)| key.tenant == tenant);

        own.filter_map(|(key, row)| StoredRoute::of_steering(key, row))
    }
}
