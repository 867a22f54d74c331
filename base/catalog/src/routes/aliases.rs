//! Aliases: further names of a host.
//!
//! An alias has a copy of each route of its host, which `apply` keeps up to date. So it has an owner, orders a certificate
//! and keeps labels away just as any host does, and a load balancer of 0.3 serves it too.

use crate::state::{State, Tx};
use crate::{IfCached, Interest, View};
use model::Tenant;
use model::route::{Host, Route, RouteName};
use std::collections::BTreeSet;

/// Why the aliases of a host forbid a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AliasConflict {
    /// The change concerns an alias, which only follows its host.
    Taken {
        /// The alias.
        alias: Host,
        /// Its host.
        of: Host,
    },
    /// This new alias has paths or aliases of its own, which would be lost.
    OwnSite(Host),
}

impl View {
    /// Why aliases keep a route from being written.
    pub fn alias_conflict(&self, tenant: Tenant, route: &Route) -> IfCached<Option<AliasConflict>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().alias_conflict(tenant, route))
    }
}

impl State {
    /// The aliases of the host of a name.
    pub(crate) fn aliases(&self, tenant: Tenant, name: &RouteName) -> BTreeSet<Host> {
        let root = self.routes.by_name.get(&(tenant, name.root()));

        root.map(|root| root.options.site.aliases.clone()).unwrap_or_default()
    }

    /// The host of which this host is an alias.
    pub(crate) fn main_host(&self, tenant: Tenant, host: &Host) -> Option<&Host> {
        self.routes.by_name.get(&(tenant, host.clone().into()))?.alias_of.as_ref()
    }

    pub(crate) fn alias_conflict(&self, tenant: Tenant, route: &Route) -> Option<AliasConflict> {
        let host = route.name.host()?;
        if let Some(of) = self.main_host(tenant, host) {
            return Some(AliasConflict::Taken { alias: host.clone(), of: of.clone() });
        }

        // A plain route gives way, so that a second route for `www` becomes an alias without an outage.
        let is_site =
            |own: &Route| own.name.parent().is_some() || !own.options.site.aliases.is_empty();

        for alias in &route.options.site.aliases {
            match self.main_host(tenant, alias) {
                Some(of) if of == host => {}
                Some(of) => {
                    return Some(AliasConflict::Taken { alias: alias.clone(), of: of.clone() });
                }
                None if self.routes.of_host(tenant, alias).any(|own| is_site(own)) => {
                    return Some(AliasConflict::OwnSite(alias.clone()));
                }
                None => {}
            }
        }
        None
    }
}

impl Tx<'_> {
    /// Brings the copies up to date after the route `name` was written or removed. Its host had the aliases `before`.
    pub(crate) fn copy_to_aliases(&mut self, name: &RouteName, before: &BTreeSet<Host>) {
        let RouteName::Host(host, path) = name else { return };
        let aliases = self.state.aliases(self.tenant, name);

        for alias in before.difference(&aliases) {
            let copies = self.state.routes.of_host(self.tenant, alias);
            for copy in Vec::from_iter(copies.map(|copy| copy.name.clone())) {
                self.write_route_row(copy, None);
            }
            self.release_host(alias);
        }

        let changed = self.state.routes.by_name.get(&(self.tenant, name.clone())).cloned();
        for alias in &aliases {
            let originals = match &changed {
                None => {
                    self.write_route_row(RouteName::Host(alias.clone(), path.clone()), None);
                    continue;
                }
                Some(route) if before.contains(alias) => vec![route.clone()],
                Some(_) => self.state.routes.of_host(self.tenant, host).cloned().collect(),
            };

            for original in originals {
                let copy = original.for_alias(alias);
                self.follow_owner(&copy);
                self.write_route_row(copy.name.clone(), Some(copy));
            }
        }
    }
}
