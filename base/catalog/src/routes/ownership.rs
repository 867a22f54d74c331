//! Which rights a change of the routes needs besides `service:write` on its target.
//!
//! | the change | also needs |
//! |---|---|
//! | another tag or other options | nothing |
//! | another service, a further path, a removal | the owner of the host, or the service of the port |
//! | the first route of a host or port | each service whose labels serve it, or did so in the last ten minutes |
//! | a new owner in a domain with a rule | that the rule lists the service |
//! | a new owner of a wildcard | a rule that lists the service |
//! | a rule | `operator:write`, which also replaces all of the above |
//!
//! A command states the [`Rights`] of its author. `acl/permit` checks that the token has them, and `apply` that they
//! suffice. So neither a racing writer nor the incomplete view of a client agent can change the decision.

use super::{Change, Rights};
use crate::state::State;
use crate::{IfCached, Interest, View};
use model::route::{Host, Route, RouteName};
use model::{Folded, Tenant, Timestamp};
use std::collections::BTreeSet;

/// A right that a change needs, with the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Requirement {
    /// `service:write` on this service, which owns the host or port.
    Owner(Folded),
    /// `service:write` on this service, whose labels serve the host or port, or did so recently.
    Label(Folded),
    /// `operator:write`, because no rule allows the service a wildcard.
    Wildcard,
    /// `operator:write`, because the rule for this domain does not list the service.
    Domain(Host),
    /// `operator:write`, because the change is one of a rule.
    Rule,
}

impl Requirement {
    /// The service whose right meets it; `None` if only an operator does.
    pub fn service(&self) -> Option<&Folded> {
        match self {
            Requirement::Owner(service) | Requirement::Label(service) => Some(service),
            Requirement::Wildcard | Requirement::Domain(_) | Requirement::Rule => None,
        }
    }
}

impl Rights {
    /// The rights of an operator, with which the cluster also acts by itself.
    pub const OPERATOR: Rights = Rights { is_operator: true, services: Vec::new() };

    /// Whether they meet a requirement.
    pub fn meet(&self, requirement: &Requirement) -> bool {
        self.is_operator || requirement.service().is_some_and(|it| self.services.contains(it))
    }
}

impl View {
    /// What a change needs at the time `now`. Only the view of a server has all rows that this depends on.
    pub fn requirements(
        &self,
        tenant: Tenant,
        change: &Change,
        now: Timestamp,
    ) -> IfCached<Vec<Requirement>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let mut requirements = state.requirements(tenant, change, now);

        // The ends of labels are stored only once a cluster uses routes, so the history protects against its first
        // routes. `apply` must not read the history, whose reach can differ between versions.
        if let Change::Set(route, _) = change
            && state.is_free(tenant, &route.name)
        {
            let services = state.labelled_in_history(tenant, &route.name.root(), now);
            for requirement in of_labels(route, services) {
                if !requirements.contains(&requirement) {
                    requirements.push(requirement);
                }
            }
        }
        Ok(requirements)
    }
}

impl State {
    pub(crate) fn requirements(
        &self,
        tenant: Tenant,
        change: &Change,
        now: Timestamp,
    ) -> Vec<Requirement> {
        match change {
            Change::Set(route, _) => self.requirements_to_set(tenant, route, now),
            Change::Remove(name) if self.route(tenant, name).is_none() => Vec::new(),
            Change::Remove(name) => {
                Vec::from_iter(self.owner(tenant, name).map(Requirement::Owner))
            }
            Change::Allow(..) | Change::Disallow(..) | Change::RemoveRule(_) => {
                vec![Requirement::Rule]
            }
        }
    }

    fn requirements_to_set(
        &self,
        tenant: Tenant,
        route: &Route,
        now: Timestamp,
    ) -> Vec<Requirement> {
        let target = route.service.fold();
        let before = self.route(tenant, &route.name);

        // A service that was given a path deploys without the owner of the host.
        if before.is_some_and(|before| before.route.service.fold() == target) {
            return Vec::new();
        }

        let mut requirements = Vec::new();
        let takes_name = match self.owner(tenant, &route.name) {
            Some(owner) if owner == target => false,
            Some(owner) => {
                requirements.push(Requirement::Owner(owner));
                route.name == route.name.root()
            }
            None => {
                let services = self.recently_labelled(tenant, &route.name.root(), now);
                requirements.extend(of_labels(route, services));
                true
            }
        };

        if takes_name && let Some(host) = route.name.host() {
            requirements.extend(self.requirement_of_domain(tenant, host, &target));
        }
        requirements
    }

    fn requirement_of_domain(
        &self,
        tenant: Tenant,
        host: &Host,
        service: &Folded,
    ) -> Option<Requirement> {
        match self.routes.rule_for(tenant, host) {
            Some(rule) if rule.services.contains(service) => None,
            Some(rule) => Some(Requirement::Domain(rule.domain.clone())),
            None if host.is_wildcard() => Some(Requirement::Wildcard),
            None => None,
        }
    }

    /// The service that owns the host or port of a name.
    fn owner(&self, tenant: Tenant, name: &RouteName) -> Option<Folded> {
        match name.host() {
            Some(host) => Some(self.routes.owners.get(&(tenant, host.clone()))?.0.fold()),
            None => Some(self.route(tenant, name)?.route.service.fold()),
        }
    }

    /// Whether the host or port of a name has no route.
    pub(crate) fn is_free(&self, tenant: Tenant, name: &RouteName) -> bool {
        self.owner(tenant, name).is_none()
    }
}

/// The right to the route's own service is checked for every route, so it is not repeated here.
fn of_labels(route: &Route, mut services: BTreeSet<Folded>) -> impl Iterator<Item = Requirement> {
    services.remove(&route.service.fold());

    services.into_iter().map(Requirement::Label)
}
