//! Finds the sites that differ between two views, at a cost that depends only on the difference.

use crate::{ServiceKey, View, changed_keys};
use model::Tenant;
use model::route::{Host, RouteName};
use std::collections::BTreeSet;

/// What a reader of the table of names must read again.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangedSites {
    /// The hosts and ports whose entries, holds or instances can differ.
    pub roots: BTreeSet<RouteName>,
    /// The services whose instances, checks, weights or drains differ, also those without a route.
    pub services: BTreeSet<ServiceKey>,
}

impl View {
    /// The sites that can differ from those in `before`; `None` if any can.
    pub fn changed_sites(&self, tenant: Tenant, before: &View) -> Option<ChangedSites> {
        if !self.has_surroundings_of(before) {
            return None;
        }

        let old = before.state();
        let new = self.state();
        let names = changed_keys(&old.routes.by_name, &new.routes.by_name)
            .chain(changed_keys(&old.routes.records, &new.routes.records))
            .chain(changed_keys(&old.labels.by_name, &new.labels.by_name));
        let mut roots = BTreeSet::from_iter(of_tenant(tenant, names).map(RouteName::root));

        let owned = changed_keys(&old.routes.owners, &new.routes.owners);
        roots.extend(of_tenant(tenant, owned).cloned().map(RouteName::from));

        let services = changed_keys(&old.services, &new.services)
            .chain(changed_keys(&old.steering, &new.steering));
        let services = BTreeSet::from_iter(services.filter(|it| it.tenant == tenant).cloned());
        for service in &services {
            roots.extend(new.routes.of_service(service).map(|route| route.name.root()));

            let ports = [old, new].map(|state| state.unmoved_service_port(service));
            roots.extend(ports.into_iter().flatten().map(|stored| stored.route.name));
        }

        // An alias also has what its host gets from labels, which changes none of its own rows.
        let aliases = Vec::from_iter(roots.iter().flat_map(|root| new.aliases(tenant, root)));
        roots.extend(aliases.into_iter().map(RouteName::from));

        // The hosts below a wildcard depend on it, and no index lists them.
        let has_wildcard = roots.iter().filter_map(RouteName::host).any(Host::is_wildcard);
        (!has_wildcard).then_some(ChangedSites { roots, services })
    }

    /// Whether everything is the same that many sites depend on.
    fn has_surroundings_of(&self, other: &View) -> bool {
        let own = self.state();
        let other = other.state();

        // A reader that may see further nodes gets their instances without a change of any service's indexes.
        own.nodes.ptr_eq(&other.nodes)
            && own.routes.rules.ptr_eq(&other.routes.rules)
            && own.lone_tasks.has_checks_of(&other.lone_tasks)
            && own.acl.enabled == other.acl.enabled
            && own.tables.names == other.tables.names
            && own.tables.service_ports == other.tables.service_ports
            && own.tables.restored == other.tables.restored
    }
}

fn of_tenant<'k, T: 'k>(
    tenant: Tenant,
    keys: impl Iterator<Item = &'k (Tenant, T)>,
) -> impl Iterator<Item = &'k T> {
    keys.filter(move |(of, _)| *of == tenant).map(|(_, name)| name)
}
