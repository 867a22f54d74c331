//! Routes: which service a host name or a port leads to, and who may change that.
//!
//! Each is a row of `tables/routes`. `ownership` has the rules for changes. `aliases`, `passwords` and `service_ports`
//! have what is particular to those. Decision 0096.

mod aliases;
mod ownership;
mod passwords;
mod service_ports;

pub use aliases::AliasConflict;
pub use ownership::Requirement;
pub use passwords::fingerprint_of;

use crate::names::{Hold, ProtectedTarget};
use crate::state::State;
use crate::{Command, IfCached, Interest, ServiceKey, View};
use model::route::{Host, Route, RouteName, SiteOptions, SwitchWatch, Users};
use model::{Folded, Index, Nanos, Row, ServiceName, Tenant};
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;

/// The most routes in all.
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

/// A route as readers see it. That of a path has what it inherits from its site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRoute {
    /// The route.
    pub route: Route,
    /// The entry that wrote it last.
    pub modified: Index,
    /// Whether it is the service's plain service port, which its instances also carry in `steered`.
    pub is_service_port: bool,
    /// The watch of its last switch.
    pub watch: Option<Box<SwitchWatch>>,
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
    /// The services, or prefixes such as `pr-*`. Without any, the domain is left to operators.
    pub services: BTreeSet<Folded>,
    /// The hosts that the labels of other services had before the rule applied to them, by service.
    pub exempt: BTreeSet<(Folded, Host)>,
}

impl DomainRule {
    /// Whether it lists a service, by its name or by a prefix.
    pub fn lists(&self, service: &Folded) -> bool {
        let mut prefixes = self.services.iter().filter_map(|it| it.as_str().strip_suffix('*'));

        self.services.contains(service) || prefixes.any(|it| service.as_str().starts_with(it))
    }

    /// Whether a label of a service may have a host for which this rule decides.
    pub fn admits_label(&self, service: &Folded, host: &Host) -> bool {
        self.lists(service) || self.is_exempt(service, host)
    }

    fn is_exempt(&self, service: &Folded, host: &Host) -> bool {
        self.exempt.contains(&(service.clone(), host.clone()))
    }

    /// Removes every mention of the other services. Prefixes stay, because they can match a service that is kept.
    pub(crate) fn retain_services(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.services
            .retain(|service| service.as_str().ends_with('*') || is_kept(service.as_str()));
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
#[expect(clippy::large_enum_variant, reason = "a command has it in a box")]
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
    /// Lets services serve a path of another service's host. The condition fails if the host has no owner.
    Hand(RouteName, BTreeSet<Folded>),
    /// Undoes that.
    TakeBack(RouteName, BTreeSet<Folded>),
    /// Records which labels hold a port or the names of a host, and which protect its routes. The leader sends this and
    /// the next two.
    Hold(RouteName, Vec<Hold>, Vec<ProtectedTarget>),
    /// From here on the records of holds are complete, and paths follow their sites.
    KeepNames,
    /// Moves the service ports from the settings of their services into the table of routes.
    MoveServicePorts,
    /// Makes all these changes, or none.
    Batch(Batch),
}

/// Several changes of routes. Each needs the rights that it would need alone, after those before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// In their order.
    pub steps: Vec<Step>,
    /// The password files that the routes may name besides the stored ones. One that no route names is dropped.
    pub passwords: Vec<Users>,
    /// The condition fails unless the table of routes was last changed at this index.
    pub unchanged: Index,
}

/// A change in a [`Batch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Writes a route.
    Set(Box<Route>),
    /// Removes a route, if it exists.
    Remove(RouteName),
}

impl From<Step> for Change {
    fn from(step: Step) -> Change {
        match step {
            Step::Set(route) => Change::Set(*route, None),
            Step::Remove(name) => Change::Remove(name),
        }
    }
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
    /// Whether only servers that [keep names](View::keeps_names) can apply it.
    pub fn needs_kept_names(&self) -> bool {
        match self {
            Change::Set(Route { options, watch, .. }, _) => {
                watch.is_some()
                    || !options.exceptions.is_empty()
                    || options.never_ejects
                    || options.is_grpc
                    || options.site != SiteOptions::default()
            }
            Change::Remove(_)
            | Change::Allow(..)
            | Change::Disallow(..)
            | Change::RemoveRule(_) => false,
            Change::Hand(..)
            | Change::TakeBack(..)
            | Change::Hold(..)
            | Change::KeepNames
            | Change::MoveServicePorts
            | Change::Batch(_) => true,
        }
    }

    /// The command by which an operator makes this change.
    pub fn by_operator(self) -> Command {
        Command::Route(Box::new(Request { change: self, rights: Rights::OPERATOR }))
    }
}

impl StoredRoute {
    fn of_row(row: &Arc<Row<Route>>) -> StoredRoute {
        // A route that is read, changed and written again must compare equal to one that a user has typed.
        let mut route = Route { is_service_port: false, ..row.claim.clone() };
        let watch = route.watch.take();

        StoredRoute { route, modified: row.modified, is_service_port: row.is_service_port, watch }
    }
}

/// All lookups need [`Interest::Services`], and their results change with [`Watch::Services`](crate::Watch::Services).
impl View {
    /// All routes, by name.
    pub fn routes(&self, tenant: Tenant) -> IfCached<Vec<StoredRoute>> {
        let ports = self.routes_of_ports(tenant)?;

        let state = self.state();
        let rows = state
            .routes
            .by_name
            .iter()
            .filter(|((of, name), _)| *of == tenant && name.host().is_some());
        Ok(rows.map(|(_, row)| state.as_read(tenant, row)).chain(ports).collect())
    }

    /// The routes with a watch that still runs.
    pub fn watched_routes(&self, tenant: Tenant) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let rows = state.routes.by_name.iter().filter(|((of, _), row)| {
            *of == tenant && row.watch.as_ref().is_some_and(|watch| watch.verdict.is_none())
        });
        Ok(rows.map(|(_, row)| state.as_read(tenant, row)).collect())
    }

    /// The routes of ports, by port.
    pub fn routes_of_ports(&self, tenant: Tenant) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let rows = state.routes.by_name.range((tenant, RouteName::Port(NonZeroU16::MIN))..);
        let own =
            rows.take_while(|((of, _), _)| *of == tenant).map(|(_, row)| StoredRoute::of_row(row));

        let mut routes = Vec::from_iter(own.chain(state.unmoved_service_ports(tenant)));
        routes.sort_by(|one, other| one.route.name.cmp(&other.route.name));
        Ok(routes)
    }

    /// The route with exactly this name.
    pub fn route(&self, tenant: Tenant, name: &RouteName) -> IfCached<Option<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let inheriting = |stored: StoredRoute| StoredRoute {
            route: state.effective(tenant, &stored.route),
            ..stored
        };
        Ok(state.route(tenant, name).map(inheriting))
    }

    /// The routes of exactly this host or wildcard, by path.
    pub fn routes_of_host(&self, tenant: Tenant, host: &Host) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        Ok(state.routes.of_host(tenant, host).map(|row| state.as_read(tenant, row)).collect())
    }

    /// The routes that lead to a service, by name.
    pub fn routes_of_service(&self, key: &ServiceKey) -> IfCached<Vec<StoredRoute>> {
        self.holds(|| Interest::Services(key.tenant))?;

        let state = self.state();
        let mut routes =
            Vec::from_iter(state.routes.of_service(key).map(|row| state.as_read(key.tenant, row)));
        routes.extend(state.unmoved_service_port(key));
        routes.sort_by(|one, other| one.route.name.cmp(&other.route.name));
        Ok(routes)
    }

    /// The owner of exactly this host or wildcard. A host has one as long as it has a route.
    pub fn host_owner(&self, tenant: Tenant, host: &Host) -> IfCached<Option<&HostOwner>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().routes.owners.get(&(tenant, host.clone())).map(|row| &row.claim))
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

    /// The command for a request. A plain route to a port becomes the service port, if the service has none.
    pub fn route_command(&self, tenant: Tenant, request: Request) -> IfCached<Command> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(match self.state().as_service_port(tenant, &request) {
            Some(steer) => Command::Steer(Box::new(steer)),
            None => Command::Route(Box::new(request)),
        })
    }

    /// Whether the routes of ports are certainly the same as in another view.
    pub fn has_routes_of(&self, other: &View) -> bool {
        let own = self.state();
        let other = other.state();

        own.routes.by_name.ptr_eq(&other.routes.by_name) && own.steering.ptr_eq(&other.steering)
    }
}

impl State {
    fn as_read(&self, tenant: Tenant, row: &Arc<Row<Route>>) -> StoredRoute {
        let stored = StoredRoute::of_row(row);

        StoredRoute { route: self.effective(tenant, &stored.route), ..stored }
    }

    /// [`DomainRule::lists`] for `apply`. Servers of 0.3 take a prefix for a name.
    pub(crate) fn lists(&self, rule: &DomainRule, service: &Folded) -> bool {
        if self.keeps_names() { rule.lists(service) } else { rule.services.contains(service) }
    }

    /// [`DomainRule::admits_label`] for `apply`.
    pub(crate) fn rule_admits_label(
        &self,
        rule: &DomainRule,
        service: &Folded,
        host: &Host,
    ) -> bool {
        self.lists(rule, service) || rule.is_exempt(service, host)
    }

    /// A route as it is stored.
    pub(crate) fn route(&self, tenant: Tenant, name: &RouteName) -> Option<StoredRoute> {
        match self.routes.by_name.get(&(tenant, name.clone())) {
            Some(row) => Some(StoredRoute::of_row(row)),
            None if name.port().is_some() => {
                self.unmoved_service_ports(tenant).find(|stored| stored.route.name == *name)
            }
            None => None,
        }
    }
}
