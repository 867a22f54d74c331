//! Decides which harms a request has asked for. Any other harm is a side effect, and needs `-force`. Pure.

use api::RouteChange;
use catalog::names::effect::{Consequence, Kind};
use catalog::names::{Entry, Protection};
use catalog::routes::StoredRoute;
use model::route::{Route, RouteName};

/// What a request to set one route says. It speaks for the paths below that route too, and for the aliases.
pub(super) struct Asked<'a> {
    request: &'a RouteChange,
    name: &'a RouteName,
    is_new: bool,
    may_drop_aliases: bool,
}

impl<'a> Asked<'a> {
    /// `route` is the result of the request.
    pub fn by_command(
        request: &'a RouteChange,
        route: &'a Route,
        before: Option<&StoredRoute>,
    ) -> Asked<'a> {
        // Whoever names a new alias and not the old one most likely wants both.
        let adds_no_alias = before
            .is_some_and(|it| route.options.site.aliases.is_subset(&it.route.options.site.aliases));

        Asked {
            request,
            name: &route.name,
            is_new: before.is_none(),
            may_drop_aliases: adds_no_alias,
        }
    }

    /// A file lists all aliases of a host.
    pub fn by_file(request: &'a RouteChange, name: &'a RouteName, is_new: bool) -> Asked<'a> {
        Asked { request, name, is_new, may_drop_aliases: true }
    }

    pub fn includes(&self, harm: &Consequence) -> bool {
        let Asked { request, name, is_new, may_drop_aliases } = *self;

        match harm.kind {
            Kind::Exposed => request.group.is_some(),
            Kind::Plain => request.https.is_some(),
            Kind::Unprotected => {
                harm.before.as_ref().zip(harm.after.as_ref()).is_some_and(|(before, after)| {
                    after.protection.covers(&self.protection_to_keep(before))
                })
            }
            Kind::Down if harm.after.as_ref().is_some_and(|it| it.protection.admits_nobody()) => {
                false
            }
            Kind::Down if is_dropped_alias(harm) => may_drop_aliases,
            // A path is usually routed before its service first runs, and the host has had nothing there.
            Kind::Down => {
                let length = name.path().map_or(0, |path| path.as_str().len());
                is_new && harm.before.as_ref().is_some_and(|it| it.path().len() < length)
            }
            Kind::Certificate
            | Kind::New
            | Kind::Switched
            | Kind::Restricted
            | Kind::Paused
            | Kind::Resumed => false,
        }
    }

    /// The part of a protection about which the request is silent.
    fn protection_to_keep(&self, before: &Entry) -> Protection {
        let mut kept = before.protection.clone();

        if self.request.protected == Some(false) {
            let own = before.route().filter(|it| it.route.name.path() == self.name.path());
            kept = own.map(|it| Protection::of_route(&it.route.options.site)).unwrap_or_default();
        }
        if self.request.htpasswd.is_some() {
            kept.users = None;
        }
        if self.request.allow_from.is_some() {
            kept.admitted.clear();
        }
        kept
    }
}

/// Whether a harm is just that a removed route leads nowhere, or elsewhere. It must not end up less protected.
pub(super) fn is_removal_of(name: &RouteName, harm: &Consequence) -> bool {
    let route = harm.before.as_ref().and_then(Entry::route);

    harm.kind == Kind::Down && route.is_some_and(|stored| original_name(&stored.route) == *name)
}

/// Adds a harm for each name that labels get although the request has not `named` it.
///
/// The last path of a host is all that keeps the host for its owner. Removing it would publish another team's refused labels.
pub(super) fn add_releases(consequences: &mut Vec<Consequence>, named: &[RouteName]) {
    let is_exposed = |name: &RouteName| {
        consequences.iter().any(|it| it.kind == Kind::Exposed && it.name == *name)
    };

    let mut releases = Vec::new();
    for consequence in consequences.iter().filter(|it| goes_to_labels(it)) {
        if !is_covered(&name_at_main_host(consequence), named) && !is_exposed(&consequence.name) {
            releases.push(Consequence { kind: Kind::Exposed, ..consequence.clone() });
        }
    }
    consequences.extend(releases);
}

fn goes_to_labels(consequence: &Consequence) -> bool {
    matches!(consequence.kind, Kind::New | Kind::Switched)
        && consequence.after.as_ref().is_some_and(|entry| entry.route().is_none())
}

/// Whether a name is one of these, a path below one, or a host that one of their wildcards matches.
fn is_covered(name: &RouteName, named: &[RouteName]) -> bool {
    let mut spellings = vec![name.clone()];
    if let RouteName::Host(host, path) = name
        && let Some(wildcard) = host.wildcard()
    {
        spellings.push(RouteName::Host(wildcard, path.clone()));
    }

    named.iter().any(|own| spellings.iter().any(|it| own.includes(it)))
}

/// The name of a harm, with its host in place of an alias.
pub(super) fn name_at_main_host(harm: &Consequence) -> RouteName {
    let mut routes = [&harm.after, &harm.before].into_iter().flatten().filter_map(Entry::route);

    match (routes.find_map(|it| it.route.alias_of.clone()), harm.name.path()) {
        (Some(host), Some(path)) => RouteName::Host(host, path.clone()),
        _ => harm.name.clone(),
    }
}

/// The name of a route, or of the route of which it is a copy.
fn original_name(route: &Route) -> RouteName {
    match (&route.alias_of, route.name.path()) {
        (Some(host), Some(path)) => RouteName::Host(host.clone(), path.clone()),
        _ => route.name.clone(),
    }
}

fn is_dropped_alias(harm: &Consequence) -> bool {
    let is_copy = |entry: &Entry| entry.route().is_some_and(|it| it.route.alias_of.is_some());

    harm.before.as_ref().is_some_and(is_copy) && harm.after.is_none()
}
