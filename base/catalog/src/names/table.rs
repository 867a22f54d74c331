//! Builds the entries of one host.

use super::holds::{Hold, Obstacle, Refusal};
use super::inheritance::Exposure;
use super::label::Protection;
use crate::routes::StoredRoute;
use crate::{IfCached, Interest, View};
use model::route::{Host, Path, RouteName, SiteOptions};
use model::{Folded, Tenant, Text};
use std::collections::BTreeMap;

/// Everything that is served under one host or wildcard.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Site {
    /// By path. The longest path that matches a request gets it, and without one the request leads nowhere.
    pub entries: Vec<Entry>,
    /// The labels that hold its names, the oldest first.
    pub holds: Vec<Hold>,
    /// The labels that get no name.
    pub refusals: Vec<Refusal>,
}

/// What happens to the requests for a host and a path, or to the connections to a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The name.
    pub name: RouteName,
    /// What gets the traffic.
    pub target: Target,
    /// Which load balancers serve it, and whether they insist on HTTPS.
    pub exposure: Exposure,
    /// Who may use it.
    pub protection: Protection,
    /// What load balancers answer or add by themselves.
    pub serving: Serving,
}

/// What load balancers answer or add by themselves. A path has that of its site, and can add to it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Serving {
    /// Whether each request gets the status 503.
    pub is_paused: bool,
    /// The HTML for that status.
    pub page: Option<Text>,
    /// Whether responses over HTTPS get the header `Strict-Transport-Security`.
    pub has_hsts: bool,
    /// The host to which each request is redirected.
    pub redirect: Option<Host>,
}

impl Serving {
    fn with(self, own: &SiteOptions) -> Serving {
        Serving {
            is_paused: self.is_paused || own.is_paused,
            page: own.page.clone().or(self.page),
            has_hsts: self.has_hsts || own.has_hsts,
            redirect: self.redirect,
        }
    }
}

/// What gets the traffic for a name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all entries have a route")]
pub enum Target {
    /// The instances that this route selects. It can be the route of a shorter path, or of the wildcard above the host.
    Route(StoredRoute),
    /// The instances of this service, as its labels say. It is empty if the reader may not read that service.
    Labels(Folded),
}

impl Entry {
    /// The entry for the name of a route, without protection, a pause or a page.
    pub fn of_route(stored: StoredRoute) -> Entry {
        Entry {
            name: stored.route.name.clone(),
            exposure: Exposure::of(&stored.route),
            protection: Protection::default(),
            serving: Serving::default(),
            target: Target::Route(stored),
        }
    }

    /// The route that gets the traffic.
    pub fn route(&self) -> Option<&StoredRoute> {
        match &self.target {
            Target::Route(stored) => Some(stored),
            Target::Labels(_) => None,
        }
    }

    /// Its path; empty for the whole host, and for a port.
    pub fn path(&self) -> &str {
        self.name.path().map_or("", Path::as_str)
    }

    fn is_unprotected(&self) -> bool {
        self.route().is_some_and(|stored| stored.route.options.exceptions.is_unprotected)
    }
}

impl Site {
    /// The entry with the longest path that matches. `path` is compared as it is; see [`Site::entry_of_request`].
    pub fn entry_at(&self, path: &str) -> Option<&Entry> {
        // A path sorts after each of its prefixes, so the last match is the longest.
        self.entries.iter().rfind(|entry| entry.name.path().is_some_and(|own| own.matches(path)))
    }

    /// The labels that a load balancer must not serve, given whether it belongs to a group.
    ///
    /// Two groups can have different holders of one name. At a load balancer of both, the older hold wins.
    pub fn refusals_at(&self, is_in_group: impl Fn(&str) -> bool) -> Vec<Refusal> {
        let is_here = |group: &str| group.is_empty() || is_in_group(group);
        let here = Vec::from_iter(self.holds.iter().filter(|hold| is_here(&hold.label.group)));

        let mut refusals = self.refusals.clone();
        let mut admitted = Vec::new();
        for hold in &here {
            let outranks = |other: &&&Hold| {
                other.since < hold.since
                    && other.label.competes_with(&hold.label)
                    && !other.label.group.is_empty()
            };

            match here.iter().find(outranks) {
                Some(older) => refusals.push(Refusal {
                    label: hold.label.clone(),
                    obstacle: Obstacle::Held(older.label.app.clone()),
                }),
                None => admitted.push(&hold.label),
            }
        }

        refusals.retain(|Refusal { label, .. }| {
            let has_other_hold = admitted.iter().any(|it| {
                it.app == label.app && it.path == label.path && it.address == label.address
            });
            is_here(&label.group) && !has_other_hold
        });
        refusals
    }
}

impl View {
    /// The table of names for exactly this host or wildcard. It is empty unless the host is among [`View::named_hosts`].
    pub fn site(&self, tenant: Tenant, host: &Host) -> IfCached<Site> {
        self.holds(|| Interest::Services(tenant))?;

        let mut site = self.state().settled(tenant, &host.clone().into());
        if let Some(main) = self.state().main_host(tenant, host) {
            return Ok(Site { entries: self.entries_of_alias(tenant, host, main)?, ..site });
        }
        let routes = self.routes_of_host(tenant, host)?;

        // The route of a path leaves the rest of the host with whatever serves it.
        let has_root = routes.first().is_some_and(|it| it.route.name.parent().is_none());
        let mut candidates = if !site.holds.is_empty() {
            entries_of_labels(host, &site.holds)
        } else if !routes.is_empty() && !has_root {
            self.entries_of_wildcard(tenant, host)?
        } else {
            BTreeMap::new()
        };

        let mut own = BTreeMap::from_iter(routes.into_iter().map(|it| (it.route.name.clone(), it)));
        let mut names = Vec::from_iter(own.keys().chain(candidates.keys()).cloned());
        names.sort();
        names.dedup();

        for name in names {
            let displaced = candidates.remove(&name);
            let entry = self.entry(tenant, &site, own.remove(&name), displaced);
            site.entries.extend(entry);
        }
        Ok(site)
    }

    /// [`View::site`] for a host. The site of a port has the holds and refusals of its labels, and its route.
    pub fn site_at(&self, tenant: Tenant, root: &RouteName) -> IfCached<Site> {
        if let Some(host) = root.host() {
            return self.site(tenant, host);
        }

        let entries = Vec::from_iter(self.route(tenant, root)?.map(Entry::of_route));
        Ok(Site { entries, ..self.state().settled(tenant, root) })
    }

    /// The table that the requests for a host use: its own, or else that of its wildcard.
    pub fn site_of_requests(&self, tenant: Tenant, host: &Host) -> IfCached<Site> {
        let own = self.site(tenant, host)?;

        match host.wildcard() {
            Some(wildcard) if own.entries.is_empty() => self.site(tenant, &wildcard),
            _ => Ok(own),
        }
    }

    /// The entry for a name that has a route, or that labels or a wildcard would serve. `site` has all shorter paths.
    fn entry(
        &self,
        tenant: Tenant,
        site: &Site,
        route: Option<StoredRoute>,
        other: Option<Entry>,
    ) -> Option<Entry> {
        let name =
            route.as_ref().map(|it| &it.route.name).or(other.as_ref().map(|it| &it.name))?.clone();
        let above = site.entry_at(name.path()?.as_str());

        let Some(stored) = route else {
            let other = other?;
            let is_own_route =
                |it: &&Entry| it.route().is_some_and(|it| it.route.name.host() == name.host());
            let Some(taker) = above.filter(is_own_route) else { return Some(other) };

            // A route has taken this path over. It needs an entry only to keep its protection.
            let mut entry = Entry { name, ..taker.clone() };
            entry.protection.tighten(&other.protection);
            let is_needed = entry.protection != taker.protection && !taker.is_unprotected();
            return is_needed.then_some(entry);
        };

        let of_instances = self.state().protection_of_target(tenant, &stored.route);
        let own = &stored.route.options.site;
        let own_protection = Protection::of_route(own);
        let serving = above.map(|it| it.serving.clone()).unwrap_or_default().with(own);

        let mut entry = Entry { serving, ..Entry::of_route(stored) };
        if !entry.is_unprotected() {
            for outer in above.into_iter().chain(&other) {
                entry.protection.tighten(&outer.protection);
            }
            entry.protection.tighten(&of_instances);
        }
        entry.protection.tighten(&own_protection);
        Some(entry)
    }

    /// The entries of `main` under the name of its alias. So the alias has the protection of that host's labels too.
    fn entries_of_alias(&self, tenant: Tenant, alias: &Host, main: &Host) -> IfCached<Vec<Entry>> {
        let at_alias = |name: &RouteName| {
            RouteName::Host(alias.clone(), name.path().cloned().unwrap_or_default())
        };

        // An agent gets the rows of a change one by one, and must not follow a circle meanwhile.
        if self.state().main_host(tenant, main).is_some() {
            return Ok(Vec::new());
        }

        let root = self.route(tenant, &main.clone().into())?;
        let redirects = root.is_some_and(|root| root.route.options.site.redirects_aliases);

        let mut entries = Vec::new();
        for mut entry in self.site(tenant, main)?.entries {
            let Some(original) = entry.route() else { continue };
            let Some(copy) = self.route(tenant, &at_alias(&original.route.name))? else { continue };

            let route = original.route.for_alias(alias);
            let watch = original.watch.clone();
            entry.target = Target::Route(StoredRoute { route, watch, ..copy });
            entry.name = at_alias(&entry.name);
            entry.serving.redirect = redirects.then(|| main.clone());
            entries.push(entry);
        }
        Ok(entries)
    }

    fn entries_of_wildcard(
        &self,
        tenant: Tenant,
        host: &Host,
    ) -> IfCached<BTreeMap<RouteName, Entry>> {
        let Some(wildcard) = host.wildcard().filter(|wildcard| wildcard != host) else {
            return Ok(BTreeMap::new());
        };

        let mut entries = BTreeMap::new();
        for entry in self.site(tenant, &wildcard)?.entries {
            let name =
                RouteName::Host(host.clone(), entry.name.path().cloned().unwrap_or_default());
            entries.insert(name.clone(), Entry { name, ..entry });
        }
        Ok(entries)
    }
}

/// An entry for each prefix that a label holds.
fn entries_of_labels(host: &Host, holds: &[Hold]) -> BTreeMap<RouteName, Entry> {
    let mut entries: BTreeMap<RouteName, Entry> = BTreeMap::new();

    for Hold { label, .. } in holds {
        for prefix in label.prefixes() {
            // A prefix that no route could have counts for the whole host, which errs on the side of protection.
            let name = RouteName::Host(host.clone(), prefix.parse().unwrap_or_default());

            let entry = entries.entry(name.clone()).or_insert_with(|| Entry {
                name,
                target: Target::Labels(label.service.clone()),
                exposure: Exposure::of_holds(holds, prefix).unwrap_or_default(),
                protection: Protection::default(),
                serving: Serving::default(),
            });
            entry.protection.tighten(&label.protection);
        }
    }
    entries
}
