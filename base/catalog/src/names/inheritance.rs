//! A host is one site: a path shares the group and the HTTPS of whatever would serve it without its route.
//!
//! The row of a path has the inherited values, because load balancers of 0.3 know no inheritance. `apply` rewrites them
//! when the site changes. Rows that 0.3 has written can lack them, so readers add what is missing.

use super::holds::Hold;
use crate::state::State;
use crate::{IfCached, Interest, View};
use model::Tenant;
use model::route::{Group, Host, Route, RouteName};

/// Who can reach a name, and how.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exposure {
    /// The only group whose load balancers serve it.
    pub group: Option<Group>,
    /// Whether port 80 redirects to HTTPS.
    pub is_https: bool,
    /// Whether a route turns some visitors away; see [`model::route::SiteOptions::is_guarded`].
    pub is_guarded: bool,
}

impl Exposure {
    /// That of a route.
    pub fn of(route: &Route) -> Exposure {
        let options = &route.options;

        Exposure {
            group: options.group.clone(),
            is_https: options.is_https,
            is_guarded: options.site.is_guarded(),
        }
    }

    /// That of the labels which get the requests for a path.
    pub(super) fn of_holds(holds: &[Hold], path: &str) -> Option<Exposure> {
        let length = |hold: &Hold| {
            let matching = hold.label.prefixes().into_iter().filter(|it| path.starts_with(it));
            matching.map(str::len).max()
        };
        let longest = holds.iter().filter_map(length).max()?;
        let serving = Vec::from_iter(holds.iter().filter(|hold| length(hold) == Some(longest)));

        // Most labels name the public group only because they must name one.
        let mut groups = serving.iter().map(|hold| hold.label.group.as_str());
        let is_public = groups.clone().any(|group| group == Group::PUBLIC);
        Some(Exposure {
            group: if is_public { None } else { groups.find_map(|group| group.parse().ok()) },
            is_https: serving.iter().any(|hold| hold.label.is_https),
            is_guarded: false,
        })
    }

    /// Whether load balancers serve it that do not serve the other. Groups have no order, so any other group counts.
    pub fn reaches_beyond(&self, other: &Exposure) -> bool {
        let is_private = other.group.as_ref().is_some_and(|it| it.as_str() != Group::PUBLIC);

        is_private && self.group != other.group
    }

    /// Makes a path at least as strict as this site, unless it has asked for an exception.
    fn restrict(&self, route: &mut Route) {
        let options = &mut route.options;

        if !options.exceptions.has_own_https {
            options.is_https |= self.is_https;
        }
        if !options.exceptions.has_own_group && options.group.is_none() {
            options.group.clone_from(&self.group);
        }
        options.site.is_below_guard = self.is_guarded;
    }

    /// Gives a path the values of this site, wherever it has shared those that the site had `before`.
    pub(crate) fn pass_on(&self, before: &Exposure, route: &mut Route) {
        let options = &mut route.options;

        if !options.exceptions.has_own_https && options.is_https == before.is_https {
            options.is_https = self.is_https;
        }
        if !options.exceptions.has_own_group && options.group == before.group {
            options.group.clone_from(&self.group);
        }
    }
}

impl View {
    /// The exposure of what serves a name apart from its own route; `None` if nothing does.
    pub fn exposure_around(&self, tenant: Tenant, name: &RouteName) -> IfCached<Option<Exposure>> {
        self.holds(|| Interest::Services(tenant))?;

        let Some(host) = name.host() else { return Ok(None) };
        let holds = self.state().settled(tenant, &host.clone().into()).holds;
        Ok(self.state().exposure_around_with(tenant, name, &holds))
    }
}

impl State {
    /// A stored route with what it inherits.
    pub(crate) fn effective(&self, tenant: Tenant, stored: &Route) -> Route {
        let mut route = stored.clone();
        if route.name.parent().is_none() || route.alias_of.is_some() {
            return route;
        }

        let site = self.exposure_around(tenant, &route.name).unwrap_or_default();
        site.restrict(&mut route);
        route
    }

    /// See [`View::exposure_around`]. `apply` depends on this, so it counts only the recorded holds.
    pub(crate) fn exposure_around(&self, tenant: Tenant, name: &RouteName) -> Option<Exposure> {
        self.exposure_around_with(tenant, name, self.recorded_holds(tenant, name.host()?))
    }

    fn exposure_around_with(
        &self,
        tenant: Tenant,
        name: &RouteName,
        holds: &[Hold],
    ) -> Option<Exposure> {
        let RouteName::Host(host, path) = name else { return None };

        if let Some(exposure) = self.exposure_of_routes(tenant, name.parent()) {
            return Some(exposure);
        }
        if !holds.is_empty() {
            return Exposure::of_holds(holds, &format!("{path}/"));
        }

        let wildcard = host.wildcard().filter(|wildcard: &Host| wildcard != host)?;
        self.exposure_of_routes(tenant, Some(RouteName::Host(wildcard, path.clone())))
    }

    /// The exposure of the longest route that includes a name.
    fn exposure_of_routes(&self, tenant: Tenant, name: Option<RouteName>) -> Option<Exposure> {
        let mut names = std::iter::successors(name, RouteName::parent);
        let row = names.find_map(|name| self.routes.by_name.get(&(tenant, name)))?;

        Some(Exposure::of(&self.effective(tenant, row)))
    }
}
