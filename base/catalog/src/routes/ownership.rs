//! Which rights a change of the routes needs besides `service:write` on its target.
//!
//! | the change | also needs |
//! |---|---|
//! | another tag or other options | nothing |
//! | another service, a further path, a removal | the owner of the host, or the service of the port |
//! | a path that was handed to the route's service | nothing |
//! | a path that becomes less strict than its site, a handover | the owner of the host |
//! | the first route of a host or port | each service whose labels hold it, or else the owner of the wildcard above it |
//! | an alias | what a route of that name would need |
//! | a new owner in a domain with a rule | that the rule lists the service |
//! | a new owner of a wildcard | a rule that lists the service |
//! | a rule | `operator:write`, which also replaces all of the above |
//!
//! A command states the [`Rights`] of its author. `acl/permit` checks that the token has them, and `apply` that they
//! suffice. So neither a racing writer nor the incomplete view of a client agent can change the decision.

use super::{Change, Rights};
use crate::names::Exposure;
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
    /// `service:write` on the service that owns the host, or on the service to which it has handed the path.
    OwnerOrGuest {
        /// The owner of the host.
        owner: Folded,
        /// The service of the path.
        guest: Folded,
    },
    /// `service:write` on this service, whose wildcard reserves the host.
    UnderWildcard(Folded),
    /// `operator:write`, because no rule allows the service a wildcard.
    Wildcard,
    /// `operator:write`, because the rule for this domain does not list the service.
    Domain(Host),
    /// `operator:write`, because the change is one of a rule.
    Rule,
}

impl Requirement {
    /// The services of which any one meets it; none if only an operator does.
    pub fn services(&self) -> Vec<&Folded> {
        match self {
            Requirement::Owner(service)
            | Requirement::Label(service)
            | Requirement::UnderWildcard(service) => vec![service],
            Requirement::OwnerOrGuest { owner, guest } => vec![owner, guest],
            Requirement::Wildcard | Requirement::Domain(_) | Requirement::Rule => Vec::new(),
        }
    }
}

impl Rights {
    /// The rights of an operator, with which the cluster also acts by itself.
    pub const OPERATOR: Rights = Rights { is_operator: true, services: Vec::new() };

    /// Whether they meet a requirement.
    pub fn meet(&self, requirement: &Requirement) -> bool {
        self.is_operator || requirement.services().iter().any(|it| self.services.contains(it))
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

        // `apply` cannot know all labels. The leader may not have recorded a hold yet, and ends are stored only once a
        // cluster uses routes. It must not read the history either, whose reach can differ between versions.
        let Change::Set(route, _) = change else { return Ok(requirements) };

        for route in with_aliases(route) {
            if !state.is_free(tenant, &route.name) || state.is_handed_route(tenant, &route) {
                continue;
            }

            let services = state.label_holders_with_history(tenant, &route.name.root(), now);
            for requirement in of_labels(&route, services) {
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
            Change::Set(route, _) => with_aliases(route)
                .flat_map(|it| self.requirements_to_set(tenant, &it, now))
                .collect(),
            // Its steps are checked one by one.
            Change::Batch(_) => Vec::new(),
            Change::Remove(name) => Vec::from_iter(self.requirement_to_remove(tenant, name)),
            Change::Hand(name, _) | Change::TakeBack(name, _) => {
                let owner = name.host().and_then(|host| self.site_owner(tenant, host));
                vec![owner.map_or(Requirement::Rule, Requirement::Owner)]
            }
            Change::Allow(..)
            | Change::Disallow(..)
            | Change::RemoveRule(_)
            | Change::Hold(..)
            | Change::KeepNames
            | Change::MoveServicePorts => vec![Requirement::Rule],
        }
    }

    /// The history knows the labels that ended before a hold was recorded, but not whether they were refused.
    fn label_holders_with_history(
        &self,
        tenant: Tenant,
        root: &RouteName,
        now: Timestamp,
    ) -> BTreeSet<Folded> {
        if self.keeps_names()
            && let Some(host) = root.host()
        {
            let holders = self.label_holders(tenant, host);
            if !holders.is_empty() || self.site_owner(tenant, host).is_some() {
                return holders;
            }
        }

        self.labelled_in_history(tenant, root, now)
    }

    fn requirement_to_remove(&self, tenant: Tenant, name: &RouteName) -> Option<Requirement> {
        let route = self.route(tenant, name)?.route;
        let owner = self.owner(tenant, name)?;

        Some(if self.is_handed_route(tenant, &route) {
            Requirement::OwnerOrGuest { owner, guest: route.service.fold() }
        } else {
            Requirement::Owner(owner)
        })
    }

    fn requirements_to_set(
        &self,
        tenant: Tenant,
        route: &Route,
        now: Timestamp,
    ) -> Vec<Requirement> {
        let target = route.service.fold();
        let before = self.route(tenant, &route.name).map(|before| before.route);

        // A service that was given a path deploys without the owner of the host, but cannot open the owner's site.
        let has_path = before.as_ref().is_some_and(|before| before.service.fold() == target);
        if has_path || self.is_handed_route(tenant, route) {
            let owner = self.owner_to_loosen(tenant, before.as_ref(), route);
            return Vec::from_iter(owner.filter(|owner| *owner != target).map(Requirement::Owner));
        }

        let mut requirements = Vec::new();
        let is_root = route.name.parent().is_none();
        let takes_name = match self.owner(tenant, &route.name) {
            Some(owner) if owner == target => false,
            Some(owner) => {
                requirements.push(Requirement::Owner(owner));
                is_root
            }
            None => {
                requirements.extend(self.requirements_of_first_route(tenant, route, now));

                // A path leaves the host with its labels or its wildcard.
                let keeps_owner =
                    |host| self.keeps_names() && self.site_owner(tenant, host).is_some();
                is_root || !route.name.host().is_some_and(keeps_owner)
            }
        };

        if takes_name && let Some(host) = route.name.host() {
            requirements.extend(self.requirement_of_domain(tenant, host, &target));
        }
        requirements
    }

    /// What the first route of a host or port takes from others.
    fn requirements_of_first_route(
        &self,
        tenant: Tenant,
        route: &Route,
        now: Timestamp,
    ) -> Vec<Requirement> {
        let host = match route.name.host() {
            Some(host) if self.keeps_names() => host,
            _ => {
                let labelled = self.recently_labelled(tenant, &route.name.root(), now);
                return of_labels(route, labelled).collect();
            }
        };

        let holds = self.recorded_holds(tenant, host);
        if !holds.is_empty() {
            return of_labels(route, holds.iter().map(|it| it.label.service.clone()).collect())
                .collect();
        }

        let wildcard = self.reserving_wildcard(tenant, host, &route.service.fold());
        Vec::from_iter(wildcard.map(|(_, owner)| Requirement::UnderWildcard(owner)))
    }

    /// The owner of the host, if a change makes a path less strict than its site in a further way.
    fn owner_to_loosen(
        &self,
        tenant: Tenant,
        before: Option<&Route>,
        route: &Route,
    ) -> Option<Folded> {
        if !self.keeps_names() || route.name.parent().is_none() {
            return None;
        }

        let site = self.exposure_around(tenant, &route.name).unwrap_or_default();
        let old =
            before.map_or(site.clone(), |before| Exposure::of(&self.effective(tenant, before)));
        let new = Exposure::of(&self.effective(tenant, route));
        let was_unprotected = before.is_some_and(|before| before.options.exceptions.is_unprotected);

        // A password of its own replaces that of the site. Whoever has one may change it.
        let has_new_password = route.options.site.password.is_some()
            && before.is_none_or(|before| before.options.site.password.is_none());

        let is_looser = (has_new_password && site.is_guarded)
            || (new.group != old.group && new.reaches_beyond(&site))
            || (old.is_https && site.is_https && !new.is_https)
            || (route.options.exceptions.is_unprotected && !was_unprotected);
        if is_looser { self.site_owner(tenant, route.name.host()?) } else { None }
    }

    /// Whether the owner of the host has handed the route's path to the route's service.
    fn is_handed_route(&self, tenant: Tenant, route: &Route) -> bool {
        let RouteName::Host(host, path) = &route.name else { return false };

        self.is_handed(tenant, host, path.as_str(), &route.service.fold())
    }

    fn requirement_of_domain(
        &self,
        tenant: Tenant,
        host: &Host,
        service: &Folded,
    ) -> Option<Requirement> {
        match self.routes.rule_for(tenant, host) {
            Some(rule) if self.lists(rule, service) => None,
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

/// A route, and its copies for its own aliases.
fn with_aliases(route: &Route) -> impl Iterator<Item = Route> {
    let copies = route.options.site.aliases.iter().map(|alias| route.for_alias(alias));

    std::iter::once(route.clone()).chain(copies)
}

/// The right to the route's own service is checked for every route, so it is not repeated here.
fn of_labels(route: &Route, mut services: BTreeSet<Folded>) -> impl Iterator<Item = Requirement> {
    services.remove(&route.service.fold());

    services.into_iter().map(Requirement::Label)
}
