//! The protection that a route gets from the labels of its own instances.
//!
//! The paths below a route share that protection. The leader records it, so that they do not open while it has no instance.

use super::label::{Labels, Protection};
use crate::ServiceKey;
use crate::state::State;
use model::route::{Host, Path, Route};
use model::{Folded, Tenant};

/// The protection that the instances of a route had when it last had any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectedTarget {
    /// The path of the route.
    pub path: Path,
    /// Its service; empty if the reader may not read it.
    pub service: Folded,
    /// The protection, which is never empty.
    pub protection: Protection,
}

impl State {
    /// The protection of the oldest protected instance that a route selects, or the recorded one if it selects none.
    pub(super) fn protection_of_target(&self, tenant: Tenant, route: &Route) -> Protection {
        // The labels of the default port say nothing about a named one.
        if route.options.target_port.is_some() {
            return Protection::default();
        }
        let Some(host) = route.name.host() else { return Protection::default() };

        let key = ServiceKey::new(tenant, &route.service);
        let is_of_route = |it: &&ProtectedTarget| {
            Some(&it.path) == route.name.path() && it.service == key.service
        };
        let recorded = self.recorded_targets(tenant, host).iter().find(is_of_route);
        if recorded.is_none() && !self.labels.protected.contains_key(&key) {
            return Protection::default();
        }

        let mut selected =
            self.instances_of_service(&key).filter(|row| route.selects(row)).peekable();
        if selected.peek().is_none() {
            return recorded.map(|it| it.protection.clone()).unwrap_or_default();
        }

        let protected = selected
            .filter_map(|row| Some((row.created, Labels::of_instance(row).protection_at(host)?)));
        protected.min().map(|(_, protection)| protection).unwrap_or_default()
    }

    /// What the record of a host should have.
    pub(super) fn protected_targets(&self, tenant: Tenant, host: &Host) -> Vec<ProtectedTarget> {
        let mut targets = Vec::new();

        for route in self.routes.of_host(tenant, host) {
            let protection = self.protection_of_target(tenant, route);
            if !protection.is_empty() {
                let path = route.name.path().cloned().unwrap_or_default();
                targets.push(ProtectedTarget { path, service: route.service.fold(), protection });
            }
        }
        targets
    }

    pub(super) fn recorded_targets(&self, tenant: Tenant, host: &Host) -> &[ProtectedTarget] {
        self.record_of(tenant, host).map_or(&[], |record| &record.protected_targets)
    }

    /// The hosts with a route to a service that has a protected instance.
    pub(super) fn hosts_with_protected_targets(&self) -> impl Iterator<Item = (Tenant, Host)> {
        self.labels.protected.keys().flat_map(|key| {
            self.routes
                .of_service(key)
                .filter_map(|route| Some((key.tenant, route.name.host()?.clone())))
        })
    }
}
