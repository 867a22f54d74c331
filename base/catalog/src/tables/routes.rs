//! The tables of routes, of the owners of hosts, and of the rules for domains. `routes` has the lookups.
//!
//! They belong to the interest in all services. So a load balancer gets a route in the same step
//! as the instances.

use super::rows::{Name, Rows, Touch, Visible, replace, stored_in};
use crate::acl::{Access, Resource};
use crate::names::{Exposure, NameRecord};
use crate::replica::Readable;
use crate::routes::{Batch, Change, DomainRule, HostOwner, MAX_EXEMPT_LABELS, Request, Rights};
use crate::routes::{MAX_DOMAIN_RULES, MAX_ROUTES, MAX_ROUTES_OF_SERVICE, MAX_SERVICES_OF_DOMAIN};
use crate::state::{State, Tx};
use crate::steering::{self, Steer};
use crate::{Interest, Reply, ServiceKey, Watch};
use imbl::{OrdMap, OrdSet};
use model::route::{Host, Route, RouteName};
use model::{Folded, Index, Row, ServiceName, Tenant};
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;

/// The rows of all tables in this file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tables {
    pub by_name: OrdMap<(Tenant, RouteName), Arc<Row<Route>>>,
    by_service: OrdMap<ServiceKey, OrdSet<RouteName>>,
    pub owners: OrdMap<(Tenant, Host), Arc<Row<HostOwner>>>,
    pub rules: OrdMap<(Tenant, Host), Arc<Row<DomainRule>>>,
    pub records: OrdMap<(Tenant, RouteName), Arc<Row<NameRecord>>>,
}

/// The routes by name; maintains their index by service.
pub(crate) struct Routes;

/// The owner of each host that has a route.
pub(crate) struct HostOwners;

/// The operator's rules, by domain.
pub(crate) struct DomainRules;

impl Rows for Routes {
    stored_in!(routes.by_name: (Tenant, RouteName) => Arc<Row<Route>>);
    const COUNTED: Option<&'static str> = Some("routes");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    const TOUCH: Touch<Self> = |to, (tenant, _), old, new| {
        for row in old.iter().chain(new) {
            to.touch(Watch::Service(ServiceKey::new(*tenant, &row.service)));
        }
    };
    const VISIBLE: Visible<Self> = |by, _, _| may_know_names(by);
    const REDACT: fn(Readable, &mut Self::Row) = |by, row| {
        if !may_read(by, row.service.as_str()) {
            Arc::make_mut(row).claim = row.hidden();
        }
    };
    const NAME: Name<Self> = |(_, name)| Some(format!("route/{name}"));

    fn put(state: &mut State, key: &Self::Key, row: Option<Self::Row>) {
        let (tenant, name) = key;
        let tables = Arc::make_mut(&mut state.routes);

        if let Some(old) = replace(&mut tables.by_name, key, row.clone()) {
            let service = ServiceKey::new(*tenant, &old.service);
            let names = tables.by_service.entry(service.clone()).or_default();
            names.remove(name);
            if names.is_empty() {
                tables.by_service.remove(&service);
            }
        }
        if let Some(new) = row {
            let service = ServiceKey::new(*tenant, &new.service);
            tables.by_service.entry(service).or_default().insert(name.clone());
        }
    }

    fn weight((_, name): &Self::Key, row: Option<&Self::Row>) -> u64 {
        let host = name.host().map_or(0, |host| host.as_str().len());
        let path = name.path().map_or(0, |path| path.as_str().len());
        let of_site = row.map(|row| &row.options.site).map_or(0, |site| {
            64 * (site.aliases.len() + site.networks.len())
                + site.page.as_ref().map_or(0, |it| it.len())
        });

        (128 + host + path + of_site) as u64
    }
}

impl Rows for HostOwners {
    stored_in!(routes.owners: (Tenant, Host) => Arc<Row<HostOwner>>);
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    const VISIBLE: Visible<Self> = |by, _, _| may_know_names(by);
    const REDACT: fn(Readable, &mut Self::Row) = |by, row| {
        if !may_read(by, row.0.as_str()) {
            Arc::make_mut(row).claim = HostOwner(ServiceName::default());
        }
    };

    fn put(state: &mut State, key: &Self::Key, row: Option<Self::Row>) {
        replace(&mut Arc::make_mut(&mut state.routes).owners, key, row);
    }
}

impl Rows for DomainRules {
    stored_in!(routes.rules: (Tenant, Host) => Arc<Row<DomainRule>>);
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    const VISIBLE: Visible<Self> = |by, _, _| may_know_names(by) || is_operator(by);
    const REDACT: fn(Readable, &mut Self::Row) = |by, row| {
        if !is_operator(by) {
            Arc::make_mut(row).claim.retain_services(|service| may_read(by, service));
        }
    };
    const NAME: Name<Self> = |(_, domain)| Some(format!("domain/{domain}"));

    fn put(state: &mut State, key: &Self::Key, row: Option<Self::Row>) {
        replace(&mut Arc::make_mut(&mut state.routes).rules, key, row);
    }

    fn weight(_: &Self::Key, row: Option<&Self::Row>) -> u64 {
        let services = row.into_iter().flat_map(|row| &row.services);
        let exempt = row.into_iter().flat_map(|row| &row.exempt);

        let names = exempt.flat_map(|(service, host)| [service.as_str(), host.as_str()]);
        names.chain(services.map(Folded::as_str)).map(|name| 32 + name.len() as u64).sum()
    }
}

/// An agent that may read any service can run a load balancer, which must not give a taken name to that service's labels.
pub(super) fn may_know_names(by: Readable) -> bool {
    by.any(|permissions| permissions.allows_any(Resource::Service, Access::Read))
}

pub(super) fn may_read(by: Readable, service: &str) -> bool {
    by.any(|permissions| permissions.service_read(service))
}

fn is_operator(by: Readable) -> bool {
    by.any(|permissions| permissions.operator_read())
}

impl Tables {
    /// The routes of a host, by path.
    pub fn of_host<'t>(
        &'t self,
        tenant: Tenant,
        host: &Host,
    ) -> impl Iterator<Item = &'t Arc<Row<Route>>> + use<'t> {
        let host = host.clone();
        let rows = self.by_name.range((tenant, RouteName::from(host.clone()))..);

        rows.take_while(move |((of, name), _)| *of == tenant && name.host() == Some(&host))
            .map(|(_, row)| row)
    }

    /// The routes of a service, by name.
    pub fn of_service(&self, key: &ServiceKey) -> impl Iterator<Item = &Arc<Row<Route>>> {
        let names = self.by_service.get(key).into_iter().flatten();

        names.filter_map(|name| self.by_name.get(&(key.tenant, name.clone())))
    }

    /// The routes of a service that are ports, without looking at its hosts.
    pub fn ports_of_service<'t>(
        &'t self,
        key: &ServiceKey,
    ) -> impl Iterator<Item = &'t Route> + use<'t> {
        let tenant = key.tenant;
        let names = self.by_service.get(key).into_iter();
        let ports = names.flat_map(|names| names.range(RouteName::Port(NonZeroU16::MIN)..));

        ports.filter_map(move |name| Some(&self.by_name.get(&(tenant, name.clone()))?.claim))
    }

    /// The rule for the longest domain decides alone, so that an operator can give a subdomain to another team.
    pub fn rule_for(&self, tenant: Tenant, host: &Host) -> Option<&DomainRule> {
        host.domains().find_map(|domain| Some(&self.rules.get(&(tenant, domain))?.claim))
    }

    /// Whether writing a route stays within the limits. The copies for aliases count as routes.
    pub fn has_room_for(&self, tenant: Tenant, route: &Route) -> bool {
        let before = self.by_name.get(&(tenant, route.name.clone()));
        let root = self.by_name.get(&(tenant, route.name.root()));
        let old_aliases = root.map_or(0, |root| root.options.site.aliases.len());

        let copies = match route.name.host() {
            Some(host) if route.name.parent().is_none() => {
                match route.options.site.aliases.len().saturating_sub(old_aliases) {
                    0 => 0,
                    added => added * self.of_host(tenant, host).count().max(1),
                }
            }
            _ if before.is_none() => old_aliases,
            _ => 0,
        };

        let own = self.by_service.get(&ServiceKey::new(tenant, &route.service));
        let fits_service = own.is_none_or(|own| {
            let added = copies + usize::from(!own.contains(&route.name));
            added == 0 || own.len() + added <= MAX_ROUTES_OF_SERVICE
        });
        let added = copies + usize::from(before.is_none());

        fits_service && (added == 0 || self.by_name.len() + added <= MAX_ROUTES)
    }
}

impl Tx<'_> {
    /// Changes the routes, if the rights of the author suffice for the state as it is now.
    pub fn change_routes(&mut self, Request { change, rights }: Request) -> Reply {
        let may_leave_password = self.state.may_drop_password(self.tenant, &change);

        let reply = self.change_with_rights(change, &rights);
        if may_leave_password {
            self.drop_unused_passwords();
        }
        reply
    }

    fn change_with_rights(&mut self, change: Change, rights: &Rights) -> Reply {
        let requirements = self.state.requirements(self.tenant, &change, self.time);
        if !requirements.iter().all(|requirement| rights.meet(requirement)) {
            return Reply::ConditionFailed;
        }

        match change {
            Change::Set(..) if change.needs_kept_names() && !self.state.keeps_names() => {
                Reply::ConditionFailed
            }
            Change::Set(route, unchanged) => self.set_route(route, unchanged),
            Change::Remove(name) => self.remove_route(&name),
            Change::Batch(batch) => {
                let kept = self.before.len();
                let tables = self.state.tables;
                let reply = self.change_each(batch, rights);

                if reply != Reply::Done {
                    self.roll_back(kept, tables);
                }
                reply
            }
            Change::Allow(domain, added) => {
                let before = self.allowed_in(&domain).unwrap_or_default();
                self.set_domain_rule(domain, Some(&before | &added))
            }
            Change::Disallow(domain, removed) => {
                let left = self.allowed_in(&domain).map(|before| &before - &removed);
                self.set_domain_rule(domain, left)
            }
            Change::RemoveRule(domain) => self.set_domain_rule(domain, None),
            Change::Hand(name, services) => self.hand_over(name, services),
            Change::TakeBack(name, services) => {
                self.take_back(&name, &services);
                Reply::Done
            }
            Change::Hold(name, holds, targets) => {
                self.set_holds(&name, holds, targets);
                Reply::Done
            }
            Change::KeepNames => {
                self.keep_names();
                Reply::Done
            }
            Change::MoveServicePorts => {
                self.move_service_ports();
                Reply::Done
            }
        }
    }

    /// Stops at the first step that fails.
    fn change_each(
        &mut self,
        Batch { steps, passwords, unchanged }: Batch,
        rights: &Rights,
    ) -> Reply {
        if self.state.tables.routes != unchanged || !self.state.can_keep_names() {
            return Reply::ConditionFailed;
        }
        self.keep_names();

        let mut may_leave_password = !passwords.is_empty();
        for users in passwords {
            self.store_password(users);
        }

        for step in steps {
            let request = Request { change: step.into(), rights: rights.clone() };
            may_leave_password |= self.state.may_drop_password(self.tenant, &request.change);

            let reply = match self.state.as_service_port(self.tenant, &request) {
                Some(steer) => self.steer(steer),
                None => self.change_with_rights(request.change, rights),
            };
            if reply != Reply::Done {
                return Reply::ConditionFailed;
            }
        }

        if may_leave_password {
            self.drop_unused_passwords();
        }
        Reply::Done
    }

    fn allowed_in(&self, domain: &Host) -> Option<BTreeSet<Folded>> {
        let rule = self.state.routes.rules.get(&(self.tenant, domain.clone()))?;

        Some(rule.services.clone())
    }

    /// Writes or removes a rule. Labels that work keep their hosts, as routes do.
    fn set_domain_rule(&mut self, domain: Host, services: Option<BTreeSet<Folded>>) -> Reply {
        if self.allowed_in(&domain) == services {
            return Reply::Done;
        }

        let tables = &self.state.routes;
        let is_new = !tables.rules.contains_key(&(self.tenant, domain.clone()));
        let is_table_full = is_new && tables.rules.len() >= MAX_DOMAIN_RULES;
        if is_table_full || services.as_ref().is_some_and(|it| it.len() > MAX_SERVICES_OF_DOMAIN) {
            return Reply::ConditionFailed;
        }

        let is_removed = services.is_none();
        let mut deciding = match services {
            Some(services) => {
                Some(DomainRule { domain: domain.clone(), services, exempt: BTreeSet::new() })
            }
            // The hosts fall to the rule above, if there is one.
            None => {
                let parent = domain.domains().nth(1);
                parent.and_then(|parent| tables.rule_for(self.tenant, &parent)).cloned()
            }
        };

        if let Some(rule) = &mut deciding {
            let mut labels = self.working_labels(&domain);
            labels.retain(|(service, _)| !self.state.lists(rule, service));
            rule.exempt.append(&mut labels);
            if rule.exempt.len() > MAX_EXEMPT_LABELS {
                return Reply::ConditionFailed;
            }
        }

        if is_removed {
            self.write::<DomainRules>(&(self.tenant, domain), None);
        }
        if let Some(rule) = deciding {
            self.write_domain_rule(rule);
        }
        self.routes_changed();
        Reply::Done
    }

    /// The labels that the rules admit now, of those for which a rule for this domain decides or would decide.
    fn working_labels(&self, domain: &Host) -> BTreeSet<(Folded, Host)> {
        let mut labels = self.state.recent_labels_in(self.tenant, domain, self.time);

        labels.retain(|(service, host)| match self.state.routes.rule_for(self.tenant, host) {
            Some(rule) if rule.domain.as_str().len() > domain.as_str().len() => false,
            Some(rule) => self.state.rule_admits_label(rule, service, host),
            None => true,
        });

        // A label that asks for another's host does not work, and must not get that host later.
        labels.retain(|(service, host)| {
            let holds = self.state.recorded_holds(self.tenant, host);
            holds.is_empty() || holds.iter().any(|hold| hold.label.service == *service)
        });
        labels
    }

    fn write_domain_rule(&mut self, rule: DomainRule) {
        let key = (self.tenant, rule.domain.clone());
        let old = DomainRules::get(self.state, &key);

        if old.as_ref().is_none_or(|old| old.claim != rule) {
            let row = Arc::new(self.row(rule, old.as_deref()));
            self.replace::<DomainRules>(&key, old, Some(row));
        }
    }

    fn set_route(&mut self, mut route: Route, unchanged: Option<Index>) -> Reply {
        // The site can have changed since the author has read it.
        if self.state.keeps_names() {
            route = self.state.effective(self.tenant, &route);
        }

        let before = self.state.route(self.tenant, &route.name);
        if before.as_ref().is_some_and(|before| before.route == route) {
            return Reply::Done;
        }

        // The leader goes back with an operator's rights, so a watch must lead to exactly the route that it replaces.
        let way_back = route
            .watch
            .as_ref()
            .filter(|it| it.verdict.is_none())
            .map(|it| route.switched_to(&it.from));
        if way_back.is_some_and(|back| before.as_ref().is_none_or(|before| before.route != back)) {
            return Reply::ConditionFailed;
        }

        let modified = before.as_ref().map_or(Index(0), |before| before.modified);
        if unchanged.is_some_and(|index| index != modified)
            || route.is_service_port
            || route.alias_of.is_some()
            || route.validate().is_err()
            || self.state.lacks_password(self.tenant, &route)
            || self.state.alias_conflict(self.tenant, &route).is_some()
            || !self.state.routes.has_room_for(self.tenant, &route)
        {
            return Reply::ConditionFailed;
        }

        // A switch of the tag must not cost more because the host has many paths.
        let keeps_exposure =
            before.as_ref().is_some_and(|it| Exposure::of(&it.route) == Exposure::of(&route));
        let mut followers = match route.name.host() {
            Some(host) if !keeps_exposure => self.followers_of(host),
            _ => Vec::new(),
        };
        followers.retain(|follower| follower.route.name != route.name);

        // The route replaces the service port, which must not be served beside it.
        if let Some(before) = before.filter(|before| before.is_service_port) {
            self.release_service_port(before.route.service);
        }
        self.follow_owner(&route);
        if route.options.is_https || route.options.target_port.is_some() {
            self.state.tables.sites = self.index;
        }

        self.write_route(route.name.clone(), Some(route));
        self.follow_sites(followers);
        Reply::Done
    }

    /// Writes or removes a route, and its copies for aliases.
    pub(crate) fn write_route(&mut self, name: RouteName, route: Option<Route>) {
        let aliases = self.state.aliases(self.tenant, &name);

        self.write_route_row(name.clone(), route);
        self.copy_to_aliases(&name, &aliases);
    }

    pub(crate) fn write_route_row(&mut self, name: RouteName, route: Option<Route>) {
        let key = (self.tenant, name);
        let old = Routes::get(self.state, &key);
        let row = route.map(|route| Arc::new(self.row(route, old.as_deref())));

        // The history of a service includes its routes.
        for version in old.iter().chain(&row) {
            self.touched.touch(Watch::Service(ServiceKey::new(self.tenant, &version.service)));
        }
        self.replace::<Routes>(&key, old, row);
        self.routes_changed();
    }

    /// The route without a path makes its service the owner. The first route with a path does so only on a free host.
    pub(crate) fn follow_owner(&mut self, route: &Route) {
        let RouteName::Host(host, path) = &route.name else { return };
        let key = (self.tenant, host.clone());
        let owner = match self.state.site_owner(self.tenant, host) {
            Some(owner) if self.state.keeps_names() && !path.is_root() => {
                HostOwner(owner.as_str().into())
            }
            _ => HostOwner(route.service.clone()),
        };

        let old = HostOwners::get(self.state, &key);
        if old.as_ref().is_none_or(|old| path.is_root() && old.claim != owner) {
            let row = Arc::new(self.row(owner, old.as_deref()));
            self.replace::<HostOwners>(&key, old, Some(row));
        }
    }

    fn remove_route(&mut self, name: &RouteName) -> Reply {
        let Some(before) = self.state.route(self.tenant, name) else { return Reply::Done };
        if before.route.alias_of.is_some() {
            return Reply::ConditionFailed;
        }
        if before.is_service_port {
            self.release_service_port(before.route.service);
            return Reply::Done;
        }

        self.write_route(name.clone(), None);
        if let Some(host) = name.host()
            && self.state.routes.of_host(self.tenant, host).next().is_none()
        {
            self.release_host(host);
        }
        Reply::Done
    }

    pub(crate) fn release_host(&mut self, host: &Host) {
        self.write::<HostOwners>(&(self.tenant, host.clone()), None);
    }

    fn release_service_port(&mut self, service: ServiceName) {
        self.steer(Steer { service, change: steering::Change::SetPort(None) });
    }

    pub(crate) fn routes_changed(&mut self) {
        self.state.tables.routes = self.index;
        self.touched.touch(Watch::Services(self.tenant));
        self.touched.touch(Watch::Sites(self.tenant));
    }
}
